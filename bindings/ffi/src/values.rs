//! Values that each language represents with a type of its own. The stubs know them by name.

use std::time::Duration;

use leasehold::Result;
use leasehold::internal::parse_duration;
use macro_rules_attribute::apply;

use crate::message::{input, record};

/// A number of seconds, or a duration such as `30s`. It is text, because JSON has no NaN.
#[apply(input)]
pub(crate) struct DurationText(String);

impl DurationText {
    /// Parses the duration. `what` names the option in errors.
    pub(crate) fn parse(&self, what: &str) -> Result<Duration> {
        parse_duration(what, &self.0)
    }
}

pub(crate) fn optional(what: &str, text: Option<&DurationText>) -> Result<Option<Duration>> {
    text.map(|text| text.parse(what)).transpose()
}

/// A duration in seconds.
#[apply(record)]
pub(crate) struct Seconds(f64);

impl From<Duration> for Seconds {
    fn from(duration: Duration) -> Self {
        Self(duration.as_secs_f64())
    }
}

/// A time in seconds since the Unix epoch.
#[apply(record)]
pub(crate) struct Timestamp(f64);

impl From<std::time::SystemTime> for Timestamp {
    fn from(time: std::time::SystemTime) -> Self {
        Self(leasehold::raw::sys::wall_time::to_micros(time) as f64 / 1e6)
    }
}

/// The last arm of a `match` on one of the core's non-exhaustive enums. It is unreachable, because
/// Clippy rejects a wildcard that covers a known variant: see `features/mod.rs`.
pub(crate) fn unknown_variant(variant: impl std::fmt::Debug) -> ! {
    unreachable!("the bindings do not know {variant:?}")
}
