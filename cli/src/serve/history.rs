//! The totals of recent scans, for the dashboard's charts.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use serde_json::{Value, json};

use crate::json::millis;
use crate::monitor::Totals;

/// 15 minutes at the default interval.
const MAX_SAMPLES: usize = 450;

/// The Unix time in microseconds and the totals of each scan, or `None` if it failed.
#[derive(Default)]
pub(super) struct History(Mutex<VecDeque<(u64, Option<Totals>)>>);

impl History {
    pub(super) fn push(&self, at_us: u64, totals: Option<Totals>) {
        let mut samples = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if samples.len() == MAX_SAMPLES {
            samples.pop_front();
        }
        samples.push_back((at_us, totals));
    }

    pub(super) fn to_json(&self) -> Value {
        let samples = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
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
