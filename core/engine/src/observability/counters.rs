//! What is counted for a lock, for a group of locks, and for a whole client.

use std::time::Duration;

use super::histogram::Histogram;
use crate::{ErrorKind, LostReason};

/// The values of the label `reason` of failed acquires.
pub(super) const FAILURE_REASONS: [&str; 4] =
    ["queue_full", "store_unavailable", "store_failed", "other"];

/// How an acquire call ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    Acquired,
    /// The lock was busy, and the call does not wait.
    Busy,
    TimedOut,
    Deadlock,
    /// The caller gave up, or the client was closed.
    Cancelled,
    Failed(ErrorKind),
}

impl Outcome {
    pub(super) fn of_error(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::Timeout => Self::TimedOut,
            ErrorKind::Deadlock => Self::Deadlock,
            ErrorKind::Cancelled | ErrorKind::ShutDown => Self::Cancelled,
            kind => Self::Failed(kind),
        }
    }
}

/// Something that happened to a lock.
#[derive(Clone, Copy)]
pub(super) enum Sample {
    /// An acquire call ended. `queued` is whether it waited for another holder.
    Call {
        outcome: Outcome,
        queued: bool,
        duration: Duration,
    },
    /// A lease was released or lost after this time.
    Held(Duration),
    /// The caller waited this long for a release.
    Release(Duration),
    Lost(LostReason),
    Renewal {
        succeeded: bool,
    },
}

#[derive(Clone, Default)]
pub(super) struct Counters {
    pub(super) acquire: Histogram,
    pub(super) wait: Histogram,
    pub(super) hold: Histogram,
    pub(super) release: Histogram,
    pub(super) calls: u64,
    pub(super) busy: u64,
    pub(super) timeouts: u64,
    pub(super) deadlocks: u64,
    pub(super) cancellations: u64,
    pub(super) failures: [u64; FAILURE_REASONS.len()],
    pub(super) losses: [u64; LostReason::ALL.len()],
    pub(super) renewals: u64,
    pub(super) renewal_failures: u64,
}

impl Counters {
    pub(super) fn add(&mut self, sample: Sample) {
        match sample {
            Sample::Call { outcome, queued, duration } => {
                self.calls += 1;
                if queued {
                    self.wait.observe(duration);
                }
                match outcome {
                    Outcome::Acquired => self.acquire.observe(duration),
                    Outcome::Busy => self.busy += 1,
                    Outcome::TimedOut => self.timeouts += 1,
                    Outcome::Deadlock => self.deadlocks += 1,
                    Outcome::Cancelled => self.cancellations += 1,
                    Outcome::Failed(ErrorKind::QueueFull) => self.failures[0] += 1,
                    Outcome::Failed(ErrorKind::StoreUnavailable) => self.failures[1] += 1,
                    Outcome::Failed(ErrorKind::StoreFailed) => self.failures[2] += 1,
                    Outcome::Failed(_) => self.failures[3] += 1,
                }
            }
            Sample::Held(duration) => self.hold.observe(duration),
            Sample::Release(duration) => self.release.observe(duration),
            Sample::Lost(reason) => self.losses[usize::from(reason.number())] += 1,
            Sample::Renewal { succeeded: true } => self.renewals += 1,
            Sample::Renewal { succeeded: false } => self.renewal_failures += 1,
        }
    }
}
