//! The waiting attempts of one client: one heartbeat per lock, and the routing of hand-offs.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use super::allowance::Allowance;
use super::{BackendListener, HandOffNotice, Heartbeat, HeartbeatResponse, QueueBackend};
use crate::options::{HEARTBEAT_INTERVAL, LONG_WAIT, REQUEST_TIMEOUT};
use crate::runtime::{Schedule, timeout_at};
use crate::store::{AcquireRequest, Availability, Grant, StoreListener, Wait, lease_deadline};
use crate::sys::fork::ForkLocal;
use crate::sys::{AttemptId, BootTime, Env, lock};
use crate::{Error, Name, Result};

/// The most locks in one batch of heartbeats.
const MAX_HEARTBEAT_BATCH: usize = 500;
/// Heartbeats are delayed to a multiple of this, so that they share a batch.
const HEARTBEAT_ALIGNMENT: Duration = Duration::from_millis(50);
/// A direct hand-off is confirmed first if it would leave the lease short of its ttl by more than
/// one part in this many.
const MAX_AGE_DIVISOR: u32 = 10;
/// Unclaimed notifications are dropped once there are this many. Losing one costs a heartbeat.
const MAX_UNCLAIMED: usize = 1024;

/// How a wait in the queue ended.
pub(super) enum WaitOutcome {
    /// The lock was handed off with its full ttl.
    Granted(Grant),
    /// The waiter must repeat its request, for example to confirm a provisional lease.
    Repeat,
}

/// Tracks the waiters of one client. An attempt that is granted at once is never entered here.
pub(super) struct WaiterRegistry {
    env: Env,
    backend: Arc<dyn QueueBackend>,
    pub(super) availability: Availability,
    pub(super) allowance: Allowance,
    pub(super) listener: OnceLock<Weak<dyn StoreListener>>,
    /// Counts the events after which a notification may describe data that the store has lost.
    disruptions: AtomicU64,
    state: Mutex<State>,
    wakeup: Notify,
}

#[derive(Default)]
struct State {
    waiters: HashMap<AttemptId, Waiter>,
    /// The locks with queued waiters, by the time of their next heartbeat.
    locks: Schedule<Name, QueuedWaiters>,
    /// Notifications that have overtaken their waiter's response, or whose waiter has left.
    unclaimed: HashMap<AttemptId, HandOffNotice>,
}

#[derive(Default)]
struct QueuedWaiters {
    attempts: Vec<AttemptId>,
    heartbeat_in_flight: bool,
    /// A heartbeat that was asked for while another was in flight.
    deferred: Option<BootTime>,
}

/// The circumstances of a request, which limit what a later notification proves.
#[derive(Clone, Copy)]
pub(super) struct Sent {
    pub(super) at: BootTime,
    /// The number of disruptions so far, or `None` if the attempt has sent an earlier request.
    disruptions: Option<u64>,
}

struct Waiter {
    request: AcquireRequest,
    wait: Arc<Wait>,
    /// When the last request that found it in the queue was sent. A hand-off is later than that.
    queued_at: BootTime,
    /// The number of disruptions up to which a notification counts as a grant.
    trusted_until: Option<u64>,
    outcome: oneshot::Sender<WaitOutcome>,
}

impl Waiter {
    fn notify(self, notice: &HandOffNotice, now: BootTime, disruptions: u64) {
        let ttl = self.request.ttl;
        let sent = notice.not_before.unwrap_or(self.queued_at);
        let is_grant = !notice.provisional
            && self.trusted_until == Some(disruptions)
            && now.since(sent) <= ttl / MAX_AGE_DIVISOR;
        let outcome = if is_grant {
            let token = Some(notice.fencing_token).filter(|token| *token > 0);
            WaitOutcome::Granted(Grant::new(token, now, lease_deadline(sent, ttl)))
        } else {
            WaitOutcome::Repeat
        };
        let _ = self.outcome.send(outcome);
    }
}

impl State {
    fn remove(&mut self, attempt_id: AttemptId) -> Option<Waiter> {
        let waiter = self.waiters.remove(&attempt_id)?;
        let name = &waiter.request.name;
        if let Some(queued) = self.locks.get_mut(name) {
            queued.attempts.retain(|other| *other != attempt_id);
            if queued.attempts.is_empty() && !queued.heartbeat_in_flight {
                self.locks.remove(name);
            }
        }
        Some(waiter)
    }
}

