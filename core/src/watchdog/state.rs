//! One tenure as its holder sees it, shared by the lease and the watchdog.
//!
//! The belief is computed from the deadline on each look and never from a flag alone: after a pause
//! of the whole process the very first look must say that the lease is gone, though no thread of
//! ours has run yet. Once gone, always gone, even if a late renewal succeeds.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use crate::options::HANDOFF_TTL;
use crate::store::{Grant, LeaseRef, LockMode, Store};
use crate::sys::{BootTime, Env, MaybeSend};
use crate::{LockOptions, LostReason, Owner};

const HELD: u8 = 0;
const RELEASED: u8 = 1;
/// Plus the reason's number.
const LOST: u8 = 2;

/// Beside the number of leases: no more may enter.
const SEALED: u32 = 1 << 31;

#[cfg(not(feature = "wasm"))]
type LostCallback = Box<dyn FnOnce(LostReason) + Send>;
#[cfg(feature = "wasm")]
type LostCallback = Box<dyn FnOnce(LostReason)>;

/// Who is told of the loss.
struct Listener {
    tell: LostCallback,
    /// Whether the lease that it listens for was given back; none for one of the tenure itself.
    released: Option<Arc<AtomicBool>>,
}

impl Listener {
    fn is_over(&self) -> bool {
        self.released.as_ref().is_some_and(|released| released.load(Ordering::Acquire))
    }
}

/// A tenure that this process holds or held.
pub(crate) struct LeaseState {
    id: u64,
    deadline: AtomicU64,
    limit: AtomicU64,
    ttl: AtomicU64,
    state: AtomicU8,
    unreachable: AtomicBool,
    renew: AtomicBool,
    /// Whether the exit hook must leave this lease to expire instead of releasing it.
    expires_at_exit: AtomicBool,
    /// Whether a lock that one or many may hold is held alone.
    alone: AtomicBool,
    /// Leases of this tenure: more than one by re-entry.
    leases: AtomicU32,
    store: Arc<dyn Store>,
    lease_ref: LeaseRef,
    env: Env,
    owner: Option<Owner>,
    /// As the store knows it.
    fencing_token: AtomicU64,
    /// In nanoseconds; 0 for none.
    max_hold: AtomicU64,
    /// The longest that it was asked to be kept for: a store never shortens a tenure.
    longest: AtomicU64,
    /// The longest of those that it is known to have had.
    confirmed: AtomicU64,
    in_doubt: AtomicBool,
    /// Whether an upgrade was never answered.
    may_write: AtomicBool,
    /// Whether a reader is to become a writer just now, or the other way round.
    changing: AtomicBool,
    lost: Notify,
    /// Whether somebody looks at one of its leases, and is to be told of its release. Written before the release
    /// is looked for, and read after it is written, both in the one order that all threads agree on.
    watched: AtomicBool,
    listeners: Mutex<Vec<Listener>>,
    /// Whether any of them listens for one lease.
    listened: AtomicBool,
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
        let alone = lease_ref.mode == LockMode::Exclusive;
        let limit = options.max_hold.map_or(BootTime::NEVER, |span| env.now() + span);
        let max_hold = AtomicU64::new(options.max_hold.map_or(0, nanos));
        Self {
            id,
            env,
            store,
            lease_ref,
            owner: options.owner,
            fencing_token: AtomicU64::new(grant.fencing_token.unwrap_or(0)),
            renew: AtomicBool::new(options.renew),
            expires_at_exit: AtomicBool::new(false),
            max_hold,
            in_doubt: AtomicBool::new(grant.in_doubt),
            may_write: AtomicBool::new(false),
            changing: AtomicBool::new(false),
            alone: AtomicBool::new(alone),
            leases: AtomicU32::new(1),
            ttl: AtomicU64::new(nanos(options.ttl)),
            longest: AtomicU64::new(nanos(options.ttl)),
            confirmed: AtomicU64::new(nanos(options.ttl)),
            deadline: AtomicU64::new(grant.valid_until.as_nanos()),
            limit: AtomicU64::new(limit.as_nanos()),
            state: AtomicU8::new(HELD),
            unreachable: AtomicBool::new(false),
            lost: Notify::new(),
            watched: AtomicBool::new(false),
            listeners: Mutex::default(),
            listened: AtomicBool::new(false),
        }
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

