//! The names, types and values of a client's metrics. `docs/operations/metrics.md` lists them.

use super::Monitor;
use super::counters::{Counters, FAILURE_REASONS};
use super::histogram::{BOUNDS, Histogram};
use super::jobs::{self, Jobs};
use super::ledger::{Active, Group, Ledger, NameEntry};
use crate::LostReason;
use crate::sys::BootTime;

/// The type of a metric.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum MetricKind {
    /// A count that only increases.
    Counter,
    /// A current value.
    Gauge,
    /// A distribution of durations, in seconds.
    Histogram,
}

/// One metric, with all of its series.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct MetricFamily {
    /// The Prometheus name. That of a counter is followed by `_total`, which is omitted here.
    pub name: &'static str,
    /// What it measures.
    pub help: &'static str,
    /// Its type.
    pub kind: MetricKind,
    /// One series for each combination of labels.
    pub series: Vec<Series>,
}

/// The value of a metric for one combination of labels.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct Series {
    /// The names and values of the labels.
    pub labels: Vec<(String, String)>,
    /// The value, or the sum of a histogram.
    pub value: f64,
    /// A histogram's count for each of [`Metrics::BUCKET_BOUNDS`], and then the count above the last
    /// bound. The counts are not cumulative. Empty for other types.
    pub buckets: Vec<u64>,
}

/// A snapshot of a client's metrics, from [`Client::metrics`](crate::Client::metrics). It is displayed
/// in the Prometheus text format.
#[derive(Clone, PartialEq, Debug, Default)]
#[non_exhaustive]
pub struct Metrics {
    /// All metrics. Empty if metrics are disabled.
    pub families: Vec<MetricFamily>,
}

/// A group at one moment.
#[derive(Default)]
struct Row {
    group: Group,
    waiters: f64,
    longest_hold: f64,
    longest_wait: f64,
}

type Table<T, const N: usize> = [(&'static str, &'static str, T); N];

#[rustfmt::skip]
const HISTOGRAMS: Table<fn(&Counters) -> &Histogram, 4> = [
    ("leasehold_acquire_seconds", "Duration of acquire calls that returned a lease.", |it| &it.acquire),
    ("leasehold_wait_seconds", "Duration of acquire calls that waited for another holder.", |it| &it.wait),
    ("leasehold_hold_seconds", "Time from getting a lease until its release or loss.", |it| &it.hold),
    ("leasehold_release_seconds", "Time that holders waited for the store to release.", |it| &it.release),
];

#[rustfmt::skip]
const COUNTERS: Table<fn(&Counters) -> u64, 8> = [
    ("leasehold_calls", "Acquire calls that have ended, whatever their outcome.", |it| it.calls),
    ("leasehold_acquires", "Acquire calls that returned a lease.", |it| it.acquire.count),
    ("leasehold_busy", "Acquire calls that found the lock busy and did not wait.", |it| it.busy),
    ("leasehold_timeouts", "Acquire calls whose wait expired.", |it| it.timeouts),
    ("leasehold_deadlocks", "Acquire calls that failed as deadlock victims.", |it| it.deadlocks),
    ("leasehold_cancellations", "Acquire calls that were cancelled.", |it| it.cancellations),
    ("leasehold_renewals", "Renewals that succeeded.", |it| it.renewals),
    ("leasehold_renewal_failures", "Renewals that failed or got no response.", |it| it.renewal_failures),
];

#[rustfmt::skip]
const GAUGES: Table<fn(&Row) -> f64, 6> = [
    ("leasehold_held_locks", "Leases that are held.", |it| it.group.held as f64),
    ("leasehold_waiters", "Acquire calls in progress.", |it| it.waiters),
    ("leasehold_longest_hold_seconds", "Age of the oldest lease that is held.", |it| it.longest_hold),
    ("leasehold_longest_wait_seconds", "Age of the oldest acquire call in progress.", |it| it.longest_wait),
    ("leasehold_contention_ratio", "Share of recent calls that found the lock busy.", |it| it.group.contention()),
    ("leasehold_utilization_ratio", "Share of recent time in which a lease was held.", |it| it.group.utilization),
];

impl Metrics {
    /// The inclusive upper bounds of every histogram's buckets, in seconds.
    pub const BUCKET_BOUNDS: &[f64] = &BOUNDS;

    pub(super) fn collect(monitor: &Monitor) -> Self {
        let now = monitor.env.now();
        let read = |ledger: &mut Ledger| {
            (rows(ledger, now), ledger.jobs.clone(), ledger.outages, memory(ledger))
        };
        let Some((rows, jobs, outages, memory)) = monitor.with_ledger(read) else {
            return Self::default();
        };
        let mut builder = Builder { monitor, families: Vec::new() };
        builder.add_groups(&rows);
        builder.add_reasons(&rows);
        builder.add_jobs(&jobs);
        let help = "Times that the store became unavailable.";
        builder.family("leasehold_outages", help, MetricKind::Counter);
        builder.series(&[], outages as f64, &[]);
        let help = "Events that slow subscribers missed.";
        builder.family("leasehold_dropped_events", help, MetricKind::Counter);
        builder.series(&[], monitor.bus.dropped() as f64, &[]);
        let help = "A lower bound of the memory for leases, acquire calls and statistics.";
        builder.family("leasehold_memory_bytes", help, MetricKind::Gauge);
        builder.series(&[], memory as f64, &[]);
        Self { families: builder.families }
    }
}

