//! Estimates a ttl and a wait timeout from a lock's recent history.
//!
//! If the ttl is too long, a crashed holder blocks other clients for longer than necessary. If it
//! is too short, a slow holder loses a lease that is not renewed. The mean hold time is a poor
//! guide: a lock that is held for 10 ms a hundred times and for 5 s once has a mean of 60 ms. The
//! estimate therefore uses a high quantile of the last 50 holds.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crate::options::DEFAULT_TTL;
use crate::{ErrorKind, Lease, Lock, Result};

/// The number of hold times, and of wait times, that are kept.
const WINDOW: usize = 50;
/// With fewer samples than this, the estimate is the default ttl.
const MIN_SAMPLES: usize = 5;
/// The fraction of holds that the ttl must cover.
const QUANTILE: f64 = 0.95;
/// The safety margin, as a fraction of the quantile. It grows with contention, up to twice this
/// value, because a loaded system is slower than its history suggests.
const MARGIN: f64 = 0.5;

/// Adapts a lock's ttl and wait timeout to its recent hold and wait times.
///
/// Use one instance per lock, or per group of locks with similar usage, and share it among the
/// tasks of the process.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// use leasehold::recipes::AdaptiveTtl;
/// use leasehold::Client;
/// let (client, reports) = (leasehold::connect("memory://")?, AdaptiveTtl::new());
/// for _ in 0..10 {
///     reports.run(client.lock("report"), async |lease| assert!(lease.is_held())).await?;
/// }
/// println!("{}", reports.estimate());
/// assert_eq!(reports.estimate().ttl, std::time::Duration::from_secs(1));
/// # Ok(()) }) }
/// ```
#[derive(Debug, Default)]
pub struct AdaptiveTtl(Mutex<History>);

#[derive(Debug, Default)]
struct History {
    holds: VecDeque<Duration>,
    waits: VecDeque<Duration>,
}

/// A recommended ttl and wait timeout, with the statistics behind them. `Display` prints a summary.
#[derive(Clone, Copy, PartialEq, Debug)]
#[non_exhaustive]
pub struct TtlEstimate {
    /// The recommended ttl, from 1 s to 30 s. It is 30 s until five holds have been recorded.
    pub ttl: Duration,
    /// The recommended wait timeout, from 1 s to 30 s. It is never less than the ttl.
    pub wait: Duration,
    /// The number of recent holds that the estimate is based on, at most 50.
    pub samples: usize,
    /// The 95th percentile of the recent hold times.
    pub hold_p95: Duration,
    /// The 95th percentile of the recent wait times.
    pub wait_p95: Duration,
    /// The fraction of recent acquires that had to wait, from 0 to 1.
    pub contention: f64,
}

impl AdaptiveTtl {
    /// The lower bound of the estimated ttl and wait timeout.
    pub const MIN_TTL: Duration = Duration::from_secs(1);
    /// The upper bound of the estimated ttl and wait timeout.
    pub const MAX_TTL: Duration = Duration::from_secs(30);
    /// A wait shorter than this counts as request latency, not as contention.
    pub const CONTENTION_THRESHOLD: Duration = Duration::from_millis(10);

    /// Creates an estimator with an empty history.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Records how long the lock was held.
    pub fn record_hold(&self, duration: Duration) {
        push_sample(&mut self.history().holds, duration);
    }

    /// Records how long an acquire waited.
    pub fn record_wait(&self, duration: Duration) {
        push_sample(&mut self.history().waits, duration);
    }

    /// Returns the current estimate.
    #[must_use]
    pub fn estimate(&self) -> TtlEstimate {
        let history = self.history();
        let samples = history.holds.len();
        let hold_p95 = quantile(&history.holds);
        let wait_p95 = quantile(&history.waits);
        let contended =
            history.waits.iter().filter(|wait| **wait >= Self::CONTENTION_THRESHOLD).count();
        let contention = contended as f64 / history.waits.len().max(1) as f64;
        let with_margin = |duration: Duration, sample_count: usize| {
            if sample_count < MIN_SAMPLES {
                return DEFAULT_TTL;
            }
            let duration = duration.as_secs_f64() * (1.0 + MARGIN + MARGIN * contention);
            // A value that overflows `Duration` is above the upper bound anyway.
            let duration = Duration::try_from_secs_f64(duration).unwrap_or(Self::MAX_TTL);
            duration.clamp(Self::MIN_TTL, Self::MAX_TTL)
        };
        let ttl = with_margin(hold_p95, samples);
        // A waiter may have to outlast a whole hold, even if no acquire has waited so far.
        let wait = with_margin(wait_p95, history.waits.len()).max(ttl);
        TtlEstimate { ttl, wait, samples, hold_p95, wait_p95, contention }
    }

