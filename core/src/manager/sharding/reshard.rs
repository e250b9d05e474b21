//! Replaces the shards' fingerprints with those of a new configuration.
//!
//! Removed stores are marked first, while the old list still names them. The new list is confirmed
//! only when no shard has the old one. An interrupted change is therefore safe, and can be repeated.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_engine::raw::quote_truncated;

use super::fingerprint::{Fingerprint, Record};
use crate::{Client, Error, Result};

/// A store, with the fingerprint that it should have and the record that it has.
struct Target<'c> {
    client: &'c Client,
    wanted: Fingerprint,
    found: Option<Record>,
}

/// See [`Manager::reshard`](crate::manager::Manager::reshard).
pub(in crate::manager) async fn reshard(
    groups: &BTreeMap<String, Vec<String>>,
    clients: &BTreeMap<String, Client>,
    force: bool,
) -> Result<Vec<String>> {
    if groups.is_empty() {
        return Err(Error::invalid_input("the configuration has no [shards] section"));
    }
    let mut members = Vec::new();
    for (name, client) in clients {
        if let Some(group) = groups.values().find(|group| group.contains(name)) {
            members.push(Target::read(client, Fingerprint::new(name, group)).await?);
        }
    }
    let mut targets = Vec::new();
    for name in removed(&members) {
        match clients.get(name) {
            Some(client) => targets.push(Target::read(client, Fingerprint::new(name, &[])).await?),
            None if force => {}
            None => {
                return Err(Error::invalid_input(format!(
                    "cannot mark store {} as removed: keep it in [stores] until the list has been \
                     changed, or use force if its server no longer exists",
                    quote_truncated(name)
                )));
            }
        }
    }
    targets.append(&mut members);
    // Restoring a lost fingerprint moves no name, so clients may keep running.
    if !force && targets.iter().any(|target| target.found.is_some() && !target.matches()) {
        for target in &targets {
            target.ensure_idle().await?;
        }
    }
    let mut changed = Vec::new();
    for target in &mut targets {
        if !target.matches() {
            target.write(false).await?;
            changed.push(target.wanted.shard.clone());
        }
    }
    for target in &mut targets {
        target.write(true).await?;
    }
    changed.sort_unstable();
    Ok(changed)
}

/// Returns the stores in the members' old lists that are not members, under their old or new name.
fn removed<'t>(members: &'t [Target<'_>]) -> BTreeSet<&'t String> {
    let old = || members.iter().filter_map(|it| it.found.as_ref()).map(|it| &it.fingerprint);
    let kept: BTreeSet<_> =
        members.iter().map(|it| &it.wanted).chain(old()).map(|it| &it.shard).collect();
    old().flat_map(|it| &it.shards).filter(|name| !kept.contains(name)).collect()
}

impl<'c> Target<'c> {
    async fn read(client: &'c Client, wanted: Fingerprint) -> Result<Self> {
        Ok(Self { client, found: wanted.read(client).await?, wanted })
    }

    fn matches(&self) -> bool {
        self.found.as_ref().is_some_and(|record| record.fingerprint == self.wanted)
    }

    async fn ensure_idle(&self) -> Result<()> {
        let Some(lock) = self.client.list("", None, 1).await?.pop() else { return Ok(()) };
        Err(Error::invalid_input(format!(
            "cannot change the shard list while lock {} is in use in store {}: stop all clients, \
             and wait until their leases have expired",
            lock.name,
            quote_truncated(&self.wanted.shard)
        )))
    }

    async fn write(&mut self, confirmed: bool) -> Result<()> {
        let version = self.found.as_ref().map_or(0, |record| record.version);
        self.found = Some(self.wanted.write(self.client, version, confirmed).await?);
        if self.matches() {
            return Ok(());
        }
        Err(Error::invalid_input(format!(
            "the shard list in store {} was changed concurrently: check that all clients are \
             stopped and that no two shards have the same URL, and try again",
            quote_truncated(&self.wanted.shard)
        )))
    }
}
