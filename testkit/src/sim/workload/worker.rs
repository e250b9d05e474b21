//! A task that performs random operations on one client.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{Either, select};
use leasehold::{Client, ErrorKind, ForceReleaseOptions, Owner};

use super::cluster::{ClientState, Cluster};
use crate::SeededRandom;
use crate::sim::fault::Fault;
use crate::sim::scheduler::Incarnation;

/// Counts as active until it finishes or its process crashes.
pub(super) struct Worker {
    pub(super) cluster: Arc<Cluster>,
    pub(super) process: Incarnation,
    shared: Arc<ClientState>,
    pub(super) random: SeededRandom,
    /// The owner for reentrant acquisitions.
    pub(super) owner: Option<Owner>,
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.cluster.active_workers.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Worker {
    pub(super) fn new(
        cluster: Arc<Cluster>,
        process: Incarnation,
        shared: Arc<ClientState>,
        random: SeededRandom,
    ) -> Self {
        let owner = if cluster.mix.reentrancy { shared.client.new_owner().ok() } else { None };
        cluster.active_workers.fetch_add(1, Ordering::Relaxed);
        Self { cluster, process, shared, random, owner }
    }

    pub(super) async fn run(self) {
        let faults = &self.cluster.net.faults;
        while !self.is_client_closed() && self.cluster.take_operation() {
            match self.random.below(40) {
                0 => self.inspect().await,
                1 if faults.has(Fault::ForceRelease) => self.force_release().await,
                10 if faults.has(Fault::Shutdown) && self.random.one_in(3) => {
                    self.replace_client().await;
                }
                2..=9 if self.cluster.mix.multi_locks => self.use_multi_lock().await,
                11..=18 if self.cluster.mix.cohorts => self.use_cohort().await,
                _ => self.use_lock().await,
            }
            self.sleep_about(self.cluster.mean_think_ms).await;
        }
        if !self.is_client_closed() {
            self.check_client_recovered().await;
        }
    }

    pub(super) fn client(&self) -> &Client {
        &self.shared.client
    }

    pub(super) fn is_client_closed(&self) -> bool {
        self.shared.closed.load(Ordering::Relaxed)
    }

    /// Closes the client, which other workers may be using, and starts another in the same process.
    async fn replace_client(&self) {
        let (checker, node) = (&self.cluster.checker, self.process.node);
        if self.shared.closed.swap(true, Ordering::Relaxed) {
            return;
        }
        self.record_fault(Fault::Shutdown);
        checker.trace(|| format!("n{node} closes its client"));
        let result = self.client().close(Duration::from_millis(self.random.below(2000))).await;
        checker.trace(|| format!("n{node} has closed its client: {result}"));
        self.cluster.start_client(self.process, &self.shared.runtime);
    }

    /// Acquires and releases a lock that no other worker uses. If the client does not recover after
    /// the faults stop, the worker never finishes, which is reported as O5.
    async fn check_client_recovered(&self) {
        let (checker, node) = (&self.cluster.checker, self.process.node);
        let name = format!("last-{node}-{:016x}", self.random.next());
        let lock = self.client().lock(&name).ttl(Duration::from_secs(2));
        let mut has_indeterminate_request = false;
        loop {
            match lock.clone().try_acquire().await.map(Result::ok) {
                Ok(Some(lease)) => {
                    lease.release().await;
                    return;
                }
                // An earlier request without a response may have acquired the lock.
                Ok(None) if has_indeterminate_request => {}
                Ok(None) => return checker.fail(format!("O5: unused lock {name} is busy")),
                Err(error) if error.kind() == ErrorKind::StoreUnavailable => {
                    checker.trace(|| format!("n{node} cannot acquire {name}: {error}"));
                    has_indeterminate_request = true;
                }
                Err(error) => return checker.fail(format!("O5: cannot acquire {name}: {error}")),
            }
            self.sleep_about(300).await;
        }
    }

    /// Sleeps for a random time with the given mean.
    pub(super) async fn sleep_about(&self, mean_ms: u64) {
        self.sleep(Duration::from_micros(self.random.exponential(mean_ms * 1000))).await;
    }

    /// Sleeps on the node's clock.
    pub(super) async fn sleep(&self, duration: Duration) {
        let (scheduler, node) = (&self.cluster.scheduler, self.process.node);
        let until = scheduler.local_now(node) + duration;
        scheduler.sleep_until(scheduler.to_global(node, until.as_nanos())).await;
    }

    /// Awaits `future`, or cancels it after `duration` and returns `None`.
    pub(super) async fn timeout<F: Future>(
        &self,
        duration: Duration,
        future: F,
    ) -> Option<F::Output> {
        match select(pin!(future), pin!(self.sleep(duration))).await {
            Either::Left((output, _)) => Some(output),
            Either::Right(_) => None,
        }
    }

    /// Returns the index of a random lock.
    pub(super) fn random_lock(&self) -> usize {
        self.random.index(self.cluster.mix.locks.len())
    }

    pub(super) fn record_fault(&self, fault: Fault) {
        let checker = &self.cluster.checker;
        checker.record_fault(fault, checker.node_phase(self.process.node));
    }

    async fn inspect(&self) {
        let name = &self.cluster.mix.locks[self.random_lock()].name;
        if self.random.one_in(4) {
            let _ = self.client().list("", None, 10).await;
        } else {
            let _ = self.client().inspect(name).await;
        }
    }

    async fn force_release(&self) {
        let name = &self.cluster.mix.locks[self.random_lock()].name;
        self.record_fault(Fault::ForceRelease);
        self.cluster.checker.trace(|| format!("n{} force-releases {name}", self.process.node));
        let _ =
            self.client().force_release(name, &ForceReleaseOptions::because("for a test")).await;
    }
}
