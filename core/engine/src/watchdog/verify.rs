//! Checks all leases of a client after its store may have lost data, as in a failover.
//!
//! The check is a renewal with a ttl of zero. That changes no expiry, so it also suits leases that
//! must not be extended.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::batches::MAX_BATCH;
use super::{LeaseState, Runtime};
use crate::options::REQUEST_TIMEOUT;
use crate::runtime::{Backoff, within_limit};
use crate::store::{LeaseRef, RenewResponse, Store};

const MIN_RETRY_DELAY: Duration = Duration::from_millis(50);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Runs the checks of one client, one at a time.
pub(crate) struct Verifier {
    runtime: Arc<Runtime>,
    store: Arc<dyn Store>,
    /// How many checks were requested since the task started, or 0 if it is not running.
    requests: AtomicUsize,
}

impl Verifier {
    pub(crate) fn new(runtime: &Arc<Runtime>, store: &Arc<dyn Store>) -> Arc<Self> {
        let runtime = Arc::clone(runtime);
        let store = Arc::clone(store);
        Arc::new(Self { runtime, store, requests: AtomicUsize::new(0) })
    }

    /// Reports the leases that the store no longer has, as soon as it responds.
    pub(crate) fn request(self: &Arc<Self>) {
        if self.requests.fetch_add(1, Ordering::SeqCst) == 0 {
            self.runtime.env.spawn_watchdog(Box::pin(Arc::clone(self).run()));
        }
    }

    async fn run(self: Arc<Self>) {
        let Runtime { env, watchdog, .. } = &*self.runtime;
        let mut backoff = Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
        let mut seen = 0;
        let mut unverified = Vec::new();
        loop {
            // A response may have come from the server that a later failover replaced.
            let requests = self.requests.load(Ordering::SeqCst);
            if std::mem::replace(&mut seen, requests) != requests {
                unverified = watchdog.leases(|lease| Arc::ptr_eq(lease.store(), &self.store));
            }
            for batch in std::mem::take(&mut unverified).chunks(MAX_BATCH) {
                unverified.extend(self.check(batch).await);
            }
            let finish =
                || self.requests.compare_exchange(seen, 0, Ordering::SeqCst, Ordering::SeqCst);
            if unverified.is_empty() && finish().is_ok() {
                return;
            }
            env.sleep_until(backoff.next(env)).await;
        }
    }

    /// Checks the leases that are still held, and returns those that got no response.
    async fn check(&self, leases: &[Arc<LeaseState>]) -> Vec<Arc<LeaseState>> {
        let watchdog = &self.runtime.watchdog;
        let env = self.store.availability().env();
        let leases: Vec<_> = leases.iter().filter(|lease| watchdog.watches(lease)).collect();
        if leases.is_empty() {
            return Vec::new();
        }
        let ttl = Duration::ZERO;
        let lock_delay = Duration::ZERO;
        let requests: Vec<_> =
            leases.iter().map(|lease| LeaseRef { ttl, lock_delay, ..lease.request() }).collect();
        let renewal = within_limit(env, REQUEST_TIMEOUT, self.store.renew(&requests));
        let mut responses = renewal.await.and_then(Result::ok).unwrap_or_default().into_iter();
        let mut unverified = Vec::new();
        for lease in leases {
            match responses.next() {
                Some(RenewResponse::Renewed { .. }) => {}
                Some(RenewResponse::Lost(reason)) => watchdog.lost_in_store(lease, reason),
                Some(RenewResponse::Failed) | None => unverified.push(Arc::clone(lease)),
            }
        }
        unverified
    }
}
