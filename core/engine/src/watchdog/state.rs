//! The local state of a lease, shared by its handles and the watchdog.
//!
//! Validity is computed from the deadline on every check, never from a flag alone. After a pause of
//! the whole process, the first check must report the loss even though the watchdog has not run
//! yet. A lost lease stays lost, even if a late renewal succeeds.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering, fence};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use smallvec::SmallVec;
use tokio::sync::Notify;

use super::holder::Holder;
use crate::observability::Monitor;
use crate::options::HANDOFF_TTL;
use crate::store::{Grant, LeaseRef, LockMode, Store};
use crate::sys::{BootTime, Env};
use crate::{LockOptions, LostReason, Owner};

const HELD: u8 = 0;
const RELEASED: u8 = 1;
/// A lost lease's state is `LOST` plus the number of its [`LostReason`].
const LOST: u8 = 2;

/// A flag in the handle count that forbids reentrancy and local hand-offs.
const SEALED: u32 = 1 << 31;

type LostCallback = Box<dyn FnOnce(LostReason) + Send>;

/// A callback for the loss of the lease.
struct Listener {
    callback: LostCallback,
    /// The `released` flag of the handle that registered it, or `None` if it is not tied to a
    /// handle.
    released: Option<Arc<AtomicBool>>,
}

impl Listener {
    fn is_released(&self) -> bool {
        self.released.as_ref().is_some_and(|released| released.load(Ordering::Acquire))
    }
}

/// A lease that this process holds or has held. Times and durations are stored in nanoseconds.
pub(crate) struct LeaseState {
    id: u64,
    /// The deadline that follows from the ttl.
    deadline: AtomicU64,
    /// The deadline that follows from `max_hold` or from a pending local hand-off.
    hold_deadline: AtomicU64,
    ttl: AtomicU64,
    state: AtomicU8,
    /// Whether the last renewal failed.
    unreachable: AtomicBool,
    renew: AtomicBool,
    /// Whether the exit hook must leave this lease to expire instead of releasing it.
    expires_at_exit: AtomicBool,
    /// Whether the lease is currently exclusive. An upgrade or downgrade changes it.
    exclusive: AtomicBool,
    /// The number of unreleased handles, plus the `SEALED` flag. Reentrancy makes it exceed one.
    handles: AtomicU32,
    store: Arc<dyn Store>,
    lease_ref: LeaseRef,
    env: Env,
    owner: Option<Owner>,
    /// The token that the store has on record. For a cohort, it is the last token of the block.
    fencing_token: AtomicU64,
    /// Whether the lease comes from the client's private store, because the real one is unavailable.
    degraded: AtomicBool,
    /// 0 means no limit.
    max_hold: AtomicU64,
    min_hold: Duration,
    /// Until when a release must leave the lock held. 0 if it need not.
    keep_until: AtomicU64,
    /// The longest ttl ever requested. A store never shortens a lease.
    longest_ttl: AtomicU64,
    /// The longest ttl that the store has confirmed.
    confirmed_ttl: AtomicU64,
    in_doubt: AtomicBool,
    /// Whether an upgrade request got no response.
    may_be_upgraded: AtomicBool,
    /// Whether an upgrade or downgrade is in flight.
    converting: AtomicBool,
    lost: Notify,
    /// Whether a task in [`ended`](Self::ended) must be woken when a handle is released. The task
    /// writes this and then reads `released`, and a release does the reverse. Both use `SeqCst`, so
    /// at least one of them sees the other's write.
    watched: AtomicBool,
    listeners: Mutex<Vec<Listener>>,
    /// Whether any listener was ever tied to a handle.
    has_handle_listeners: AtomicBool,
    /// Counts the renewals, once a caller has the lease.
    monitor: OnceLock<Arc<Monitor>>,
    pub(crate) holder: Holder,
}

