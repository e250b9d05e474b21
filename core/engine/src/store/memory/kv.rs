//! The memory store's key-value entries and watches.
//!
//! Every request first removes the expired entries and watches of all names, so that the maps do
//! not grow without bound.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use super::store::{MemoryStore, Shared, resolved};
use crate::store::queue::rules::next_token;
use crate::store::{KvEntry, KvStore, WatchResponse};
use crate::sys::Timestamp;
use crate::sys::{BootTime, BoxFuture};
use crate::{Name, Result};

/// All key-value entries and watches of one memory store.
#[derive(Default, Debug)]
pub(super) struct MemoryKv {
    entries: HashMap<Name, StoredEntry>,
    expiries: BTreeSet<(BootTime, Name)>,
    /// The highest version of any entry. It keeps versions increasing after an entry is deleted.
    last_version: u64,
    watches: HashMap<Name, BTreeMap<u64, BootTime>>,
    watch_expiries: BTreeSet<(BootTime, Name, u64)>,
}

#[derive(Debug)]
struct StoredEntry {
    value: Vec<u8>,
    version: u64,
    until: BootTime,
}

impl MemoryKv {
    /// Returns the number of entries and the number of watches.
    fn counts(&self) -> (usize, usize) {
        (self.entries.len(), self.watches.values().map(BTreeMap::len).sum())
    }

    fn sweep(&mut self, now: BootTime) {
        while self.expiries.first().is_some_and(|(until, _)| *until <= now) {
            if let Some((_, name)) = self.expiries.pop_first() {
                self.entries.remove(&name);
            }
        }
        while self.watch_expiries.first().is_some_and(|(until, ..)| *until <= now) {
            let Some((_, name, channel)) = self.watch_expiries.pop_first() else { return };
            if let Some(watchers) = self.watches.get_mut(&name) {
                watchers.remove(&channel);
                if watchers.is_empty() {
                    self.watches.remove(&name);
                }
            }
        }
    }

    fn get(&self, name: &Name, now: BootTime) -> Option<KvEntry> {
        self.entries.get(name).map(|entry| entry.snapshot(now))
    }

    fn list(&self, prefix: &str, now: BootTime) -> Vec<(Name, KvEntry)> {
        let matching = self.entries.iter().filter(|(name, _)| name.as_str().starts_with(prefix));
        let mut entries: Vec<_> =
            matching.map(|(name, entry)| (name.clone(), entry.snapshot(now))).collect();
        entries.sort_by(|(a, _), (b, _)| a.cmp(b));
        entries
    }

    fn version(&self, name: &Name) -> u64 {
        self.entries.get(name).map_or(0, |entry| entry.version)
    }

    /// Writes an entry, removes its watches, and returns the channels to notify.
    fn set(
        &mut self,
        name: &Name,
        value: &[u8],
        ttl: Option<Duration>,
        at: Timestamp,
    ) -> Result<Vec<u64>> {
        let version = next_token(self.last_version, at.wall_us)?;
        self.last_version = version;
        if let Some(old) = self.entries.remove(name) {
            self.expiries.remove(&(old.until, name.clone()));
        }
        let until = ttl.map_or(BootTime::NEVER, |ttl| at.now + ttl);
        if until > at.now {
            if until != BootTime::NEVER {
                self.expiries.insert((until, name.clone()));
            }
            self.entries
                .insert(name.clone(), StoredEntry { value: value.to_vec(), version, until });
        }
        let watchers = self.watches.remove(name).unwrap_or_default();
        for (&channel, &until) in &watchers {
            self.watch_expiries.remove(&(until, name.clone(), channel));
        }
        Ok(watchers.into_keys().collect())
    }

    fn watch(&mut self, name: &Name, channel: u64, until: BootTime) {
        let watchers = self.watches.entry(name.clone()).or_default();
        // Never shorten a watch, because another task of the same client may need it for longer.
        let until = watchers.get(&channel).map_or(until, |old| until.max(*old));
        if let Some(old) = watchers.insert(channel, until) {
            self.watch_expiries.remove(&(old, name.clone(), channel));
        }
        self.watch_expiries.insert((until, name.clone(), channel));
    }
}

impl StoredEntry {
    fn snapshot(&self, now: BootTime) -> KvEntry {
        let remaining_ttl = (self.until != BootTime::NEVER).then(|| self.until.since(now));
        KvEntry { value: self.value.clone(), version: self.version, remaining_ttl }
    }
}

impl Shared {
    fn kv(&self, now: BootTime) -> MutexGuard<'_, MemoryKv> {
        // Poisoning is harmless, because no update panics halfway.
        let mut kv = self.kv.lock().unwrap_or_else(PoisonError::into_inner);
        kv.sweep(now);
        kv
    }
}

impl MemoryStore {
    /// Returns the number of key-value entries and the number of watches, for leak tests.
    #[must_use]
    pub fn kv_counts(&self) -> (usize, usize) {
        self.shared.kv(self.clock.now()).counts()
    }

    fn try_set(
        &self,
        name: &Name,
        version: u64,
        value: &[u8],
        ttl: Option<Duration>,
    ) -> Result<(bool, Option<KvEntry>)> {
        KvEntry::validate(name, value)?;
        self.shared.ensure_available()?;
        let at = self.clock.timestamp();
        let mut kv = self.shared.kv(at.now);
        if kv.version(name) != version {
            return Ok((false, kv.get(name, at.now)));
        }
        let watchers = kv.set(name, value, ttl, at)?;
        let found = kv.get(name, at.now);
        drop(kv);
        for listener in self.shared.listeners(&watchers) {
            listener.on_kv_change(name);
        }
        Ok((true, found))
    }
}

impl KvStore for MemoryStore {
    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<KvEntry>>> {
        let at = self.clock.now();
        resolved(self.shared.ensure_available().map(|()| self.shared.kv(at).get(name, at)))
    }

    fn list<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, Result<Vec<(Name, KvEntry)>>> {
        let at = self.clock.now();
        resolved(self.shared.ensure_available().map(|()| self.shared.kv(at).list(prefix, at)))
    }

    fn time<'a>(&'a self, _: &'a Name) -> BoxFuture<'a, Result<Option<Duration>>> {
        Box::pin(std::future::ready(Ok(Some(self.clock.now().since(BootTime::default())))))
    }

    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        value: &'a [u8],
        ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<(bool, Option<KvEntry>)>> {
        resolved(self.try_set(name, version, value, ttl))
    }

    fn watch<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        duration: Duration,
    ) -> BoxFuture<'a, Result<WatchResponse>> {
        if let Err(error) = self.shared.ensure_available() {
            return resolved(Err(error));
        }
        let at = self.clock.now();
        let mut kv = self.shared.kv(at);
        let found = kv.get(name, at);
        if kv.version(name) != version {
            return resolved(Ok(WatchResponse::Changed(found)));
        }
        kv.watch(name, self.channel, at + duration);
        resolved(Ok(WatchResponse::Unchanged {
            remaining_ttl: found.and_then(|entry| entry.remaining_ttl),
        }))
    }
}