    /// Whose it is, if its leases have an owner.
    pub(crate) fn owner(&self) -> Option<Owner> {
        self.owner
    }

    pub(crate) fn fencing_token(&self) -> u64 {
        self.fencing_token.load(Ordering::Acquire)
    }

    pub(crate) fn set_fencing_token(&self, fencing_token: u64) {
        self.fencing_token.store(fencing_token, Ordering::Release);
    }

    /// Whether a request of this tenure was never answered, and could still change it.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.in_doubt.load(Ordering::Acquire)
    }

    pub(crate) fn set_in_doubt(&self) {
        self.in_doubt.store(true, Ordering::Release);
    }

    /// Whether the store may have it write, with another fence, though it counts as a reader here.
    pub(crate) fn may_write(&self) -> bool {
        self.may_write.load(Ordering::Acquire)
    }

    pub(crate) fn set_may_write(&self) {
        self.may_write.store(true, Ordering::Release);
    }

    /// False where another change is under way.
    pub(crate) fn begin_change(&self) -> bool {
        !self.changing.swap(true, Ordering::AcqRel)
    }

    pub(crate) fn end_change(&self) {
        self.changing.store(false, Ordering::Release);
    }

    /// How the lock is held: a writer may have become a reader, or a reader a writer.
    pub(crate) fn mode(&self) -> LockMode {
        match (self.lease_ref.mode, self.alone.load(Ordering::Acquire)) {
            (LockMode::Permits { count, capacity }, _) => LockMode::Permits { count, capacity },
            (_, true) => LockMode::Exclusive,
            (_, false) => LockMode::Shared,
        }
    }

    pub(crate) fn set_kind(&self, mode: LockMode) {
        self.alone.store(mode == LockMode::Exclusive, Ordering::Release);
    }

    /// One more lease of this tenure; false where it is over or may have no more.
    pub(crate) fn enter(&self) -> bool {
        let one_more = |leases: u32| {
            (leases > 0 && leases & SEALED == 0 && leases + 1 < SEALED).then_some(leases + 1)
        };
        self.is_held()
            && self.leases.fetch_update(Ordering::AcqRel, Ordering::Acquire, one_more).is_ok()
    }

    /// One lease less; whether it was the last. Wakes those who look at it until it is
    /// [over](Self::over).
    pub(crate) fn leave(&self) -> bool {
        let last = self.leases.fetch_sub(1, Ordering::AcqRel) & !SEALED == 1;
        if self.watched.load(Ordering::SeqCst) {
            self.lost.notify_waiters();
        }
        last
    }

    /// Has no more leases enter; false where there are several.
    pub(crate) fn seal(&self) -> bool {
        let seal = |leases: u32| (leases & !SEALED == 1).then_some(1 | SEALED);
        self.leases.fetch_update(Ordering::AcqRel, Ordering::Acquire, seal).is_ok()
    }

    /// Has them enter again. Not where the tenure may go from hand to hand: the fences for that are of its
    /// first kind.
    pub(crate) fn unseal(&self) {
        self.leases.fetch_and(!SEALED, Ordering::AcqRel);
    }

    pub(crate) fn renews(&self) -> bool {
        self.renew.load(Ordering::Acquire)
    }

    #[cfg(feature = "native")]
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

    /// For how long the store may keep it from its last renewal on, however that was answered.
    pub(crate) fn max_store_ttl(&self) -> Duration {
        let longest = Duration::from_nanos(self.longest.load(Ordering::Acquire));
        longest + crate::options::lock_delay(longest)
    }

    /// Whether a request that was not answered may have made it longer in the store than its holder knows.
    pub(crate) fn may_be_longer(&self) -> bool {
        self.unreachable.load(Ordering::Acquire)
            || self.is_in_doubt()
            || self.longest.load(Ordering::Acquire) > self.confirmed.load(Ordering::Acquire)
    }

    /// The length that the store has confirmed; none from now on, until [`confirm`](Self::confirm) says.
    pub(crate) fn take_confirmed_ttl(&self) -> Duration {
        Duration::from_nanos(self.confirmed.swap(0, Ordering::AcqRel))
    }

    pub(crate) fn confirm(&self, ttl: Duration) {
        self.confirmed.store(nanos(ttl), Ordering::Release);
    }

    /// Asks for another length of the lease from now on; dropped before it succeeded, for the old one again.
    pub(crate) fn try_ttl(&self, ttl: Duration) -> TtlChangeGuard<'_> {
        let before = Some(self.ttl());
        self.set_ttl(ttl);
        TtlChangeGuard { held: self, before }
    }

    fn set_ttl(&self, ttl: Duration) {
        self.longest.fetch_max(nanos(ttl), Ordering::AcqRel);
        self.ttl.store(nanos(ttl), Ordering::Release);
    }

    /// The renewal request for this tenure.
    pub(crate) fn request(&self) -> LeaseRef {
        let ttl = self.ttl();
        LeaseRef {
            mode: self.mode(),
            ttl,
            lock_delay: crate::options::lock_delay(ttl),
            ..self.lease_ref.clone()
        }
    }

    /// When the belief ends: the lease's deadline, or the longest tenure if that is sooner.
    pub(crate) fn deadline(&self) -> BootTime {
        self.ttl_deadline().min(self.limit())
    }

    /// The lease's own deadline, whatever limit the tenure has besides.
    pub(crate) fn ttl_deadline(&self) -> BootTime {
        BootTime::from_nanos(self.deadline.load(Ordering::Acquire))
    }

    fn limit(&self) -> BootTime {
        BootTime::from_nanos(self.limit.load(Ordering::Acquire))
    }

    /// A sign of life: `max_hold` counts anew.
    pub(crate) fn touch(&self) {
        let span = self.max_hold.load(Ordering::Acquire);
        if span > 0 && self.is_held() {
            let limit = self.env.now() + Duration::from_nanos(span);
            self.limit.store(limit.as_nanos(), Ordering::Release);
        }
    }

    /// Goes on under another lease, once its last one was left: for as long as a hand-off by the store lasts,
    /// unless that one is [taken](Self::taken). False where the tenure is over at `now`, or was sealed.
    pub(crate) fn begin_handoff(&self, now: BootTime) -> bool {
        if self.state.load(Ordering::Acquire) != HELD || now >= self.deadline() {
            return false;
        }
        self.limit.store((now + HANDOFF_TTL).as_nanos(), Ordering::Release);
        self.leases.compare_exchange(0, 1, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Whoever it was handed on to has it, and knows; `max_hold` is that one's own. False where it took too
    /// long: a future may be there and not be polled, and would keep the lock from all others.
    pub(crate) fn taken(&self, max_hold: Option<Duration>) -> bool {
        if !self.is_held() {
            return false;
        }
        self.max_hold.store(max_hold.map_or(0, nanos), Ordering::Release);
        let limit = max_hold.map_or(BootTime::NEVER, |span| self.env.now() + span);
        self.limit.store(limit.as_nanos(), Ordering::Release);
        // The watchdog may have looked between the first line and the last.
        self.state.load(Ordering::Acquire) == HELD
    }

    /// Whether the tenure is believed. The first look past the deadline ends it for good: a
    /// renewal that succeeds a moment later must not make a `false` true again.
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
        // Only marked: whoever looks may hold a mutex that a listener wants. The watchdog tells them.
        self.mark(self.expiry_reason());
        false
    }

    /// Whether the tenure was seen to be lost, with no new look.
    pub(crate) fn is_marked(&self) -> bool {
        self.state.load(Ordering::Acquire) >= LOST
    }

    /// Why the tenure is over, if it is and was not released.
    pub(crate) fn lost_reason(&self) -> Option<LostReason> {
        self.lost_reason_at(self.env.now())
    }

    /// The same for one who has just looked at the clock.
    pub(crate) fn lost_reason_at(&self, now: BootTime) -> Option<LostReason> {
        self.is_held_at(now);
        match self.state.load(Ordering::Acquire) {
            HELD | RELEASED => None,
            code => LostReason::from_number(code - LOST),
        }
    }

    /// The reason for a deadline that passed.
    pub(crate) fn expiry_reason(&self) -> LostReason {
        if self.env.now() >= self.limit() {
            LostReason::MaxHold
        } else if self.unreachable.load(Ordering::Acquire) {
            LostReason::StoreUnreachable
        } else {
            LostReason::Expired
        }
    }

    /// A renewal sent at `sent` succeeded. False if it came too late to count.
    pub(crate) fn renewed(&self, until: BootTime) -> bool {
        self.unreachable.store(false, Ordering::Release);
        if !self.is_held() {
            return false;
        }
        self.deadline.fetch_max(until.as_nanos(), Ordering::AcqRel);
        // Someone may have looked between the two lines above, and seen the end.
        self.state.load(Ordering::Acquire) == HELD
    }

    /// A renewal failed without an answer about the tenure.
    pub(crate) fn renewal_failed(&self) {
        self.unreachable.store(true, Ordering::Release);
    }

    /// Ends the tenure as given back by its holder. False if it was over already.
    pub(crate) fn end(&self) -> bool {
        self.is_held()
            && self
                .state
                .compare_exchange(HELD, RELEASED, Ordering::AcqRel, Ordering::Acquire)
                .is_ok()
    }

    /// Ends the tenure as lost, and tells. False if it was over already.
    pub(crate) fn lose(&self, reason: LostReason) -> bool {
        let first = self.mark(reason);
        let code = self.state.load(Ordering::Acquire);
        let Some(reason) = code.checked_sub(LOST).and_then(LostReason::from_number) else {
            return first;
        };
        let listeners = std::mem::take(&mut *self.listeners());
        for Listener { tell, .. } in listeners.into_iter().filter(|it| !it.is_over()) {
            // One that panics must end neither the watchdog, which keeps all other leases, nor the others' news.
            if catch_unwind(AssertUnwindSafe(|| tell(reason))).is_err() {
                let name = self.lease_ref.name.clone();
                self.env.log(move || {
                    tracing::error!(%name, "a listener for the loss of a lease panicked");
                });
            }
        }
        first
    }

    /// Ends the tenure as lost. False if it was over already.
    fn mark(&self, reason: LostReason) -> bool {
        let code = LOST + reason.number();
        let swapped = self.state.compare_exchange(HELD, code, Ordering::AcqRel, Ordering::Acquire);
        if swapped.is_ok() && catch_unwind(AssertUnwindSafe(|| self.lost.notify_waiters())).is_err()
        {
            // A waker of a program's own executor, which may have ended.
            let name = self.lease_ref.name.clone();
            self.env
                .log(move || tracing::error!(%name, "who waited for a loss could not be woken"));
        }
        swapped.is_ok()
    }

    /// Completes with the reason when the tenure is lost; never, if it is released.
    pub(crate) async fn lost(&self) -> LostReason {
        loop {
            let notified = self.lost.notified();
            if let Some(reason) = self.lost_reason() {
                return reason;
            }
            notified.await;
        }
    }

    /// Completes when the tenure is not held any more, or when the lease that was `released` isn't.
    pub(crate) async fn over(&self, released: &AtomicBool) {
        self.watched.store(true, Ordering::SeqCst);
        loop {
            let notified = self.lost.notified();
            if released.load(Ordering::SeqCst) || !self.is_held() {
                return;
            }
            notified.await;
        }
    }

    /// Calls `listener` once when the tenure is lost: at once if it is already. Not for a lease that was
    /// `released` by then.
    pub(crate) fn on_lost(
        &self,
        released: Option<Arc<AtomicBool>>,
        listener: impl FnOnce(LostReason) + MaybeSend + 'static,
    ) {
        let mut listeners = self.listeners();
        match self.state.load(Ordering::Acquire) {
            HELD => {
                self.listened.fetch_or(released.is_some(), Ordering::AcqRel);
                listeners.push(Listener { tell: Box::new(listener), released });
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

    /// Forgets who listened for leases that were given back: an owner may take its lock again for ever.
    pub(crate) fn tidy(&self) {
        if !self.listened.load(Ordering::Acquire) {
            return;
        }
        // Dropped after the mutex was let go: what they own is the caller's.
        let _over: Vec<_> = self.listeners().extract_if(.., |it| it.is_over()).collect();
    }

    fn listeners(&self) -> std::sync::MutexGuard<'_, Vec<Listener>> {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A length of the lease that the store has not confirmed.
pub(crate) struct TtlChangeGuard<'h> {
    held: &'h LeaseState,
    before: Option<Duration>,
}

impl TtlChangeGuard<'_> {
    pub(crate) fn succeeded(mut self) {
        self.before = None;
    }
}

impl Drop for TtlChangeGuard<'_> {
    fn drop(&mut self) {
        if let Some(before) = self.before {
            self.held.set_ttl(before);
        }
    }
}

fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}
