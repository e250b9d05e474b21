//! One use of a lock or multi-lock: acquiring, holding and releasing it.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use leasehold::{ErrorKind, LockMode, MultiLease, Result};

use super::plan::{Plan, Wait, nanos};
use super::worker::Worker;
use crate::sim::checker::{OpRequest, Outcome, REQUEST_TIMEOUT};
use crate::sim::fault::Fault;
use crate::sim::mix::LockType;

/// The time after which a worker cancels any call, so that unbounded waits end too.
const MAX_CALL_DURATION: Duration = Duration::from_secs(40);

impl Worker {
    pub(super) async fn use_lock(&self) {
        let wait = self.random_wait();
        let plan = self.plan_single(wait);
        let ops = self.cluster.checker.begin_ops(self.process, &[plan.request]);
        let lock = plan.lock.clone();
        let future = async {
            let lease = match wait {
                Wait::None => lock.try_acquire().await?.ok(),
                Wait::AtMost(timeout) => Some(lock.wait(timeout).acquire().await?),
                Wait::Unbounded => Some(lock.acquire().await?),
            };
            Ok(lease.map(MultiLease::from))
        };
        if let Some(leases) = self.acquire(&ops, future).await {
            self.hold(ops, leases, &plan).await;
        }
    }

    pub(super) async fn use_multi_lock(&self) {
        let wait = self.random_wait();
        let plans = self.plan_multi(wait);
        let requests: Vec<_> = plans.iter().map(|plan| plan.request).collect();
        let ops = self.cluster.checker.begin_ops(self.process, &requests);
        let lock = self.client().multi_lock(plans.iter().map(|plan| plan.lock.clone()));
        let future = async {
            match wait {
                Wait::None => lock.try_acquire().await.map(Result::ok),
                Wait::AtMost(timeout) => lock.wait(timeout).acquire().await.map(Some),
                Wait::Unbounded => lock.acquire().await.map(Some),
            }
        };
        if let Some(leases) = self.acquire(&ops, future).await {
            self.hold(ops, leases, &plans[0]).await;
        }
    }

    /// Awaits an acquisition or cancels it at random, and reports the result to the checker.
    async fn acquire(
        &self,
        ops: &Range<usize>,
        future: impl Future<Output = Result<Option<MultiLease>>>,
    ) -> Option<Arc<MultiLease>> {
        let (cluster, checker, op) = (&self.cluster, &self.cluster.checker, ops.start);
        let cancels = cluster.net.faults.has(Fault::Cancel) && self.random.one_in(4);
        // Depending on the scale, the call is cancelled before the response, around it, or after
        // some time in the queue.
        let scale = self.random.choose(&[200, 3000, 50_000, 2_000_000]);
        let cancel_after = if cancels {
            Duration::from_micros(self.random.below(scale) + self.random.below(scale))
        } else {
            MAX_CALL_DURATION
        };
        match self.timeout(cancel_after, cluster.scheduler.run_as_op(op, future)).await {
            Some(Ok(Some(leases))) => {
                let leases = Arc::new(leases);
                for (op, lease) in ops.clone().zip(leases.iter()) {
                    let checker = Arc::clone(checker);
                    lease.on_lost(move |reason| checker.on_lost(op, reason));
                }
                checker.on_granted(ops.clone(), &leases);
                return Some(leases);
            }
            Some(Err(error)) => {
                checker.trace(|| format!("op{op} fails: {error}"));
                match error.kind() {
                    ErrorKind::Timeout => checker.on_timeout(op),
                    ErrorKind::StoreUnavailable | ErrorKind::StoreFailed => {
                        checker.on_store_error(ops);
                    }
                    ErrorKind::ShutDown if self.is_client_closed() => {}
                    ErrorKind::Deadlock => checker.on_deadlock(op),
                    kind => checker.fail(format!("O5: op{op} fails with {kind:?}: {error}")),
                }
            }
            None if cancels => self.record_fault(Fault::Cancel),
            Some(Ok(None)) | None => {}
        }
        ops.clone().for_each(|op| checker.end_op(op, Outcome::Clean));
        None
    }

