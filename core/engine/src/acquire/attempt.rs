//! One call to acquire a lock, from the first request to the lease. If the future is dropped at any
//! point, whatever it obtained is released.
//!
//! Futures that a free lock does not need are boxed, which keeps the others small.

use std::ops::Deref;
use std::slice::from_ref;
use std::sync::{Arc, OnceLock};

use futures_util::FutureExt;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::Precondition;
use super::backlog::{Backlogs, Place};
use super::cohort::{self, Cohorts};
use super::deadlock::{self, DeadlockCounters};
use super::timeout::MAX_CONCURRENT_LOOKUPS;
use crate::lease::{ClientContext, EnterResult, Scope};
use crate::observability::{Call, DeadlockStats, Trace};
use crate::options::{
    HANDOFF_TTL, HEARTBEAT_INTERVAL, LockOptions, WAITER_TTL, WaitTimeout, lock_delay,
};
use crate::runtime::{run_unless, timeout_at};
use crate::store::{
    AcquireRequest, BatchMode, Grant, LeaseRef, LockMode, QueueOptions, Retry, TryAcquire,
};
use crate::sys::{BootTime, BoxFuture};
use crate::watchdog::{AttemptGuard, LeaseState};
use crate::{ClientInfo, Error, ErrorKind, Lease, LostReason, Name, OnUnavailable, Owner, Result};

/// A validated description of the lock to acquire.
#[derive(Clone)]
pub(crate) struct LockSpec {
    pub(crate) name: Name,
    pub(crate) mode: LockMode,
    pub(crate) options: Arc<LockOptions>,
    pub(crate) trace: Option<Trace>,
    pub(crate) precondition: Option<Arc<dyn Precondition>>,
    /// Whether the caller is meant to wait for long, so that doing so is not worth a warning.
    pub(crate) is_standby: bool,
    /// Present once the call has begun.
    pub(crate) call: Option<Arc<Call>>,
}

/// The state that the attempts of one client share.
pub(crate) struct Acquirer {
    pub(crate) context: Arc<ClientContext>,
    backlogs: Backlogs,
    pub(super) cohorts: Arc<Cohorts>,
    pub(super) deadlocks: DeadlockCounters,
    /// Permits to look up the holder for a timeout error or a span.
    pub(super) lookups: Semaphore,
    /// Grants degraded leases. Created for the first one.
    pub(super) local: OnceLock<Arc<Self>>,
}

impl Acquirer {
    pub(crate) fn new(context: Arc<ClientContext>, deadlock_search_depth: u32) -> Self {
        let deadlocks = DeadlockCounters::new(deadlock_search_depth);
        Self {
            context,
            backlogs: Backlogs::default(),
            cohorts: Arc::default(),
            deadlocks,
            lookups: Semaphore::new(MAX_CONCURRENT_LOOKUPS),
            local: OnceLock::new(),
        }
    }

    pub(crate) fn deadlock_stats(&self) -> DeadlockStats {
        self.deadlocks.snapshot()
    }
}

/// One call to acquire. A shutdown after its creation cancels it.
#[derive(Clone)]
pub(crate) struct Attempt {
    pub(super) acquirer: Arc<Acquirer>,
    pub(super) shutdown: CancellationToken,
    scope: Scope,
}

impl Deref for Attempt {
    type Target = Arc<ClientContext>;

    fn deref(&self) -> &Self::Target {
        &self.acquirer.context
    }
}

impl Attempt {
    pub(crate) fn new(acquirer: Arc<Acquirer>) -> Self {
        let shutdown = acquirer.context.attempts.shutdown.token();
        Self { acquirer, shutdown, scope: Scope::current() }
    }

    /// Returns an error if the client is closing and takes this call for new work.
    pub(crate) fn admit(&self, owner: Option<Owner>) -> Result<()> {
        self.acquirer.context.admit(&self.scope, owner)
    }

    /// Returns an error if the caller is a recipe's callback that holds lock `name`.
    pub(super) fn reject_own_lock(&self, name: &Name) -> Result<()> {
        self.scope.reject_own_lock(self, name)
    }

