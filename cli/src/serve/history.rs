//! The totals of recent scans, for the dashboard's charts.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use serde_json::{Value, json};

use crate::json::millis;
use crate::monitor::Totals;

/// 15 minutes at the default interval.
const MAX_SAMPLES: usize = 450;

pub(super) struct History {
    /// The Unix time in microseconds and the totals, or `None` if no store could be read.
    samples: Mutex<VecDeque<(u64, Option<Totals>)>>,
    interval: Duration,
}

impl History {
    pub(super) fn new(interval: Duration) -> Self {
        Self { samples: Mutex::default(), interval }
    }

    /// Keeps the last sample of each interval, so that more stores do not shorten the history.
    pub(super) fn push(&self, at_us: u64, totals: Option<Totals>) {
        let period = |at_us: u64| u128::from(at_us) / self.interval.as_micros();
        let mut samples = self.samples.lock().unwrap_or_else(PoisonError::into_inner);
        if samples.back().is_some_and(|(last_us, _)| period(*last_us) == period(at_us)) {
            samples.pop_back();
        }
        if samples.len() == MAX_SAMPLES {
            samples.pop_front();
        }
        samples.push_back((at_us, totals));
    }

    pub(super) fn to_json(&self) -> Value {
        let samples = self.samples.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let sample = |(at_us, totals): (u64, Option<Totals>)| {
            json!({
                "at_ms": at_us / 1000,
                "held_locks": totals.map(|it| it.held_locks),
                "waiters": totals.map(|it| it.waiters),
                "longest_hold_ms": totals.map(|it| millis(it.longest_hold)),
                "longest_wait_ms": totals.map(|it| millis(it.longest_wait)),
            })
        };
        samples.into_iter().map(sample).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scans_in_one_interval_share_a_sample() {
        let history = History::new(Duration::from_secs(2));
        for at_ms in [0, 1_999, 2_000] {
            history.push(at_ms * 1000, None);
        }
        let samples = history.to_json();
        let times: Vec<_> = samples.as_array().unwrap().iter().map(|it| &it["at_ms"]).collect();
        assert_eq!(times, [1_999, 2_000]);
    }
}
