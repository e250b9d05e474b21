//! Implements [`Store`] for any [`QueueBackend`].

use std::slice::from_ref;
use std::sync::{Arc, Weak};

use futures_util::future::join_all;

use super::late_grant::LateGrants;
use super::waiters::{WaitOutcome, WaiterRegistry};
use super::{AcquireResponse, BackendListener, QueueBackend};
use crate::options::{MAX_DIRECT_HANDOFF_TTL, TOMBSTONE_TTL};
use crate::runtime::timeout_at;
use crate::store::batch::bisect_rejections;
use crate::store::{
    AcquireRequest, Availability, BatchMode, Capabilities, Finding, ForceReleaseOptions,
    ForceReleaseResult, Grant, InspectQuery, KvStore, LeaseRef, LockInfo, RateLimitStore,
    ReleaseResponse, RenewResponse, ResizeRequest, ResizeResponse, Store, StoreListener,
    TransferRequest, TryAcquire, Wait, WaitForGraph, lease_deadline,
};
use crate::sys::{BootTime, BoxFuture, Env};
use crate::{Error, ErrorKind, Name, Result};

/// The client side of the queue protocol.
pub struct QueueStore {
    env: Env,
    backend: Arc<dyn QueueBackend>,
    waiters: Arc<WaiterRegistry>,
    late_grants: LateGrants,
}

impl QueueStore {
    /// Creates a store on `backend`, which no other store may use.
    #[must_use]
    pub fn new(backend: Arc<dyn QueueBackend>, env: &Env) -> Self {
        let waiters = Arc::new(WaiterRegistry::new(Arc::clone(&backend), env));
        let late_grants = LateGrants::new(Arc::clone(&backend), env);
        Self { env: env.clone(), backend, waiters, late_grants }
    }

    /// Sends the request once, and waits in the queue if the lock is busy.
    async fn enqueue(&self, request: &AcquireRequest, wait: &Arc<Wait>) -> Result<WaitOutcome> {
        let sent = self.waiters.before_sending(wait);
        let prepared = &self.prepare(request, wait);
        let timeout = self.availability().response_timeout(wait.deadline);
        let send = wait.track(acquire_one(&*self.backend, prepared));
        let progress = || self.backend.last_response_at();
        let response = self.availability().request(timeout, progress, send).await?;
        let (AcquireResponse::Queued { is_head, retry_after }, Some(options)) =
            (&response, prepared.wait)
        else {
            let now = self.env.now();
            let mut grant = grant_of(request, sent.at, now, response)?;
            if LateGrants::is_late(request, sent.at, now) {
                Box::pin(self.late_grants.renew(request, &mut grant)).await;
            }
            return Ok(WaitOutcome::Granted(grant));
        };
        let _ = wait.queued.set(());
        let due = self.waiters.heartbeat_time(*retry_after, *is_head);
        let outcome = if self.capabilities().queue {
            self.waiters.allowance.record(sent.at, self.env.now());
            // This response may be slower than the request's limits have allowed for.
            let due = due.min(sent.at + options.waiter_ttl / 2);
            self.waiters.register(request, wait, sent, Some(due)).outcome().await
        } else {
            let waiter = self.waiters.register(request, wait, sent, None);
            timeout_at(&self.env, due, waiter.outcome()).await.unwrap_or(Some(WaitOutcome::Repeat))
        };
        outcome.ok_or_else(|| request.cancelled())
    }

    /// Returns `request` with the options that depend on the backend.
    fn prepare(&self, request: &AcquireRequest, wait: &Wait) -> AcquireRequest {
        let mut request = self.waiters.allowance.adapt(request, wait);
        if let Some(options) = &mut request.wait {
            options.direct_handoff = self.backend.sees_delivery()
                && request.auto_renew
                && request.ttl <= MAX_DIRECT_HANDOFF_TTL;
        }
        request
    }
}

impl Store for QueueStore {
    fn capabilities(&self) -> &Capabilities {
        self.backend.capabilities()
    }

    fn try_acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<TryAcquire>>> {
        Box::pin(async move {
            let sent = self.env.now();
            let responses = acquire_batch(&*self.backend, requests, mode).await?;
            let now = self.env.now();
            let results =
                requests.iter().zip(responses).map(|(request, response)| match response {
                    Ok(AcquireResponse::Busy { holder }) => TryAcquire::Busy(holder),
                    response => response
                        .and_then(|response| grant_of(request, sent, now, response))
                        .map_or_else(TryAcquire::Rejected, TryAcquire::Granted),
                });
            let mut results: Vec<_> = results.collect();
            let mut renewals = Vec::new();
            for (request, result) in requests.iter().zip(&mut results) {
                if let TryAcquire::Granted(grant) = result
                    && mode != BatchMode::Convert
                    && LateGrants::is_late(request, sent, now)
                {
                    renewals.push(self.late_grants.renew(request, grant));
                }
            }
            join_all(renewals).await;
            Ok(results)
        })
    }

