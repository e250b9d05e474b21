//! Follows leases from scan to scan, to measure how long they have been held.
//!
//! A store records when a holder *requested* its lease, by the holder's clock. That includes the
//! wait, so a holder that has just left a long queue would look stuck. Hold times are therefore
//! measured on this process's clock, and only the age of a lease at its first sighting is estimated.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use leasehold::Name;
use leasehold::manager::StoreLockInfo;
use leasehold::store::HolderInfo;
use leasehold::sys::BootTime;

use super::{Holder, LockState, Snapshot, Waiter};
use crate::table::has_details;

/// Identifies a lease by lock, fencing token and request time. Readers share a token.
type LeaseKey = (Name, u64, u64);

#[derive(Clone, Copy)]
struct Sighting {
    first_seen: BootTime,
    /// The estimated hold time at `first_seen`.
    initial_age: Duration,
    ttl: Duration,
}

#[derive(Default)]
pub(super) struct Tracker {
    /// The leases in the previous scan.
    leases: HashMap<LeaseKey, Sighting>,
    previous_scan_start: Option<BootTime>,
}

impl Tracker {
    /// Creates the snapshot of `locks`, which were read during `scan`. It ended at `wall_us`.
    pub(super) fn observe(
        &mut self,
        locks: Vec<StoreLockInfo>,
        scan: Range<BootTime>,
        wall_us: u64,
    ) -> Snapshot {
        let previous = std::mem::take(&mut self.leases);
        // A lease that the previous scan did not find was granted after that scan started.
        let max_age = self.previous_scan_start.replace(scan.start).map(|it| scan.end.since(it));
        let mut holder = |name: &Name, info: HolderInfo| {
            let key = (name.clone(), info.fencing_token, info.client_info.since_us);
            let known = previous.get(&key).copied();
            let mut seen = known.unwrap_or_else(|| sight(&info, scan.end, wall_us, max_age));
            seen.ttl = seen.ttl.max(info.remaining_ttl);
            self.leases.insert(key, seen);
            Holder {
                info,
                held_for: seen.initial_age + scan.end.since(seen.first_seen),
                observed_for: scan.start.since(seen.first_seen),
                ttl: seen.ttl,
            }
        };
        let locks = locks.into_iter().map(|StoreLockInfo { store, lock }| {
            let holders = lock.holder.into_iter().chain(lock.others);
            let mut holders: Vec<_> = holders.map(|info| holder(&lock.name, info)).collect();
            holders.sort_by_key(|holder| Reverse(holder.held_for));
            let waiters = lock.waiters.into_iter().map(|info| {
                let client = &info.client_info;
                let since_us = if has_details(client) { client.since_us } else { wall_us };
                Waiter { waiting_for: elapsed(since_us, wall_us), info }
            });
            LockState {
                store,
                name: lock.name,
                holders,
                holder_count: lock.holder_count,
                waiters: waiters.collect(),
                waiter_count: lock.waiter_count,
            }
        });
        Snapshot { at_us: wall_us, locks: locks.collect() }
    }
}

fn sight(info: &HolderInfo, now: BootTime, wall_us: u64, max_age: Option<Duration>) -> Sighting {
    // On most stores, a fencing token is the time of the grant in microseconds. Other tokens, such
    // as etcd's revisions, are far smaller than a timestamp and have no effect here.
    let granted_us = info.client_info.since_us.max(info.fencing_token);
    let age =
        if has_details(&info.client_info) { elapsed(granted_us, wall_us) } else { Duration::ZERO };
    let initial_age = age.min(max_age.unwrap_or(age));
    // A new lease has probably not been renewed, so the time that it has used was part of its ttl.
    let used = if max_age.is_some() { initial_age } else { Duration::ZERO };
    Sighting { first_seen: now, initial_age, ttl: info.remaining_ttl.saturating_add(used) }
}

fn elapsed(since_us: u64, wall_us: u64) -> Duration {
    Duration::from_micros(wall_us.saturating_sub(since_us))
}

#[cfg(test)]
mod tests {
    use leasehold::ClientInfo;
    use leasehold::store::{LockInfo, LockMode};

    use super::*;

    const EPOCH_S: u64 = 1_800_000_000;

    fn micros(second: u64) -> u64 {
        (EPOCH_S + second) * 1_000_000
    }

    /// Scans one lease at `second`, and returns its estimated and observed hold times in seconds.
    fn scan(tracker: &mut Tracker, second: u64, requested: u64, fencing_token: u64) -> (u64, u64) {
        let holder = HolderInfo {
            mode: LockMode::Exclusive,
            fencing_token,
            remaining_ttl: Duration::from_secs(30),
            store_ttl: Duration::from_secs(33),
            provisional: false,
            owner: None,
            client_info: ClientInfo { since_us: micros(requested), ..ClientInfo::default() }.into(),
        };
        let lock = LockInfo {
            name: Name::new("x").unwrap(),
            holder: Some(holder),
            others: Vec::new(),
            holder_count: 1,
            waiters: Vec::new(),
            waiter_count: 0,
        };
        let now = BootTime::from_nanos(second * 1_000_000_000);
        let locks = vec![StoreLockInfo { store: String::new(), lock }];
        let snapshot = tracker.observe(locks, now..now, micros(second));
        let holder = &snapshot.locks[0].holders[0];
        (holder.held_for.as_secs(), holder.observed_for.as_secs())
    }

    #[test]
    fn hold_time_excludes_the_wait_if_the_token_is_a_timestamp() {
        let mut tracker = Tracker::default();
        assert_eq!(scan(&mut tracker, 100, 0, micros(90)), (10, 0));
        assert_eq!(scan(&mut tracker, 105, 0, micros(90)), (15, 5));
    }

    #[test]
    fn next_holder_is_no_older_than_the_previous_scan() {
        let mut tracker = Tracker::default();
        assert_eq!(scan(&mut tracker, 100, 40, 7), (60, 0));
        assert_eq!(scan(&mut tracker, 102, 41, 8), (2, 0));
        assert_eq!(tracker.leases.len(), 1, "ended leases are forgotten");
    }
}