    /// Performs random operations on the leases, then releases, drops or leaks them.
    async fn hold(&self, ops: Range<usize>, leases: Arc<MultiLease>, plan: &Plan) {
        let (cluster, checker) = (&self.cluster, &self.cluster.checker);
        let is_single = leases.len() == 1;
        let is_rwlock =
            is_single && cluster.mix.locks[plan.request.lock].lock_type == LockType::ReadWrite;
        while cluster.has_work() && cluster.take_operation() && !self.random.one_in(3) {
            match self.random.below(12) {
                0 => self.extend(&ops, &leases, plan.ttl).await,
                1 => {
                    leases.touch();
                    checker.check_leases(self.process.node);
                }
                2 => {
                    let base = plan.ttl.min(Duration::from_secs(9));
                    self.sleep(base.mul_f64(0.3 + self.random.below(14) as f64 / 10.0)).await;
                }
                3 | 4 if plan.has_owner => self.reenter(plan).await,
                3 | 4 if cluster.mix.conversions && is_rwlock => {
                    self.convert(ops.start, &leases).await;
                }
                _ => self.sleep_about(cluster.mean_hold_ms).await,
            }
            // Like real applications, workers sometimes ignore a loss.
            if !leases.is_held() && !self.random.one_in(3) {
                break;
            }
        }
        for (op, lease) in ops.clone().zip(leases.iter()) {
            checker.check_token_unchanged(op, crate::sim::checker::token_or_epoch(lease));
        }
        if plan.leak {
            checker.on_leaked(ops.start);
            cluster.leak(leases);
            return;
        }
        for (op, lease) in ops.clone().zip(leases.iter()) {
            checker.end_op(op, if lease.is_held() { Outcome::Clean } else { Outcome::Lost });
        }
        let release = async {
            let statuses =
                if is_single { vec![leases[0].release().await] } else { leases.release().await };
            ops.zip(statuses).for_each(|(op, status)| checker.on_released(op, status));
        };
        match self.random.below(10) {
            0..=5 => release.await,
            6 => {
                self.timeout(Duration::from_micros(self.random.below(3000)), release).await;
            }
            // Release by dropping the leases.
            _ => {}
        }
    }

    async fn extend(&self, ops: &Range<usize>, leases: &MultiLease, ttl: Duration) {
        let ttl = ttl.mul_f64(0.5 + self.random.below(20) as f64 / 10.0);
        ops.clone().for_each(|op| self.cluster.checker.on_extend(op, nanos(ttl)));
        if self.random.one_in(3) {
            let cancel_after = Duration::from_micros(self.random.below(20_000));
            self.timeout(cancel_after, leases.extend(ttl)).await;
        } else {
            let _ = leases.extend(ttl).await;
        }
    }

    /// Upgrades a shared lease, or downgrades an exclusive one.
    async fn convert(&self, op: usize, leases: &Arc<MultiLease>) {
        let (checker, lease) = (&self.cluster.checker, &leases[0]);
        let is_upgrade = lease.mode() == LockMode::Shared;
        let convert =
            async { if is_upgrade { lease.upgrade().await } else { lease.downgrade().await } };
        let cancel_after = if self.random.one_in(3) {
            Duration::from_micros(self.random.below(20_000))
        } else {
            MAX_CALL_DURATION
        };
        match self.timeout(cancel_after, convert).await {
            Some(Ok(())) => checker.on_converted(op, lease),
            Some(Err(error)) => match error.kind() {
                ErrorKind::Lost
                | ErrorKind::StoreUnavailable
                | ErrorKind::StoreFailed
                | ErrorKind::Unsupported => {}
                ErrorKind::Deadlock if is_upgrade => {}
                kind => checker.fail(format!("O5: converting op{op} fails with {kind:?}: {error}")),
            },
            None => {}
        }
    }

    /// Acquires the lock again with the same owner. If the outer lease has been lost, this is an
    /// ordinary acquisition.
    async fn reenter(&self, plan: &Plan) {
        let checker = &self.cluster.checker;
        let request = OpRequest { queues: false, timeout: Some(REQUEST_TIMEOUT), ..plan.request };
        let ops = checker.begin_ops(self.process, &[request]);
        let lock = plan.lock.clone();
        let future =
            async { lock.try_acquire().await.map(|lease| lease.ok().map(MultiLease::from)) };
        let Some(leases) = self.acquire(&ops, future).await else { return };
        self.sleep_about(self.cluster.mean_hold_ms).await;
        checker.end_op(ops.start, if leases.is_held() { Outcome::Clean } else { Outcome::Lost });
        if self.random.one_in(2) {
            leases[0].release().await;
        }
    }
}
