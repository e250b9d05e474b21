//! Whether a lease is held, released or lost. No method takes the lease's mutex.
//!
//! Validity is computed from the deadline on every check, never from a flag alone. After a pause of
//! the whole process, the first check must report the loss even though the watchdog has not run
//! yet. That check also records the loss, so that a late renewal cannot undo it.
//!
//! Every change of the [`Status`] is one compare-and-swap, and starts from [`Phase::Held`].

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

use tokio::sync::Notify;

use crate::LostReason;
use crate::sys::{BootTime, Env};

/// Whether this process has the lock in the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Held,
    Released,
    Lost(LostReason),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Status {
    phase: Phase,
    /// Whether the holder was told of a loss (`shutdown`) while its code may still run. The lock is
    /// then *kept*: it is renewed, released and lost as before, but the holder sees none of that.
    kept: bool,
    /// Whether the last renewal failed.
    unreachable: bool,
}

impl Status {
    const KEPT: u8 = 1 << 7;
    const UNREACHABLE: u8 = 1 << 6;

    fn encode(self) -> u8 {
        let phase = match self.phase {
            Phase::Held => 0,
            Phase::Released => 1,
            Phase::Lost(reason) => 2 + reason.number(),
        };
        let kept = if self.kept { Self::KEPT } else { 0 };
        let unreachable = if self.unreachable { Self::UNREACHABLE } else { 0 };
        phase | kept | unreachable
    }

    fn decode(bits: u8) -> Self {
        let phase = match bits & !(Self::KEPT | Self::UNREACHABLE) {
            0 => Phase::Held,
            1 => Phase::Released,
            code => Phase::Lost(LostReason::from_number(code - 2).unwrap_or(LostReason::Expired)),
        };
        Self { phase, kept: bits & Self::KEPT != 0, unreachable: bits & Self::UNREACHABLE != 0 }
    }

    /// Returns the phase that the holder sees.
    fn for_holder(self) -> Phase {
        if self.kept { Phase::Lost(LostReason::Shutdown) } else { self.phase }
    }
}

impl Phase {
    fn lost_reason(self) -> Option<LostReason> {
        match self {
            Self::Lost(reason) => Some(reason),
            Self::Held | Self::Released => None,
        }
    }
}

/// The status and the deadlines of a lease.
pub(crate) struct Validity {
    pub(super) env: Env,
    status: AtomicU8,
    /// The deadline that follows from the ttl, in nanoseconds. It only increases.
    ttl_deadline: AtomicU64,
    /// The deadline that follows from `max_hold` or from a pending local hand-off.
    hold_deadline: AtomicU64,
    /// Notified when the lease ends or is kept, and when one of its handles is released.
    changed: Notify,
}

impl Validity {
    pub(super) fn new(env: Env, ttl_deadline: BootTime, hold_deadline: BootTime) -> Self {
        let status = Status { phase: Phase::Held, kept: false, unreachable: false };
        Self {
            env,
            status: AtomicU8::new(status.encode()),
            ttl_deadline: AtomicU64::new(ttl_deadline.as_nanos()),
            hold_deadline: AtomicU64::new(hold_deadline.as_nanos()),
            changed: Notify::new(),
        }
    }

    /// Returns whether the holder may use the lease. Once false, it stays false.
    pub(crate) fn is_held(&self) -> bool {
        self.status_at(self.env.now()).for_holder() == Phase::Held
    }

    /// Returns whether the lease is held, or its lock is kept for a holder that was told to stop.
    pub(crate) fn is_held_or_kept(&self) -> bool {
        self.status_at(self.env.now()).phase == Phase::Held
    }

    /// Returns whether the lock is or was kept.
    pub(crate) fn was_kept(&self) -> bool {
        self.status().kept
    }

    /// Returns the loss that the holder sees, or `None` if the lease is held or was released.
    pub(crate) fn lost_reason(&self) -> Option<LostReason> {
        self.lost_reason_at(self.env.now())
    }

    /// Like [`lost_reason`](Self::lost_reason), for a caller that has just read the clock.
    pub(crate) fn lost_reason_at(&self, now: BootTime) -> Option<LostReason> {
        self.status_at(now).for_holder().lost_reason()
    }

    /// Returns the loss that the holder sees, without checking the clock.
    pub(super) fn recorded_loss(&self) -> Option<LostReason> {
        self.status().for_holder().lost_reason()
    }

    /// Returns whether the lock is neither held nor kept, and no release is responsible for it. It does
    /// not check the clock.
    pub(super) fn is_abandoned(&self) -> bool {
        matches!(self.status().phase, Phase::Lost(_))
    }

