//! What a caller gets: one tenure of one lock, and the truth about it.

mod context;
mod reentrancy;
mod release;
#[cfg_attr(
    not(feature = "manager"),
    allow(dead_code, unreachable_pub, reason = "used by the manager")
)]
mod usage;

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use crate::options::validate_ttl;
use crate::runtime::run_unless;
use crate::store::LockMode;
use crate::sys::fork::ForkLocal;
use crate::sys::{BootTime, MaybeSend, MaybeSync};
use crate::watchdog::{LeaseState, Runtime};
use crate::{Error, LostReason, Name, Owner, Result};

pub(crate) use context::ClientContext;
pub(crate) use reentrancy::EnterResult;
pub use release::ReleaseStatus;
pub(crate) use release::release_together;
#[cfg(feature = "manager")]
pub use usage::LockUsage;
pub(crate) use usage::UsageGuard;
#[cfg(feature = "manager")]
pub(crate) use usage::UsageRegistry;
use usage::UsageState;

/// The local waiters that may take over a lease without a request to the store.
pub(crate) trait Successors: MaybeSend + MaybeSync {
    /// Hands the lease to the next waiter. Returns false if it must be released instead.
    fn hand_off(
        self: Arc<Self>,
        state: &Arc<LeaseState>,
        context: &Arc<ClientContext>,
        now: BootTime,
    ) -> bool;

    /// Called once the release is in flight, so that the next waiter can send its request.
    fn on_release(&self);
}

/// One tenure of a lock. Dropping it gives the lock back in the background: before the program ends, await
/// [`release`](Self::release), or call [`release_all`](crate::release_all), or the next one may have to
/// wait for the ttl.
///
/// The lease is a belief with a deadline: [`is_held`](Self::is_held) compares it with the boot
/// clock on each call, so it is right at once even after the whole process was paused. What is done
/// under the lock should carry the [`fencing_token`](Self::fencing_token) to where it takes effect.
#[must_use = "dropped at once, it gives the lock back at once"]
pub struct Lease {
    inner: ForkLocal<Inner>,
    fencing_token: AtomicU64,
}

/// A forked child reads what never changes of it, and nothing else.
struct Inner {
    held: Arc<LeaseState>,
    live: Arc<ClientContext>,
    /// This lease was given back; others of the same tenure may go on.
    released: Arc<AtomicBool>,
    /// Why there was nothing to give back any more, if only the release found that.
    gone: OnceLock<LostReason>,
    /// The last request to give it back that was delivered, once somebody listens for them.
    heard: OnceLock<Arc<Mutex<SeenRequests>>>,
    in_use: OnceLock<Arc<UsageGuard>>,
    /// Who may have the tenure after it.
    successors: Option<Arc<dyn Successors>>,
}

impl Lease {
    pub(crate) fn new(state: Arc<LeaseState>, context: &Arc<ClientContext>) -> Self {
        let fencing_token = state.fencing_token();
        Self::with_successors(state, context, fencing_token, None)
    }

    /// Creates the lease of one member of a cohort, which has its own fencing token.
    pub(crate) fn with_successors(
        held: Arc<LeaseState>,
        context: &Arc<ClientContext>,
        fencing_token: u64,
        successors: Option<Arc<dyn Successors>>,
    ) -> Self {
        let (released, gone, heard, in_use) = Default::default();
        let inner =
            Inner { held, live: Arc::clone(context), released, gone, heard, in_use, successors };
        Self { inner: ForkLocal::new(inner), fencing_token: AtomicU64::new(fencing_token) }
    }

    /// Has it counted as held until it is over, and in use until it is dropped.
    #[inline]
    pub(crate) fn counted(self, in_use: Option<UsageGuard>) -> Self {
        if let Some(in_use) = in_use {
            in_use.becomes(UsageState::Holds);
            let in_use = Arc::new(in_use);
            let (lost, released) = (Arc::clone(&in_use), Arc::clone(&self.inner.released));
            self.inner.held.on_lost(Some(released), move |_| lost.becomes(UsageState::Idle));
            let _ = self.inner.in_use.set(in_use);
        }
        self
    }

    /// What is needed to hear of requests to give it back, without keeping it.
    pub(crate) fn ear(&self) -> Option<ReleaseRequestWatcher> {
        let Inner { held, live, released, heard, .. } = &*self.inner;
        (!self.inner.forked()).then(|| ReleaseRequestWatcher {
            held: Arc::clone(held),
            context: Arc::clone(live),
            released: Arc::clone(released),
            heard: Arc::clone(heard.get_or_init(Arc::default)),
        })
    }

