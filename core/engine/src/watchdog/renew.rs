//! The watchdog: one task on its own thread that renews all leases of the process.
//!
//! A lease is renewed at a third of its ttl, with jitter, in one batch per store. A failed renewal
//! is retried after a twelfth of the ttl. Deadlines are entries in the same schedule, so reporting
//! a loss never depends on a response from the store.

use std::slice::from_ref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::{Notify, SemaphorePermit};

use super::LeaseState;
use super::batches::{Leases, RenewalQueues, batches};
use super::reaper::Reaper;
use crate::options::REQUEST_TIMEOUT;
use crate::runtime::{Schedule, timeout_at, within_limit};
use crate::store::{Grant, LeaseRef, RenewResponse, Store, lease_deadline};
use crate::sys::{BootTime, Env, MAX_TIME_LIMIT, lock};
use crate::{Error, ErrorKind, LockOptions, LostReason, Result};

/// The shortest response timeout and retry delay, however little is left of a lease.
const MIN_DELAY: Duration = Duration::from_millis(50);
/// Renewals are moved earlier by up to `ttl / ALIGNMENT_DIVISOR`, so that they share a batch.
const ALIGNMENT_DIVISOR: u32 = 100;

/// Renews the leases of one runtime, and reports their loss.
pub(crate) struct Watchdog {
    env: Env,
    reaper: Reaper,
    next_id: AtomicU64,
    schedule: Mutex<Schedule<u64, Entry>>,
    queues: RenewalQueues,
    wakeup: Notify,
}

struct Entry {
    lease: Arc<LeaseState>,
    /// `NEVER` while a renewal is in flight.
    renew_at: BootTime,
}

impl Watchdog {
    pub(super) fn new(env: Env, reaper: Reaper) -> Self {
        let (next_id, schedule, queues, wakeup) = Default::default();
        Self { env, reaper, next_id, schedule, queues, wakeup }
    }

