//! Acquires several locks, all or none.
//!
//! Locks are waited for in name order, so two callers cannot wait for each other. Free locks are
//! acquired in one atomic operation, so that a thousand locks do not cost a thousand round trips.

use std::slice::from_ref;
use std::sync::Arc;

use futures_util::future::join_all;

use super::attempt::{Attempt, LockSpec};
use super::cohort::unsupported;
use super::overtime::Overtime;
use super::request::expired_grant_error;
use crate::lease::release_together;
use crate::options::{REQUEST_TIMEOUT, WaitTimeout};
use crate::runtime::timeout_at;
use crate::store::{AcquireRequest, BatchMode, Grant, LeaseRef, TryAcquire};
use crate::sys::BootTime;
use crate::watchdog::{AttemptGuard, MAX_FLUSH_WAIT};
use crate::{Error, ErrorKind, Lease, LostReason, OnUnavailable, Result};

/// The result of an atomic batch.
enum BatchOutcome {
    Granted(Vec<Lease>),
    /// The lock at this index is busy, and all before it are free.
    Busy(usize),
    /// A lease ended before the response arrived, so the batch needs new attempt ids.
    Expired,
}

/// A batch and the store's response to it.
struct BatchResponse {
    requests: Vec<AcquireRequest>,
    results: Vec<TryAcquire>,
    guard: AttemptGuard,
    /// Whether an earlier copy of the batch got no response and may still arrive.
    in_doubt: bool,
}

/// How long a multi-lock may wait in total.
#[derive(Clone, Copy)]
struct Budget {
    wait: WaitTimeout,
    deadline: BootTime,
}

impl Budget {
    fn waits(self) -> bool {
        self.wait != WaitTimeout::NoWait
    }
}

