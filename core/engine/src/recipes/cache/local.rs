//! What a cache handle keeps in memory: the local tier, and the times of recent refreshes.
//!
//! Each local entry has a task that watches its record from the version that was read, so a change
//! between the read and the watch is not missed.

use std::num::NonZeroUsize;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use lru::LruCache;
use tokio_util::sync::CancellationToken;

use super::slot::Slot;
use super::{CacheEntry, CacheOptions};
use crate::Name;
use crate::runtime::run_unless;
use crate::sys::{BootTime, lock};

/// How often a handle tries to refresh a stale key at most, so that a failing source is not called
/// on every read.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const MAX_TRACKED_REFRESHES: NonZeroUsize = NonZeroUsize::new(256).unwrap();

pub(super) struct Local {
    capacity: usize,
    entries: Mutex<LruCache<Name, LocalEntry>>,
    /// Counts the handle's own writes. A read that overlaps one may have seen the old value.
    epoch: AtomicU64,
    refreshes: Mutex<LruCache<Name, BootTime>>,
}

struct LocalEntry {
    entry: CacheEntry,
    until: BootTime,
    /// Cancelled by the task when its watch ends, and by an eviction to stop the task.
    watch: CancellationToken,
}

impl Drop for LocalEntry {
    fn drop(&mut self) {
        self.watch.cancel();
    }
}

impl Local {
    pub(super) fn new(options: &CacheOptions) -> Self {
        Self {
            capacity: options.local_capacity,
            // A bounded `LruCache` would allocate its whole capacity now.
            entries: Mutex::new(LruCache::unbounded()),
            epoch: AtomicU64::new(0),
            refreshes: Mutex::new(LruCache::new(MAX_TRACKED_REFRESHES)),
        }
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::SeqCst)
    }

    pub(super) fn get(&self, name: &Name, now: BootTime) -> Option<CacheEntry> {
        let mut entries = lock(&self.entries);
        let local = entries.get(name)?;
        if now < local.until && !local.watch.is_cancelled() {
            return Some(local.entry.clone());
        }
        entries.pop(name);
        None
    }

    /// Keeps `entry` until `until` or until its record leaves `version`. `epoch` is from before the
    /// record was read.
    pub(super) fn insert(
        &self,
        slot: &Slot,
        epoch: u64,
        entry: &CacheEntry,
        version: u64,
        until: BootTime,
    ) {
        let mut entries = lock(&self.entries);
        // If a concurrent read inserted the key first, its value may be the newer one.
        if self.capacity == 0 || epoch != self.epoch() || entries.contains(&slot.name) {
            return;
        }
        if entries.len() == self.capacity {
            entries.pop_lru();
        }
        let kv = slot.kv.clone();
        let name = slot.name.clone();
        let watch = CancellationToken::new();
        entries.put(name.clone(), LocalEntry { entry: entry.clone(), until, watch: watch.clone() });
        drop(entries);
        // The entry expires before the first poll, so it costs the store one request.
        let interval = slot.options.local_ttl * 9 / 8;
        slot.kv.runtime.env.spawn(Box::pin(async move {
            let changed = kv.changed_with_poll_interval(&name, version, until, interval);
            drop(run_unless(watch.cancelled(), changed).await);
            watch.cancel();
        }));
    }

    /// Evicts an entry after the handle's own write, without waiting for the notification.
    pub(super) fn remove(&self, name: &Name) {
        self.epoch.fetch_add(1, Ordering::SeqCst);
        lock(&self.entries).pop(name);
    }

    /// Returns whether a refresh may start now, and if so records it.
    pub(super) fn may_refresh(&self, name: &Name, now: BootTime) -> bool {
        let mut refreshes = lock(&self.refreshes);
        let is_due = refreshes.get(name).is_none_or(|last| now >= *last + REFRESH_INTERVAL);
        if is_due {
            refreshes.put(name.clone(), now);
        }
        is_due
    }
}
