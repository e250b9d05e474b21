//! A histogram of durations. That of `prometheus-client` cannot be read, which percentiles and the
//! bindings' collectors need.

use std::time::Duration;

/// The upper bounds of the buckets, in seconds. One more bucket has no bound.
pub(super) const BOUNDS: [f64; 21] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0, 10.0, 30.0, 60.0, 300.0, 900.0, 3600.0,
];

/// A summary of durations. All are zero if there are none.
///
/// A percentile is interpolated within a histogram bucket, so it is an estimate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Distribution {
    /// The number of durations.
    pub count: u64,
    /// Their sum.
    pub total: Duration,
    /// The median.
    pub p50: Duration,
    /// The 95th percentile.
    pub p95: Duration,
    /// The 99th percentile.
    pub p99: Duration,
    /// The longest.
    pub max: Duration,
}

#[derive(Clone, Default)]
pub(super) struct Histogram {
    /// Not cumulative.
    pub(super) buckets: [u64; BOUNDS.len() + 1],
    pub(super) count: u64,
    pub(super) sum: f64,
    min: f64,
    max: f64,
}

impl Histogram {
    pub(super) fn observe(&mut self, duration: Duration) {
        let seconds = duration.as_secs_f64();
        self.buckets[BOUNDS.partition_point(|bound| *bound < seconds)] += 1;
        self.min = if self.count == 0 { seconds } else { self.min.min(seconds) };
        self.max = self.max.max(seconds);
        self.count += 1;
        self.sum += seconds;
    }

    pub(super) fn summary(&self) -> Distribution {
        let duration = |seconds| Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
        let [p50, p95, p99] = [0.5, 0.95, 0.99].map(|quantile| duration(self.quantile(quantile)));
        let total = duration(self.sum);
        let max = duration(self.max);
        Distribution { count: self.count, total, p50, p95, p99, max }
    }

    /// Interpolates like Prometheus's `histogram_quantile`, but within the observed range.
    fn quantile(&self, quantile: f64) -> f64 {
        let mut rank = quantile * self.count as f64;
        let mut lower = self.min;
        for (bound, count) in BOUNDS.into_iter().chain([f64::INFINITY]).zip(self.buckets) {
            let count = count as f64;
            let upper = bound.min(self.max);
            if count > 0.0 && rank <= count {
                return lower + (upper - lower) * rank / count;
            }
            (rank, lower) = (rank - count, lower.max(upper));
        }
        self.max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(millis: impl IntoIterator<Item = u64>) -> Distribution {
        let mut histogram = Histogram::default();
        millis.into_iter().for_each(|it| histogram.observe(Duration::from_millis(it)));
        histogram.summary()
    }

    #[test]
    fn estimates_percentiles() {
        let Distribution { count, p50, p95, p99, max, .. } = summary(1..=1000);
        let millis = [p50, p95, p99, max].map(|it| (it.as_secs_f64() * 1e3).round());
        assert_eq!((count, millis), (1000, [500.0, 950.0, 990.0, 1000.0]));
    }

    #[test]
    fn percentiles_stay_within_the_observed_range() {
        assert_eq!(summary([]), Distribution::default());
        for millis in [0, 7_000, 86_400_000] {
            let Distribution { p50, p99, .. } = summary([millis; 3]);
            assert_eq!([p50, p99], [Duration::from_millis(millis); 2]);
        }
    }
}