    pub(super) fn is_unreachable(&self) -> bool {
        self.status().unreachable
    }

    /// Returns when the lease stops being valid: the earlier of its ttl and `max_hold` deadlines.
    pub(crate) fn deadline(&self) -> BootTime {
        self.ttl_deadline().min(self.hold_deadline())
    }

    /// Returns the deadline that follows from the ttl, ignoring `max_hold`.
    pub(crate) fn ttl_deadline(&self) -> BootTime {
        BootTime::from_nanos(self.ttl_deadline.load(Ordering::SeqCst))
    }

    fn hold_deadline(&self) -> BootTime {
        BootTime::from_nanos(self.hold_deadline.load(Ordering::SeqCst))
    }

    pub(super) fn set_hold_deadline(&self, deadline: BootTime) {
        self.hold_deadline.store(deadline.as_nanos(), Ordering::SeqCst);
    }

    /// Returns the reason to report when the deadline has passed.
    pub(super) fn expiry_reason(&self) -> LostReason {
        if self.env.now() >= self.hold_deadline() {
            LostReason::MaxHold
        } else if self.is_unreachable() {
            LostReason::StoreUnreachable
        } else {
            LostReason::Expired
        }
    }

    /// Extends the deadline to `until` after a renewal, unless the lease has ended.
    pub(crate) fn renewed(&self, until: BootTime) {
        if self.is_held_or_kept() {
            self.ttl_deadline.fetch_max(until.as_nanos(), Ordering::SeqCst);
            self.update(|status| Status { unreachable: false, ..status });
        }
    }

    /// Records a failed renewal, after which the lease's state in the store is unknown.
    pub(super) fn renewal_failed(&self) {
        self.update(|status| Status { unreachable: true, ..status });
    }

    /// Marks a held or kept lock as released. Returns false if it had already ended.
    pub(crate) fn end(&self) -> bool {
        self.is_held_or_kept()
            && self.announce(|status| Status { phase: Phase::Released, ..status })
    }

    /// Marks a held or kept lock as lost. Returns false if it had already ended.
    pub(super) fn mark_lost(&self, reason: LostReason) -> bool {
        self.announce(|status| Status { phase: Phase::Lost(reason), ..status })
    }

    /// Ends the lease for its holder, and keeps the lock. It has no effect on a lease that has ended.
    pub(super) fn mark_kept(&self) {
        if self.is_held() {
            self.announce(|status| Status { kept: true, ..status });
        }
    }

    /// Waits until the holder sees a loss, and returns the reason. Never completes after a release.
    pub(crate) async fn lost(&self) -> LostReason {
        self.wait_for(|| self.lost_reason()).await
    }

    /// Waits until the lock is neither held nor kept.
    pub(crate) async fn finished(&self) {
        self.wait_for(|| (!self.is_held_or_kept()).then_some(())).await;
    }

    /// Waits until the lease has ended, or the handle that owns the `released` flag is released.
    pub(crate) async fn ended(&self, released: &AtomicBool) {
        self.wait_for(|| (released.load(Ordering::SeqCst) || !self.is_held()).then_some(())).await;
    }

    async fn wait_for<T>(&self, check: impl Fn() -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(value) = check() {
                return value;
            }
            changed.await;
        }
    }

    pub(super) fn wake_waiters(&self) {
        // A waker can panic if the application's executor has shut down.
        if catch_unwind(AssertUnwindSafe(|| self.changed.notify_waiters())).is_err() {
            self.env.log(|| tracing::error!("a waker panicked while reporting a lost lease"));
        }
    }

    fn status(&self) -> Status {
        Status::decode(self.status.load(Ordering::SeqCst))
    }

    /// Returns the status, after recording the loss if the deadline has passed. The watchdog calls
    /// the listeners, because this caller may hold a mutex that they need.
    fn status_at(&self, now: BootTime) -> Status {
        if self.status().phase == Phase::Held && now >= self.deadline() {
            self.mark_lost(self.expiry_reason());
        }
        self.status()
    }

    /// Changes the status, unless the lock has ended. Returns whether it did.
    fn update(&self, change: impl Fn(Status) -> Status) -> bool {
        let next = |bits| {
            let status = Status::decode(bits);
            (status.phase == Phase::Held).then(|| change(status).encode())
        };
        self.status.fetch_update(Ordering::SeqCst, Ordering::SeqCst, next).is_ok()
    }

    /// Like [`update`](Self::update), for a change that tasks wait for.
    fn announce(&self, change: impl Fn(Status) -> Status) -> bool {
        let changed = self.update(change);
        if changed {
            self.wake_waiters();
        }
        changed
    }
}
