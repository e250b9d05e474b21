//! The memory store's cells, and who watches them. The trap is a map that only grows: cells that
//! ended and watches that nobody renewed are dropped with the next request of any name.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use super::store::{MemoryStore, Shared, now};
use crate::store::queue::rules::next_token;
use crate::store::{KvEntry, KvStore, WatchResponse};
use crate::sys::Timestamp;
use crate::sys::{BootTime, BoxFuture};
use crate::{Name, Result};

/// All cells of one memory store.
#[derive(Default, Debug)]
pub(super) struct MemoryKv {
    rows: HashMap<Name, Row>,
    ends: BTreeSet<(BootTime, Name)>,
    /// Of all cells: what outlives the single ones.
    last_version: u64,
    watches: HashMap<Name, BTreeMap<u64, BootTime>>,
    watch_ends: BTreeSet<(BootTime, Name, u64)>,
}

#[derive(Debug)]
struct Row {
    value: Vec<u8>,
    version: u64,
    until: BootTime,
}

impl MemoryKv {
    /// Cells, and registrations of watchers.
    fn kept(&self) -> (usize, usize) {
        (self.rows.len(), self.watches.values().map(BTreeMap::len).sum())
    }

    fn sweep(&mut self, now: BootTime) {
        while self.ends.first().is_some_and(|(until, _)| *until <= now) {
            if let Some((_, name)) = self.ends.pop_first() {
                self.rows.remove(&name);
            }
        }
        while self.watch_ends.first().is_some_and(|(until, ..)| *until <= now) {
            let Some((_, name, channel)) = self.watch_ends.pop_first() else { return };
            if let Some(watchers) = self.watches.get_mut(&name) {
                watchers.remove(&channel);
                if watchers.is_empty() {
                    self.watches.remove(&name);
                }
            }
        }
    }

    fn get(&self, name: &Name, now: BootTime) -> Option<KvEntry> {
        self.rows.get(name).map(|row| row.seen(now))
    }

    fn version(&self, name: &Name) -> u64 {
        self.rows.get(name).map_or(0, |row| row.version)
    }

    /// Writes a cell; the channels to tell.
    fn set(
        &mut self,
        name: &Name,
        value: &[u8],
        keep: Option<Duration>,
        at: Timestamp,
    ) -> Result<Vec<u64>> {
        let version = next_token(self.last_version, at.wall_us)?;
        self.last_version = version;
        if let Some(old) = self.rows.remove(name) {
            self.ends.remove(&(old.until, name.clone()));
        }
        let until = keep.map_or(BootTime::NEVER, |keep| at.now + keep);
        if until > at.now {
            if until != BootTime::NEVER {
                self.ends.insert((until, name.clone()));
            }
            self.rows.insert(name.clone(), Row { value: value.to_vec(), version, until });
        }
        let told = self.watches.remove(name).unwrap_or_default();
        for (&channel, &until) in &told {
            self.watch_ends.remove(&(until, name.clone(), channel));
        }
        Ok(told.into_keys().collect())
    }

    fn watch(&mut self, name: &Name, channel: u64, until: BootTime) {
        let watchers = self.watches.entry(name.clone()).or_default();
        // Never sooner: others of the same client may watch for longer.
        let until = watchers.get(&channel).map_or(until, |old| until.max(*old));
        if let Some(old) = watchers.insert(channel, until) {
            self.watch_ends.remove(&(old, name.clone(), channel));
        }
        self.watch_ends.insert((until, name.clone(), channel));
    }
}

impl Row {
    fn seen(&self, now: BootTime) -> KvEntry {
        let left = (self.until != BootTime::NEVER).then(|| self.until.since(now));
        KvEntry { value: self.value.clone(), version: self.version, remaining_ttl: left }
    }
}

impl Shared {
    fn kv(&self, now: BootTime) -> MutexGuard<'_, MemoryKv> {
        // A poisoned mutex holds whole rows: nothing in here panics half-way.
        let mut kv = self.kv.lock().unwrap_or_else(PoisonError::into_inner);
        kv.sweep(now);
        kv
    }
}

impl MemoryStore {
    /// Cells, and registrations of watchers, kept for all names.
    #[must_use]
    pub fn cells_kept(&self) -> (usize, usize) {
        self.shared.kv(self.clock.now()).kept()
    }

    fn set_cell(
        &self,
        name: &Name,
        version: u64,
        value: &[u8],
        keep: Option<Duration>,
    ) -> Result<(bool, Option<KvEntry>)> {
        KvEntry::validate(name, value)?;
        let at = self.clock.timestamp();
        let mut kv = self.shared.kv(at.now);
        if kv.version(name) != version {
            return Ok((false, kv.get(name, at.now)));
        }
        let told = kv.set(name, value, keep, at)?;
        let found = kv.get(name, at.now);
        drop(kv);
        for listener in self.shared.listeners(&told) {
            listener.on_kv_change(name);
        }
        Ok((true, found))
    }
}

impl KvStore for MemoryStore {
    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<KvEntry>>> {
        let at = self.clock.now();
        now(Ok(self.shared.kv(at).get(name, at)))
    }

    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        value: &'a [u8],
        keep: Option<Duration>,
    ) -> BoxFuture<'a, Result<(bool, Option<KvEntry>)>> {
        now(self.set_cell(name, version, value, keep))
    }

    fn watch<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        waiter_ttl: Duration,
    ) -> BoxFuture<'a, Result<WatchResponse>> {
        let at = self.clock.now();
        let mut kv = self.shared.kv(at);
        let found = kv.get(name, at);
        if kv.version(name) != version {
            return now(Ok(WatchResponse::Changed(found)));
        }
        kv.watch(name, self.channel, at + waiter_ttl);
        now(Ok(WatchResponse::Unchanged {
            remaining_ttl: found.and_then(|entry| entry.remaining_ttl),
        }))
    }
}
