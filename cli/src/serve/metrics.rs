//! `/metrics`: gauges for the whole store. The only label is a configured prefix, so the number of
//! series does not depend on the lock names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;

use super::{ApiError, App};
use crate::monitor::{Snapshot, Totals};

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// The group of names that match no prefix.
const OTHER: &str = "other";

/// A gauge's name, help text and value.
type GroupGauge = (&'static str, &'static str, fn(&Totals) -> f64);

const GAUGES: [GroupGauge; 4] = [
    ("held_locks", "Locks that have a holder", |it| it.held_locks as f64),
    ("waiters", "Waiters in all queues", |it| it.waiters as f64),
    ("longest_queue", "Waiters for the most contended lock", |it| it.longest_queue as f64),
    ("longest_hold_seconds", "Age of the oldest lease", |it| it.longest_hold.as_secs_f64()),
];

pub(super) async fn get(State(app): State<Arc<App>>) -> Result<impl IntoResponse, ApiError> {
    let snapshot = app.snapshot().ok();
    let mut registry = Registry::with_prefix("leasehold_store");
    let reachable = ConstGauge::new(i64::from(snapshot.is_some()));
    registry.register("reachable", "Whether the last scan of the store succeeded", reachable);
    // During an outage the values are unknown, and zeros would look like an idle store.
    if let Some(snapshot) = snapshot {
        let groups = totals_by_group(&snapshot, &app.groups);
        for (name, help, value) in GAUGES {
            let family = Family::<_, Gauge<f64, AtomicU64>>::default();
            for (&group, totals) in &groups {
                family.get_or_create(&[("group", group.to_owned())]).set(value(totals));
            }
            registry.register(name, help, family);
        }
    }
    let mut text = String::new();
    encode(&mut text, &registry).map_err(|_| ApiError::internal("failed to encode the metrics"))?;
    Ok(([(CONTENT_TYPE, OPENMETRICS)], text))
}

/// Returns the totals of every group, including those without locks.
fn totals_by_group<'p>(
    snapshot: &Snapshot,
    prefixes: &'p BTreeSet<String>,
) -> BTreeMap<&'p str, Totals> {
    let prefixes = || prefixes.iter().map(String::as_str);
    let mut groups: BTreeMap<_, _> =
        prefixes().chain([OTHER]).map(|group| (group, Totals::default())).collect();
    for lock in &snapshot.locks {
        // A prefix sorts before its extensions, so the last match is the longest.
        let group = prefixes().rfind(|prefix| lock.name.as_str().starts_with(prefix));
        groups.entry(group.unwrap_or(OTHER)).or_default().add(lock);
    }
    groups
}