    fn acquire<'a>(
        &'a self,
        request: &'a AcquireRequest,
        wait: &'a Arc<Wait>,
    ) -> BoxFuture<'a, Result<Grant>> {
        Box::pin(async move {
            loop {
                if let WaitOutcome::Granted(grant) = self.enqueue(request, wait).await? {
                    return Ok(grant);
                }
            }
        })
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        let renew = move |leases| self.backend.renew(leases);
        Box::pin(bisect_rejections(&self.env, leases, RenewResponse::Failed, renew))
    }

    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        in_doubt: bool,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        leases.iter().for_each(|lease| self.waiters.remove(lease.attempt_id));
        let release = move |leases| self.backend.release(leases, in_doubt.then_some(TOMBSTONE_TTL));
        if leases.len() == 1 {
            return release(leases);
        }
        Box::pin(bisect_rejections(&self.env, leases, ReleaseResponse::Failed, release))
    }

    fn transfer<'a>(
        &'a self,
        request: &'a TransferRequest,
    ) -> BoxFuture<'a, Result<Option<Grant>>> {
        Box::pin(async move {
            let valid_until = lease_deadline(self.env.now(), request.to.ttl);
            let token = self.backend.transfer(request).await?;
            let grant =
                |token| Grant::new((token > 0).then_some(token), self.env.now(), valid_until);
            Ok(token.map(grant))
        })
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        self.backend.inspect(query)
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        self.backend.force_release(name, options)
    }

    fn resize<'a>(
        &'a self,
        name: &'a Name,
        request: &'a ResizeRequest,
    ) -> BoxFuture<'a, Result<ResizeResponse>> {
        self.backend.resize(name, request)
    }

    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        self.backend.wait_graph()
    }

    fn kv(&self) -> Option<&dyn KvStore> {
        self.backend.kv()
    }

    fn rate_limits(&self) -> Option<&dyn RateLimitStore> {
        self.backend.rate_limits()
    }

    fn subscribe(&self, listener: Weak<dyn StoreListener>) {
        let _ = self.waiters.listener.set(listener);
        let waiters: Arc<dyn BackendListener> = Arc::clone(&self.waiters) as _;
        self.backend.subscribe(Arc::downgrade(&waiters));
    }

    fn availability(&self) -> &Availability {
        &self.waiters.availability
    }

    fn last_response_at(&self) -> BootTime {
        self.backend.last_response_at()
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        self.backend.ping()
    }

    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        self.backend.diagnose(findings)
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        self.backend.close_async()
    }
}

/// Interprets the final response to a request that was sent at `sent`.
fn grant_of(
    request: &AcquireRequest,
    sent: BootTime,
    now: BootTime,
    response: AcquireResponse,
) -> Result<Grant> {
    let name = &request.name;
    match response {
        AcquireResponse::Granted { fencing_token, granted_ttl } => {
            let ttl = request.ttl.min(granted_ttl.saturating_sub(request.lock_delay));
            let token = Some(fencing_token).filter(|token| *token > 0);
            Ok(Grant::new(token, now, lease_deadline(sent, ttl)))
        }
        AcquireResponse::Queued { .. } | AcquireResponse::Busy { .. } => {
            Err(Error::new(ErrorKind::Timeout, format!("lock {name} is busy")))
        }
        AcquireResponse::QueueFull { limit } => Err(Error::queue_full(name, limit)),
        AcquireResponse::Cancelled => Err(request.cancelled()),
        AcquireResponse::ModeConflict { current } => Err(request.mode_conflict(current)),
        AcquireResponse::Deadlock { cycle } => Err(Error::deadlock(name, cycle)),
    }
}

/// Sends a batch, and returns one result per request.
///
/// A backend may reject a whole independent batch because of one lock, after granting others. The
/// requests are then repeated one by one, so that the error reaches only the caller it concerns.
async fn acquire_batch(
    backend: &dyn QueueBackend,
    requests: &[AcquireRequest],
    mode: BatchMode,
) -> Result<Vec<Result<AcquireResponse>>> {
    let separable = mode == BatchMode::Independent && requests.len() > 1;
    match backend.acquire(requests, mode).await {
        Ok(responses) if responses.len() == requests.len() => {
            Ok(responses.into_iter().map(Ok).collect())
        }
        Ok(_) => Err(missing_response()),
        Err(error) if separable && error.kind().is_rejection() && !error.is_transient() => {
            Ok(join_all(requests.iter().map(|request| acquire_one(backend, request))).await)
        }
        Err(error) => Err(error),
    }
}

async fn acquire_one(
    backend: &dyn QueueBackend,
    request: &AcquireRequest,
) -> Result<AcquireResponse> {
    let mut responses = backend.acquire(from_ref(request), BatchMode::Independent).await?;
    responses.pop().ok_or_else(missing_response)
}

fn missing_response() -> Error {
    Error::new(ErrorKind::Internal, "internal error: the store did not respond to every request")
}