    /// Runs `body` under `lock` with the estimated ttl and wait timeout, and records the wait and
    /// hold times. The lock's other options are unchanged.
    ///
    /// # Errors
    /// The errors of [`Lock::with_lock`].
    pub async fn run<T>(&self, lock: Lock, body: impl AsyncFnOnce(&Lease) -> T) -> Result<T> {
        let TtlEstimate { ttl, wait, .. } = self.estimate();
        let env = lock.env()?;
        let started = env.now();
        let mut granted = None;
        let result = lock
            .ttl(ttl)
            .wait(wait)
            .with_lock(async |lease| {
                let at = env.now();
                granted = Some(at);
                self.record_wait(at.since(started));
                body(lease).await
            })
            .await;
        match (granted, &result) {
            // If the lease was lost, the elapsed time is still a lower bound on the hold time.
            (Some(at), _) => self.record_hold(env.now().since(at)),
            (None, Err(error)) if error.kind() == ErrorKind::Timeout => {
                self.record_wait(env.now().since(started));
            }
            _ => {}
        }
        result
    }

    fn history(&self) -> std::sync::MutexGuard<'_, History> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Display for TtlEstimate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { ttl, wait, samples, hold_p95, wait_p95, contention } = self;
        if *samples < MIN_SAMPLES {
            return write!(
                f,
                "ttl {ttl:?} (default): not enough samples ({samples} of {MIN_SAMPLES} holds)"
            );
        }
        let percent = contention * 100.0;
        write!(
            f,
            "ttl {ttl:.1?}, wait {wait:.1?}: hold p95 {hold_p95:.1?} over {samples} samples, \
             wait p95 {wait_p95:.1?}, contention {percent:.0} %"
        )
    }
}

fn push_sample(window: &mut VecDeque<Duration>, duration: Duration) {
    if window.len() == WINDOW {
        window.pop_front();
    }
    window.push_back(duration);
}

fn quantile(window: &VecDeque<Duration>) -> Duration {
    let mut sorted: Vec<_> = window.iter().copied().collect();
    sorted.sort_unstable();
    let rank = (sorted.len() as f64 * QUANTILE).ceil() as usize;
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn millis(number: u64) -> Duration {
        Duration::from_millis(number)
    }

    fn with_holds(samples: impl IntoIterator<Item = Duration>) -> AdaptiveTtl {
        let adaptive = AdaptiveTtl::new();
        samples.into_iter().for_each(|hold| adaptive.record_hold(hold));
        adaptive
    }

    #[test]
    fn too_few_samples_give_the_default() {
        let estimate = with_holds([millis(1); MIN_SAMPLES - 1]).estimate();
        assert_eq!((estimate.ttl, estimate.wait), (DEFAULT_TTL, DEFAULT_TTL));
        assert!(estimate.to_string().contains("not enough samples"), "{estimate}");
        assert_eq!(with_holds([millis(1); MIN_SAMPLES]).estimate().ttl, AdaptiveTtl::MIN_TTL);
    }

    #[test]
    fn one_slow_hold_in_ten_counts_and_one_in_a_hundred_does_not() {
        let slow = |period: usize| {
            with_holds((1..=200).map(|it| millis(if it % period == 0 { 8000 } else { 10 })))
        };
        assert_eq!(slow(10).estimate().ttl, millis(12_000));
        assert_eq!(slow(100).estimate().ttl, AdaptiveTtl::MIN_TTL);
    }

    /// The first acquire that has to wait may have to outlast a whole hold.
    #[test]
    fn a_wait_is_no_shorter_than_a_hold() {
        let adaptive = with_holds([millis(10_000); 10]);
        (0..10).for_each(|_| adaptive.record_wait(Duration::ZERO));
        let estimate = adaptive.estimate();
        assert_eq!((estimate.ttl, estimate.wait), (millis(15_000), millis(15_000)));
    }

    #[test]
    fn the_estimate_adapts_in_both_directions_within_fifty_holds() {
        let adaptive = with_holds([millis(4000); 500]);
        assert_eq!(adaptive.estimate().ttl, millis(6000));
        (0..50).for_each(|_| adaptive.record_hold(millis(1000)));
        assert_eq!(adaptive.estimate().ttl, millis(1500));
        // Longer holds take effect quickly, because three of fifty exceed 5 %.
        (0..3).for_each(|_| adaptive.record_hold(millis(10_000)));
        assert_eq!(adaptive.estimate().ttl, millis(15_000));
    }

    #[test]
    fn contention_increases_the_margin() {
        let adaptive = with_holds([millis(4000); 50]);
        (0..10).for_each(|it| adaptive.record_wait(millis(if it < 5 { 0 } else { 6000 })));
        let estimate = adaptive.estimate();
        assert!((estimate.contention - 0.5).abs() < 1e-9, "{estimate:?}");
        assert_eq!((estimate.ttl, estimate.wait), (millis(7000), millis(10_500)));
        assert_eq!(
            estimate.to_string(),
            "ttl 7.0s, wait 10.5s: hold p95 4.0s over 50 samples, wait p95 6.0s, contention 50 %"
        );
    }

    #[test]
    fn the_estimate_is_always_within_bounds() {
        for sample in [Duration::ZERO, millis(1), millis(29_999), Duration::MAX] {
            let adaptive = with_holds([sample; 50]);
            (0..50).for_each(|_| adaptive.record_wait(sample));
            let estimate = adaptive.estimate();
            for duration in [estimate.ttl, estimate.wait] {
                assert!(
                    (AdaptiveTtl::MIN_TTL..=AdaptiveTtl::MAX_TTL).contains(&duration),
                    "{estimate:?}"
                );
            }
        }
    }
}
