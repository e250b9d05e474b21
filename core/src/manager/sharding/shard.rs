//! Checks that a shard belongs to this client's list, before the client uses it.
//!
//! Comparing one shard's fingerprint is not enough: a client with an additional shard would find that
//! one empty, claim it, and lock names that other clients lock elsewhere. A list is therefore
//! established in two phases. The first writes its fingerprint to every shard, and the second marks
//! each as confirmed. Two lists with a common store can never both be confirmed, so a confirmed
//! fingerprint is sufficient, and a shard stays usable while others are down.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_engine::internal::Precondition;
use leasehold_engine::raw::sys::{ForkSafeOnce, lock};
use leasehold_engine::raw::{BootTime, quote_truncated};

use super::fingerprint::{Fingerprint, Record};
use crate::{BoxFuture, Client, Error, ErrorKind, Result};

/// How long a check is valid. Repeating it stops a client that was left running during a change of
/// the list, and restores a fingerprint that the store has lost.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// One store of a group.
pub(in crate::manager) struct Shard {
    own: Member,
    /// All members in name order, so that concurrent first clients compete for the same one first.
    group: Arc<[Member]>,
    /// When the last successful check began.
    checked_at: ForkSafeOnce<Mutex<Option<BootTime>>>,
}

#[derive(Clone, Copy)]
enum Purpose {
    Reading,
    Locking,
}

#[derive(Clone)]
struct Member {
    client: Client,
    fingerprint: Fingerprint,
}

impl Shard {
    /// Returns the shards of the group `names`, each with its name.
    pub(in crate::manager) fn group(
        names: &[String],
        clients: &BTreeMap<String, Client>,
    ) -> Vec<(String, Arc<Self>)> {
        let members = clients.iter().filter(|(name, _)| names.contains(name));
        let group: Arc<[Member]> = members
            .map(|(name, client)| Member {
                client: client.clone(),
                fingerprint: Fingerprint::new(name, names),
            })
            .collect();
        let shard = |own: &Member| {
            let group = Arc::clone(&group);
            let checked_at = ForkSafeOnce::new();
            (own.fingerprint.shard.clone(), Arc::new(Self { own: own.clone(), group, checked_at }))
        };
        group.iter().map(shard).collect()
    }

    /// Checks the shard's fingerprint, unless that was done recently. It writes nothing, because an
    /// operator's listing must neither establish a list nor create tables.
    pub(in crate::manager) async fn verify(&self) -> Result<()> {
        self.verify_for(Purpose::Reading).await
    }

    async fn verify_for(&self, purpose: Purpose) -> Result<()> {
        let Ok(checked_at) =
            self.checked_at.get_or_try_init(|| Ok::<_, Infallible>(Mutex::default()));
        let now = self.own.client.env()?.now();
        let last = *lock(&checked_at);
        if last.is_some_and(|last| now.since(last) < CHECK_INTERVAL) {
            return Ok(());
        }
        if !self.own.read().await?.is_some_and(|record| record.confirmed) {
            // Read first, so that a client with the wrong list writes nothing.
            let records = try_join_all(self.group.iter().map(Member::read_as_peer)).await?;
            let is_established = records.iter().flatten().any(|record| record.confirmed);
            // Read again, because another client may have completed both phases meanwhile.
            let own = if is_established { self.own.read().await? } else { None };
            // A wrong URL looks like lost data to a client that has never seen the fingerprint.
            if is_established && own.is_none() && last.is_none() {
                return Err(self.own.missing());
            }
            match purpose {
                Purpose::Reading => return Ok(()),
                Purpose::Locking if is_established => {
                    self.own.write(own.map_or(0, |record| record.version), true).await?;
                }
                Purpose::Locking => Box::pin(self.establish(records)).await?,
            }
        }
        *lock(&checked_at) = Some(now);
        Ok(())
    }

    /// Gives every shard a confirmed fingerprint. `records` are those that they have now.
    async fn establish(&self, records: Vec<Option<Record>>) -> Result<()> {
        let mut versions = Vec::new();
        for (member, record) in self.group.iter().zip(records) {
            versions.push(match record {
                Some(record) => record.version,
                None => member.write(0, false).await?.version,
            });
        }
        for (member, version) in self.group.iter().zip(versions) {
            member.write(version, true).await?;
        }
        Ok(())
    }
}

impl Member {
    async fn read(&self) -> Result<Option<Record>> {
        let record = self.fingerprint.read(&self.client).await?;
        record.map(|record| self.matching(record)).transpose()
    }

    /// Like [`read`](Self::read), but a store that has never responded is not waited for, because its
    /// URL may be wrong. The caller's retries consider only the lock's own shard.
    async fn read_as_peer(&self) -> Result<Option<Record>> {
        let store = self.client.store()?;
        self.read().await.map_err(|error| {
            if error.kind() != ErrorKind::StoreUnavailable || store.availability().has_replied() {
                return error;
            }
            let message = format!(
                "cannot check the shard list, because store {} has never responded: check its URL",
                quote_truncated(&self.fingerprint.shard)
            );
            Error::new(ErrorKind::StoreFailed, message).with_source(error)
        })
    }

    async fn write(&self, version: u64, confirmed: bool) -> Result<Record> {
        self.matching(self.fingerprint.write(&self.client, version, confirmed).await?)
    }

    fn matching(&self, record: Record) -> Result<Record> {
        self.fingerprint.ensure_matches(&record.fingerprint).map(|()| record)
    }

    fn missing(&self) -> Error {
        let message = format!(
            "store {} has no shard list, but other shards of its group do: correct its URL, or run \
             `leasehold reshard` if it was replaced or has lost its data",
            quote_truncated(&self.fingerprint.shard)
        );
        Error::new(ErrorKind::StoreFailed, message)
    }
}

impl Precondition for Shard {
    fn check(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.verify_for(Purpose::Locking))
    }
}

impl fmt::Debug for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Shard({:?})", self.own.fingerprint.shard)
    }
}
