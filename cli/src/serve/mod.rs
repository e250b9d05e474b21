//! The server of `leasehold serve`.
//!
//! One task scans the store, and all read requests are served from its latest snapshot. The load
//! on the store is therefore independent of the number of dashboards and scrapers.

mod access;
mod actions;
mod alerts;
mod api;
mod assets;
mod audit_log;
mod error;
mod graph;
mod history;
mod metrics;
mod operations;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use axum::routing::{get, post};
use axum::{Router, middleware};
use leasehold::manager::Manager;
use leasehold::raw::Env;
use tokio::net::TcpListener;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use crate::exit::{Exit, Failure, code};
use crate::monitor::{self, Monitor, Snapshot};
use crate::output;
use crate::supervise::Signals;
pub(crate) use access::Access;
pub(crate) use alerts::Prometheus;
use error::ApiError;
use history::History;
use operations::Operations;

/// The result of a scan. A failure replaces the previous snapshot, so that stale data is never served.
type Scan = Result<Arc<Snapshot>, String>;

/// The state that all requests share.
pub(crate) struct App {
    manager: Manager,
    env: Env,
    /// The URL of each store, without credentials.
    stores: BTreeMap<String, String>,
    access: Access,
    /// The name prefixes that are values of the metrics' `group` label.
    groups: BTreeSet<String>,
    audit: Option<PathBuf>,
    prometheus: Option<Prometheus>,
    operations: Option<Operations>,
    latest: watch::Sender<Scan>,
    history: History,
    /// Starts the next scan early, so that the effect of an action appears immediately.
    rescan: Notify,
}

impl App {
    pub(crate) fn new(
        monitor: &Monitor,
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
            manager: monitor.manager.clone(),
            env: monitor.env.clone(),
            stores: monitor.stores.clone(),
            access,
            groups: groups.into_iter().chain(config.prefix.keys().cloned()).collect(),
            operations: operations.map(|audit| Operations::new(monitor, audit)).transpose()?,
            audit,
            prometheus,
            latest: watch::Sender::new(Err("the store has not been scanned yet".to_owned())),
            history: History::default(),
            rescan: Notify::new(),
        })
    }

    fn snapshot(&self) -> Result<Arc<Snapshot>, ApiError> {
        self.latest.borrow().clone().map_err(ApiError::store_unavailable)
    }

    fn publish(&self, scan: leasehold::Result<Snapshot>) {
        self.history.push(self.env.timestamp().wall_us, scan.as_ref().ok().map(Snapshot::totals));
        let scan = scan.map(Arc::new).map_err(|error| monitor::describe(&error));
        let previous = self.latest.send_replace(scan.clone());
        if let Err(error) = &scan
            && previous.as_ref().err() != Some(error)
        {
            output::print_error(&format!("failed to scan the store: {error}"));
        }
    }
}

/// Serves until the process receives a signal.
pub(crate) async fn run(
    address: SocketAddr,
    app: App,
    mut monitor: Monitor,
) -> Result<Exit, Failure> {
    let mut signals = Signals::listen()?;
    let failure = |cause| Failure::system(&format!("failed to listen on {address}"), cause);
    let listener = TcpListener::bind(address).await.map_err(failure)?;
    let address = listener.local_addr().map_err(failure)?;
    match monitor.scan().await {
        // An outage is something to show, but a store that cannot list locks never will.
        Err(error) if error.kind() == leasehold::ErrorKind::Unsupported => return Err(error.into()),
        scan => app.publish(scan),
    }
    let app = Arc::new(app);
    let service = router(&app).into_make_service_with_connect_info::<SocketAddr>();
    let mut server = JoinSet::new();
    server.spawn(axum::serve(listener, service).into_future());
    output::write_stdout(format!("listening on http://{address}\n").as_bytes())?;
    tokio::select! {
        _ = signals.next_cancellation() => Ok(Exit::Code(0)),
        never = keep_scanning(&app, monitor) => match never {},
        never = operations::run(&app) => match never {},
    }
}

async fn keep_scanning(app: &App, mut monitor: Monitor) -> Infallible {
    loop {
        tokio::select! {
            () = monitor.pause() => {}
            () = app.rescan.notified() => {}
        }
        app.publish(monitor.scan().await);
    }
}

fn router(app: &Arc<App>) -> Router {
    let reads = Router::new()
        .route("/api/overview", get(api::overview))
        .route("/api/locks", get(api::locks))
        .route("/api/lock", get(api::lock))
        .route("/api/graph", get(graph::get))
        .route("/api/audit", get(audit_log::get))
        .route("/api/alerts", get(alerts::get))
        .route("/api/policies", get(operations::get))
        .route("/metrics", get(metrics::get))
        .route_layer(middleware::from_fn_with_state(Arc::clone(app), access::require_read));
    let writes = Router::new()
        .route("/api/request-release", post(actions::request_release))
        .route("/api/force-release", post(actions::force_release))
        .route_layer(middleware::from_fn_with_state(Arc::clone(app), access::require_write));
    assets::router()
        .route("/healthz", get(api::health))
        .merge(reads)
        .merge(writes)
        .layer(middleware::from_fn_with_state(Arc::clone(app), access::protect))
        .with_state(Arc::clone(app))
}