impl Attempt {
    /// Acquires all of `specs` or none, ignoring their own waits. `order` lists their indices in name
    /// order. Returns the leases in the order of `specs`, or `None` if a lock is busy and `wait` is
    /// [`NoWait`](WaitTimeout::NoWait).
    pub(super) async fn acquire_sorted(
        &self,
        specs: Vec<LockSpec>,
        order: &[usize],
        wait: WaitTimeout,
    ) -> Result<Option<Vec<Lease>>> {
        reject_cohorts(&specs)?;
        specs.iter().try_for_each(|spec| self.reject_own_lock(&spec.name))?;
        let sorted: Vec<_> = order.iter().map(|index| specs[*index].clone()).collect();
        let budget = Budget { wait, deadline: wait.until(&self.runtime.env) };
        let owner = sorted.iter().find_map(|spec| spec.options.owner);
        loop {
            let max_batch = self.store.capabilities().max_atomic_batch;
            let mut held = Vec::with_capacity(sorted.len());
            let acquire = Box::pin(self.acquire_in_order(&sorted, budget, &mut held));
            let complete = self.while_admitted(owner, acquire).await;
            let lost = held.iter().find(|lease| !lease.is_held()).map(|lease| lease.name().clone());
            if let (Ok(true), None) = (&complete, &lost) {
                let mut indexed: Vec<_> = order.iter().zip(held).collect();
                indexed.sort_unstable_by_key(|(index, _)| **index);
                return Ok(Some(indexed.into_iter().map(|(_, lease)| lease).collect()));
            }
            // A store may learn its limit only from its first connection.
            if complete.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unsupported)
                && self.store.capabilities().max_atomic_batch < max_batch
                && held.is_empty()
            {
                continue;
            }
            // Waiting for a lost lock while holding later ones could deadlock, so start over.
            release_together(&held).await;
            match (complete?, lost) {
                (false, _) => return Ok(None),
                (true, Some(name)) if !budget.waits() => return Err(expired_grant_error(&name)),
                (true, Some(name)) if self.is_past(budget) => return Err(self.wait_expired(&name)),
                (true, _) => {}
            }
        }
    }

    /// Tries each lock independently, without waiting.
    pub(crate) async fn try_each(&self, specs: &[LockSpec]) -> Result<Vec<Result<Option<Lease>>>> {
        reject_cohorts(specs)?;
        let env = &self.runtime.env;
        let mut budget = Budget {
            wait: WaitTimeout::NoWait,
            deadline: env.now() + self.store.time_limit(REQUEST_TIMEOUT),
        };
        // Locks with an owner may be reentrant, which only the single-lock path handles.
        let unowned: Vec<_> =
            specs.iter().filter(|it| it.options.owner.is_none()).cloned().collect();
        let mut unowned = self.try_unowned(&unowned, budget).await?.into_iter();
        let mut results = Vec::with_capacity(specs.len());
        for spec in specs {
            if spec.options.owner.is_none() {
                results.extend(unowned.next());
                continue;
            }
            let spec = with_wait(spec, WaitTimeout::NoWait);
            let result = timeout_at(env, budget.deadline, self.acquire(&spec)).await;
            if let Some(Ok(_)) = result {
                // The timeout applies to a silent store, not to a long list.
                budget.deadline = env.now() + self.store.time_limit(REQUEST_TIMEOUT);
            }
            results.push(result.unwrap_or_else(|| Err(Error::no_response())));
        }
        Ok(results)
    }

    async fn try_unowned(
        &self,
        specs: &[LockSpec],
        budget: Budget,
    ) -> Result<Vec<Result<Option<Lease>>>> {
        if specs.is_empty() {
            return Ok(Vec::new());
        }
        let mut results = self.try_independent(specs, budget).await?;
        for (spec, result) in specs.iter().zip(&mut results) {
            while matches!(result, Err(error) if error.kind() == ErrorKind::Cancelled) {
                let retried = self.try_independent(from_ref(spec), budget).await;
                *result = retried.and_then(|mut results| results.remove(0));
            }
        }
        Ok(results)
    }

    async fn try_independent(
        &self,
        specs: &[LockSpec],
        budget: Budget,
    ) -> Result<Vec<Result<Option<Lease>>>> {
        let BatchResponse { requests, results, guard, in_doubt } =
            self.send_batch(specs, BatchMode::Independent, budget).await?;
        let results = specs.iter().zip(&requests).zip(results);
        let results = results.map(|((spec, request), result)| match result {
            TryAcquire::Granted(grant) => self.lease(spec, request, grant, in_doubt).map(Some),
            TryAcquire::Busy(_) => Ok(None),
            TryAcquire::Rejected(error) => Err(error),
        });
        let results: Vec<_> = results.collect();
        self.disarm(&guard, results.iter().flatten().flatten(), |index| match &results[index] {
            Ok(lease) => lease.is_some() || !in_doubt,
            Err(error) => {
                error.kind().is_rejection() && error.kind() != ErrorKind::Cancelled && !in_doubt
            }
        })?;
        Ok(results)
    }

    /// Appends the leases of `specs` to `held`. It stops early if one is lost and cannot be acquired
    /// again. Returns false if a lock is busy and the call does not wait.
    async fn acquire_in_order(
        &self,
        specs: &[LockSpec],
        budget: Budget,
        held: &mut Vec<Lease>,
    ) -> Result<bool> {
        let env = &self.runtime.env;
        let atomic = specs.len() <= self.store.capabilities().max_atomic_batch
            && specs.iter().all(|spec| spec.options.owner.is_none());
        let mut waited = false;
        while self.reacquire_lost(specs, atomic, budget, held).await? {
            if atomic && !self.acquire_free_prefix(&specs[held.len()..], budget, held).await? {
                return Ok(false);
            }
            let Some(next) = specs.get(held.len()) else {
                if waited {
                    timeout_at(env, budget.deadline, self.restart_ttls(held)).await;
                }
                break;
            };
            let wait = match budget.wait {
                // Only a batch has shown that the next lock is busy.
                WaitTimeout::After(_) if atomic && self.is_past(budget) => {
                    return Err(self.wait_expired(&next.name));
                }
                WaitTimeout::After(_) => WaitTimeout::After(budget.deadline.since(env.now())),
                other => other,
            };
            match self.acquire(&with_wait(next, wait)).await? {
                Some(lease) => held.push(lease),
                None => return Ok(false),
            }
            waited = budget.waits();
        }
        Ok(true)
    }

    /// Acquires the locks up to the first busy one. Returns false if there is one and the call does
    /// not wait.
    async fn acquire_free_prefix(
        &self,
        mut specs: &[LockSpec],
        budget: Budget,
        held: &mut Vec<Lease>,
    ) -> Result<bool> {
        while let Some(first) = specs.first() {
            match self.try_atomic(specs, budget).await? {
                BatchOutcome::Granted(leases) => {
                    held.extend(leases);
                    break;
                }
                BatchOutcome::Busy(_) if !budget.waits() => return Ok(false),
                BatchOutcome::Busy(index) if self.is_past(budget) => {
                    return Err(self.wait_expired(&specs[index].name));
                }
                BatchOutcome::Busy(index) => specs = &specs[..index],
                BatchOutcome::Expired if self.is_past(budget) => {
                    return Err(self.wait_expired(&first.name));
                }
                BatchOutcome::Expired => {}
            }
        }
        Ok(true)
    }

    /// Tries to replace the leases that were lost while later locks were waited for, and returns
    /// whether all are held. Otherwise a short non-renewing lease could starve the whole list.
    async fn reacquire_lost(
        &self,
        specs: &[LockSpec],
        atomic: bool,
        budget: Budget,
        held: &mut [Lease],
    ) -> Result<bool> {
        let lost: Vec<_> = (0..held.len()).filter(|index| !held[*index].is_held()).collect();
        if lost.is_empty() || !budget.waits() {
            return Ok(lost.is_empty());
        }
        // The store keeps them for the lock-delay unless they are released.
        let env = &self.runtime.env;
        let old: Vec<_> =
            lost.iter().map(|index| held[*index].state().lease_ref().clone()).collect();
        let in_doubt = lost.iter().any(|index| held[*index].state().is_in_doubt());
        let release = self.store.unless_stalled(self.store.release(&old, in_doubt));
        timeout_at(env, budget.deadline, release).await;

        let specs: Vec<_> =
            lost.iter().map(|i| with_wait(&specs[*i], WaitTimeout::NoWait)).collect();
        let leases = match self.try_all(&specs, atomic, budget).await {
            Ok(Some(leases)) => leases,
            Err(error) if !error.kind().is_retryable() => return Err(error),
            _ => return Ok(false),
        };
        lost.into_iter().zip(leases).for_each(|(index, lease)| held[index] = lease);
        Ok(true)
    }

    async fn try_all(
        &self,
        specs: &[LockSpec],
        atomic: bool,
        budget: Budget,
    ) -> Result<Option<Vec<Lease>>> {
        if atomic {
            return match self.try_atomic(specs, budget).await? {
                BatchOutcome::Granted(leases) => Ok(Some(leases)),
                _ => Ok(None),
            };
        }
        let mut leases = Vec::with_capacity(specs.len());
        for spec in specs {
            let result = timeout_at(&self.runtime.env, budget.deadline, self.acquire(spec)).await;
            let Some(lease) = result.transpose()?.flatten() else { return Ok(None) };
            leases.push(lease);
        }
        Ok(Some(leases))
    }

    /// Restarts the ttl and `max_hold` of leases that were idle during the wait. An owner may have
    /// held its leases before, so they keep their times.
    async fn restart_ttls(&self, held: &[Lease]) {
        let unowned = held.iter().filter(|lease| lease.owner().is_none());
        join_all(unowned.map(async |lease| {
            lease.touch();
            if !lease.state().renews() {
                // After a failure the lease keeps its remaining time.
                let _ = self.runtime.watchdog.renew_now(lease.state()).await;
            }
        }))
        .await;
    }

    async fn try_atomic(&self, specs: &[LockSpec], budget: Budget) -> Result<BatchOutcome> {
        let BatchResponse { requests, results, guard, in_doubt } =
            self.send_batch(specs, BatchMode::Atomic, budget).await?;
        let grants = results.iter().map(|result| match result {
            TryAcquire::Granted(grant) => Some(*grant),
            _ => None,
        });
        if let Some(grants) = grants.collect::<Option<Vec<_>>>() {
            let leases = specs.iter().zip(&requests).zip(grants);
            let leases =
                leases.map(|((spec, request), grant)| self.lease(spec, request, grant, in_doubt));
            let leases: Vec<Lease> = match leases.collect() {
                Err(_) if budget.waits() => return Ok(BatchOutcome::Expired),
                leases => leases?,
            };
            self.disarm(&guard, leases.iter(), |_| true)?;
            return Ok(BatchOutcome::Granted(leases));
        }
        let errors = results.iter().filter_map(|result| match result {
            TryAcquire::Rejected(error) => Some(error),
            _ => None,
        });
        if errors.clone().any(|error| error.kind() == ErrorKind::Cancelled) {
            // An earlier copy of the batch was granted, so the guard must release the others.
            return Ok(BatchOutcome::Expired);
        }
        if !in_doubt {
            guard.disarm();
        }
        if let Some(error) = errors.into_iter().next() {
            return Err(error.clone());
        }
        let busy = results.iter().position(|result| matches!(result, TryAcquire::Busy(Some(_))));
        Ok(BatchOutcome::Busy(busy.unwrap_or(0)))
    }

    /// Sends one batch. It waits out an outage unless one of its locks has the policy to fail.
    async fn send_batch(
        &self,
        specs: &[LockSpec],
        mode: BatchMode,
        budget: Budget,
    ) -> Result<BatchResponse> {
        let fails = specs.iter().find(|it| it.options.on_unavailable == OnUnavailable::Fail);
        let LockSpec { name, options, .. } = fails.unwrap_or(&specs[0]);
        let send =
            Box::pin(self.send_batch_with_retry(specs, mode, options.on_unavailable, budget));
        self.fail_fast(options.on_unavailable, name, send).await
    }

    async fn send_batch_with_retry(
        &self,
        specs: &[LockSpec],
        mode: BatchMode,
        policy: OnUnavailable,
        budget: Budget,
    ) -> Result<BatchResponse> {
        let env = &self.runtime.env;
        let availability = self.store.availability();
        let cleanup_deadline = budget.deadline.min(env.now() + MAX_FLUSH_WAIT);
        for spec in specs {
            self.await_cleanup(&spec.name, cleanup_deadline).await;
        }
        let request = |spec| AcquireRequest { wait: None, ..self.new_request(spec, 1) };
        let requests: Vec<_> = specs.iter().map(request).collect();
        // In an independent batch, the store rejects only the requests that it does not support.
        if mode != BatchMode::Independent {
            self.store.capabilities().ensure_supported(&requests)?;
        }
        let guard = self.track(&requests)?;
        let name = &specs[0].name;
        let retry_until = budget.waits().then_some(budget.deadline);
        let mut retry = self.retry(retry_until).subject_to(policy);
        let mut overtime = Overtime::new(&*self.store);
        let mut in_doubt = false;
        loop {
            let timeout =
                retry_until.map_or(REQUEST_TIMEOUT, |it| availability.response_timeout(it));
            let send =
                Box::pin(self.store.request(timeout, self.store.try_acquire(&requests, mode)));
            let response = overtime.timeout_at(retry_until.unwrap_or(BootTime::NEVER), send).await;
            let error = match response {
                Some(Ok(results)) => {
                    return Ok(BatchResponse { requests, results, guard, in_doubt });
                }
                Some(Err(error)) => error,
                None => return Err(availability.wait_unanswered(name)),
            };
            // A Redis script that fails halfway does not undo its earlier grants.
            if !in_doubt && error.kind().is_rejection() && error.kind() != ErrorKind::StoreFailed {
                guard.disarm();
            }
            in_doubt = true;
            overtime.on_failure(&error);
            retry.backoff(availability, name, error).await?;
        }
    }

    fn lease(
        &self,
        spec: &LockSpec,
        request: &AcquireRequest,
        grant: Grant,
        in_doubt: bool,
    ) -> Result<Lease> {
        if grant.valid_until <= self.runtime.env.now() {
            return Err(expired_grant_error(&spec.name));
        }
        let grant = Grant { in_doubt: in_doubt || grant.in_doubt, ..grant };
        Ok(Lease::new(self.register(LeaseRef::of(request), &grant, &spec.options), self))
    }

    /// Disarms the `selected` attempts. If a shutdown has released them, `leases` are lost.
    fn disarm<'l>(
        &self,
        guard: &AttemptGuard,
        leases: impl Iterator<Item = &'l Lease>,
        selected: impl Fn(usize) -> bool,
    ) -> Result<()> {
        if guard.disarm_where(selected) {
            return Ok(());
        }
        for lease in leases {
            self.runtime.watchdog.lose(lease.state(), LostReason::Shutdown);
        }
        Err(Error::closed())
    }

    fn is_past(&self, budget: Budget) -> bool {
        self.runtime.env.now() >= budget.deadline
    }
}

fn with_wait(spec: &LockSpec, wait: WaitTimeout) -> LockSpec {
    let mut spec = spec.clone();
    Arc::make_mut(&mut spec.options).wait = wait;
    spec
}

/// A cohort's lease could not be handed on while the other locks are being waited for.
fn reject_cohorts(specs: &[LockSpec]) -> Result<()> {
    match specs.iter().find(|spec| !spec.options.fair) {
        Some(spec) => Err(unsupported(&spec.name, "is not supported in a multi-lock")),
        None => Ok(()),
    }
}
