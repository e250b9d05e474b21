//! Tells a brief refusal from a wrong configuration.
//!
//! An API server that has just started denies everything until it has loaded its roles, and a metadata
//! service can fail for a moment. Neither says so, and neither should end a wait.

use std::sync::Mutex;
use std::time::Duration;

use leasehold_engine::raw::BootTime;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::{Error, ErrorKind};

/// How long refusals count as an outage.
const GRACE_PERIOD: Duration = Duration::from_secs(30);
/// Refusals that are further apart have separate causes.
const MAX_GAP: Duration = Duration::from_secs(20);

/// The history of one kind of request.
#[derive(Default)]
pub struct GracePeriod(Mutex<State>);

#[derive(Default)]
struct State {
    has_succeeded: bool,
    /// The first and the last refusal of the latest series.
    refusals: Option<(BootTime, BootTime)>,
}

impl GracePeriod {
    /// Records that the configuration has worked.
    pub fn on_success(&self) {
        lock(&self.0).has_succeeded = true;
    }

    /// Returns `error` as an outage, if such a request has succeeded and the refusals have only just begun.
    #[must_use]
    pub fn on_refusal(&self, now: BootTime, error: Error) -> Error {
        let mut state = lock(&self.0);
        let series = state.refusals.filter(|(_, last)| now.since(*last) < MAX_GAP);
        let first = series.map_or(now, |(first, _)| first);
        state.refusals = Some((first, now));
        if state.has_succeeded && now.since(first) < GRACE_PERIOD {
            let mut parts = vec![error.to_string()];
            parts.extend(error.causes().iter().map(ToString::to_string));
            return Error::new(ErrorKind::StoreUnavailable, parts.join(": "));
        }
        error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_refusals_after_a_success_are_an_outage() {
        let grace = GracePeriod::default();
        let is_outage = |second| {
            let now = BootTime::default() + Duration::from_secs(second);
            let error = grace.on_refusal(now, Error::new(ErrorKind::StoreFailed, "denied"));
            error.kind() == ErrorKind::StoreUnavailable
        };
        assert!(!is_outage(0));
        grace.on_success();
        assert_eq!([100, 115, 130, 200].map(is_outage), [true, true, false, true]);
    }
}
