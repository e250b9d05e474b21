//! The metrics and statistics of a client or a manager.

use leasehold::manager::Manager;
use leasehold::observability::{Metrics, MetricsOptions};
use leasehold::{Client, Result};
use macro_rules_attribute::apply;

use crate::Handle;
use crate::message::{Request, Visitor, input, record};
use crate::values::unknown_variant;
use crate::values::{DurationText, Seconds, optional};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.request::<MetricsText>();
    visitor.request::<CollectMetrics>();
    visitor.request::<GetStats>();
}

/// The options of metrics. A field that is absent has its default.
#[apply(input)]
pub(super) struct MetricsSpec {
    enabled: Option<bool>,
    groups: Option<Vec<String>>,
    labels: Option<Vec<LabelSpec>>,
    report_interval: Option<DurationText>,
}

/// A label for every series.
#[apply(input)]
struct LabelSpec {
    name: String,
    value: String,
}

impl MetricsSpec {
    pub(super) fn parse(self) -> Result<MetricsOptions> {
        let mut options = MetricsOptions::default();
        options.enabled = self.enabled.unwrap_or(options.enabled);
        options.groups = self.groups.unwrap_or_default();
        options.labels.extend(self.labels.into_iter().flatten().map(|it| (it.name, it.value)));
        options.report_interval =
            optional("metrics.report_interval", self.report_interval.as_ref())?;
        Ok(options)
    }
}

fn metrics(handle: &Handle) -> Result<Metrics> {
    handle.find::<Manager>().map_or_else(|| handle.get::<Client>()?.metrics(), Manager::metrics)
}

/// Returns the metrics in the Prometheus text format.
#[apply(input)]
struct MetricsText {}

impl Request for MetricsText {
    type Response = String;

    async fn run(self, handle: Handle) -> Result<String> {
        Ok(metrics(&handle)?.to_string())
    }
}

/// The type of a metric.
#[apply(record)]
#[schemars(extend("internal" = true))]
enum MetricKind {
    /// A count that only increases.
    Counter,
    /// A current value.
    Gauge,
    /// A distribution of durations, in seconds.
    Histogram,
}

/// One metric, with all of its series.
#[apply(record)]
#[schemars(extend("internal" = true))]
struct MetricFamily {
    /// The Prometheus name, without a counter's `_total`.
    name: &'static str,
    help: &'static str,
    kind: MetricKind,
    /// The upper bounds of a histogram's buckets. One more bucket has no bound.
    bounds: &'static [f64],
    series: Vec<MetricSeries>,
}

/// The value of a metric for one combination of labels.
#[apply(record)]
#[schemars(extend("internal" = true))]
struct MetricSeries {
    label_names: Vec<String>,
    label_values: Vec<String>,
    /// The value, or the sum of a histogram.
    value: f64,
    /// The count in each bucket of a histogram. They are not cumulative.
    buckets: Vec<u64>,
}

/// Returns the metrics, for a language's own metrics library.
#[apply(input)]
struct CollectMetrics {}

impl Request for CollectMetrics {
    type Response = Vec<MetricFamily>;

    async fn run(self, handle: Handle) -> Result<Vec<MetricFamily>> {
        let series = |leasehold::observability::Series { labels, value, buckets, .. }| {
            let (label_names, label_values) = labels.into_iter().unzip();
            MetricSeries { label_names, label_values, value, buckets }
        };
        let family = |family: leasehold::observability::MetricFamily| {
            let (kind, bounds) = match family.kind {
                leasehold::observability::MetricKind::Counter => (MetricKind::Counter, &[][..]),
                leasehold::observability::MetricKind::Gauge => (MetricKind::Gauge, &[][..]),
                leasehold::observability::MetricKind::Histogram => {
                    (MetricKind::Histogram, Metrics::BUCKET_BOUNDS)
                }
                other => unknown_variant(other),
            };
            let series = family.series.into_iter().map(series).collect();
            MetricFamily { name: family.name, help: family.help, kind, bounds, series }
        };
        Ok(metrics(&handle)?.families.into_iter().map(family).collect())
    }
}

/// A summary of durations. All are zero if there are none. Percentiles are estimates.
#[apply(record)]
struct Distribution {
    /// The number of durations.
    count: u64,
    /// Their sum.
    total: Seconds,
    /// The median.
    p50: Seconds,
    /// The 95th percentile.
    p95: Seconds,
    /// The 99th percentile.
    p99: Seconds,
    /// The longest.
    max: Seconds,
}

impl From<leasehold::observability::Distribution> for Distribution {
    fn from(distribution: leasehold::observability::Distribution) -> Self {
        let leasehold::observability::Distribution { count, total, p50, p95, p99, max, .. } =
            distribution;
        let [total, p50, p95, p99, max] = [total, p50, p95, p99, max].map(Seconds::from);
        Self { count, total, p50, p95, p99, max }
    }
}

/// What a client has done with a lock, or with all of its locks, in this process.
#[apply(record)]
struct LockStats {
    /// The lock's name. It is empty for the total.
    name: String,
    /// The number of acquire calls that have ended, whatever their outcome.
    calls: u64,
    /// The number of calls that returned a lease.
    acquires: u64,
    /// The number of calls that found the lock busy and did not wait.
    busy: u64,
    /// The number of calls whose wait expired.
    timeouts: u64,
    /// The number of calls that failed as deadlock victims.
    deadlocks: u64,
    /// The number of calls that failed for another reason, except for a cancellation.
    failures: u64,
    /// The number of leases that ended before their release.
    losses: u64,
    /// The number of leases that are held now.
    held: u64,
    /// The number of acquire calls in progress.
    waiting: u64,
    /// The durations of the calls that returned a lease.
    acquire_time: Distribution,
    /// The durations of the calls that waited for another holder, whatever their outcome.
    wait_time: Distribution,
    /// How long the leases that have ended were held.
    hold_time: Distribution,
}

impl LockStats {
    fn new(name: &str, stats: &leasehold::observability::LockStats) -> Self {
        Self {
            name: name.to_owned(),
            calls: stats.calls,
            acquires: stats.acquires,
            busy: stats.busy,
            timeouts: stats.timeouts,
            deadlocks: stats.deadlocks,
            failures: stats.failures,
            losses: stats.losses,
            held: stats.held,
            waiting: stats.waiting,
            acquire_time: stats.acquire_time.into(),
            wait_time: stats.wait_time.into(),
            hold_time: stats.hold_time.into(),
        }
    }
}

/// A snapshot of a client's statistics.
#[apply(record)]
struct Stats {
    /// The statistics of all locks together.
    total: LockStats,
    /// Up to 512 locks, ordered by their number of calls, hottest first. If more names are used, those
    /// with the fewest recent calls are forgotten.
    locks: Vec<LockStats>,
}

/// Returns the statistics.
#[apply(input)]
struct GetStats {}

impl Request for GetStats {
    type Response = Stats;

    async fn run(self, handle: Handle) -> Result<Stats> {
        let of_client = || handle.get::<Client>()?.stats();
        let stats = handle.find::<Manager>().map_or_else(of_client, Manager::stats)?;
        let locks = stats.locks.iter().map(|(name, it)| LockStats::new(name.as_str(), it));
        Ok(Stats { total: LockStats::new("", &stats.total), locks: locks.collect() })
    }
}
