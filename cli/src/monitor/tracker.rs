//! Follows leases from scan to scan, to measure how long they have been held.
//!
//! A store records when a holder *requested* its lease, by the holder's clock. That includes the
//! wait, so a holder that has just left a long queue would look stuck. Hold times are therefore
//! measured on this process's clock, and only the age of a lease at its first sighting is estimated.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::ops::Range;
use std::time::{Duration, SystemTime};

use leasehold::raw::BootTime;
use leasehold::raw::sys::wall_time::from_micros;
use leasehold::{HolderInfo, LockInfo, Name};

use super::{Holder, LockState, Waiter};

/// Identifies a lease by lock, fencing token and request time. Readers share a token.
type LeaseKey = (Name, Option<u64>, Option<SystemTime>);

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
    /// Describes `locks`, each with its store, which were read during `scan`. It ended at `wall`.
    pub(super) fn observe(
        &mut self,
        locks: impl IntoIterator<Item = (String, LockInfo)>,
        scan: Range<BootTime>,
        wall: SystemTime,
    ) -> Vec<LockState> {
        let previous = std::mem::take(&mut self.leases);
        // A lease that the previous scan did not find was granted after that scan started.
        let max_age = self.previous_scan_start.replace(scan.start).map(|it| scan.end.since(it));
        let mut holder = |name: &Name, info: HolderInfo| {
            let key = (name.clone(), info.fencing_token, info.client_info.since);
            let known = previous.get(&key).copied();
            let mut seen = known.unwrap_or_else(|| sight(&info, scan.end, wall, max_age));
            seen.ttl = seen.ttl.max(info.remaining_ttl);
            self.leases.insert(key, seen);
            Holder {
                info,
                held_for: seen.initial_age + scan.end.since(seen.first_seen),
                observed_for: scan.start.since(seen.first_seen),
                ttl: seen.ttl,
            }
        };
        let locks = locks.into_iter().map(|(store, lock)| {
            let holders = lock.holder.into_iter().chain(lock.others);
            let mut holders: Vec<_> = holders.map(|info| holder(&lock.name, info)).collect();
            holders.sort_by_key(|holder| Reverse(holder.held_for));
            let waiters = lock
                .waiters
                .into_iter()
                .map(|info| Waiter { waiting_for: elapsed(info.client_info.since, wall), info });
            LockState {
                store,
                name: lock.name,
                holders,
                holder_count: lock.holder_count,
                waiters: waiters.collect(),
                waiter_count: lock.waiter_count,
            }
        });
        locks.collect()
    }
}

fn sight(
    info: &HolderInfo,
    now: BootTime,
    wall: SystemTime,
    max_age: Option<Duration>,
) -> Sighting {
    // On most stores, a fencing token is the time of the grant in microseconds. Other tokens, such
    // as etcd's revisions, are far smaller than a timestamp and have no effect here.
    let token_time = from_micros(info.fencing_token.unwrap_or(0));
    let age = elapsed(info.client_info.since.map(|since| since.max(token_time)), wall);
    let initial_age = age.min(max_age.unwrap_or(age));
    // A new lease has probably not been renewed, so the time that it has used was part of its ttl.
    let used = if max_age.is_some() { initial_age } else { Duration::ZERO };
    Sighting { first_seen: now, initial_age, ttl: info.remaining_ttl.saturating_add(used) }
}

fn elapsed(since: Option<SystemTime>, wall: SystemTime) -> Duration {
    since.and_then(|since| wall.duration_since(since).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use leasehold::ClientInfo;

    use super::*;

    const EPOCH_S: u64 = 1_800_000_000;

    fn micros(second: u64) -> u64 {
        (EPOCH_S + second) * 1_000_000
    }

    /// Scans one lease at `second`, and returns its estimated and observed hold times in seconds.
    fn scan(tracker: &mut Tracker, second: u64, requested: u64, fencing_token: u64) -> (u64, u64) {
        let mut client = ClientInfo::default();
        client.since = Some(from_micros(micros(requested)));
        let mut holder = HolderInfo::default();
        holder.fencing_token = Some(fencing_token);
        holder.remaining_ttl = Duration::from_secs(30);
        holder.client_info = client.into();
        let mut lock = LockInfo::free(&Name::new("x").unwrap());
        lock.holder = Some(holder);
        let now = BootTime::from_nanos(second * 1_000_000_000);
        let locks = tracker.observe([(String::new(), lock)], now..now, from_micros(micros(second)));
        let holder = &locks[0].holders[0];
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
