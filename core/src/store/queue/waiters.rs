//! The waiting attempts of one client: their batched heartbeats, and the routing of hand-offs.

use std::slice::from_ref;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use super::store::acquire_batch;
use super::{AcquireResponse, BackendListener, HandOffNotice, QueueBackend};
use crate::options::{HEARTBEAT_INTERVAL, REQUEST_TIMEOUT, TOMBSTONE_TTL};
use crate::runtime::{Backoff, Schedule, timeout_at};
use crate::store::{
    AcquireRequest, Availability, BatchMode, Grant, LeaseRef, MAX_OUTAGE, StoreListener,
    lease_deadline,
};
use crate::sys::fork::ForkLocal;
use crate::sys::{AttemptId, BootTime, Env, lock};
use crate::{Error, ErrorKind, Name, Result};

const MAX_HEARTBEAT_BATCH: usize = 500;
/// Heartbeats are delayed to a multiple of this, so that they share a batch.
const HEARTBEAT_ALIGNMENT: Duration = Duration::from_millis(50);

/// How a wait in the queue ended.
pub(super) enum Turn {
    /// A response granted the lease.
    Granted(Grant),
    /// The waiter was notified of a provisional lease, which is too short to give to the caller.
    HandedOff {
        /// Whether a heartbeat got no response.
        in_doubt: bool,
    },
}

/// Interprets the final response to a request that was sent at `sent`.
pub(super) fn grant_of(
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
        AcquireResponse::QueueFull { limit } => Err(request.queue_full(limit)),
        AcquireResponse::Cancelled => Err(request.cancelled()),
        AcquireResponse::ModeConflict { current } => Err(request.mode_conflict(current)),
        AcquireResponse::Deadlock { cycle } => Err(Error::deadlock(name, cycle)),
    }
}

/// Tracks the waiters of one client.
pub(super) struct WaiterRegistry {
    env: Env,
    backend: Arc<dyn QueueBackend>,
    pub(super) availability: Availability,
    pub(super) listener: OnceLock<Weak<dyn StoreListener>>,
    waiters: Mutex<Schedule<AttemptId, Waiter>>,
    wakeup: Notify,
}

struct Waiter {
    request: AcquireRequest,
    heartbeat_in_flight: bool,
    /// Whether a heartbeat got no response.
    in_doubt: bool,
    /// Whether a hand-off was notified while a heartbeat was in flight.
    notified: bool,
    result: oneshot::Sender<Result<Turn>>,
}

/// A registered waiter. Dropping it stops the heartbeats.
pub(super) struct WaiterGuard<'a> {
    registry: ForkLocal<&'a WaiterRegistry>,
    attempt_id: AttemptId,
    result: oneshot::Receiver<Result<Turn>>,
}

impl WaiterGuard<'_> {
    /// Waits for the waiter's turn. Returns `None` if the attempt was released meanwhile.
    pub(super) async fn turn(mut self) -> Option<Result<Turn>> {
        (&mut self.result).await.ok()
    }
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        if !self.registry.forked() {
            self.registry.remove(self.attempt_id);
        }
    }
}

impl WaiterRegistry {
    pub(super) fn new(backend: Arc<dyn QueueBackend>, env: &Env) -> Self {
        Self {
            env: env.clone(),
            backend,
            availability: Availability::new(env.clone()),
            listener: OnceLock::new(),
            waiters: Mutex::default(),
            wakeup: Notify::new(),
        }
    }

