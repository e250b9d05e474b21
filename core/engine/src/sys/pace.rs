//! What all connections of one store have learnt about how quickly it responds.

use std::time::Duration;

use super::BootTime;

/// A request may take this many response times. A connection and an operation each take several.
const ALLOWED_RESPONSES: u32 = 4;
/// No time limit grows beyond this, and no late response is awaited for longer.
pub const MAX_TIME_LIMIT: Duration = Duration::from_secs(30);
/// The time constant with which faster responses lower the estimate.
const DECAY: Duration = Duration::from_secs(5);
/// An older estimate says nothing about the store. It may even stem from a pause of this process.
const MEMORY: Duration = Duration::from_secs(15);

/// The state behind the functions of `runtime::time_limit`.
#[derive(Default)]
pub(crate) struct Pace {
    /// Whether any server has replied, even if only that it cannot serve requests.
    pub(crate) has_replied: bool,
    response_time: Duration,
    measured_at: BootTime,
    /// The number of waits in progress that are not the store's fault.
    pub(crate) excuses: u32,
    /// Silence before this time does not count.
    pub(crate) excused_until: BootTime,
    /// The store has asked for no retries before this time.
    pub(crate) retry_at: BootTime,
}

impl Pace {
    /// Adds a sample. The estimate rises at once and decays with time, as in Finagle's peak EWMA. The
    /// average of RFC 6298 would let many fast reads hide slow writes.
    pub(crate) fn record(&mut self, sent: BootTime, now: BootTime) {
        let sample = now.since(sent).min(MAX_TIME_LIMIT / ALLOWED_RESPONSES);
        let weight = (-now.since(self.measured_at).div_duration_f64(DECAY)).exp();
        self.response_time = sample + self.response_time.saturating_sub(sample).mul_f64(weight);
        self.measured_at = now;
    }

    /// Returns the time limit of a request that gets `floor` on a fast store.
    pub(crate) fn limit(&self, floor: Duration, now: BootTime) -> Duration {
        if now.since(self.measured_at) > MEMORY {
            return floor;
        }
        floor.max(self.response_time * ALLOWED_RESPONSES)
    }

    /// Lowers the estimate, so that it raises no time limit above `limit`.
    pub(crate) fn restrict_to(&mut self, limit: Duration) {
        self.response_time = self.response_time.min(limit / ALLOWED_RESPONSES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u32) -> BootTime {
        BootTime::default() + SECOND * seconds
    }

    #[test]
    fn limit_follows_the_response_time_between_its_bounds() {
        let mut pace = Pace::default();
        pace.record(at(0), at(2));
        (0..1000).for_each(|_| pace.record(at(2), at(2)));
        assert_eq!(pace.limit(SECOND, at(2)), 8 * SECOND, "fast responses hide a slow one");
        pace.record(at(20), at(20));
        assert_eq!(pace.limit(SECOND, at(20)), SECOND);
        pace.record(at(20), at(1000));
        assert_eq!(pace.limit(SECOND, at(1000)), MAX_TIME_LIMIT);
        assert_eq!(pace.limit(SECOND, at(1016)), SECOND);
    }
}
