//! Recommends a longer ttl for locks whose leases keep expiring.
//!
//! A lease that disappears may have been released. An expired one, however, stays in the store for
//! the lock-delay, with no ttl left. That can be shorter than the pause between scans, so a lease
//! that is close to its deadline is inspected just after the deadline.

use std::collections::{HashMap, HashSet, VecDeque};
use std::convert::Infallible;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use leasehold::manager::Policy;
use leasehold::raw::BootTime;
use leasehold::{HolderInfo, Name};
use serde::Serialize;

use super::next_snapshot;
use crate::json::millis;
use crate::monitor::Snapshot;
use crate::output;
use crate::serve::App;

/// Expiries count for this long.
const WINDOW: Duration = Duration::from_secs(3600);
/// The number of expiries that are kept per policy, unless its threshold is higher.
const MAX_KEPT: usize = 1000;
const MAX_CONCURRENT: usize = 64;
/// How long after its deadline a lease is inspected. The lock-delay is at least 500 ms.
const INSPECT_DELAY: Duration = Duration::from_millis(50);

/// The recent expiries of each policy's locks, oldest first. They are counted by prefix, because
/// names such as `invoice:42` rarely recur.
#[derive(Default)]
pub(super) struct Expiries(Mutex<HashMap<String, VecDeque<(BootTime, Candidate)>>>);

/// A lease that may expire before the next scan.
struct Candidate {
    name: Name,
    info: HolderInfo,
    ttl: Duration,
}

/// Identifies a lease by lock, fencing token and request time.
type LeaseKey = (Name, Option<u64>, Option<std::time::SystemTime>);

#[derive(Serialize)]
pub(super) struct Recommendation {
    /// The number of expiries that were observed in the last hour.
    expiries: usize,
    last_lock: String,
    ttl_ms: u64,
    recommended_ttl_ms: u64,
}

impl Expiries {
    /// Watches for expiries.
    pub(super) async fn run(&self, app: &App, scan_interval: Duration) -> Infallible {
        let mut scans = app.locks.subscribe();
        // The leases that are being watched, or have been counted.
        let mut known: HashSet<LeaseKey> = HashSet::new();
        let mut watches = FuturesUnordered::new();
        loop {
            tokio::select! {
                snapshot = next_snapshot(&mut scans) => {
                    let found = candidates(app, &snapshot, 2 * scan_interval);
                    let current: HashSet<_> = found.iter().map(Candidate::key).collect();
                    known.retain(|key| current.contains(key));
                    let new = found.into_iter().filter(|lease| known.insert(lease.key()));
                    let new = new.take(MAX_CONCURRENT - watches.len());
                    watches.extend(new.map(|lease| lease.watch(app)));
                }
                Some((lease, has_expired)) = watches.next() => {
                    if has_expired {
                        self.record(app, lease);
                    } else {
                        known.remove(&lease.key());
                    }
                }
            }
        }
    }

    fn record(&self, app: &App, lease: Candidate) {
        let config = &app.monitor.manager.config().operations;
        let Some((prefix, policy)) = config.policy(lease.name.as_str()) else { return };
        let now = app.monitor.env.now();
        let is_first = self.recommendation(prefix, policy, now).is_none();
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = all.entry(prefix.to_owned()).or_default();
        // A lease can be watched twice if it was renewed while its first watch was pending.
        if recent.iter().all(|(_, other)| other.key() != lease.key()) {
            recent.push_back((now, lease));
        }
        if recent.len() > MAX_KEPT.max(policy.recommend_ttl_after.into()) {
            recent.pop_front();
        }
        drop(all);
        if is_first && let Some(it) = self.recommendation(prefix, policy, now) {
            let seconds = it.recommended_ttl_ms / 1000;
            output::print_error(&format!(
                "leases with the prefix {prefix:?} keep expiring: try a ttl of {seconds}s"
            ));
        }
    }

    /// Recommends twice the longest ttl that expired, if there were enough recent expiries.
    pub(super) fn recommendation(
        &self,
        prefix: &str,
        policy: &Policy,
        now: BootTime,
    ) -> Option<Recommendation> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = all.get_mut(prefix)?;
        recent.retain(|(at, _)| now.since(*at) < WINDOW);
        let ttl = recent.iter().map(|(_, lease)| lease.ttl).max()?;
        let last_lock = recent.back()?.1.name.as_str().to_owned();
        // The ttl is an estimate, so it is rounded to whole seconds.
        let ttl_ms = (millis(ttl).saturating_add(500) / 1000).max(1) * 1000;
        (recent.len() >= policy.recommend_ttl_after.into()).then_some(Recommendation {
            expiries: recent.len(),
            last_lock,
            ttl_ms,
            recommended_ttl_ms: ttl_ms.saturating_mul(2),
        })
    }
}

/// Returns the leases that have less than `horizon` left, and whose policy recommends a ttl.
fn candidates(app: &App, snapshot: &Snapshot, horizon: Duration) -> Vec<Candidate> {
    let config = &app.monitor.manager.config().operations;
    let locks = snapshot.locks.iter().filter(|lock| {
        config.policy(lock.name.as_str()).is_some_and(|(_, policy)| policy.recommend_ttl_after > 0)
    });
    let holders = locks.flat_map(|lock| lock.holders.iter().map(|holder| (&lock.name, holder)));
    holders
        .filter(|(_, holder)| holder.info.remaining_ttl < horizon && !holder.info.provisional)
        .map(|(name, it)| Candidate { name: name.clone(), info: it.info.clone(), ttl: it.ttl })
        .collect()
}

impl Candidate {
    fn key(&self) -> LeaseKey {
        (self.name.clone(), self.info.fencing_token, self.info.client_info.since)
    }

    /// Waits for the lease's deadline, and returns whether it expired then.
    async fn watch(self, app: &App) -> (Self, bool) {
        if self.info.remaining_ttl.is_zero() {
            return (self, true);
        }
        tokio::time::sleep(self.info.remaining_ttl + INSPECT_DELAY).await;
        let has_expired = app.monitor.manager.inspect(self.name.as_str()).await.is_ok_and(|lock| {
            lock.holders().any(|holder| {
                holder.client_info == self.info.client_info
                    && holder.fencing_token == self.info.fencing_token
                    && holder.remaining_ttl.is_zero()
            })
        });
        (self, has_expired)
    }
}
