//! Bounds on the store's time, from the `Date` of one response.
//!
//! A writer counts an expiry from the latest that the time can be, and a reader compares it with the
//! earliest. No client's wall clock is used, so a process that reads a record only once can tell that a
//! lease has expired. The store's times are [`BootTime`]s that count from the Unix epoch.

use std::time::Duration;

use leasehold_engine::raw::BootTime;

use crate::Dated;

/// A `Date` is rounded down to this.
pub(crate) const DATE_RESOLUTION: Duration = Duration::from_secs(1);
/// The local clock's rate may differ from the store's by one part in this many.
const DRIFT_DIVISOR: u32 = 1000;

/// One reading of the store's clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoreClock {
    pub(crate) date: BootTime,
    pub(crate) sent: BootTime,
    pub(crate) received: BootTime,
    skew: Duration,
}

impl StoreClock {
    pub(crate) fn of<T>(response: &Dated<T>, skew: Duration) -> Self {
        let date = BootTime::default() + Duration::from_secs(response.date);
        Self { date, sent: response.sent, received: response.received, skew }
    }

    /// Returns a time that one of the store's hosts has reached at the local time `now`.
    pub(crate) fn earliest(&self, now: BootTime) -> BootTime {
        let elapsed = now.since(self.received);
        self.date + (elapsed - elapsed / DRIFT_DIVISOR)
    }

    /// Returns a time that none of the store's hosts has passed at the local time `now`.
    pub(crate) fn latest(&self, now: BootTime) -> BootTime {
        let elapsed = now.since(self.sent);
        self.date + DATE_RESOLUTION + self.skew + (elapsed + elapsed / DRIFT_DIVISOR)
    }
}

pub(crate) fn from_micros(micros: u64) -> BootTime {
    BootTime::from_nanos(micros.saturating_mul(1000))
}

/// Rounds up, so that a stored expiry is never early.
pub(crate) fn to_micros(time: BootTime) -> u64 {
    time.as_nanos().div_ceil(1000)
}
