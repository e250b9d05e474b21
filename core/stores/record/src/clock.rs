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
/// Behind a load balancer, every other response can jump.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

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

    /// Returns a time that the host had reached when the request was sent.
    pub(crate) fn earliest_when_sent(&self) -> BootTime {
        self.date.before(self.received.since(self.sent))
    }

    /// Returns a time that none of the store's hosts has passed at the local time `now`.
    pub(crate) fn latest(&self, now: BootTime) -> BootTime {
        let elapsed = now.since(self.sent);
        self.date + DATE_RESOLUTION + self.skew + (elapsed + elapsed / DRIFT_DIVISOR)
    }
}

/// Finds consecutive readings that differ by more than `clock_skew`.
#[derive(Default)]
pub(crate) struct JumpDetector {
    previous: Option<StoreClock>,
    next_warning: BootTime,
}

impl JumpDetector {
    /// Returns by about how many seconds `clock` has jumped, if a warning is due.
    pub(crate) fn check(&mut self, clock: StoreClock) -> Option<u64> {
        let previous = self.previous.replace(clock)?;
        let now = clock.received.max(previous.received);
        let mut readings = [previous, clock];
        readings.sort_by_key(|reading| reading.earliest(now));
        let [behind, ahead] = readings;
        if ahead.earliest(now) <= behind.latest(now) || now < self.next_warning {
            return None;
        }
        self.next_warning = now + WARNING_INTERVAL;
        Some(ahead.earliest(now).since(behind.earliest(now)).as_secs())
    }
}

pub(crate) fn from_micros(micros: u64) -> BootTime {
    BootTime::from_nanos(micros.saturating_mul(1000))
}

/// Rounds up, so that a stored expiry is never early.
pub(crate) fn to_micros(time: BootTime) -> u64 {
    time.as_nanos().div_ceil(1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_in_either_direction_is_reported_once_a_minute() {
        let mut detector = JumpDetector::default();
        let mut is_reported = |seconds: u64, error: u64| {
            let now = BootTime::default() + Duration::from_secs(seconds);
            let response = Dated { value: (), date: seconds + error, sent: now, received: now };
            detector.check(StoreClock::of(&response, Duration::from_secs(1))).is_some()
        };
        assert!(!is_reported(0, 0) && !is_reported(1, 2) && !is_reported(2, 0));
        assert!(is_reported(3, 20));
        assert!(!is_reported(4, 0) && !is_reported(5, 20));
        assert!(is_reported(100, 0));
    }
}
