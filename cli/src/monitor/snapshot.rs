//! The locks of all stores, as of their latest scans.

use std::sync::Arc;
use std::time::Duration;

use leasehold::{HolderInfo, LockMode, Name, WaiterInfo};

use super::{ScanState, Scans, items};

/// The locks that have holders or waiters. Each lock is consistent, but they are read in turn.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    pub(crate) stores: Scans<Arc<LockState>>,
    /// The locks of the stores whose latest scan succeeded, sorted by name.
    pub(crate) locks: Vec<Arc<LockState>>,
}

#[derive(Debug)]
pub(crate) struct LockState {
    /// The store's name in the configuration.
    pub(crate) store: String,
    pub(crate) name: Name,
    /// Up to 100 holders, oldest first.
    pub(crate) holders: Vec<Holder>,
    pub(crate) holder_count: u64,
    /// Up to 100 waiters, in queue order.
    pub(crate) waiters: Vec<Waiter>,
    pub(crate) waiter_count: u64,
}

#[derive(Debug)]
pub(crate) struct Holder {
    pub(crate) info: HolderInfo,
    /// The estimated time since the grant.
    pub(crate) held_for: Duration,
    /// The time for which the lease has certainly existed, whatever other hosts' clocks say.
    pub(crate) observed_for: Duration,
    /// The estimated ttl that the holder requested.
    pub(crate) ttl: Duration,
}

#[derive(Debug)]
pub(crate) struct Waiter {
    pub(crate) info: WaiterInfo,
    /// The time since the request, which depends on the waiter's wall clock.
    pub(crate) waiting_for: Duration,
}

/// Sums and maxima over a set of locks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) held_locks: u64,
    pub(crate) waiters: u64,
    pub(crate) longest_queue: u64,
    pub(crate) longest_hold: Duration,
    pub(crate) longest_wait: Duration,
}

impl Snapshot {
    pub(crate) fn new(stores: Scans<Arc<LockState>>) -> Self {
        let mut locks: Vec<_> = items(&stores).map(|(_, lock)| Arc::clone(lock)).collect();
        locks.sort_by(|one, other| one.name.cmp(&other.name));
        Self { stores, locks }
    }

    /// Returns whether the snapshot has the locks of `store`.
    pub(crate) fn covers(&self, store: &str) -> bool {
        self.stores.get(store).is_some_and(|scan| scan.state() == ScanState::Ok)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&LockState> {
        let index = self.locks.binary_search_by(|lock| lock.name.as_str().cmp(name)).ok()?;
        self.locks.get(index).map(Arc::as_ref)
    }

    pub(crate) fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        self.locks.iter().for_each(|lock| totals.add(lock));
        totals
    }
}

impl LockState {
    pub(crate) fn longest_hold(&self) -> Duration {
        self.holders.first().map(|holder| holder.held_for).unwrap_or_default()
    }

    pub(crate) fn longest_wait(&self) -> Duration {
        self.waiters.iter().map(|waiter| waiter.waiting_for).max().unwrap_or_default()
    }
}

impl Totals {
    pub(crate) fn add(&mut self, lock: &LockState) {
        self.held_locks += u64::from(lock.holder_count > 0);
        self.waiters += lock.waiter_count;
        self.longest_queue = self.longest_queue.max(lock.waiter_count);
        self.longest_hold = self.longest_hold.max(lock.longest_hold());
        self.longest_wait = self.longest_wait.max(lock.longest_wait());
    }
}

pub(crate) fn mode_name(mode: LockMode) -> &'static str {
    match mode {
        LockMode::Exclusive => "exclusive",
        LockMode::Shared => "shared",
        LockMode::Permits { .. } => "permits",
    }
}
