//! Scans stores periodically, for `top` and `serve`.
//!
//! Each store has its own loop, so a store that fails or hangs neither hides nor delays the others.

mod query;
mod scan;
mod snapshot;
mod tracker;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use leasehold::manager::{Config, Manager, Permissions, StoreLockInfo};
use leasehold::raw::Env;
use leasehold::recipes::{JobInfo, SagaInfo};
use tokio::sync::Notify;

use crate::exit::{Failure, code};
use crate::{store, value_parsers};
pub(crate) use query::{Sort, select};
pub(crate) use scan::{Scan, ScanState, Scans, any_in_state, describe_errors, items};
pub(crate) use snapshot::{Holder, LockState, Snapshot, Totals, Waiter, mode_name};
use tracker::Tracker;

/// The lock that elects the instance of `serve` that runs the policies. Snapshots omit it, because
/// it is held indefinitely and would look stuck.
pub(crate) const LEADER_LOCK: &str = "leasehold-operations";
/// The number of locks per request. Redis scans all keys for each page, and SQLite blocks writers
/// during one.
const PAGE_SIZE: u32 = 1000;
/// The pause after a scan is at least this multiple of its duration, to limit the store's load.
const PAUSE_FACTOR: u32 = 2;
/// Jobs and sagas are scanned this many times less often than locks, because each of their records is
/// read, including those of finished sagas.
const RECIPE_SLOWDOWN: u32 = 5;
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const MAX_INTERVAL: Duration = Duration::from_secs(3600);

/// The options that `top` and `serve` share.
#[derive(Debug, Args)]
pub(crate) struct MonitorArgs {
    /// Reads the stores from a lock manager's TOML file, instead of --store
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The pause between scans of the store; it is longer after a slow scan
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = value_parsers::duration())]
    interval: Duration,
}

impl MonitorArgs {
    fn config(&self, store: Option<&OsStr>) -> Result<Config, Failure> {
        match (&self.config, store) {
            (Some(_), Some(_)) => Err(Failure::new(
                code::USAGE,
                "--config and --store cannot be combined, because the file defines the stores",
            )),
            (Some(path), None) => Ok(Config::from_file(path)?),
            (None, _) => Ok(Config::new()
                .store("default", store::url(store)?)?
                .permissions(Permissions::default().force_release(true))),
        }
    }
}

/// Scans the stores of a configuration.
pub(crate) struct Monitor {
    pub(crate) manager: Manager,
    /// The URL of each store, without credentials.
    pub(crate) stores: BTreeMap<String, String>,
    pub(crate) interval: Duration,
    pub(crate) env: Env,
    prefix: String,
    rescan: Notify,
}

impl Monitor {
    /// Creates a monitor for the locks whose names start with `prefix`. It does not connect yet.
    pub(crate) fn new(
        args: &MonitorArgs,
        store: Option<&OsStr>,
        audit: Option<&Path>,
        prefix: String,
    ) -> Result<Self, Failure> {
        let interval = args.interval;
        if !(MIN_INTERVAL..=MAX_INTERVAL).contains(&interval) {
            let message = format!("--interval must be between 100 ms and 1 h, got {interval:?}");
            return Err(Failure::new(code::USAGE, message));
        }
        let manager = Manager::with_options(args.config(store)?, store::client_options(audit)?)?;
        let stores = manager.config().stores.iter();
        let stores = stores
            .map(|(name, it)| Ok((name.clone(), store::parse_shared(&it.url)?.to_string())))
            .collect::<Result<_, Failure>>()?;
        Ok(Self {
            manager,
            stores,
            interval,
            env: leasehold::raw::default_env()?,
            prefix,
            rescan: Notify::new(),
        })
    }

    /// Returns the state before the first scan.
    pub(crate) fn pending<T>(&self) -> Scans<T> {
        self.stores.keys().map(|store| (store.clone(), Scan::default())).collect()
    }

    /// Starts the next scans early, so that the effect of an action appears immediately.
    pub(crate) fn rescan(&self) {
        self.rescan.notify_waiters();
    }

    /// Calls `publish` after each scan of a store's locks.
    pub(crate) async fn watch_locks(&self, publish: impl Fn(Snapshot)) -> Infallible {
        let trackers = RefCell::new(BTreeMap::<String, Tracker>::new());
        let scan = async |store: &str| {
            let started = self.env.now();
            let locks = self.list_locks(store).await?;
            let finished = self.env.timestamp();
            let locks = locks.into_iter().map(|found| (found.store, found.lock));
            let mut trackers = trackers.borrow_mut();
            let tracker = trackers.entry(store.to_owned()).or_default();
            let locks = tracker.observe(locks, started..finished.now, finished.wall());
            Ok(locks.into_iter().map(Arc::new).collect())
        };
        self.watch(1, scan, |scans| publish(Snapshot::new(scans))).await
    }

    /// Calls `publish` after each scan of a store's jobs.
    pub(crate) async fn watch_jobs(&self, publish: impl Fn(Scans<JobInfo>)) -> Infallible {
        let scan = async |store: &str| self.manager.list_jobs_in(store).await;
        self.watch(RECIPE_SLOWDOWN, scan, publish).await
    }

    /// Calls `publish` after each scan of a store's sagas. It omits the completed and compensated ones.
    pub(crate) async fn watch_sagas(&self, publish: impl Fn(Scans<SagaInfo>)) -> Infallible {
        let scan = async |store: &str| {
            let mut sagas = self.manager.list_sagas_in(store).await?;
            sagas.retain(|saga| !saga.is_settled());
            Ok(sagas)
        };
        self.watch(RECIPE_SLOWDOWN, scan, publish).await
    }

    async fn watch<T: Clone>(
        &self,
        slowdown: u32,
        scan: impl AsyncFn(&str) -> leasehold::Result<Vec<T>>,
        publish: impl Fn(Scans<T>),
    ) -> Infallible {
        let scans = RefCell::new(self.pending());
        let watch_store = async |store: &String| -> Infallible {
            loop {
                // An action during the scan may come too late for it, so it must cause another.
                let rescan = self.rescan.notified();
                let started = self.env.now();
                let result = scan(store).await;
                let finished = self.env.now();
                // A timeout is no sign of load, and a long pause would hide the store's recovery.
                let busy = if result.is_ok() { finished.since(started) } else { Duration::ZERO };
                scans.borrow_mut().entry(store.clone()).or_default().update(started, result);
                publish(scans.borrow().clone());
                let pause = (self.interval * slowdown).max(busy * PAUSE_FACTOR);
                tokio::select! {
                    () = self.env.sleep_until(finished + pause) => {}
                    () = rescan => {}
                }
            }
        };
        join_all(self.stores.keys().map(&watch_store)).await;
        std::future::pending().await
    }

    /// Reads every lock in `store` that has a holder or a waiter.
    async fn list_locks(&self, store: &str) -> leasehold::Result<Vec<StoreLockInfo>> {
        let mut locks: Vec<StoreLockInfo> = Vec::new();
        loop {
            let after = locks.last().map(|found| &found.lock.name);
            let page = self.manager.list_in(store, &self.prefix, after, PAGE_SIZE).await?;
            let is_last_page = page.len() < PAGE_SIZE as usize;
            locks.extend(page);
            if is_last_page {
                break;
            }
        }
        locks.retain(|found| found.lock.name.as_str() != LEADER_LOCK);
        Ok(locks)
    }
}

/// Returns the message of `error`, followed by its causes.
pub(crate) fn describe(error: &leasehold::Error) -> String {
    [vec![error.message().to_owned()], error.causes()].concat().join(": ")
}
