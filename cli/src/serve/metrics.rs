//! `/metrics`: gauges for each store. Lock names never become labels, so the number of series is bounded.
//!
//! A store that cannot be read has no values, because zeros would look like an idle store.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use leasehold::raw::Timestamp;
use leasehold::recipes::{JobInfo, SagaInfo, SagaState};
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{ApiError, App};
use crate::monitor::{self, LockState, ScanState, Scans, Snapshot, Totals};

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// The group of names that match no prefix.
const OTHER: &str = "other";
/// The most jobs that have a series. Those that are most overdue come first.
const MAX_JOBS: usize = 1000;

type Gauges = Family<Vec<(&'static str, String)>, Gauge<f64, AtomicU64>>;

/// A gauge's name, help text and value.
type GroupGauge = (&'static str, &'static str, fn(&Totals) -> f64);

const GAUGES: [GroupGauge; 4] = [
    ("held_locks", "Locks that have a holder", |it| it.held_locks as f64),
    ("waiters", "Waiters in all queues", |it| it.waiters as f64),
    ("longest_queue", "Waiters for the most contended lock", |it| it.longest_queue as f64),
    ("longest_hold_seconds", "Age of the oldest lease", |it| it.longest_hold.as_secs_f64()),
];

pub(super) async fn get(State(app): State<Arc<App>>) -> Result<impl IntoResponse, ApiError> {
    let mut registry = Registry::with_prefix("leasehold_store");
    let snapshot = app.locks.borrow().clone();
    add_reachability(&mut registry, &snapshot);
    add_locks(&mut registry, &snapshot, &app.groups);
    add_jobs(&mut registry, &app.jobs.borrow(), app.monitor.env.timestamp());
    add_sagas(&mut registry, &app.sagas.borrow());
    let mut text = String::new();
    encode(&mut text, &registry).map_err(|_| ApiError::internal("failed to encode the metrics"))?;
    Ok(([(CONTENT_TYPE, OPENMETRICS)], text))
}

fn register(registry: &mut Registry, name: &str, help: &str) -> Gauges {
    let gauges = Gauges::default();
    registry.register(name, help, gauges.clone());
    gauges
}

fn set(gauges: &Gauges, labels: &[(&'static str, &str)], value: f64) {
    let labels = labels.iter().map(|&(key, value)| (key, value.to_owned())).collect();
    gauges.get_or_create(&labels).set(value);
}

fn add_reachability(registry: &mut Registry, snapshot: &Snapshot) {
    let gauges = register(registry, "reachable", "Whether the last scan of the store succeeded");
    for (store, scan) in &snapshot.stores {
        match scan.state() {
            ScanState::Ok => set(&gauges, &[("store", store)], 1.0),
            ScanState::Failed => set(&gauges, &[("store", store)], 0.0),
            ScanState::Pending | ScanState::Unsupported => {}
        }
    }
}

fn add_locks(registry: &mut Registry, snapshot: &Snapshot, prefixes: &BTreeSet<String>) {
    let families = GAUGES.map(|(name, help, value)| (register(registry, name, help), value));
    for (store, scan) in snapshot.stores.iter().filter(|(_, scan)| scan.state() == ScanState::Ok) {
        for (group, totals) in totals_by_group(&scan.items, prefixes) {
            for (gauges, value) in &families {
                set(gauges, &[("store", store), ("group", group)], value(&totals));
            }
        }
    }
}

fn add_jobs(registry: &mut Registry, scans: &Scans<JobInfo>, now: Timestamp) {
    let help = "Time since the first tick that an overdue job did not start, otherwise 0";
    let gauges = register(registry, "job_overdue_seconds", help);
    // It is measured at the scan, because the job may have run since.
    let overdue_for = |store: &str, job: &JobInfo| {
        let read_at = now.wall() - now.now.since(scans.get(store)?.read_at?);
        read_at.duration_since(job.overdue_since?).ok()
    };
    let mut jobs: Vec<_> =
        monitor::items(scans).filter(|(_, job)| job.schedule.is_some()).collect();
    jobs.sort_by_key(|(store, job)| Reverse(overdue_for(store, job)));
    for (store, job) in jobs.into_iter().take(MAX_JOBS) {
        let labels = [("store", store), ("job_name", job.name.as_str())];
        set(&gauges, &labels, overdue_for(store, job).unwrap_or_default().as_secs_f64());
    }
}

fn add_sagas(registry: &mut Registry, scans: &Scans<SagaInfo>) {
    let gauges = register(registry, "stalled_sagas", "Sagas that are failed or abandoned");
    for (store, scan) in scans.iter().filter(|(_, scan)| scan.state() == ScanState::Ok) {
        let failed = scan.items.iter().filter(|saga| saga.status.state == SagaState::Failed);
        let abandoned = scan.items.iter().filter(|saga| saga.is_abandoned);
        set(&gauges, &[("store", store), ("state", "failed")], failed.count() as f64);
        set(&gauges, &[("store", store), ("state", "abandoned")], abandoned.count() as f64);
    }
}

/// Returns the totals of every group, including those without locks.
fn totals_by_group<'p>(
    locks: &[Arc<LockState>],
    prefixes: &'p BTreeSet<String>,
) -> BTreeMap<&'p str, Totals> {
    let prefixes = || prefixes.iter().map(String::as_str);
    let mut groups: BTreeMap<_, _> =
        prefixes().chain([OTHER]).map(|group| (group, Totals::default())).collect();
    for lock in locks {
        // A prefix sorts before its extensions, so the last match is the longest.
        let group = prefixes().rfind(|prefix| lock.name.as_str().starts_with(prefix));
        groups.entry(group.unwrap_or(OTHER)).or_default().add(lock);
    }
    groups
}