    /// The lock's name.
    #[must_use]
    pub fn name(&self) -> &Name {
        &self.inner.held.lease_ref().name
    }

    /// The fencing token: larger than that of every tenure of this lock before, at most 2^53 − 1.
    /// Only an [`upgrade`](Self::upgrade) changes it, also one that was never answered, and of which
    /// [`downgrade`](Self::downgrade) learns: read it again then. Only this one is to be written with: what `inspect`
    /// shows may be another's.
    ///
    /// Of a lease that only reads this is its [`epoch`](Self::epoch), of permits a number that no
    /// other tenure has: neither is to be written with. 0 where the store has no fences (Redis with
    /// `lua=no`): nothing can be guarded with it.
    #[must_use]
    pub fn fencing_token(&self) -> u64 {
        self.fencing_token.load(Ordering::Acquire)
    }

    /// What a lease that only reads knows of the writers: it came after each of them whose fence is
    /// not larger than this, and before all others. The same for all who read together.
    #[must_use]
    pub fn epoch(&self) -> Option<u64> {
        (self.mode() == LockMode::Shared).then(|| self.fencing_token())
    }

    /// How the lock is held.
    #[must_use]
    pub fn mode(&self) -> LockMode {
        self.inner.held.mode()
    }

    /// The identity it was taken with.
    #[must_use]
    pub fn owner(&self) -> Option<Owner> {
        self.inner.held.owner()
    }

    /// Whether the lock is this tenure's, as far as can be known here and now. Once false, false
    /// for ever.
    #[must_use]
    pub fn is_held(&self) -> bool {
        !self.inner.forked() && !self.is_released() && self.inner.held.is_held()
    }

    /// How long [`is_held`](Self::is_held) stays true without a renewal; zero when it is over.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        if !self.is_held() {
            return Duration::ZERO;
        }
        self.inner.held.deadline().since(self.runtime().env.now())
    }

    /// Why the lease ended, if it ended before its release.
    #[must_use]
    pub fn lost_reason(&self) -> Option<LostReason> {
        if self.inner.forked() {
            return Some(LostReason::Forked);
        }
        // Given back before the tenure was over, as far as was known: what became of it since is not this lease's.
        match self.is_released() {
            true => self.inner.gone.get().copied(),
            false => self.inner.held.lost_reason(),
        }
    }

    /// Succeeds while at least `min_remaining` is left: what takes a second should not start with
    /// half of one.
    ///
    /// # Errors
    /// [`Lost`](crate::ErrorKind::Lost) where the lease is over or has less left, and
    /// [`Forked`](crate::ErrorKind::Forked) in a forked child.
    pub fn check(&self, min_remaining: Duration) -> Result<()> {
        if let Some(reason) = self.lost_reason() {
            return Err(Error::lost(self.name(), reason));
        }
        let (name, left) = (self.name(), self.remaining());
        if left > Duration::ZERO && left >= min_remaining {
            return Ok(());
        }
        let what = match self.is_released() {
            true => format!("the lease of lock {name} was given back"),
            false => format!("the lease of lock {name} has {left:?} left, not {min_remaining:?}"),
        };
        Err(Error::new(crate::ErrorKind::Lost, what))
    }

    /// Completes with the reason when the lease is lost, no later than its deadline. Never
    /// completes for a lease that is released.
    pub async fn lost(&self) -> LostReason {
        if self.inner.forked() {
            return LostReason::Forked;
        }
        let reason = self.inner.held.lost().await;
        if self.is_released() {
            std::future::pending::<()>().await;
        }
        reason
    }

    /// Calls `listener` once when the lease is lost: on the lease thread, or in a request of the lease that
    /// hears of it, or at once where it is lost already. It must not block. Not called for a lease that is
    /// released.
    pub fn on_lost(&self, listener: impl FnOnce(LostReason) + MaybeSend + 'static) {
        if self.inner.forked() {
            listener(LostReason::Forked);
        } else {
            self.inner.held.on_lost(Some(Arc::clone(&self.inner.released)), listener);
        }
    }

    /// Renews the lease now for `ttl`, and uses that ttl for later renewals. This also works for a
    /// non-renewing lease. It never shortens the current deadline: a smaller ttl takes effect once
    /// that deadline is reached.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) for a ttl out of bounds;
    /// [`Lost`](crate::ErrorKind::Lost) where the lease is over; as the store fails, and the lease
    /// then keeps the time it had, as where this future is dropped.
    pub async fn extend(&self, ttl: Duration) -> Result<()> {
        validate_ttl(ttl)?;
        self.check(Duration::ZERO)?;
        let (held, runtime) = (self.state(), self.runtime());
        let trial = held.try_ttl(ttl);
        runtime.watchdog.renew_now(held).await?;
        trial.succeeded();
        Ok(())
    }

    /// A sign of life: the `max_hold` of the options counts anew from now.
    pub fn touch(&self) {
        if !self.inner.forked() && !self.is_released() {
            self.inner.held.touch();
            self.runtime().watchdog.reschedule(&self.inner.held);
        }
    }

    /// Makes [`release_all`](crate::release_all) skip this lease, so that it expires
    /// after the process exits. Use it if the holder is a thread that may still be working at exit.
    pub fn expire_at_exit(&self) {
        self.inner.held.set_expires_at_exit();
    }

    fn is_released(&self) -> bool {
        self.inner.released.load(Ordering::Acquire)
    }

    pub(crate) fn state(&self) -> &Arc<LeaseState> {
        &self.inner.held
    }

    pub(crate) fn runtime(&self) -> &Arc<Runtime> {
        &self.inner.live.runtime
    }

    /// Had from another holder, it is held by who waited for it; see [`LeaseState::taken`].
    pub(crate) fn taken(&self, max_hold: Option<Duration>) -> bool {
        let taken = self.inner.held.taken(max_hold);
        if taken && max_hold.is_some() {
            self.runtime().watchdog.reschedule(&self.inner.held);
        }
        taken
    }

    pub(crate) fn set_fencing_token(&self, fencing_token: u64) {
        self.fencing_token.store(fencing_token, Ordering::Release);
        self.inner.held.set_fencing_token(fencing_token);
    }

    /// It reads no more: it has the lock to itself, with this fence, and its owner may take it again.
    pub(crate) fn writes(&self, fencing_token: u64) {
        let held = self.state();
        held.set_kind(LockMode::Exclusive);
        self.set_fencing_token(fencing_token);
        if self.owner().is_some() {
            self.inner.live.reentrancy.holds(held);
            held.unseal();
        }
    }

    /// The store knows nothing of this tenure any more, whatever its holder believes.
    pub(crate) fn lose(&self) -> Error {
        let (held, runtime) = (self.state(), self.runtime());
        if runtime.watchdog.lose(held, LostReason::Expired) {
            runtime.reaper.release(held);
        }
        Error::lost(self.name(), held.lost_reason().unwrap_or(LostReason::Expired))
    }

    /// Runs `body`; answers its result, or the reason when the lease is lost first, in which case
    /// `body` is dropped.
    pub(crate) fn while_held<T>(
        &self,
        body: impl Future<Output = T>,
    ) -> impl Future<Output = std::result::Result<T, LostReason>> {
        run_unless(self.lost(), body)
    }
}

