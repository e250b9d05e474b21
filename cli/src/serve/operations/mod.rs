//! Runs the policies of the configuration's `[operations]` section, on one elected instance.
//!
//! The election only avoids duplicate work. Safety comes from the fencing tokens: every action names
//! the lease that was observed, so even a deposed leader cannot affect a later holder.

mod expiries;
mod overdue;

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use leasehold::Lock;
use leasehold::observability::AuditFile;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::App;
use crate::exit::Failure;
use crate::json::millis;
use crate::monitor::{self, LEADER_LOCK, Monitor, Snapshot};
use crate::supervise::RETRY_DELAY;
use crate::{output, store};
use expiries::Expiries;

/// If the leader crashes, another instance takes over after about this time.
const LEADER_TTL: Duration = Duration::from_secs(15);

pub(super) struct Operations {
    leader_lock: Lock,
    is_leader: AtomicBool,
    /// Receives the events of dry runs. The manager audits real actions itself.
    audit: AuditFile,
    expiries: Expiries,
    scan_interval: Duration,
}

impl Operations {
    pub(super) fn new(monitor: &Monitor, audit: &Path) -> Result<Self, Failure> {
        // The leader's lock has its own client, so that the configured lock options do not apply.
        let config = monitor.manager.config();
        let store = config.defaults.store.as_ref().and_then(|name| config.stores.get(name));
        let url = store.or(config.stores.values().next()).map_or("", |store| &store.url);
        let client = leasehold::connect_with(url, store::client_options(None)?)?;
        Ok(Self {
            leader_lock: client.lock(LEADER_LOCK).ttl(LEADER_TTL).note("leasehold serve"),
            is_leader: AtomicBool::new(false),
            audit: AuditFile::open(audit)?,
            expiries: Expiries::default(),
            scan_interval: monitor.interval,
        })
    }
}

/// Campaigns for leadership, and runs the policies while this instance leads.
pub(super) async fn run(app: &App) -> Infallible {
    let Some(operations) = &app.operations else { return std::future::pending().await };
    let mut last_error = String::new();
    loop {
        let lease = match operations.leader_lock.clone().acquire().await {
            Ok(lease) => lease,
            Err(error) => {
                let error = monitor::describe(&error);
                if std::mem::replace(&mut last_error, error) != last_error {
                    output::print_error(&format!("the policies cannot run: {last_error}"));
                }
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
        };
        last_error.clear();
        operations.is_leader.store(true, Ordering::Relaxed);
        output::print_error("elected to run the policies");
        let reason = tokio::select! {
            biased;
            reason = lease.lost() => reason,
            never = overdue::run(app, &operations.audit) => match never {},
            never = operations.expiries.run(app, operations.scan_interval) => match never {},
        };
        operations.is_leader.store(false, Ordering::Relaxed);
        output::print_error(&format!("no longer running the policies: {}", reason.code()));
    }
}

/// Waits for the next scan of any store. This is cancel safe.
async fn next_snapshot(scans: &mut watch::Receiver<Arc<Snapshot>>) -> Arc<Snapshot> {
    match scans.changed().await {
        Ok(()) => scans.borrow_and_update().clone(),
        Err(_closed) => std::future::pending().await,
    }
}

/// `/api/policies`.
pub(super) async fn get(State(app): State<Arc<App>>) -> Json<Value> {
    let config = &app.monitor.manager.config().operations;
    let operations = app.operations.as_ref();
    let policies = config.prefix.iter().map(|(prefix, policy)| {
        let recommendation = operations
            .and_then(|it| it.expiries.recommendation(prefix, policy, app.monitor.env.now()));
        json!({
            "prefix": prefix,
            "release_after_ms": policy.release_after.map(millis),
            "grace_period_ms": millis(policy.grace_period),
            "force_release": policy.force_release,
            "recommendation": recommendation,
        })
    });
    Json(json!({
        "dry_run": config.dry_run,
        "leader": operations.is_some_and(|it| it.is_leader.load(Ordering::Relaxed)),
        "policies": policies.collect::<Value>(),
    }))
}