/// A registered waiter. Dropping it removes the waiter from the heartbeats.
pub(super) struct WaiterGuard<'a> {
    registry: ForkLocal<&'a WaiterRegistry>,
    attempt_id: AttemptId,
    outcome: oneshot::Receiver<WaitOutcome>,
}

impl WaiterGuard<'_> {
    /// Waits until the wait ends. Returns `None` if the attempt was released meanwhile.
    pub(super) async fn outcome(mut self) -> Option<WaitOutcome> {
        (&mut self.outcome).await.ok()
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
            allowance: Allowance::default(),
            listener: OnceLock::new(),
            disruptions: AtomicU64::new(0),
            state: Mutex::default(),
            wakeup: Notify::new(),
        }
    }

    /// Describes a request of `wait` that is about to be sent.
    pub(super) fn before_sending(&self, wait: &Wait) -> Sent {
        Sent { at: self.env.now(), disruptions: (!wait.was_sent()).then(|| self.disruptions()) }
    }

    /// Registers the waiter of a request that has found its lock busy. It gets a heartbeat at the given
    /// time, if the backend has a queue.
    pub(super) fn register(
        self: &Arc<Self>,
        request: &AcquireRequest,
        wait: &Arc<Wait>,
        sent: Sent,
        heartbeat: Option<BootTime>,
    ) -> WaiterGuard<'_> {
        let attempt_id = request.attempt_id;
        let (sender, outcome) = oneshot::channel();
        let waiter = Waiter {
            request: request.clone(),
            wait: Arc::clone(wait),
            queued_at: sent.at,
            trusted_until: sent.disruptions,
            outcome: sender,
        };
        let guard = WaiterGuard { registry: ForkLocal::new(self), attempt_id, outcome };
        let mut state = lock(&self.state);
        if let Some(notice) = state.unclaimed.remove(&attempt_id) {
            drop(state);
            waiter.notify(&notice, self.env.now(), self.disruptions());
            return guard;
        }
        state.waiters.insert(attempt_id, waiter);
        if let Some(due) = heartbeat {
            state.locks.get_or_default(&request.name).attempts.push(attempt_id);
            drop(state);
            self.schedule(&request.name, due);
        }
        guard
    }

    pub(super) fn remove(&self, attempt_id: AttemptId) {
        let _waiter = lock(&self.state).remove(attempt_id);
    }

    /// Returns when the next heartbeat is due. The head of the queue sends it just after `delay`,
    /// because it may be waiting for a lease to expire.
    pub(super) fn heartbeat_time(&self, delay: Duration, is_head: bool) -> BootTime {
        let at = self.env.now() + delay;
        let alignment = HEARTBEAT_ALIGNMENT.as_nanos() as u64;
        if is_head {
            at + Duration::from_millis(1)
        } else {
            BootTime::from_nanos(at.as_nanos().next_multiple_of(alignment))
        }
    }

    /// Makes a lock's heartbeat due at `due`, unless it is due earlier.
    fn schedule(self: &Arc<Self>, name: &Name, due: BootTime) {
        let mut state = lock(&self.state);
        let Some(queued) = state.locks.get_mut(name) else { return };
        if queued.heartbeat_in_flight {
            queued.deferred = Some(queued.deferred.map_or(due, |other| other.min(due)));
            return;
        }
        state.locks.set_due_by(name, due);
        let spawn = state.locks.needs_task();
        let wake = state.locks.needs_wakeup(self.env.now());
        drop(state);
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
            let Some(next) = lock(&self.state).locks.plan_sleep() else { return };
            timeout_at(&self.env, next, self.wakeup.notified()).await;
        }
    }

    fn take_due(&self) -> Vec<Heartbeat> {
        let State { waiters, locks, .. } = &mut *lock(&self.state);
        let due = locks.take_due(self.env.now()).into_iter().filter_map(|name| {
            let queued = locks.get_mut(&name)?;
            queued.heartbeat_in_flight = true;
            let queued = queued.attempts.iter().filter_map(|id| waiters.get(id));
            let waiters = queued.map(|it| self.allowance.adapt(&it.request, &it.wait)).collect();
            Some(Heartbeat { name, waiters })
        });
        due.collect()
    }

    async fn send_heartbeats(self: Arc<Self>, heartbeats: Vec<Heartbeat>) {
        let sent = self.env.now();
        let batch = async {
            let results = self.backend.heartbeat(&heartbeats).await?;
            match results.first() {
                // An error for each lock counts as one of the whole store.
                Some(Err(error)) if results.iter().all(Result::is_err) => Err(error.clone()),
                _ => Ok(results),
            }
        };
        let progress = || self.backend.last_response_at();
        let results = self.availability.request(REQUEST_TIMEOUT, progress, batch).await;
        let results = results
            .inspect(|_| self.allowance.record(sent, self.env.now()))
            .unwrap_or_else(|error| vec![Err(error); heartbeats.len()]);
        let mut errors = results.iter().filter_map(|result| result.as_ref().err());
        if let Some(error) = errors.next().cloned() {
            if self.availability.has_been_silent_for(LONG_WAIT) {
                self.availability.warn_once(&heartbeats[0].name, &error);
            }
            let locks = 1 + errors.count();
            self.env.log(move || tracing::info!(%error, locks, "heartbeat failed"));
        }
        for (heartbeat, result) in heartbeats.iter().zip(results) {
            match result {
                Ok(response) => self.on_response(heartbeat, Some(sent), &response),
                Err(error) => {
                    self.on_response(heartbeat, None, &self.after_failure(heartbeat, &error))
                }
            }
        }
    }

    /// The waiters keep waiting through an outage. After any other error they repeat their
    /// requests, so that the error reaches only the callers that it concerns.
    fn after_failure(&self, heartbeat: &Heartbeat, error: &Error) -> HeartbeatResponse {
        let is_outage = error.kind().is_retryable() || error.is_transient();
        HeartbeatResponse {
            repeat: if is_outage { Vec::new() } else { heartbeat.attempts().collect() },
            is_head: false,
            retry_after: self.env.jitter(HEARTBEAT_INTERVAL / 2),
        }
    }

    /// Handles the response to a heartbeat. `sent` is `None` if it stands for a failure.
    fn on_response(
        self: &Arc<Self>,
        heartbeat: &Heartbeat,
        sent: Option<BootTime>,
        response: &HeartbeatResponse,
    ) {
        let mut due = self.heartbeat_time(response.retry_after, response.is_head);
        let mut state = lock(&self.state);
        let repeat: Vec<_> = response.repeat.iter().filter_map(|id| state.remove(*id)).collect();
        for id in heartbeat.attempts() {
            if let Some((waiter, sent)) = state.waiters.get_mut(&id).zip(sent) {
                waiter.queued_at = sent.max(waiter.queued_at);
            }
        }
        if let Some(queued) = state.locks.get_mut(&heartbeat.name) {
            queued.heartbeat_in_flight = false;
            due = queued.deferred.take().map_or(due, |deferred| deferred.min(due));
            if queued.attempts.is_empty() {
                state.locks.remove(&heartbeat.name);
            }
        }
        drop(state);
        repeat.into_iter().for_each(|waiter| drop(waiter.outcome.send(WaitOutcome::Repeat)));
        self.schedule(&heartbeat.name, due);
    }

    fn disruptions(&self) -> u64 {
        self.disruptions.load(Ordering::SeqCst)
    }

    fn distrust_notices(&self) {
        self.disruptions.fetch_add(1, Ordering::SeqCst);
    }

    fn listener(&self) -> Option<Arc<dyn StoreListener>> {
        self.listener.get()?.upgrade()
    }
}

impl BackendListener for WaiterRegistry {
    fn on_grant(&self, notice: HandOffNotice) {
        let mut state = lock(&self.state);
        if let Some(waiter) = state.remove(notice.attempt_id) {
            drop(state);
            return waiter.notify(&notice, self.env.now(), self.disruptions());
        }
        if state.unclaimed.len() >= MAX_UNCLAIMED {
            state.unclaimed.clear();
        }
        state.unclaimed.insert(notice.attempt_id, notice);
    }

    fn on_kv_change(&self, name: &Name) {
        if let Some(listener) = self.listener() {
            listener.on_kv_change(name);
        }
    }

    fn on_disconnect(&self) {
        self.distrust_notices();
        lock(&self.state).locks.expedite(self.env.now());
        self.wakeup.notify_one();
        if let Some(listener) = self.listener() {
            listener.on_disconnect();
        }
    }

    fn on_failover(&self) {
        self.distrust_notices();
        if let Some(listener) = self.listener() {
            listener.on_failover();
        }
    }
}

#[cfg(all(test, feature = "native"))]
mod tests;