impl LeaseState {
    pub(crate) fn new(
        id: u64,
        env: Env,
        store: Arc<dyn Store>,
        lease_ref: LeaseRef,
        grant: &Grant,
        options: &LockOptions,
    ) -> Self {
        let exclusive = lease_ref.mode == LockMode::Exclusive;
        let hold_deadline =
            options.max_hold.map_or(BootTime::NEVER, |duration| env.now() + duration);
        let max_hold = AtomicU64::new(options.max_hold.map_or(0, nanos));
        Self {
            id,
            env,
            store,
            lease_ref,
            owner: options.owner,
            fencing_token: AtomicU64::new(grant.fencing_token.unwrap_or(0)),
            degraded: AtomicBool::new(false),
            renew: AtomicBool::new(options.renew),
            expires_at_exit: AtomicBool::new(false),
            max_hold,
            min_hold: options.min_hold,
            keep_until: AtomicU64::new(0),
            in_doubt: AtomicBool::new(grant.in_doubt),
            may_be_upgraded: AtomicBool::new(false),
            converting: AtomicBool::new(false),
            exclusive: AtomicBool::new(exclusive),
            handles: AtomicU32::new(1),
            ttl: AtomicU64::new(nanos(options.ttl)),
            longest_ttl: AtomicU64::new(nanos(options.ttl)),
            confirmed_ttl: AtomicU64::new(nanos(options.ttl)),
            deadline: AtomicU64::new(grant.valid_until.as_nanos()),
            hold_deadline: AtomicU64::new(hold_deadline.as_nanos()),
            state: AtomicU8::new(HELD),
            unreachable: AtomicBool::new(false),
            lost: Notify::new(),
            watched: AtomicBool::new(false),
            listeners: Mutex::default(),
            has_handle_listeners: AtomicBool::new(false),
            monitor: OnceLock::new(),
            holder: Holder::default(),
        }
    }

    /// Returns a copy with the same record in the store, but without handles or listeners.
    pub(super) fn new_keeper(&self, id: u64) -> Self {
        let grant = Grant {
            fencing_token: Some(self.fencing_token()),
            valid_until: self.ttl_deadline(),
            renew_by: BootTime::NEVER,
            in_doubt: self.is_in_doubt(),
        };
        let ttl = self.ttl();
        let renew = self.renews();
        let owner = self.owner;
        let options = LockOptions { ttl, renew, owner, ..LockOptions::default() };
        let env = self.env.clone();
        let store = Arc::clone(&self.store);
        Self {
            hold_deadline: AtomicU64::new(self.hold_deadline().as_nanos()),
            keep_until: AtomicU64::new(self.keep_until().as_nanos()),
            expires_at_exit: AtomicBool::new(self.expires_at_exit()),
            holder: self.holder.for_keeper(),
            ..Self::new(id, env, store, self.request(), &grant, &options)
        }
    }

    /// Returns the state that stands for the lock in the store: the keeper, if there is one.
    pub(crate) fn or_keeper(self: &Arc<Self>) -> &Arc<Self> {
        self.holder.keeper.get().unwrap_or(self)
    }

    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn store(&self) -> &Arc<dyn Store> {
        &self.store
    }

    pub(crate) fn lease_ref(&self) -> &LeaseRef {
        &self.lease_ref
    }

    pub(crate) fn owner(&self) -> Option<Owner> {
        self.owner
    }

    pub(crate) fn fencing_token(&self) -> u64 {
        self.fencing_token.load(Ordering::Acquire)
    }

    pub(crate) fn set_fencing_token(&self, fencing_token: u64) {
        self.fencing_token.store(fencing_token, Ordering::Release);
    }

    pub(crate) fn is_degraded(&self) -> bool {
        self.degraded.load(Ordering::Acquire)
    }

    /// Marks the lease as degraded, and discards its token, which the real store never issued.
    pub(crate) fn set_degraded(&self) {
        self.degraded.store(true, Ordering::Release);
        self.set_fencing_token(0);
    }

