//! A burst of callers with `fair = false`, which pass one lease on within their client.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::ErrorKind;

use super::worker::Worker;

const LOCK: &str = "cohort";

impl Worker {
    pub(super) async fn use_cohort(&self) {
        join_all((0..2 + self.random.below(6)).map(|_| self.join_cohort())).await;
    }

    async fn join_cohort(&self) {
        let (checker, random) = (&self.cluster.checker, &self.random);
        let ttl = Duration::from_millis(random.choose(&self.cluster.ttls_ms));
        let lock = self.client().lock(LOCK).fair(false).ttl(ttl);
        let cancel_after =
            Duration::from_micros(random.below(random.choose(&[3000, 50_000, 10_000_000])));
        let lease = match self.timeout(cancel_after, lock.acquire()).await {
            Some(Ok(lease)) => Arc::new(lease),
            Some(Err(error)) => {
                use ErrorKind::{ShutDown, StoreFailed, StoreUnavailable};
                if !matches!(error.kind(), ShutDown | StoreFailed | StoreUnavailable) {
                    checker.fail(format!("O5: a caller of the cohort's lock fails: {error}"));
                }
                return;
            }
            None => return,
        };
        checker.on_cohort_grant(self.process, &lease);
        // Only a short hold leads to a local hand-off.
        self.sleep_about(if random.one_in(8) { self.cluster.mean_hold_ms } else { 2 }).await;
        if random.one_in(2) {
            lease.release().await;
        }
    }
}
