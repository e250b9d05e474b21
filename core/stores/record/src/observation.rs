//! What a client's own clock shows about the leases in a record.
//!
//! One of the store's hosts can be ahead by more than `clock_skew`, and a lease then seems to have expired
//! although its holder renews it. A client that has seen the record before knows better. This only ever
//! delays an expiry, so the `Date` must show it too.

use leasehold_engine::raw::{AttemptId, BootTime};

use crate::clock::{DATE_RESOLUTION, from_micros};
use crate::commit::Draft;
use crate::record::Lease;

/// The latest state of a lock's record that a client has seen.
pub(crate) struct Observation {
    /// When the request for it was sent. Any other state was written later.
    sent: BootTime,
    /// The attempts that last tried to acquire the lock.
    waiters: Vec<AttemptId>,
    leases: Vec<ObservedLease>,
}

#[derive(Clone)]
struct ObservedLease {
    attempt: String,
    /// Its expiry by the store's clock, which each renewal changes.
    until: u64,
    /// The local time before which it counts as live, whatever the `Date`.
    live_until: BootTime,
}

impl Observation {
    /// Observes `draft`, in which the attempts `waiters` try to acquire the lock.
    pub(crate) fn new(previous: Option<&Self>, draft: &Draft, waiters: &[AttemptId]) -> Self {
        let renewed_at = previous.map(|previous| previous.time_of_change(draft, waiters));
        let observe = |lease| match previous.and_then(|previous| previous.find(lease)) {
            Some(unchanged) => unchanged.clone(),
            None => ObservedLease::new(lease, draft, renewed_at),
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
        self.leases.iter().find(|seen| seen.attempt == lease.attempt && seen.until == lease.until)
    }
}

impl ObservedLease {
    fn new(lease: &Lease, draft: &Draft, renewed_at: Option<BootTime>) -> Self {
        let remaining_at = |date: BootTime| from_micros(lease.until).since(date + DATE_RESOLUTION);
        // Both of these times are from the writer's clock.
        let lifetime = remaining_at(from_micros(draft.record.written_at));
        let by_date = draft.clock.sent + remaining_at(draft.clock.date).min(lifetime);
        let by_renewal = renewed_at.map(|time| time + lifetime).unwrap_or_default();
        Self {
            attempt: lease.attempt.clone(),
            until: lease.until,
            live_until: by_date.max(by_renewal),
        }
    }
}
