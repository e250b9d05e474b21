//! The server of `leasehold serve`.
//!
//! One task scans the stores, and all read requests are served from the latest scans. The load
//! on the stores is therefore independent of the number of dashboards and scrapers.

mod access;
mod actions;
mod alerts;
mod api;
mod assets;
mod audit_log;
mod connections;
mod error;
mod graph;
mod history;
mod metrics;
mod operations;
mod recipes;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use axum::routing::{get, post};
use axum::{Router, middleware};
use leasehold::recipes::{JobInfo, SagaInfo};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::exit::{Exit, Failure, code};
use crate::monitor::{self, Monitor, ScanState, Scans, Snapshot, any_in_state};
use crate::output;
use crate::supervise::Signals;
pub(crate) use access::Access;
pub(crate) use alerts::Prometheus;
use error::ApiError;
use history::History;
use operations::Operations;

/// The state that all requests share.
pub(crate) struct App {
    monitor: Monitor,
    access: Access,
    /// The name prefixes that are values of the metrics' `group` label.
    groups: BTreeSet<String>,
    audit: Option<PathBuf>,
    prometheus: Option<Prometheus>,
    operations: Option<Operations>,
    locks: watch::Sender<Arc<Snapshot>>,
    jobs: watch::Sender<Scans<JobInfo>>,
    sagas: watch::Sender<Scans<SagaInfo>>,
    history: History,
}

impl App {
    pub(crate) fn new(
        monitor: Monitor,
        access: Access,
        groups: Vec<String>,
        audit: Option<PathBuf>,
        prometheus: Option<Prometheus>,
    ) -> Result<Self, Failure> {
        let config = monitor.manager.config();
        let has_policies = !config.operations.prefix.is_empty();
        if audit.is_none() && (has_policies || access.allows_writes()) {
            let message = "write actions and policies must be audited: pass --audit FILE";
            return Err(Failure::new(code::USAGE, message));
        }
        let operations = audit.as_deref().filter(|_| has_policies);
        Ok(Self {
            access,
            groups: groups.into_iter().chain(config.prefix.keys().cloned()).collect(),
            operations: operations.map(|audit| Operations::new(&monitor, audit)).transpose()?,
            audit,
            prometheus,
            locks: watch::Sender::new(Arc::new(Snapshot::new(monitor.pending()))),
            jobs: watch::Sender::new(monitor.pending()),
            sagas: watch::Sender::new(monitor.pending()),
            history: History::new(monitor.interval),
            monitor,
        })
    }

    /// Returns the locks of the stores that can be read. Fails if none can.
    async fn snapshot(&self) -> Result<Arc<Snapshot>, ApiError> {
        // A request at startup waits for the first store, but not for the slowest.
        let is_ready = |snapshot: &Arc<Snapshot>| {
            let stores = &snapshot.stores;
            any_in_state(stores, ScanState::Ok) || !any_in_state(stores, ScanState::Pending)
        };
        // This fails only without a sender.
        let _ = self.locks.subscribe().wait_for(is_ready).await;
        let snapshot = self.locks.borrow().clone();
        if !any_in_state(&snapshot.stores, ScanState::Ok) {
            let errors = monitor::describe_errors(&snapshot.stores);
            return Err(ApiError::store_unavailable(errors.join("; ")));
        }
        Ok(snapshot)
    }

    fn publish_locks(&self, snapshot: Snapshot) {
        let totals = any_in_state(&snapshot.stores, ScanState::Ok).then(|| snapshot.totals());
        self.history.push(self.monitor.env.timestamp().wall_us, totals);
        log_new_errors("locks", &self.locks.borrow().stores, &snapshot.stores);
        self.locks.send_replace(Arc::new(snapshot));
    }

    /// Returns once it is known that no store can list locks. Unlike an outage, that will not end.
    async fn unsupported(&self) -> Failure {
        let is_unsupported = |snapshot: &Arc<Snapshot>| {
            snapshot.stores.values().all(|scan| scan.state() == ScanState::Unsupported)
        };
        let _ = self.locks.subscribe().wait_for(is_unsupported).await;
        Failure::new(code::USAGE, monitor::describe_errors(&self.locks.borrow().stores).join("; "))
    }
}

fn publish<T>(kind: &str, latest: &watch::Sender<Scans<T>>, scans: Scans<T>) {
    log_new_errors(kind, &latest.borrow(), &scans);
    latest.send_replace(scans);
}

fn log_new_errors<T>(kind: &str, previous: &Scans<T>, current: &Scans<T>) {
    let known = monitor::describe_errors(previous);
    for error in monitor::describe_errors(current).iter().filter(|error| !known.contains(error)) {
        output::print_error(&format!("cannot list the {kind} of {error}"));
    }
}

/// Serves until the process receives a signal.
pub(crate) async fn run(address: SocketAddr, app: App) -> Result<Exit, Failure> {
    let mut signals = Signals::listen()?;
    let failure = |cause| Failure::system(&format!("failed to listen on {address}"), cause);
    let listener = TcpListener::bind(address).await.map_err(failure)?;
    let address = listener.local_addr().map_err(failure)?;
    let app = Arc::new(app);
    let mut server = JoinSet::new();
    server.spawn(connections::accept(listener, router(&app)));
    output::write_stdout(format!("listening on http://{address}\n").as_bytes())?;
    let monitor = &app.monitor;
    tokio::select! {
        _ = signals.cancelled() => Ok(Exit::Code(0)),
        failure = app.unsupported() => Err(failure),
        never = monitor.watch_locks(|snapshot| app.publish_locks(snapshot)) => match never {},
        never = monitor.watch_jobs(|scans| publish("jobs", &app.jobs, scans)) => match never {},
        never = monitor.watch_sagas(|scans| publish("sagas", &app.sagas, scans)) => match never {},
        never = operations::run(&app) => match never {},
    }
}

fn router(app: &Arc<App>) -> Router {
    let reads = Router::new()
        .route("/api/overview", get(api::overview))
        .route("/api/locks", get(api::locks))
        .route("/api/lock", get(api::lock))
        .route("/api/graph", get(graph::get))
        .route("/api/jobs", get(recipes::jobs))
        .route("/api/sagas", get(recipes::sagas))
        .route("/api/audit", get(audit_log::get))
        .route("/api/alerts", get(alerts::get))
        .route("/api/policies", get(operations::get))
        .route("/metrics", get(metrics::get))
        .route_layer(middleware::from_fn_with_state(Arc::clone(app), access::require_read));
    let writes = Router::new()
        .route("/api/request-release", post(actions::request_release))
        .route("/api/force-release", post(actions::force_release))
        .route_layer(middleware::from_fn(connections::read_body))
        .route_layer(middleware::from_fn_with_state(Arc::clone(app), access::require_write));
    assets::router()
        .route("/healthz", get(api::health))
        .merge(reads)
        .merge(writes)
        .layer(middleware::from_fn_with_state(Arc::clone(app), access::protect))
        .with_state(Arc::clone(app))
}