    /// Starts watching a lease that `store` has granted.
    pub(crate) fn register(
        self: &Arc<Self>,
        store: &Arc<dyn Store>,
        lease_ref: LeaseRef,
        grant: &Grant,
        options: &LockOptions,
    ) -> Arc<LeaseState> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let env = self.env.clone();
        let store = Arc::clone(store);
        let lease = Arc::new(LeaseState::new(id, env, store, lease_ref, grant, options));
        let renew_at = self.next_renewal(self.env.now(), options.ttl).min(grant.renew_by);
        let entry = Entry { lease: Arc::clone(&lease), renew_at: BootTime::NEVER };
        lock(&self.schedule).insert(id, entry);
        self.update(&lease, Some(renew_at));
        lease
    }

    /// Stops watching a lease.
    pub(crate) fn unregister(&self, lease: &LeaseState) {
        let _entry = lock(&self.schedule).remove(&lease.id());
    }

    /// Returns whether a lease is watched, which means that it has not ended.
    pub(super) fn watches(&self, lease: &LeaseState) -> bool {
        lock(&self.schedule).get_mut(&lease.id()).is_some()
    }

    /// Takes note that a lease's deadline has moved.
    pub(crate) fn reschedule(self: &Arc<Self>, lease: &LeaseState) {
        self.update(lease, None);
    }

    /// Reports a lease as lost. Returns false if it had ended already.
    pub(crate) fn lose(&self, lease: &LeaseState, reason: LostReason) -> bool {
        // The holder's own check of the deadline may have marked the loss, but it logs nothing.
        let was_watched = lock(&self.schedule).remove(&lease.id()).is_some();
        let lost = lease.mark_lost(reason);
        lease.report_loss();
        if was_watched && let Some(reason) = lease.recorded_loss() {
            self.log_loss(lease, reason);
        }
        lost
    }

    /// Even a loss with a listener is a warning. That may be a signal that nothing awaits any more, or a
    /// scope whose error another one masks.
    fn log_loss(&self, lease: &LeaseState, reason: LostReason) {
        if reason == LostReason::Shutdown {
            return;
        }
        let name = lease.lease_ref().name.clone();
        let fencing_token = lease.fencing_token();
        let advice = reason.advice();
        self.env.log(move || tracing::warn!(%name, fencing_token, %reason, "lease lost{advice}"));
    }

    /// Reports the leases whose deadline has passed, without waiting for their timers.
    #[cfg(feature = "native")]
    pub(super) fn expire_overdue(self: &Arc<Self>) {
        let now = self.env.now();
        self.leases(|lease| lease.deadline() <= now).iter().for_each(|lease| self.expire(lease));
    }

    /// Reports a lease that the store no longer has. A session store still needs its release, because
    /// a late request could otherwise create a record that lives as long as the session.
    pub(crate) fn lost_in_store(&self, lease: &LeaseState, reason: LostReason) {
        self.lose(lease, reason);
        if !lease.store().capabilities().unrenewed_leases_expire {
            self.release_in_background(lease);
        }
    }

    /// Returns the watched leases that are `selected`.
    pub(crate) fn leases(&self, selected: impl Fn(&LeaseState) -> bool) -> Vec<Arc<LeaseState>> {
        let schedule = lock(&self.schedule);
        schedule.values().map(|entry| &entry.lease).filter(|it| selected(it)).cloned().collect()
    }

    /// Renews a lease now, and waits for the response at most until its deadline.
    pub(crate) async fn renew_now(self: &Arc<Self>, lease: &Arc<LeaseState>) -> Result<()> {
        let sent = self.env.now();
        let request = lease.request();
        // Even a request that gets no response may extend the lease in the store.
        let confirmed_ttl = lease.take_confirmed_ttl();
        let renewal = lease.store().renew(from_ref(&request));
        let renewal = within_limit(lease.store().availability().env(), REQUEST_TIMEOUT, renewal);
        let responses = timeout_at(&self.env, lease.deadline(), renewal).await.flatten();
        let responses = responses.ok_or_else(Error::no_response)??;
        self.on_responses(from_ref(lease), sent, from_ref(&request), &responses);
        match (lease.lost_reason(), responses.first()) {
            (Some(reason), _) => Err(Error::lost(&request.name, reason)),
            (None, Some(RenewResponse::Renewed { .. })) => {
                lease.confirm(confirmed_ttl.max(request.ttl));
                Ok(())
            }
            (None, _) => {
                let message = format!("the store could not renew lock {}", request.name);
                Err(Error::new(ErrorKind::StoreFailed, message))
            }
        }
    }

    /// Releases a lost lease in the background. A lease that its holder is releasing is skipped,
    /// because the holder would find it gone and report a loss.
    pub(crate) fn release_in_background(&self, lease: &LeaseState) {
        if lease.is_abandoned() {
            self.reaper.release(lease);
        }
    }

    /// Recomputes when a lease is due, optionally with a new renewal time.
    fn update(self: &Arc<Self>, lease: &LeaseState, renew_at: Option<BootTime>) {
        let now = self.env.now();
        let mut schedule = lock(&self.schedule);
        let Some(entry) = schedule.get_mut(&lease.id()) else { return };
        entry.renew_at = renew_at.filter(|_| lease.renews()).unwrap_or(entry.renew_at);
        let due = entry.renew_at.min(lease.deadline());
        schedule.set_due(&lease.id(), due);
        let spawn = schedule.needs_task();
        let wake = schedule.needs_wakeup(now);
        drop(schedule);
        if spawn {
            self.env.spawn_watchdog(Box::pin(Arc::clone(self).run()));
        } else if wake {
            self.wakeup.notify_one();
        }
    }

    async fn run(self: Arc<Self>) {
        loop {
            let now = self.env.now();
            let (renewals, overdue) = self.take_due(now);
            overdue.iter().for_each(|lease| self.expire(lease));
            for batch in batches(renewals, now) {
                self.env.spawn_watchdog(Box::pin(Arc::clone(&self).renew_in_turn(batch)));
            }
            let Some(next) = lock(&self.schedule).plan_sleep() else { return };
            timeout_at(&self.env, next, self.wakeup.notified()).await;
        }
    }

    /// Returns the leases to renew, and those whose deadline has passed.
    fn take_due(&self, now: BootTime) -> (Vec<Arc<LeaseState>>, Vec<Arc<LeaseState>>) {
        let mut renewals = Vec::new();
        let mut overdue = Vec::new();
        let mut schedule = lock(&self.schedule);
        for id in schedule.take_due(now) {
            let Some(Entry { lease, renew_at }) = schedule.get_mut(&id) else { continue };
            if lease.deadline() <= now {
                overdue.push(Arc::clone(lease));
                continue;
            }
            if *renew_at <= now {
                renewals.extend(lease.renews().then(|| Arc::clone(lease)));
                *renew_at = BootTime::NEVER;
            }
            let due = lease.deadline().min(*renew_at);
            schedule.set_due(&id, due);
        }
        (renewals, overdue)
    }

    fn expire(self: &Arc<Self>, lease: &LeaseState) {
        if self.env.now() < lease.deadline() && !lease.is_abandoned() {
            // A local hand-off has just given it a new deadline.
            return self.reschedule(lease);
        }
        // A loss listener may exit the process, which must then wait for the release.
        let _in_flight = self.reaper.track_in_flight(lease.store());
        self.lose(lease, lease.expiry_reason());
        let outlives_deadline = self.env.now() < lease.ttl_deadline()
            || lease.may_be_longer()
            || !lease.store().capabilities().unrenewed_leases_expire;
        if outlives_deadline {
            self.release_in_background(lease);
        }
    }

    async fn renew_in_turn(self: Arc<Self>, due: Leases) {
        let queue = self.queues.of(due[0].store());
        let (slot, mut leases) = queue.admit(&self.env, due).await;
        leases.retain(|lease| lease.renews() && self.watches(lease));
        let slot = slot.map(Arc::new);
        let batches = batches(leases, self.env.now()).into_iter();
        let renewals = join_all(batches.map(|batch| self.renew_batch(batch, slot.clone())));
        drop(slot);
        renewals.await;
    }

    /// Keeps `slot` until the response has arrived or is overdue.
    async fn renew_batch(self: &Arc<Self>, leases: Leases, slot: Option<Arc<SemaphorePermit<'_>>>) {
        let requests: Vec<LeaseRef> = leases.iter().map(|lease| lease.request()).collect();
        let sent = self.env.now();
        // Leave time for a second try, because the first may use a dead connection.
        let timeouts = leases
            .iter()
            .map(|lease| (lease.ttl() / 3).min((lease.deadline().since(sent) / 2).max(MIN_DELAY)));
        let timeout = timeouts.fold(leases[0].store().time_limit(REQUEST_TIMEOUT), Duration::min);
        let availability = leases[0].store().availability();
        let mut renewal = leases[0].store().renew(&requests);
        let responses = match timeout_at(&self.env, sent + timeout, &mut renewal).await {
            Some(Ok(responses)) => responses,
            Some(Err(error)) => {
                availability.report(error.kind() != ErrorKind::StoreUnavailable);
                self.log_failed_renewal(&leases, error);
                Vec::new()
            }
            None => {
                drop(slot);
                // However slow the store has been, the next try must not trust this connection.
                availability.env().pace().restrict_to(timeout);
                availability.report(false);
                self.on_responses(&leases, sent, &requests, &[]);
                // On a slow network the retries are late too, so this response is still useful.
                let last = leases.iter().map(|lease| lease.deadline()).max().unwrap_or_default();
                match timeout_at(&self.env, last.min(sent + MAX_TIME_LIMIT), renewal).await {
                    Some(Ok(responses)) => responses,
                    _ => return,
                }
            }
        };
        if !responses.is_empty() {
            availability.report(true);
        }
        self.on_responses(&leases, sent, &requests, &responses);
    }

    /// A single failure is harmless: the server may only have closed an idle connection.
    fn log_failed_renewal(&self, leases: &[Arc<LeaseState>], error: Error) {
        let is_repeated = leases.iter().any(|lease| lease.is_unreachable());
        let leases = leases.len();
        self.env.log(move || {
            if is_repeated {
                tracing::warn!(%error, leases, "renewal failed again; retrying");
            } else {
                tracing::info!(%error, leases, "renewal failed; retrying");
            }
        });
    }

    /// Applies the responses to renewals that were sent at `sent`. A missing response is a failure.
    fn on_responses(
        self: &Arc<Self>,
        leases: &[Arc<LeaseState>],
        sent: BootTime,
        requests: &[LeaseRef],
        responses: &[RenewResponse],
    ) {
        let now = self.env.now();
        // Leases with the same ttl share their jitter, so that they stay in one batch.
        let mut next_renewal = (Duration::ZERO, now);
        for (index, (lease, request)) in leases.iter().zip(requests).enumerate() {
            let renew_at = match responses.get(index) {
                Some(RenewResponse::Renewed { granted_ttl }) => {
                    let ttl = request.ttl.min(granted_ttl.saturating_sub(request.lock_delay));
                    lease.renewed(lease_deadline(sent, ttl));
                    lease.report_renewal(true);
                    if next_renewal.0 != request.ttl {
                        next_renewal = (request.ttl, self.next_renewal(sent, request.ttl));
                    }
                    let remaining = lease.ttl_deadline().since(now);
                    let mut delay = remaining / 2;
                    if ttl < request.ttl {
                        // A shortened lease must regain its reserve for an outage soon.
                        let surplus = remaining.saturating_sub(request.ttl * 2 / 3);
                        delay = delay.min(surplus.max(request.ttl / 12));
                    }
                    next_renewal.1.min(now + delay)
                }
                Some(RenewResponse::Lost(reason)) => {
                    self.lost_in_store(lease, *reason);
                    continue;
                }
                Some(RenewResponse::Failed) | None => {
                    lease.renewal_failed();
                    lease.report_renewal(false);
                    let remaining = lease.deadline().since(now);
                    now + (lease.ttl() / 12).min((remaining / 4).max(MIN_DELAY))
                }
            };
            if lease.is_held_or_kept() {
                self.update(lease, Some(renew_at));
            } else {
                // The renewal may have extended a lease that its holder has given up.
                self.lose(lease, lease.expiry_reason());
                self.release_in_background(lease);
            }
        }
    }

    fn next_renewal(&self, from: BootTime, ttl: Duration) -> BootTime {
        let at = from + self.env.jitter(ttl / 3);
        let alignment = u64::try_from((ttl / ALIGNMENT_DIVISOR).as_nanos()).unwrap_or(1).max(1);
        BootTime::from_nanos(at.as_nanos() / alignment * alignment)
    }
}
