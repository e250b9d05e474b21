//! Inspects and force-releases locks. A lock's holder is the owner of its key on a majority.

use std::sync::Arc;

use futures_util::future::try_join_all;
use leasehold_engine::raw::Page;
use leasehold_engine::raw::limits::MAX_TTL;
use leasehold_engine::{
    ForceReleaseOptions, ForceReleaseResult, HolderInfo, LockInfo, Name, Result,
};
use redis::{Value, cmd};

use super::RedlockStore;
use super::ballot::{Ballot, Tally};
use super::nodes::Nodes;
use super::scripts::Reply;
use crate::ConnectionRole;
use crate::codec::{decode, list, millis, text};
use crate::error::foreign_key;
use crate::scripts::{Invocation, Script};

const SCAN_COUNT: u32 = 1000;
const INSPECT_BATCH: usize = 100;

impl RedlockStore {
    pub(super) async fn lock_info(&self, name: &Name) -> Result<LockInfo> {
        let holders = Vec::from_iter(self.holder(name).await?.map(|(_, holder)| holder));
        let count = holders.len() as u64;
        Ok(LockInfo::new(name, (holders, count), (Vec::new(), 0)))
    }

    /// Returns a page of the held locks. Each has a record on at least one node of any majority.
    pub(super) async fn list(&self, page: Page<'_>) -> Result<Vec<LockInfo>> {
        let scan_names = async {
            let pattern = self.keys.redlock_pattern(page.prefix);
            let ballot = Ballot::start(&self.nodes, ConnectionRole::Requests, |nodes, index| {
                scan(nodes, index, pattern.clone(), Arc::clone(&self.scripts.list))
            });
            let keys = ballot.majority().await?.into_iter().flatten();
            Ok(keys.filter_map(|key| self.keys.name_of_redlock_key(key)).collect())
        };
        let inspect = |names: Vec<_>| async move {
            try_join_all(names.iter().map(|name| self.lock_info(name))).await
        };
        self.listing.page(&self.env, page, scan_names, (INSPECT_BATCH, inspect)).await
    }

    pub(super) async fn revoke(
        &self,
        name: &Name,
        options: &ForceReleaseOptions,
    ) -> Result<ForceReleaseResult> {
        self.keys.validate(name)?;
        let Some((id, holder)) = self.holder(name).await? else {
            return Ok(ForceReleaseResult::NotHeld);
        };
        let HolderInfo { fencing_token, client_info, store_ttl, provisional, .. } = holder;
        if options.fencing_token.is_some_and(|token| Some(token) != fencing_token) {
            return Ok(ForceReleaseResult::NotHeld);
        }
        let is_foreign = fencing_token.is_none() && !provisional;
        if is_foreign && !options.foreign {
            return Err(foreign_key(name, "was not written by leasehold"));
        }
        // The holder reads the reason at its next renewal.
        let tombstone_ttl = if is_foreign { 0 } else { millis(store_ttl.min(MAX_TTL)) };
        let call = self.call_as(&self.scripts.force_release, name, &[&id], tombstone_ttl);
        // Another library may use the same value for its next lease, which a late call would end.
        let call = if is_foreign { call } else { self.repeated(call, store_ttl.min(MAX_TTL)) };
        let ballot = Ballot::send(&self.nodes, call);
        ballot.majority().await?;
        ballot.linger().await;
        Ok(ForceReleaseResult::released(fencing_token, client_info))
    }

    async fn holder(&self, name: &Name) -> Result<Option<(String, HolderInfo)>> {
        let ballot = Ballot::send(
            &self.nodes,
            self.call_as(&self.scripts.inspect, name, &[""], None::<u64>),
        );
        let is_decided = |tally: &Tally<'_>| {
            tally.has_quorum()
                && tally.holder().is_none_or(|(id, _)| tally.is_majority(tally.keys_of(id)))
        };
        let tally = ballot.tally(is_decided).await;
        if !tally.has_quorum() {
            return Err(tally.error());
        }
        Ok(tally.holder().map(|(id, holder)| (id.to_owned(), holder.clone())))
    }
}

impl<'a> Tally<'a> {
    /// Returns the owner that has a majority, or may have one together with the unknown nodes.
    pub(super) fn holder(&self) -> Option<(&'a str, &'a HolderInfo)> {
        let owners = self.replies.iter().filter_map(|reply| match reply {
            Reply::Busy { id, holder } => Some((id.as_str(), holder)),
            _ => None,
        });
        owners
            .filter(|(id, _)| self.is_majority(self.keys_of(id) + self.unknown()))
            .max_by_key(|(id, holder)| (self.keys_of(id), holder.fencing_token, holder.store_ttl))
    }

    fn keys_of(&self, owner: &str) -> usize {
        self.count(|reply| matches!(reply, Reply::Busy { id, .. } if id == owner))
    }
}

/// Returns one node's keys that match `pattern`, and that the script `filter` selects.
async fn scan(
    nodes: Arc<Nodes>,
    index: usize,
    pattern: String,
    filter: Arc<Script>,
) -> Result<Vec<String>> {
    let texts = |keys: &Value| -> Option<Vec<_>> {
        Some(list(keys)?.iter().filter_map(text).map(str::to_owned).collect())
    };
    let mut cursor = "0".to_owned();
    let mut found = Vec::new();
    loop {
        let mut scan = cmd("SCAN");
        scan.arg((&cursor, "MATCH", &pattern, "COUNT", SCAN_COUNT));
        let keys;
        (cursor, keys) = decode("SCAN", nodes.query(index, scan).await?, |page| {
            let [cursor, keys] = list(page)? else { return None };
            Some((text(cursor)?.to_owned(), texts(keys)?))
        })?;
        if !keys.is_empty() {
            let locks = nodes.evaluate(index, &filter, &Invocation::new(keys)).await?;
            found.extend(decode("a Redlock script", locks, texts)?);
        }
        if cursor == "0" {
            return Ok(found);
        }
    }
}