    /// Returns whether a request for this lease got no response and may still take effect.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.in_doubt.load(Ordering::Acquire)
    }

    pub(crate) fn set_in_doubt(&self) {
        self.in_doubt.store(true, Ordering::Release);
    }

    /// Returns whether the store may have upgraded the lease and given it a new token, although it
    /// counts as shared here.
    pub(crate) fn may_be_upgraded(&self) -> bool {
        self.may_be_upgraded.load(Ordering::Acquire)
    }

    pub(crate) fn set_may_be_upgraded(&self) {
        self.may_be_upgraded.store(true, Ordering::Release);
    }

    /// Starts an upgrade or downgrade. Returns false if another one is in flight.
    pub(crate) fn begin_conversion(&self) -> bool {
        !self.converting.swap(true, Ordering::AcqRel)
    }

    pub(crate) fn end_conversion(&self) {
        self.converting.store(false, Ordering::Release);
    }

    /// Returns the current mode, which reflects upgrades and downgrades.
    pub(crate) fn mode(&self) -> LockMode {
        match (self.lease_ref.mode, self.exclusive.load(Ordering::Acquire)) {
            (LockMode::Permits { count, capacity }, _) => LockMode::Permits { count, capacity },
            (_, true) => LockMode::Exclusive,
            (_, false) => LockMode::Shared,
        }
    }

    pub(crate) fn set_mode(&self, mode: LockMode) {
        self.exclusive.store(mode == LockMode::Exclusive, Ordering::Release);
    }

    /// Adds a reentrant handle. Returns false if the lease has ended or is sealed.
    pub(crate) fn enter(&self) -> bool {
        let increment = |handles: u32| {
            (handles > 0 && handles & SEALED == 0 && handles + 1 < SEALED).then_some(handles + 1)
        };
        self.is_held()
            && self.handles.fetch_update(Ordering::AcqRel, Ordering::Acquire, increment).is_ok()
    }

    /// Removes a handle, and returns whether it was the last. Wakes the tasks in
    /// [`ended`](Self::ended).
    pub(crate) fn leave(&self) -> bool {
        let last = self.handles.fetch_sub(1, Ordering::AcqRel) & !SEALED == 1;
        if self.watched.load(Ordering::SeqCst) {
            self.lost.notify_waiters();
        }
        last
    }

    pub(crate) fn has_one_handle(&self) -> bool {
        self.handles.load(Ordering::Acquire) & !SEALED == 1
    }

    /// Forbids further handles. Returns false unless there is exactly one.
    pub(crate) fn seal(&self) -> bool {
        let seal = |handles: u32| (handles & !SEALED == 1).then_some(1 | SEALED);
        self.handles.fetch_update(Ordering::AcqRel, Ordering::Acquire, seal).is_ok()
    }

    /// Allows further handles again. It must not be called on a cohort's lease, whose reserved
    /// tokens are valid only for the original grant.
    pub(crate) fn unseal(&self) {
        self.handles.fetch_and(!SEALED, Ordering::AcqRel);
    }

    pub(crate) fn renews(&self) -> bool {
        self.renew.load(Ordering::Acquire)
    }

    pub(crate) fn stop_renewing(&self) {
        self.renew.store(false, Ordering::Release);
    }

    pub(crate) fn expires_at_exit(&self) -> bool {
        self.expires_at_exit.load(Ordering::Acquire)
    }

    pub(crate) fn set_expires_at_exit(&self) {
        self.expires_at_exit.store(true, Ordering::Release);
    }

    pub(crate) fn ttl(&self) -> Duration {
        Duration::from_nanos(self.ttl.load(Ordering::Acquire))
    }

    /// Returns the longest that the store may keep the lease after its last renewal request.
    pub(crate) fn max_store_ttl(&self) -> Duration {
        let longest_ttl = Duration::from_nanos(self.longest_ttl.load(Ordering::Acquire));
        longest_ttl + crate::options::lock_delay(longest_ttl)
    }

    /// Returns whether a request without a response may have extended the lease in the store beyond
    /// the local deadline.
    pub(crate) fn may_be_longer(&self) -> bool {
        self.unreachable.load(Ordering::Acquire)
            || self.is_in_doubt()
            || self.longest_ttl.load(Ordering::Acquire) > self.confirmed_ttl.load(Ordering::Acquire)
    }

    /// Returns the confirmed ttl, and resets it to zero until [`confirm`](Self::confirm) is called.
    pub(crate) fn take_confirmed_ttl(&self) -> Duration {
        Duration::from_nanos(self.confirmed_ttl.swap(0, Ordering::AcqRel))
    }

    pub(crate) fn confirm(&self, ttl: Duration) {
        self.confirmed_ttl.store(nanos(ttl), Ordering::Release);
    }

    /// Changes the ttl of later renewals. Dropping the guard without a commit restores the old ttl.
    pub(crate) fn begin_ttl_change(&self, ttl: Duration) -> TtlChangeGuard<'_> {
        let previous = Some(self.ttl());
        self.set_ttl(ttl);
        TtlChangeGuard { lease: self, previous }
    }

    fn set_ttl(&self, ttl: Duration) {
        self.longest_ttl.fetch_max(nanos(ttl), Ordering::AcqRel);
        self.ttl.store(nanos(ttl), Ordering::Release);
    }

    /// Returns the request that renews this lease.
    pub(crate) fn request(&self) -> LeaseRef {
        let ttl = self.ttl();
        LeaseRef {
            mode: self.mode(),
            ttl,
            lock_delay: crate::options::lock_delay(ttl),
            ..self.lease_ref.clone()
        }
    }

    /// Returns when the lease stops being valid: the earlier of its ttl and `max_hold` deadlines.
    pub(crate) fn deadline(&self) -> BootTime {
        self.ttl_deadline().min(self.hold_deadline())
    }

    /// Returns the deadline that follows from the ttl, ignoring `max_hold`.
    pub(crate) fn ttl_deadline(&self) -> BootTime {
        BootTime::from_nanos(self.deadline.load(Ordering::Acquire))
    }

    fn hold_deadline(&self) -> BootTime {
        BootTime::from_nanos(self.hold_deadline.load(Ordering::Acquire))
    }

    pub(crate) fn keep_until(&self) -> BootTime {
        BootTime::from_nanos(self.keep_until.load(Ordering::Acquire))
    }

    /// Starts the `min_hold` timer, unless an outer reentrant lease has.
    pub(crate) fn start_min_hold(&self) {
        if !self.min_hold.is_zero() {
            let until = (self.env.now() + self.min_hold).as_nanos();
            let _ = self.keep_until.compare_exchange(0, until, Ordering::AcqRel, Ordering::Acquire);
        }
    }

    pub(crate) fn cancel_min_hold(&self) {
        self.keep_until.store(0, Ordering::Release);
    }

    /// Restarts the `max_hold` timer.
    pub(crate) fn touch(&self) {
        let duration = self.max_hold.load(Ordering::Acquire);
        if duration > 0 && self.is_held() {
            let hold_deadline = self.env.now() + Duration::from_nanos(duration);
            self.hold_deadline.store(hold_deadline.as_nanos(), Ordering::Release);
        }
    }

    /// Starts a local hand-off after the last handle was released. The lease ends after
    /// [`HANDOFF_TTL`] unless the next holder [accepts](Self::accept_handoff) it. Returns false if
    /// the lease has ended at `now` or is sealed.
    pub(crate) fn begin_handoff(&self, now: BootTime) -> bool {
        if self.state.load(Ordering::Acquire) != HELD || now >= self.deadline() {
            return false;
        }
        self.holder.hand_off();
        self.hold_deadline.store((now + HANDOFF_TTL).as_nanos(), Ordering::Release);
        self.handles.compare_exchange(0, 1, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Accepts a local hand-off, and applies the new holder's `max_hold`. Returns false if it is
    /// too late. The time limit stops a future that is no longer polled from blocking other
    /// waiters.
    pub(crate) fn accept_handoff(&self, max_hold: Option<Duration>) -> bool {
        if !self.is_held() {
            return false;
        }
        self.max_hold.store(max_hold.map_or(0, nanos), Ordering::Release);
        let hold_deadline = max_hold.map_or(BootTime::NEVER, |duration| self.env.now() + duration);
        self.hold_deadline.store(hold_deadline.as_nanos(), Ordering::Release);
        // The watchdog may have marked the lease as lost since the check above.
        self.state.load(Ordering::Acquire) == HELD
    }

    /// Returns whether the lease is valid. The first check past the deadline marks it as lost, so
    /// that a late renewal cannot make it valid again.
    pub(crate) fn is_held(&self) -> bool {
        self.is_held_at(self.env.now())
    }

    fn is_held_at(&self, now: BootTime) -> bool {
        if self.state.load(Ordering::Acquire) != HELD {
            return false;
        }
        if now < self.deadline() {
            return true;
        }
        // Only mark it, because the caller may hold a mutex that a listener needs. The watchdog
        // calls the listeners.
        self.mark_lost(self.expiry_reason());
        false
    }

    /// Returns whether the lease is marked as lost, without checking the clock.
    pub(crate) fn is_marked(&self) -> bool {
        self.state.load(Ordering::Acquire) >= LOST
    }

    /// Returns why the lease was lost, or `None` if it is held or was released.
    pub(crate) fn lost_reason(&self) -> Option<LostReason> {
        self.lost_reason_at(self.env.now())
    }

    /// Like [`lost_reason`](Self::lost_reason), for a caller that has just read the clock.
    pub(crate) fn lost_reason_at(&self, now: BootTime) -> Option<LostReason> {
        self.is_held_at(now);
        match self.state.load(Ordering::Acquire) {
            HELD | RELEASED => None,
            code => LostReason::from_number(code - LOST),
        }
    }

    /// Returns the reason to report when the deadline has passed.
    pub(crate) fn expiry_reason(&self) -> LostReason {
        if self.env.now() >= self.hold_deadline() {
            LostReason::MaxHold
        } else if self.unreachable.load(Ordering::Acquire) {
            LostReason::StoreUnreachable
        } else {
            LostReason::Expired
        }
    }

    /// Extends the deadline to `until` after a renewal. Returns false if the lease has ended.
    pub(crate) fn renewed(&self, until: BootTime) -> bool {
        self.unreachable.store(false, Ordering::Release);
        if !self.is_held() {
            return false;
        }
        self.deadline.fetch_max(until.as_nanos(), Ordering::AcqRel);
        // Another thread may have marked the lease as lost since the check above.
        self.state.load(Ordering::Acquire) == HELD
    }

    pub(crate) fn set_monitor(&self, monitor: &Arc<Monitor>) {
        self.monitor.get_or_init(|| Arc::clone(monitor));
    }

    /// Reports a renewal to the client's metrics and events, unless the lease has been released.
    pub(crate) fn report_renewal(&self, succeeded: bool) {
        let is_released = self.state.load(Ordering::Acquire) == RELEASED;
        if let Some(monitor) = self.monitor.get().filter(|_| !is_released) {
            monitor.renewal(&self.lease_ref.name, self.fencing_token(), succeeded);
        }
    }

    /// Records a failed renewal, after which the lease's state in the store is unknown.
    pub(crate) fn renewal_failed(&self) {
        self.unreachable.store(true, Ordering::Release);
    }

    /// Marks the lease as released. Returns false if it had already ended.
    pub(crate) fn end(&self) -> bool {
        let ended = self.is_held()
            && self
                .state
                .compare_exchange(HELD, RELEASED, Ordering::SeqCst, Ordering::Acquire)
                .is_ok();
        if self.watched.load(Ordering::SeqCst) {
            self.lost.notify_waiters();
        }
        ended
    }

    /// Marks the lease as lost, and calls its listeners. Returns false if it had already ended.
    pub(crate) fn lose(&self, reason: LostReason) -> bool {
        let first = self.mark_lost(reason);
        let code = self.state.load(Ordering::Acquire);
        let Some(reason) = code.checked_sub(LOST).and_then(LostReason::from_number) else {
            return first;
        };
        let listeners = std::mem::take(&mut *self.listeners());
        for Listener { callback, .. } in listeners.into_iter().filter(|it| !it.is_released()) {
            // A panic must not stop the watchdog or skip the remaining listeners.
            if catch_unwind(AssertUnwindSafe(|| callback(reason))).is_err() {
                let name = self.lease_ref.name.clone();
                self.env.log(move || {
                    tracing::error!(%name, "an on_lost listener panicked");
                });
            }
        }
        first
    }

    /// Marks the lease as lost without calling its listeners. Returns false if it had already
    /// ended.
    fn mark_lost(&self, reason: LostReason) -> bool {
        let code = LOST + reason.number();
        let swapped = self.state.compare_exchange(HELD, code, Ordering::AcqRel, Ordering::Acquire);
        if swapped.is_ok() && catch_unwind(AssertUnwindSafe(|| self.lost.notify_waiters())).is_err()
        {
            // A waker can panic if the application's executor has shut down.
            let name = self.lease_ref.name.clone();
            self.env.log(
                move || tracing::error!(%name, "a waker panicked while reporting a lost lease"),
            );
        }
        swapped.is_ok()
    }

    /// Waits until the lease is lost, and returns the reason. Never completes if it is released.
    pub(crate) async fn lost(&self) -> LostReason {
        loop {
            let notified = self.lost.notified();
            if let Some(reason) = self.lost_reason() {
                return reason;
            }
            notified.await;
        }
    }

    /// Waits until the lease is lost, or its last handle is released.
    pub(crate) async fn finished(&self) {
        self.ended(&AtomicBool::new(false)).await;
    }

    /// Waits until the lease has ended, or the handle that owns the `released` flag is released.
    pub(crate) async fn ended(&self, released: &AtomicBool) {
        self.watched.store(true, Ordering::SeqCst);
        // Orders the write above before the read of `state`, which `end` accesses in reverse.
        fence(Ordering::SeqCst);
        loop {
            let notified = self.lost.notified();
            if released.load(Ordering::SeqCst) || !self.is_held() {
                return;
            }
            notified.await;
        }
    }

    /// Calls `listener` once when the lease is lost, or immediately if it is lost already. It is
    /// skipped if `released` is set by then.
    pub(crate) fn on_lost(
        &self,
        released: Option<Arc<AtomicBool>>,
        listener: impl FnOnce(LostReason) + Send + 'static,
    ) {
        let mut listeners = self.listeners();
        match self.state.load(Ordering::Acquire) {
            HELD => {
                self.has_handle_listeners.fetch_or(released.is_some(), Ordering::AcqRel);
                listeners.push(Listener { callback: Box::new(listener), released });
            }
            RELEASED => {}
            code => {
                drop(listeners);
                if let Some(reason) = LostReason::from_number(code - LOST)
                    && !released.is_some_and(|released| released.load(Ordering::Acquire))
                {
                    listener(reason);
                }
            }
        }
    }

    /// Removes the listeners of released handles, which reentrancy could otherwise accumulate
    /// without bound.
    pub(crate) fn prune_listeners(&self) {
        if !self.has_handle_listeners.load(Ordering::Acquire) {
            return;
        }
        // Dropped after the mutex is unlocked, because their destructors run user code.
        let _removed: SmallVec<[_; 4]> =
            self.listeners().extract_if(.., |it| it.is_released()).collect();
    }

    fn listeners(&self) -> std::sync::MutexGuard<'_, Vec<Listener>> {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Restores the previous ttl when dropped, unless the change was committed.
pub(crate) struct TtlChangeGuard<'h> {
    lease: &'h LeaseState,
    previous: Option<Duration>,
}

impl TtlChangeGuard<'_> {
    pub(crate) fn commit(mut self) {
        self.previous = None;
    }
}

impl Drop for TtlChangeGuard<'_> {
    fn drop(&mut self) {
        if let Some(previous) = self.previous {
            self.lease.set_ttl(previous);
        }
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
