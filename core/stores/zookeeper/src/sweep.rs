//! Deletes expired key-value entries, on servers without TTL nodes, which is the default.
//!
//! A client sweeps when it first writes an entry with a ttl, and then until its last one has expired.
//! As in Redis, a sweep reads a sample, and goes on while much of it has expired. Its cost therefore
//! follows the number of expired entries, apart from one listing of the names.

use std::sync::{Mutex, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_engine::raw::runtime::Backoff;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{BootTime, Env, log_failed_sweep};
use leasehold_engine::{ErrorKind, Result};

use super::keys::unescape;
use super::store::ZooKeeperStore;

const SAMPLE_SIZE: usize = 64;
/// The interval doubles with each sweep that deletes nothing.
const MIN_INTERVAL: Duration = Duration::from_secs(5);
const MAX_INTERVAL: Duration = Duration::from_secs(600);

pub(super) struct Sweeper {
    store: Weak<ZooKeeperStore>,
    /// When this client's last entry expires. It is present while the task runs.
    last_expiry: Mutex<Option<BootTime>>,
}

impl Sweeper {
    pub(super) fn new(store: Weak<ZooKeeperStore>) -> Self {
        Self { store, last_expiry: Mutex::default() }
    }

    pub(super) fn on_write(&self, env: &Env, ttl: Duration) {
        // The margin keeps a client with short ttls from starting a task for each write.
        let expiry = env.now() + ttl + MIN_INTERVAL / 2;
        let mut last_expiry = lock(&self.last_expiry);
        let is_running = last_expiry.is_some();
        *last_expiry = last_expiry.max(Some(expiry));
        drop(last_expiry);
        if !is_running {
            env.spawn(Box::pin(run(Weak::clone(&self.store), env.clone())));
        }
    }
}

async fn run(store: Weak<ZooKeeperStore>, env: Env) {
    let mut intervals = Backoff::new(MIN_INTERVAL, MAX_INTERVAL);
    while let Some(store) = store.upgrade() {
        let started = env.now();
        match store.sweep().await {
            Ok(0) => {}
            Ok(_) => intervals = Backoff::new(MIN_INTERVAL, MAX_INTERVAL),
            Err(error) if error.kind() == ErrorKind::ShutDown => return,
            Err(error) => log_failed_sweep(&env, Err(error)),
        }
        if lock(&store.sweeper.last_expiry).take_if(|expiry| *expiry < started).is_some() {
            return;
        }
        drop(store);
        env.sleep_until(intervals.next(&env)).await;
    }
}

impl ZooKeeperStore {
    /// Returns how many entries it has deleted. One that cannot be read does not hide the others.
    async fn sweep(&self) -> Result<usize> {
        let connection = self.synced_connection().await?;
        let nodes = connection.children(&self.url.kv_path()).await?;
        let mut names: Vec<_> = nodes.iter().filter_map(|node| unescape(node)).collect();
        // The servers list children in the order of their hashes, so any run of them is a sample.
        let start = u128::from_be_bytes(*self.env.attempt_id().as_bytes()) as usize;
        let start = start.checked_rem(names.len()).unwrap_or_default();
        names.rotate_left(start);
        let mut total = Ok(0);
        for sample in names.chunks(SAMPLE_SIZE) {
            let removals: Vec<_> =
                sample.iter().map(|name| self.remove_if_expired(&connection, name)).collect();
            let results = join_all(removals).await;
            let deleted = results.iter().filter(|result| matches!(result, Ok(true))).count();
            let error = results.into_iter().find_map(Result::err);
            total = total.and_then(|total| error.map_or(Ok(total + deleted), Err));
            if deleted < SAMPLE_SIZE / 8 {
                break;
            }
        }
        total
    }
}
