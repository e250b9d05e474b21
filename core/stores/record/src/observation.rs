//! What a client's own clock shows about the leases in a record.
//!
//! One of the store's hosts can be ahead by more than `clock_skew`, and a lease then seems to have expired
//! although its holder renews it. A client that has seen the record before knows better. This only ever
//! delays an expiry, so the `Date` must show it too.

use leasehold_engine::raw::{AttemptId, BootTime};

use crate::clock::{DATE_RESOLUTION, StoreClock, from_micros};
use crate::commit::Draft;
use crate::record::{Lease, Renewal};

/// The latest state of a lock's record that a client has seen.
pub(crate) struct Observation {
    /// When the request for it was sent. Any other state was written later.
    sent: BootTime,
    /// The attempts that last tried to acquire the lock.
    waiters: Vec<AttemptId>,
    leases: Vec<ObservedLease>,
}

struct ObservedLease {
    attempt: String,
    renewal: Renewal,
    /// Its expiry by the store's clock.
    until: u64,
    /// The local time before which it counts as live, whatever the `Date`.
    live_until: BootTime,
}

impl Observation {
    /// Observes `draft`, in which the attempts `waiters` try to acquire the lock.
    pub(crate) fn new(previous: Option<&Self>, draft: &Draft, waiters: &[AttemptId]) -> Self {
        let renewed_at = previous.map(|previous| previous.time_of_change(draft, waiters));
        let observe = |lease| {
            let seen = previous.and_then(|previous| previous.find(lease));
            ObservedLease::new(lease, seen, draft.clock, renewed_at)
        };
        let waiters = match previous {
            Some(previous) if waiters.is_empty() => previous.waiters.clone(),
            _ => waiters.to_vec(),
        };
        let leases = draft.record.leases.iter().map(observe).collect();
        Self { sent: draft.clock.sent, waiters, leases }
    }

    pub(crate) fn is_newer_than(&self, other: &Self) -> bool {
        self.sent > other.sent
    }

    /// Sets the time of `draft` back, if a lease that counts as live would have expired by it.
    pub(crate) fn delay_expiries(&self, draft: &mut Draft) {
        for lease in &self.leases {
            let until = from_micros(lease.until);
            if until <= draft.at.now && draft.local_time < lease.live_until {
                draft.set_time_back(until.before(lease.live_until.since(draft.local_time)));
            }
        }
    }

    /// Returns when a lease that has changed since this observation is taken to have been renewed.
    ///
    /// A waiter assumes the latest possible time, as client-go does. A new call assumes the earliest,
    /// because this observation may be old, and one try must replace a dead holder.
    fn time_of_change(&self, draft: &Draft, waiters: &[AttemptId]) -> BootTime {
        let has_watched = waiters.iter().any(|waiter| self.waiters.contains(waiter));
        if has_watched { draft.clock.received } else { self.sent }
    }

    fn find(&self, lease: &Lease) -> Option<&ObservedLease> {
        self.leases.iter().find(|seen| seen.attempt == lease.attempt)
    }
}

impl ObservedLease {
    fn new(
        lease: &Lease,
        seen: Option<&Self>,
        clock: StoreClock,
        renewed_at: Option<BootTime>,
    ) -> Self {
        let Lease { renewal, until, .. } = *lease;
        // A renewal with a shorter ttl does not shorten the lease.
        let mut live_until = seen.map(|seen| seen.live_until).unwrap_or_default();
        if seen.is_none_or(|seen| seen.renewal != renewal) {
            let remaining = from_micros(until).since(clock.date + DATE_RESOLUTION);
            let by_date = clock.sent + remaining.min(renewal.duration());
            let by_renewal = renewed_at.map(|time| time + renewal.duration()).unwrap_or_default();
            live_until = live_until.max(by_date).max(by_renewal);
        }
        Self { attempt: lease.attempt.clone(), renewal, until, live_until }
    }
}
