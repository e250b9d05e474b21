//! The key-value API. An entry's version is its mod revision, and each write with a ttl has an etcd
//! lease of its own.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use etcd_client::{Compare, CompareOp, GetOptions, KeyValue, PutOptions, Txn, TxnOp, WatchOptions};
use futures_util::future::try_join_all;
use leasehold_engine::raw::runtime::timeout_at;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{BootTime, KvEntry, KvStore, StoreListener, WatchResponse};
use leasehold_engine::{BoxFuture, Name, Result};

use super::connection::{Pool, send_txn};
use super::keys::{reads, revision};
use super::session::{grant, whole_seconds};
use super::store::EtcdStore;
use super::wait::Watch;

/// How many entries one request of a listing reads. Even the largest then fit in gRPC's default limit
/// of 4 MiB for a response.
const LIST_PAGE: usize = 50;

/// The entries that a task is watching, with the time until which it does.
pub(super) type KvWatches = Mutex<HashMap<Name, BootTime>>;

async fn read(pool: &Pool, key: String) -> Result<Option<KeyValue>> {
    let response = pool.txn(&Txn::new().and_then([TxnOp::get(key, None)])).await?;
    Ok(reads(&response).flatten().next())
}

fn version_of(key: Option<&KeyValue>) -> u64 {
    key.map_or(0, KeyValue::mod_revision).cast_unsigned()
}

impl EtcdStore {
    async fn to_entry(&self, key: Option<KeyValue>) -> Result<Option<KvEntry>> {
        let Some(key) = key else { return Ok(None) };
        let version = key.mod_revision().cast_unsigned();
        let remaining_ttl = self.time_to_live(key.lease()).await?;
        Ok(Some(KvEntry { value: key.into_key_value().1, version, remaining_ttl }))
    }

    async fn list_entries(&self, prefix: &str) -> Result<Vec<(Name, KvEntry)>> {
        let root = self.keys.kv_prefix();
        let mut from = format!("{root}{prefix}").into_bytes();
        let mut entries = Vec::new();
        // UTF-8 has no byte 0xFF, so this is above every name with the prefix.
        let end = [&from[..], &[0xFF]].concat();
        let name_of = |key: &KeyValue| Name::new(key.key_str().ok()?.strip_prefix(&root)?).ok();
        loop {
            let options = GetOptions::new().with_range(end.clone()).with_limit(LIST_PAGE as i64);
            let txn = Txn::new().and_then([TxnOp::get(from, Some(options))]);
            let keys = reads(&self.requests.txn(&txn).await?).next().unwrap_or_default();
            let next = keys.get(LIST_PAGE - 1).map(|last| [last.key(), &[0]].concat());
            let names: Vec<_> = keys.iter().map(name_of).collect();
            let found: Vec<_> = keys.into_iter().map(|key| self.to_entry(Some(key))).collect();
            let found = try_join_all(found).await?;
            entries.extend(names.into_iter().zip(found).filter_map(|(name, it)| name.zip(it)));
            let Some(next) = next else { return Ok(entries) };
            from = next;
        }
    }

    async fn write_entry(
        &self,
        name: &Name,
        version: u64,
        value: &[u8],
        ttl: Option<Duration>,
    ) -> Result<(bool, Option<KvEntry>)> {
        KvEntry::validate(name, value)?;
        let key = self.keys.kv(name);
        let deletes = ttl == Some(Duration::ZERO);
        let lease_id = match ttl.filter(|_| !deletes) {
            Some(ttl) => grant(Arc::clone(&self.requests), whole_seconds(ttl), false).await?.id,
            None => 0,
        };
        let write = if deletes {
            TxnOp::delete(key.clone(), None)
        } else {
            TxnOp::put(key.clone(), value, Some(PutOptions::new().with_lease(lease_id)))
        };
        let get = || TxnOp::get(key.clone(), None);
        let unchanged = Compare::mod_revision(key.clone(), CompareOp::Equal, version.cast_signed());
        let txn = Txn::new().when([unchanged]).and_then([get(), write]).or_else([get()]);
        let response = self.requests.call_once(|client| send_txn(client, txn.clone())).await?;
        let written = response.succeeded();
        let previous = reads(&response).flatten().next();
        let unused_lease =
            if written { previous.as_ref().map_or(0, KeyValue::lease) } else { lease_id };
        if unused_lease != 0 {
            self.revoke_in_background(unused_lease);
        }
        if !written {
            return Ok((false, self.to_entry(previous).await?));
        }
        let version = revision(&response).cast_unsigned();
        Ok((
            true,
            (!deletes).then(|| KvEntry { value: value.to_vec(), version, remaining_ttl: ttl }),
        ))
    }
}

impl KvStore for EtcdStore {
    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<KvEntry>>> {
        Box::pin(async { self.to_entry(read(&self.requests, self.keys.kv(name)).await?).await })
    }

    fn list<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, Result<Vec<(Name, KvEntry)>>> {
        Box::pin(self.list_entries(prefix))
    }

    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        value: &'a [u8],
        ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<(bool, Option<KvEntry>)>> {
        Box::pin(self.write_entry(name, version, value, ttl))
    }

    fn watch<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        duration: Duration,
    ) -> BoxFuture<'a, Result<WatchResponse>> {
        Box::pin(async move {
            let key = read(&self.requests, self.keys.kv(name)).await?;
            if version_of(key.as_ref()) != version {
                return Ok(WatchResponse::Changed(self.to_entry(key).await?));
            }
            let until = self.env.now() + duration;
            let mut watches = lock(&self.kv_watches);
            match watches.get_mut(name) {
                Some(current) => *current = until.max(*current),
                None => {
                    watches.insert(name.clone(), until);
                    let task = WatchTask {
                        pool: Arc::clone(&self.requests),
                        watches: Arc::clone(&self.kv_watches),
                        listener: self.listener.get().cloned(),
                        name: name.clone(),
                    };
                    self.env.spawn(Box::pin(task.run(self.keys.kv(name), version)));
                }
            }
            // The watch also reports the entry's expiry.
            Ok(WatchResponse::Unchanged { remaining_ttl: None })
        })
    }
}

/// Reports the next change of one entry.
struct WatchTask {
    pool: Arc<Pool>,
    watches: Arc<KvWatches>,
    listener: Option<Weak<dyn StoreListener>>,
    name: Name,
}

impl WatchTask {
    async fn run(self, key: String, version: u64) {
        // etcd delays a watch that starts at a past revision by up to 100 ms. This one starts at the
        // current revision, and a read covers the gap.
        let watch = Watch::open(&self.pool, &[key.clone().into_bytes()], WatchOptions::new()).await;
        if let Some(mut watch) = watch
            && read(&self.pool, key).await.is_ok_and(|key| version_of(key.as_ref()) == version)
        {
            loop {
                let Some(until) = self.remaining_interest() else { return };
                if timeout_at(&self.pool.env, until, watch.next()).await.is_some() {
                    break;
                }
            }
        }
        // A failed watch is reported as a change too, so that the entry is read again.
        lock(&self.watches).remove(&self.name);
        if let Some(listener) = self.listener.as_ref().and_then(Weak::upgrade) {
            listener.on_kv_change(&self.name);
        }
    }

    /// Returns until when to watch, or unregisters the task if that time has passed.
    fn remaining_interest(&self) -> Option<BootTime> {
        let mut watches = lock(&self.watches);
        let until = watches.get(&self.name).copied().filter(|until| self.pool.env.now() < *until);
        if until.is_none() {
            watches.remove(&self.name);
        }
        until
    }
}
