//! Scans stores periodically, for `top` and `serve`.

mod query;
mod snapshot;
mod tracker;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use leasehold::manager::{Config, Manager, Permissions, StoreLockInfo};
use leasehold::raw::Env;

use crate::exit::{Failure, code};
use crate::{store, value_parsers};
pub(crate) use query::{Sort, select};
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

/// Takes snapshots of the locks that are in use.
pub(crate) struct Monitor {
    pub(crate) manager: Manager,
    /// The URL of each store, without credentials.
    pub(crate) stores: BTreeMap<String, String>,
    pub(crate) interval: Duration,
    pub(crate) env: Env,
    prefix: String,
    tracker: Tracker,
    last_scan_duration: Duration,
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
            tracker: Tracker::default(),
            last_scan_duration: Duration::ZERO,
        })
    }

    /// Reads every lock that has a holder or a waiter.
    pub(crate) async fn scan(&mut self) -> leasehold::Result<Snapshot> {
        self.last_scan_duration = Duration::ZERO;
        let started = self.env.now();
        let mut locks: Vec<StoreLockInfo> = Vec::new();
        loop {
            let after = locks.last().map(|found| &found.lock.name);
            let page = self.manager.list(&self.prefix, after, PAGE_SIZE).await?;
            let is_last_page = page.len() < PAGE_SIZE as usize;
            locks.extend(page);
            if is_last_page {
                break;
            }
        }
        locks.retain(|found| found.lock.name.as_str() != LEADER_LOCK);
        let finished = self.env.timestamp();
        self.last_scan_duration = finished.now.since(started);
        let locks = locks.into_iter().map(|found| (found.store, found.lock));
        Ok(self.tracker.observe(locks, started..finished.now, finished.wall()))
    }

    /// Waits until the next scan is due.
    pub(crate) async fn pause(&self) {
        let pause = self.interval.max(self.last_scan_duration * PAUSE_FACTOR);
        self.env.sleep_until(self.env.now() + pause).await;
    }
}

/// Returns the message of `error`, followed by its causes.
pub(crate) fn describe(error: &leasehold::Error) -> String {
    [vec![error.message().to_owned()], error.causes()].concat().join(": ")
}
