//! The settings of the record protocol.

use std::time::Duration;

use leasehold_engine::Result;
use leasehold_engine::raw::url::invalid;

const DEFAULT_CLOCK_SKEW: Duration = Duration::from_secs(1);
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(60);

/// How long an unused record is kept. A new record's fencing token comes from the clock alone, so no
/// request that was based on the old one may still be in flight.
pub const RETENTION: Duration = Duration::from_secs(3600);

/// The settings of a [`RecordStore`](crate::RecordStore).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Settings {
    /// The most by which the clocks of the store's own hosts differ.
    pub clock_skew: Duration,
    /// When clients delete unused records, or `None` if the store does.
    pub sweep: Option<SweepSettings>,
}

/// When a client deletes unused records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SweepSettings {
    /// How long after its last write a record may be deleted.
    pub retention: Duration,
    /// The least time between two sweeps of one client.
    pub interval: Duration,
    /// One in this many new records starts a sweep, so that a process which lives briefly rarely does.
    pub one_in: u32,
}

impl Default for Settings {
    fn default() -> Self {
        let interval = Duration::from_secs(600);
        let sweep = SweepSettings { retention: RETENTION, interval, one_in: 16 };
        Self { clock_skew: DEFAULT_CLOCK_SKEW, sweep: Some(sweep) }
    }
}

impl Settings {
    /// Returns the settings for a URL of `store` with this `clock_skew` parameter.
    ///
    /// # Errors
    /// `InvalidInput` if the value is not a duration of at most a minute.
    pub fn parse(store: &str, clock_skew: Option<&str>) -> Result<Self> {
        let Some(text) = clock_skew else { return Ok(Self::default()) };
        let parsed = match text.strip_suffix("ms") {
            Some(millis) => millis.parse().ok().map(Duration::from_millis),
            None => text.strip_suffix('s').and_then(|it| it.parse().ok()).map(Duration::from_secs),
        };
        let problem = "has an invalid clock_skew; write up to 60s, as in clock_skew=2s or 250ms";
        let clock_skew =
            parsed.filter(|skew| *skew <= MAX_CLOCK_SKEW).ok_or_else(|| invalid(store, problem))?;
        Ok(Self { clock_skew, ..Self::default() })
    }

    /// Returns the `clock_skew` parameter, unless it has its default.
    #[must_use]
    pub fn clock_skew_parameter(&self) -> Option<String> {
        let is_set = self.clock_skew != DEFAULT_CLOCK_SKEW;
        is_set.then(|| format!("{}ms", self.clock_skew.as_millis()))
    }
}