fn rows(ledger: &mut Ledger, now: BootTime) -> Vec<Row> {
    let row = |group: &mut Group| Row { group: group.advance(now).clone(), ..Row::default() };
    let mut rows: Vec<_> = ledger.groups.iter_mut().map(row).collect();
    for active in ledger.active.values() {
        let row = &mut rows[active.group];
        let age = now.since(active.since).as_secs_f64();
        if active.is_held {
            row.longest_hold = row.longest_hold.max(age);
        } else {
            row.longest_wait = row.longest_wait.max(age);
            row.waiters += 1.0;
        }
    }
    rows
}

fn memory(ledger: &Ledger) -> usize {
    let active = ledger.active.values();
    let active = active.map(|it| size_of::<Active>() + it.bytes + it.name.as_str().len());
    let names = ledger.names.keys().map(|name| size_of::<NameEntry>() + name.as_str().len());
    active.chain(names).sum::<usize>() + size_of_val(&*ledger.groups)
}

struct Builder<'a> {
    monitor: &'a Monitor,
    families: Vec<MetricFamily>,
}

impl Builder<'_> {
    fn add_groups(&mut self, rows: &[Row]) {
        for (name, help, get) in HISTOGRAMS {
            self.family(name, help, MetricKind::Histogram);
            for Row { group, .. } in rows {
                let Histogram { sum, buckets, .. } = get(&group.counters);
                self.series(&[("group", &group.label)], *sum, buckets);
            }
        }
        for (name, help, get) in COUNTERS {
            self.family(name, help, MetricKind::Counter);
            for Row { group, .. } in rows {
                self.series(&[("group", &group.label)], get(&group.counters) as f64, &[]);
            }
        }
        for (name, help, get) in GAUGES {
            self.family(name, help, MetricKind::Gauge);
            rows.iter().for_each(|row| self.series(&[("group", &row.group.label)], get(row), &[]));
        }
    }

    /// Every reason has a series from the start, because Prometheus misses a series' first increase.
    fn add_reasons(&mut self, rows: &[Row]) {
        let help = "Acquire calls that failed, except for timeouts and deadlocks.";
        self.family("leasehold_failures", help, MetricKind::Counter);
        for Row { group, .. } in rows {
            for (reason, count) in FAILURE_REASONS.into_iter().zip(group.counters.failures) {
                self.series(&[("group", &group.label), ("reason", reason)], count as f64, &[]);
            }
        }
        let help = "Leases that ended before their release.";
        self.family("leasehold_losses", help, MetricKind::Counter);
        for Row { group, .. } in rows {
            // A forked child does not count its parent's leases.
            let losses = LostReason::ALL.iter().copied().zip(group.counters.losses);
            for (reason, count) in losses.filter(|(reason, _)| *reason != LostReason::Forked) {
                let labels = [("group", &*group.label), ("reason", reason.code())];
                self.series(&labels, count as f64, &[]);
            }
        }
    }

    fn add_jobs(&mut self, jobs: &Jobs) {
        self.family("leasehold_job_runs", "Runs of a job that have ended.", MetricKind::Counter);
        for (name, job) in jobs {
            for (status, count) in jobs::STATUSES.into_iter().zip(job.runs) {
                self.series(&[("job_name", name), ("status", status)], count as f64, &[]);
            }
        }
        let help = "Ticks of a job that no process ran.";
        self.family("leasehold_job_missed_ticks", help, MetricKind::Counter);
        for (name, job) in jobs {
            self.series(&[("job_name", name)], job.missed_ticks as f64, &[]);
        }
        let help = "Unix time at which this client's last successful run of a job ended.";
        self.family("leasehold_job_last_success_timestamp_seconds", help, MetricKind::Gauge);
        for (name, job) in jobs {
            if let Some(time) = job.last_success {
                self.series(&[("job_name", name)], time.as_secs_f64(), &[]);
            }
        }
    }

    fn family(&mut self, name: &'static str, help: &'static str, kind: MetricKind) {
        self.families.push(MetricFamily { name, help, kind, series: Vec::new() });
    }

    /// Adds a series to the latest family.
    fn series(&mut self, labels: &[(&str, &str)], value: f64, buckets: &[u64]) {
        let constant = self.monitor.options.labels.iter().map(|(name, value)| (&**name, &**value));
        let labels = labels.iter().copied().chain(constant);
        let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        if let Some(family) = self.families.last_mut() {
            family.series.push(Series { labels, value, buckets: buckets.to_vec() });
        }
    }
}
