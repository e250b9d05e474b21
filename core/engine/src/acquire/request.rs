//! Obtains a lease from the store. If the future is dropped at any point, whatever it obtained is released.

use std::future::pending;
use std::slice::from_ref;
use std::sync::Arc;

use super::backlog::Place;
use super::overtime::Overtime;
use super::{Attempt, LockSpec, deadlock};
use crate::observability::Call;
use crate::options::{
    HANDOFF_TTL, HEARTBEAT_INTERVAL, LockOptions, REQUEST_TIMEOUT, WAITER_TTL, WaitTimeout,
    lock_delay,
};
use crate::runtime::{run_unless, timeout_at};
use crate::store::{
    AcquireRequest, BatchMode, Grant, LeaseRef, LockMode, QueueOptions, TryAcquire,
};
use crate::sys::BootTime;
use crate::watchdog::{AttemptGuard, LeaseState};
use crate::{ClientInfo, Error, ErrorKind, LostReason, Name, Result};

impl Attempt {
    /// Obtains a lease with `token_count` fencing tokens from the store.
    pub(super) async fn request_lease(
        &self,
        spec: &LockSpec,
        deadline: BootTime,
        token_count: u32,
    ) -> Result<Option<Arc<LeaseState>>> {
        let env = &self.runtime.env;
        let mut overtime = Overtime::new(&*self.store);
        // An attempt id never holds a second lease. If its lease ends before the caller gets it, the
        // call starts over with a new id, at the end of the queue.
        loop {
            let request = self.new_request(spec, token_count);
            // A custom store may rely on the capabilities that it has declared.
            self.store.capabilities().ensure_supported(from_ref(&request))?;
            let place = self.take_place(spec, deadline, &overtime).await?;
            let guard = self.track(from_ref(&request))?;
            place.as_ref().inspect(|place| guard.set_wait(place.wait()));
            let sent = self.send_with_retry(&request, spec, deadline, &mut overtime, &guard, place);
            let result = sent.await;
            overtime.end();
            let mut grant = match result {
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
            if request.wait.is_none() || deadline <= env.now() {
                return Err(expired_grant_error(&spec.name));
            }
        }
    }

    /// Waits until the caller may join the store's queue. Returns `None` if it does not wait.
    async fn take_place<'a>(
        &'a self,
        spec: &'a LockSpec,
        deadline: BootTime,
        overtime: &Overtime<'_>,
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
            return Ok(Some(place));
        }
        // Earlier callers that may share the lock do not show that it is busy.
        if spec.mode != LockMode::Exclusive && overtime.is_allowed() && !place.has_queued_peer() {
            return Ok(Some(place));
        }
        Err(self.wait_expired(&spec.name))
    }

    /// Sends `request` until it is granted or rejected, retrying outages with the same attempt id.
    /// Disarms `guard` if the store certainly keeps nothing of the attempt.
    async fn send_with_retry(
        &self,
        request: &AcquireRequest,
        spec: &LockSpec,
        deadline: BootTime,
        overtime: &mut Overtime<'_>,
        guard: &AttemptGuard,
        place: Option<Place<'_>>,
    ) -> Result<Option<Grant>> {
        let retry = self.retry(request.wait.map(|_| deadline));
        let mut retry = retry.subject_to(spec.options.on_unavailable);
        let mut in_doubt = false;
        loop {
            let checked = self.check_precondition(spec, deadline, overtime).await;
            let result = match checked.map(|()| &place) {
                Ok(Some(place)) => self
                    .wait_for_grant(request, spec.call.as_deref(), place, overtime)
                    .await
                    .map(Some),
                Ok(None) => self.try_once(request).await,
                Err(error) => Err(error),
            };
            let left_nothing = match result {
                Ok(Some(grant)) => {
                    return Ok(Some(Grant { in_doubt: in_doubt || grant.in_doubt, ..grant }));
                }
                Err(error) if error.kind() == ErrorKind::StoreUnavailable => {
                    in_doubt = true;
                    overtime.on_failure(&error);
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

    async fn check_precondition(
        &self,
        spec: &LockSpec,
        deadline: BootTime,
        overtime: &Overtime<'_>,
    ) -> Result<()> {
        let Some(precondition) = &spec.precondition else { return Ok(()) };
        let checked = overtime.timeout_at(deadline, precondition.check()).await;
        // The lock has not been asked for, so it must not be reported as busy. The store that is
        // slow may be another shard.
        checked.unwrap_or_else(|| Err(Error::no_response()))
    }

    async fn try_once(&self, request: &AcquireRequest) -> Result<Option<Grant>> {
        let send = self.store.try_acquire(from_ref(request), BatchMode::Independent);
        match self.store.request(REQUEST_TIMEOUT, send).await?.pop() {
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
        overtime: &Overtime<'_>,
    ) -> Result<Grant> {
        let wait = place.wait();
        let detect_deadlock = async {
            // The request below is polled first.
            place.mark_sent();
            wait.queued.wait().await;
            self.set_has_worked();
            if let Some(call) = call {
                Box::pin(self.observe_wait(call, &request.name)).await;
            }
            let Some(owner) = request.owner else { return pending().await };
            Box::pin(deadlock::detect(&self.acquirer, owner, request.attempt_id)).await
        };
        // The grant wins if both are ready: a wait that was granted is not part of a deadlock.
        let race = run_unless(self.store.acquire(request, wait), detect_deadlock);
        let expired = async {
            timeout_at(&self.runtime.env, wait.deadline, pending::<()>()).await;
            let _ = Box::pin(run_unless(wait.queued.wait(), overtime.elapsed())).await;
        };
        let outcome = run_unless(race, expired).await.err();
        if let (Some(owner), Some(graph)) = (request.owner, self.store.wait_graph())
            && wait.queued.initialized()
        {
            graph.remove_edge(owner, request.attempt_id, &request.name);
        }
        match outcome {
            Some(Err(result)) => result.inspect(|_| place.mark_granted(request.mode)),
            Some(Ok(cycle)) => Err(Error::deadlock(&request.name, cycle)),
            None if wait.queued.initialized() => Err(self.wait_expired(&request.name)),
            None => Err(self.store.availability().wait_unanswered(&request.name)),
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
        self.set_has_worked();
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
