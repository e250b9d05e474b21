//! Statistics per lock name.

use std::collections::{BinaryHeap, HashMap};
use std::fmt;

use super::Distribution;
use super::counters::Counters;
use super::ledger::Ledger;
use crate::Name;

/// The number of locks in the periodic report.
const REPORTED_LOCKS: usize = 5;

/// What a client has done with a lock, or with all of its locks, in this process.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct LockStats {
    /// The number of acquire calls that have ended, whatever their outcome.
    pub calls: u64,
    /// The number of calls that returned a lease.
    pub acquires: u64,
    /// The number of calls that found the lock busy and did not wait.
    pub busy: u64,
    /// The number of calls whose wait expired.
    pub timeouts: u64,
    /// The number of calls that failed as deadlock victims.
    pub deadlocks: u64,
    /// The number of calls that failed for another reason, except for a cancellation.
    pub failures: u64,
    /// The number of leases that ended before their release.
    pub losses: u64,
    /// The number of leases that are held now.
    pub held: u64,
    /// The number of acquire calls in progress.
    pub waiting: u64,
    /// The durations of the calls that returned a lease.
    pub acquire_time: Distribution,
    /// The durations of the calls that waited for another holder, whatever their outcome.
    pub wait_time: Distribution,
    /// How long the leases that have ended were held.
    pub hold_time: Distribution,
}

/// A snapshot of a client's statistics, from [`Client::stats`](crate::Client::stats).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Stats {
    /// The statistics of all locks together.
    pub total: LockStats,
    /// Up to 512 locks, ordered by their number of calls, hottest first.
    ///
    /// A lock is listed once a call has ended. If more names are used, those with the fewest recent
    /// calls are forgotten, and count from zero if they return.
    pub locks: Vec<(Name, LockStats)>,
}

/// Deadlock detection statistics of one client.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct DeadlockStats {
    /// The number of checks that were started.
    pub checks: u64,
    /// The number of times a check found a cycle, including cycles whose victim was another wait.
    pub cycles_found: u64,
    /// The number of this client's waits that failed as deadlock victims.
    pub victims: u64,
    /// The number of owners in the longest cycle found.
    pub max_cycle_len: u64,
    /// The most waiters blocked by a deadlock whose victim belonged to this client. It counts all
    /// waiters for the locks in the cycle, including those outside the cycle.
    pub max_blocked_waiters: u64,
    /// The number of owners in the longest chain of waits followed, whether or not it was a cycle.
    pub max_chain_len: u64,
    /// The number of checks that were abandoned after 5 s or at the
    /// [`deadlock_search_depth`](crate::ClientOptions::deadlock_search_depth).
    pub truncated_checks: u64,
}

impl Stats {
    pub(super) fn collect(ledger: &Ledger) -> Self {
        let mut total = LockStats::of(&ledger.total);
        let mut locks: HashMap<_, _> =
            ledger.names.iter().map(|(name, it)| (name, LockStats::of(&it.counters))).collect();
        for active in ledger.active.values() {
            for stats in [Some(&mut total), locks.get_mut(&active.name)].into_iter().flatten() {
                *(if active.is_held { &mut stats.held } else { &mut stats.waiting }) += 1;
            }
        }
        Self { total, locks: locks.into_iter().map(|(name, it)| (name.clone(), it)).collect() }
    }

    /// Uses a heap, because the standard sorts are several times its size in WebAssembly.
    pub(super) fn sorted(self) -> Self {
        let keys = self.locks.iter().enumerate();
        let keys: BinaryHeap<_> = keys.map(|(at, (name, it))| (!it.calls, name, at)).collect();
        let locks = keys.into_sorted_vec().into_iter().map(|(.., at)| self.locks[at].clone());
        Self { locks: locks.collect(), total: self.total.clone() }
    }

    /// Returns the statistics of one lock, if it is listed.
    #[must_use]
    pub fn lock(&self, name: &str) -> Option<&LockStats> {
        self.locks.iter().find(|(other, _)| other.as_str() == name).map(|(_, stats)| stats)
    }
}

impl LockStats {
    fn of(counters: &Counters) -> Self {
        Self {
            calls: counters.calls,
            acquires: counters.acquire.count,
            busy: counters.busy,
            timeouts: counters.timeouts,
            deadlocks: counters.deadlocks,
            failures: counters.failures.iter().sum(),
            losses: counters.losses.iter().sum(),
            held: 0,
            waiting: 0,
            acquire_time: counters.acquire.summary(),
            wait_time: counters.wait.summary(),
            hold_time: counters.hold.summary(),
        }
    }
}

impl fmt::Display for LockStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { acquires, busy, timeouts, deadlocks, failures, losses, held, waiting, .. } =
            self;
        write!(
            f,
            "acquires={acquires} busy={busy} timeouts={timeouts} deadlocks={deadlocks} \
             failures={failures} losses={losses} held={held} waiting={waiting} wait_p99={:.1?} \
             hold_p99={:.1?}",
            self.wait_time.p99, self.hold_time.p99
        )
    }
}

/// One line with the totals and the five hottest locks.
impl fmt::Display for Stats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.total)?;
        let mut hottest = self.locks.iter().take(REPORTED_LOCKS);
        hottest.try_for_each(|(name, stats)| write!(f, "; {name}: {stats}"))
    }
}