    pub(super) fn register(&self, request: &AcquireRequest) -> WaiterGuard<'_> {
        let (sender, result) = oneshot::channel();
        let waiter = Waiter {
            request: request.clone(),
            heartbeat_in_flight: false,
            in_doubt: false,
            notified: false,
            result: sender,
        };
        lock(&self.waiters).insert(request.attempt_id, waiter);
        WaiterGuard { registry: ForkLocal::new(self), attempt_id: request.attempt_id, result }
    }

    pub(super) fn remove(&self, attempt_id: AttemptId) {
        drop(self.take(attempt_id));
    }

    fn take(&self, attempt_id: AttemptId) -> Option<Waiter> {
        lock(&self.waiters).remove(attempt_id)
    }

    /// Schedules the next heartbeat. The head of the queue sends it just after `delay`, because it
    /// may be waiting for a lease to expire.
    pub(super) fn schedule_heartbeat(self: &Arc<Self>, id: AttemptId, delay: Duration, head: bool) {
        let now = self.env.now();
        let mut waiters = lock(&self.waiters);
        let Some(waiter) = waiters.get_mut(id) else { return };
        let alignment = HEARTBEAT_ALIGNMENT.as_nanos() as u64;
        let due = match (std::mem::take(&mut waiter.notified), head) {
            // The notification may predate a loss of data, so only a new request can tell.
            (true, _) => now + Duration::from_millis(1),
            (_, true) => now + delay + Duration::from_millis(1),
            _ => BootTime::from_nanos((now + delay).as_nanos().next_multiple_of(alignment)),
        };
        waiters.set_due(id, due);
        let (spawn, wake) = (waiters.needs_task(), waiters.needs_wakeup(now));
        drop(waiters);
        if spawn {
            self.env.spawn(Box::pin(Arc::clone(self).run()));
        } else if wake {
            self.wakeup.notify_one();
        }
    }

    async fn run(self: Arc<Self>) {
        loop {
            for batch in self.take_due().chunks(MAX_HEARTBEAT_BATCH) {
                self.env.spawn(Box::pin(Arc::clone(&self).send_heartbeats(batch.to_vec())));
            }
            let Some(next) = lock(&self.waiters).plan_sleep() else { return };
            timeout_at(&self.env, next, self.wakeup.notified()).await;
        }
    }

    fn take_due(&self) -> Vec<AcquireRequest> {
        let mut waiters = lock(&self.waiters);
        let due = waiters.take_due(self.env.now()).into_iter().filter_map(|id| {
            let waiter = waiters.get_mut(id)?;
            waiter.heartbeat_in_flight = true;
            Some(waiter.request.clone())
        });
        due.collect()
    }

    async fn send_heartbeats(self: Arc<Self>, requests: Vec<AcquireRequest>) {
        let sent = self.env.now();
        let batch = acquire_batch(&*self.backend, &requests, BatchMode::Independent);
        let progress = || self.backend.last_response_at();
        let responses =
            self.availability.request(sent + MAX_OUTAGE, REQUEST_TIMEOUT, progress, batch);
        let responses = responses.await.unwrap_or_else(|error| {
            let (waiters, responses) = (requests.len(), vec![Err(error.clone()); requests.len()]);
            self.env.log(move || tracing::warn!(%error, waiters, "heartbeat failed"));
            responses
        });
        for (request, response) in requests.iter().zip(responses) {
            match response {
                Ok(response) => self.on_response(request, sent, response),
                Err(error) => self.on_failure(request.attempt_id, error),
            }
        }
    }

    fn on_response(
        self: &Arc<Self>,
        request: &AcquireRequest,
        sent: BootTime,
        response: AcquireResponse,
    ) {
        let id = request.attempt_id;
        if let AcquireResponse::Queued { is_head, retry_after } = response {
            let registered = lock(&self.waiters).get_mut(id).map(|waiter| {
                waiter.heartbeat_in_flight = false;
            });
            return match registered {
                Some(()) => self.schedule_heartbeat(id, retry_after, is_head),
                None => self.release_orphan(request),
            };
        }
        let result = grant_of(request, sent, self.env.now(), response);
        match self.take(id) {
            Some(Waiter { in_doubt, result: sender, .. }) => {
                let _ = sender.send(result.map(|grant| Turn::Granted(Grant { in_doubt, ..grant })));
            }
            None if result.is_ok() => self.release_orphan(request),
            None => {}
        }
    }

    /// Handles a failed heartbeat. The waiter keeps waiting unless the error is permanent.
    fn on_failure(self: &Arc<Self>, id: AttemptId, error: Error) {
        if error.kind().is_retryable() || error.is_transient() {
            if let Some(waiter) = lock(&self.waiters).get_mut(id) {
                (waiter.heartbeat_in_flight, waiter.in_doubt) = (false, true);
            }
            self.schedule_heartbeat(id, self.env.jitter(HEARTBEAT_INTERVAL / 2), false);
        } else if let Some(waiter) = self.take(id) {
            let _ = waiter.result.send(Err(error));
        }
    }

    /// Undoes a heartbeat that took effect after its attempt had been released. A tombstone normally
    /// prevents that, but a backend may have none, or its clock may have stepped past it.
    fn release_orphan(&self, request: &AcquireRequest) {
        let (env, backend, lease) =
            (self.env.clone(), Arc::clone(&self.backend), LeaseRef::of(request));
        self.env.spawn(Box::pin(async move {
            let expiry = env.now() + lease.ttl + lease.lock_delay;
            let mut backoff = Backoff::new(HEARTBEAT_ALIGNMENT, HEARTBEAT_INTERVAL);
            while env.now() < expiry {
                let release = backend.release(from_ref(&lease), Some(TOMBSTONE_TTL));
                match timeout_at(&env, env.now() + REQUEST_TIMEOUT, release).await {
                    Some(Ok(_)) => return,
                    Some(Err(error)) if !error.kind().is_retryable() => return,
                    _ => env.sleep_until(backoff.next(&env)).await,
                }
            }
        }));
    }

    fn listener(&self) -> Option<Arc<dyn StoreListener>> {
        self.listener.get()?.upgrade()
    }
}

impl BackendListener for WaiterRegistry {
    fn on_grant(&self, notice: HandOffNotice) {
        let mut waiters = lock(&self.waiters);
        // If the caller got the lease now, it could release it before the heartbeat arrives. The
        // heartbeat would then acquire the lock again, with no holder.
        if let Some(waiter) = waiters.get_mut(notice.attempt_id).filter(|it| it.heartbeat_in_flight)
        {
            waiter.notified = true;
            return;
        }
        let Some(waiter) = waiters.remove(notice.attempt_id) else { return };
        drop(waiters);
        let _ = waiter.result.send(Ok(Turn::HandedOff { in_doubt: waiter.in_doubt }));
    }

    fn on_kv_change(&self, name: &Name) {
        if let Some(listener) = self.listener() {
            listener.on_kv_change(name);
        }
    }

    fn on_disconnect(&self) {
        lock(&self.waiters).expedite(self.env.now());
        self.wakeup.notify_one();
        if let Some(listener) = self.listener() {
            listener.on_disconnect();
        }
    }

    fn on_failover(&self) {
        if let Some(listener) = self.listener() {
            listener.on_failover();
        }
    }
}

#[cfg(all(test, feature = "native"))]
mod tests;