    /// Acquires the lock. Returns `None` if it is busy and the request does not wait.
    pub(super) async fn acquire(&self, spec: &LockSpec) -> Result<Option<Lease>> {
        self.reject_own_lock(&spec.name)?;
        let env = &self.runtime.env;
        let deadline = spec.options.wait.until(env);
        if spec.options.on_unavailable == OnUnavailable::Wait || !self.breaker.is_open() {
            self.await_cleanup(&spec.name, deadline).await;
        }
        let acquire = self.while_admitted(spec.options.owner, self.acquire_until(spec, deadline));
        let Err(result) = run_unless(acquire, self.watch_wait(spec)).await;
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Timeout) {
            return Err(Box::pin(self.timeout_error(&spec.name, spec.options.wait)).await);
        }
        result
    }

    /// `work` is type-erased, so that checking a caller's future for `Send` stays within the
    /// compiler's recursion limit.
    pub(super) async fn until_shutdown<T>(&self, work: BoxFuture<'_, Result<T>>) -> Result<T> {
        run_unless(self.shutdown.cancelled(), work).await.unwrap_or_else(|()| Err(Error::closed()))
    }

    /// Like [`until_shutdown`](Self::until_shutdown), but also fails as soon as the call is no longer
    /// [admitted](Self::admit).
    pub(super) fn while_admitted<T>(
        &self,
        owner: Option<Owner>,
        work: impl Future<Output = Result<T>>,
    ) -> impl Future<Output = Result<T>> {
        let stopped = run_unless(self.shutdown.cancelled(), self.rejected(&self.scope, owner));
        let to_error =
            |stopped: Result<Error, ()>| Err(stopped.unwrap_or_else(|()| Error::closed()));
        run_unless(stopped, work).map(move |result| result.unwrap_or_else(to_error))
    }

    async fn acquire_until(&self, spec: &LockSpec, deadline: BootTime) -> Result<Option<Lease>> {
        let LockSpec { name, mode, options, .. } = spec;
        if !options.fair {
            return Box::pin(cohort::acquire(self, spec, deadline)).await;
        }
        let mut first_acquire = None;
        if let Some(owner) = options.owner.filter(|_| *mode == LockMode::Exclusive) {
            let env = &self.runtime.env;
            let waits = options.wait != WaitTimeout::NoWait;
            let until = if waits { deadline } else { env.now() };
            let accepts_degraded = options.on_unavailable == OnUnavailable::Local;
            match self.reentrancy.enter(env, name, owner, accepts_degraded, until).await {
                EnterResult::Again(state) => return Ok(Some(Lease::new(state, self))),
                EnterResult::First(guard) => first_acquire = Some(guard),
                EnterResult::TimedOut if waits => return Err(self.wait_expired(name)),
                EnterResult::TimedOut => return Ok(None),
            }
        }
        let Some(state) = self.acquire_with_policy(spec, deadline, 1).await? else {
            return Ok(None);
        };
        if let Some(guard) = first_acquire {
            guard.granted(&state);
        }
        Ok(Some(Lease::new(state, self)))
    }

    /// Obtains a lease with `token_count` fencing tokens from the store.
    pub(super) async fn acquire_from_store(
        &self,
        spec: &LockSpec,
        deadline: BootTime,
        token_count: u32,
    ) -> Result<Option<Arc<LeaseState>>> {
        let env = &self.runtime.env;
        // An attempt id never holds a second lease. If its lease ends before the caller gets it, the
        // call starts over with a new id, at the end of the queue.
        loop {
            let request = self.new_request(spec, token_count);
            // A custom store may rely on the capabilities that it has declared.
            self.store.capabilities().ensure_supported(from_ref(&request))?;
            let place = self.take_place(spec, deadline).await?;
            let guard = self.track(from_ref(&request))?;
            place.as_ref().inspect(|place| guard.set_wait(place.wait()));
            let retry = self.retry(request.wait.map(|_| deadline));
            let retry = retry.subject_to(spec.options.on_unavailable);
            let sent = self.send_with_retry(&request, spec, deadline, retry, &guard, place);
            let mut grant = match sent.await {
                Ok(Some(grant)) => grant,
                Ok(None) => return Ok(None),
                Err(error) if error.kind() == ErrorKind::Cancelled => continue,
                Err(error) => return Err(error),
            };
            if env.now() < grant.valid_until {
                if token_count > 1 {
                    // The watchdog must notice soon if a local hand-off is never accepted.
                    grant.renew_by = grant.renew_by.min(env.now() + HANDOFF_TTL / 3);
                }
                let state = self.register(LeaseRef::of(&request), &grant, &spec.options);
                // Disarmed afterwards, so that a shutdown finds it in one of the two places.
                if !guard.disarm() {
                    self.runtime.watchdog.lose(&state, LostReason::Shutdown);
                    return Err(Error::closed());
                }
                return Ok(Some(state));
            }
            if let (Some(owner), Some(token)) = (request.owner, grant.fencing_token) {
                // The store still lists the expired lease, which must not look like a deadlock.
                self.reentrancy.record_expired(&spec.name, owner, token);
            }
            if request.wait.is_none() {
                return Err(expired_grant_error(&spec.name));
            }
            if deadline <= env.now() {
                return Err(self.wait_expired(&spec.name));
            }
        }
    }

    /// Waits until the caller may join the store's queue. Returns `None` if it does not wait.
    async fn take_place<'a>(
        &'a self,
        spec: &'a LockSpec,
        deadline: BootTime,
    ) -> Result<Option<Place<'a>>> {
        if spec.options.wait == WaitTimeout::NoWait {
            return Ok(None);
        }
        let phase_fair = self.store.capabilities().phase_fair;
        let place = self.acquirer.backlogs.join(spec, phase_fair, deadline)?;
        if let Some(call) = spec.call.as_ref().filter(|_| place.is_in_backlog()) {
            call.set_queued();
        }
        if place.admitted(&self.runtime.env).await {
            Ok(Some(place))
        } else {
            Err(self.wait_expired(&spec.name))
        }
    }

    /// Sends `request` until it is granted or rejected, retrying outages with the same attempt id.
    /// Disarms `guard` if the store certainly keeps nothing of the attempt.
    async fn send_with_retry(
        &self,
        request: &AcquireRequest,
        spec: &LockSpec,
        deadline: BootTime,
        mut retry: Retry,
        guard: &AttemptGuard,
        place: Option<Place<'_>>,
    ) -> Result<Option<Grant>> {
        let mut in_doubt = false;
        loop {
            let checked = self.check_precondition(spec, deadline).await;
            let result = match checked.map(|()| &place) {
                Ok(Some(place)) => {
                    self.wait_for_grant(request, spec.call.as_deref(), place).await.map(Some)
                }
                Ok(None) => self.try_once(request, deadline).await,
                Err(error) => Err(error),
            };
            let left_nothing = match result {
                Ok(Some(grant)) => {
                    return Ok(Some(Grant { in_doubt: in_doubt || grant.in_doubt, ..grant }));
                }
                Err(error) if error.kind() == ErrorKind::StoreUnavailable => {
                    in_doubt = true;
                    retry.backoff(self.store.availability(), &request.name, error).await?;
                    continue;
                }
                Ok(None) => true,
                Err(ref error) => {
                    error.kind().is_rejection() && error.kind() != ErrorKind::Cancelled
                }
            };
            let was_queued = place.is_some_and(|place| place.wait().queued.initialized());
            if left_nothing && !in_doubt && !was_queued {
                guard.disarm();
            }
            return result;
        }
    }

    async fn check_precondition(&self, spec: &LockSpec, deadline: BootTime) -> Result<()> {
        let Some(precondition) = &spec.precondition else { return Ok(()) };
        let checked = timeout_at(&self.runtime.env, deadline, precondition.check()).await;
        // The lock has not been asked for, so it must not be reported as busy. The store that is
        // slow may be another shard.
        checked.unwrap_or_else(|| Err(Error::no_response()))
    }

    async fn try_once(
        &self,
        request: &AcquireRequest,
        deadline: BootTime,
    ) -> Result<Option<Grant>> {
        let send = self.store.try_acquire(from_ref(request), BatchMode::Independent);
        match self.request(deadline, send).await?.pop() {
            Some(TryAcquire::Granted(grant)) => Ok(Some(grant)),
            Some(TryAcquire::Rejected(error)) => Err(error),
            Some(TryAcquire::Busy(_)) | None => Ok(None),
        }
    }

    async fn wait_for_grant(
        &self,
        request: &AcquireRequest,
        call: Option<&Call>,
        place: &Place<'_>,
    ) -> Result<Grant> {
        let wait = place.wait();
        let detect_deadlock = async {
            // The request below is polled first.
            place.mark_sent();
            wait.queued.wait().await;
            if let Some(call) = call {
                Box::pin(self.observe_wait(call, &request.name)).await;
            }
            let Some(owner) = request.owner else { return std::future::pending().await };
            Box::pin(deadlock::detect(&self.acquirer, owner, request.attempt_id)).await
        };
        // The grant wins if both are ready: a wait that was granted is not part of a deadlock.
        let race = run_unless(self.store.acquire(request, wait), detect_deadlock);
        let outcome = timeout_at(&self.runtime.env, wait.deadline, race).await;
        if let (Some(owner), Some(graph)) = (request.owner, self.store.wait_graph())
            && wait.queued.initialized()
        {
            graph.remove_edge(owner, request.attempt_id, &request.name);
        }
        match outcome {
            Some(Err(result)) => result.inspect(|_| place.mark_granted(request.mode)),
            Some(Ok(cycle)) => Err(Error::deadlock(&request.name, cycle)),
            None => Err(self.wait_expired(&request.name)),
        }
    }

    /// Builds a request with a new attempt id.
    pub(super) fn new_request(&self, spec: &LockSpec, token_count: u32) -> AcquireRequest {
        let env = &self.runtime.env;
        let options = &*spec.options;
        let wait = (options.wait != WaitTimeout::NoWait).then_some(QueueOptions {
            waiter_ttl: WAITER_TTL,
            handoff_ttl: HANDOFF_TTL,
            direct_handoff: false,
            heartbeat_interval: HEARTBEAT_INTERVAL,
            max_queue: options.max_queue,
            priority: options.priority,
            token_count,
            backlog: 0,
        });
        AcquireRequest {
            name: spec.name.clone(),
            mode: spec.mode,
            attempt_id: env.attempt_id(),
            ttl: options.ttl,
            lock_delay: lock_delay(options.ttl),
            auto_renew: options.renew,
            wait,
            owner: options.owner,
            client_info: Arc::new(ClientInfo {
                traceparent: spec.trace.as_ref().map(|trace| trace.parent.as_str().to_owned()),
                ..self.process.client_info(env.timestamp(), options)
            }),
        }
    }

    pub(super) fn track(&self, requests: &[AcquireRequest]) -> Result<AttemptGuard> {
        self.attempts.track(requests.iter().map(LeaseRef::of), &self.shutdown)
    }

    /// Passes a granted lease to the watchdog, and ends the client's degraded leases.
    pub(super) fn register(
        &self,
        lease: LeaseRef,
        grant: &Grant,
        options: &LockOptions,
    ) -> Arc<LeaseState> {
        let state = self.runtime.watchdog.register(&self.store, lease, grant, options);
        if let Some(owner) = options.owner {
            self.acquirer.backlogs.on_lease(owner, &state);
        }
        // In this order, a concurrent degraded acquire either finds the lease or is ended.
        self.breaker.close(LostReason::StoreRecovered);
        state
    }
}

pub(super) fn expired_grant_error(name: &Name) -> Error {
    let message =
        format!("lock {name} was granted, but the lease expired before the response arrived");
    Error::new(ErrorKind::StoreUnavailable, message)
}