/// A part of a lease that outlives it: what hears of requests to give it back.
pub(crate) struct ReleaseRequestWatcher {
    pub(crate) held: Arc<LeaseState>,
    pub(crate) context: Arc<ClientContext>,
    pub(crate) released: Arc<AtomicBool>,
    pub(crate) heard: Arc<Mutex<SeenRequests>>,
}

/// What has been heard.
#[derive(Default)]
pub(crate) struct SeenRequests {
    /// The cell's version, where all that is in there was heard.
    pub(crate) version: u64,
    /// The requests that are in there still. Not known by versions, of which a new cell begins anew.
    pub(crate) all: Vec<String>,
}

impl Inner {
    fn hand_off(&self) -> bool {
        let now = self.live.runtime.env.now();
        self.successors.clone().is_some_and(|next| next.hand_off(&self.held, &self.live, now))
    }

    /// It is not held any more.
    fn idle(&self) {
        if let Some(in_use) = self.in_use.get() {
            in_use.becomes(UsageState::Idle);
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if self.released.load(Ordering::Acquire) {
            return;
        }
        // One that was lost is not given back by this: its listeners are still to be told.
        self.released.store(self.held.is_held(), Ordering::SeqCst);
        self.idle();
        let runtime = &self.live.runtime;
        if !self.held.leave() || self.hand_off() {
            return self.held.tidy();
        }
        // An exit that finds the belief ended must wait for what follows.
        let _in_flight = runtime.reaper.track_in_flight(self.held.store());
        if self.held.end() {
            runtime.watchdog.unregister(&self.held);
            runtime.reaper.release(&self.held);
            self.successors.iter().for_each(|successors| successors.on_release());
        }
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease")
            .field("name", self.name())
            .field("fence", &self.fencing_token())
            .field("held", &self.is_held())
            .finish_non_exhaustive()
    }
}
