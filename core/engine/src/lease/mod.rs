//! The [`Lease`] handle that a holder receives.
//!
//! Several handles can share one [`LeaseState`], which is one lease in the store: concurrently
//! through reentrancy, or one after another through local hand-offs within a cohort.

mod closing;
mod context;
mod long_wait;
mod reentrancy;
mod release;
mod scope;
pub(crate) mod ticket;
#[cfg_attr(
    not(feature = "manager"),
    allow(dead_code, unreachable_pub, reason = "used by the manager")
)]
mod usage;

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use crate::observability::{Call, Hold};
use crate::options::validate_ttl;
use crate::runtime::run_unless;
use crate::store::{LockMode, issued_token};
use crate::sys::BootTime;
use crate::sys::fork::ForkLocal;
use crate::watchdog::{Dispatch, LeaseState, Runtime};
use crate::{Error, LostReason, Name, Owner, Result};

pub(crate) use closing::Closing;
pub(crate) use context::ClientContext;
pub(crate) use reentrancy::EnterResult;
pub use release::ReleaseStatus;
pub(crate) use release::release_together;
pub use scope::Scope;
pub(crate) use ticket::decode_ticket;
#[cfg(feature = "manager")]
pub use usage::LockUsage;
pub(crate) use usage::UsageGuard;
#[cfg(feature = "manager")]
pub use usage::UsageRegistry;
use usage::UsageState;

/// The local waiters that may take over a lease without a request to the store.
pub(crate) trait Successors: Send + Sync {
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

/// One grant of a lock, from acquisition until release or loss.
///
/// Dropping a lease releases it in the background. If the process exits meanwhile, it waits for up to a
/// second for that release. A lease that is never dropped, as after [`std::process::exit`], is left to
/// expire unless the process calls [`release_all`](crate::release_all).
///
/// A lease is valid until a local deadline, which each renewal extends. [`is_held`](Self::is_held)
/// compares the deadline with the clock on every call, so it is correct even right after the
/// process was paused. Pass the [`fencing_token`](Self::fencing_token) with every write to the
/// protected resource. A loss is also logged as a warning.
///
/// ```
/// # fn write_row(_: u32, _: u64) {}
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// use std::time::Duration;
/// let client = leasehold::connect("memory://")?;
/// let lease = client.lock("import").await?;
/// for row in 0..3 {
///     // Stop unless a second of the lease is left.
///     lease.check(Duration::from_secs(1))?;
///     write_row(row, lease.fencing_token()?);
/// }
/// lease.release().await;
/// assert!(!lease.is_held());
/// # Ok(()) }) }
/// ```
#[must_use = "the lock is released immediately if the lease is dropped"]
pub struct Lease {
    inner: ForkLocal<Inner>,
    // These are copied from the state, whose mutex a forked child must not take. They change only while
    // the state has no other handle.
    fencing_token: AtomicU64,
    is_shared: AtomicBool,
    is_degraded: bool,
}

/// A forked child may read only the immutable fields.
struct Inner {
    state: Arc<LeaseState>,
    context: Arc<ClientContext>,
    /// Whether this handle was released. Other handles may still hold the same `state`.
    released: Arc<AtomicBool>,
    /// Whether this handle was released after a loss, which does not set `released`.
    released_after_loss: AtomicBool,
    /// Whether dropping this handle says nothing about the code that held it.
    garbage_collected: AtomicBool,
    /// The reason for a loss that only the release discovered.
    lost_at_release: OnceLock<LostReason>,
    /// The release requests that were delivered. Created when the holder first watches for them.
    seen: OnceLock<Arc<Mutex<SeenRequests>>>,
    usage: OnceLock<Arc<UsageGuard>>,
    /// Present once the caller has the lease.
    hold: OnceLock<Arc<Hold>>,
    /// The cohort that may take over the lease when this handle is released.
    successors: Option<Arc<dyn Successors>>,
}

impl Lease {
    pub(crate) fn new(state: Arc<LeaseState>, context: &Arc<ClientContext>) -> Self {
        let fencing_token = state.fencing_token();
        Self::with_successors(state, context, fencing_token, None)
    }

    /// Creates the lease of one member of a cohort, which has its own fencing token.
    pub(crate) fn with_successors(
        state: Arc<LeaseState>,
        context: &Arc<ClientContext>,
        fencing_token: u64,
        successors: Option<Arc<dyn Successors>>,
    ) -> Self {
        let (released, lost_at_release, seen, usage, hold) = Default::default();
        let is_shared = AtomicBool::new(state.mode() == LockMode::Shared);
        let is_degraded = state.is_degraded();
        let inner = Inner {
            state,
            context: Arc::clone(context),
            released,
            released_after_loss: AtomicBool::new(false),
            garbage_collected: AtomicBool::new(false),
            lost_at_release,
            seen,
            usage,
            hold,
            successors,
        };
        let fencing_token = AtomicU64::new(fencing_token);
        Self { inner: ForkLocal::new(inner), fencing_token, is_shared, is_degraded }
    }

    /// Marks a lease of the client's private store as degraded.
    pub(crate) fn into_degraded(self) -> Self {
        self.inner.state.set_degraded();
        Self { is_degraded: true, ..self }
    }

    /// Returns another handle on this lease, or `None` if it has ended. The lock stays held until
    /// both are released.
    pub(crate) fn share(&self) -> Option<Self> {
        let entered = self.is_held() && self.inner.state.enter();
        entered.then(|| Self::new(Arc::clone(&self.inner.state), &self.inner.context))
    }

    /// Counts the lease as held until it ends, and then as idle until it is dropped.
    #[inline]
    pub(crate) fn counted(self, usage: Option<UsageGuard>) -> Self {
        if let Some(usage) = usage {
            usage.set_state(UsageState::Held);
            let usage = Arc::new(usage);
            let lost = Arc::clone(&usage);
            self.on_lost_inline(move |_| lost.set_state(UsageState::Idle));
            let _ = self.inner.usage.set(usage);
        }
        self
    }

    /// Ends `call`, and starts `min_hold`. A lease that is rolled back before the caller gets it has no
    /// `min_hold`, events or metrics.
    ///
    /// Fails if the client has been closed, and has released the lease because no caller had it.
    pub(crate) fn delivered(self, call: &Call) -> Result<Self> {
        if self.inner.forked() {
            return Ok(self);
        }
        let Inner { state, context, .. } = &*self.inner;
        if !state.deliver(context.id()) {
            call.failed(&Error::closed());
            return Err(Error::closed());
        }
        if state.has_one_handle() {
            state.set_anonymous(!context.closing.initialized());
        }
        state.start_min_hold();
        state.set_monitor(&context.monitor);
        let bytes = size_of::<Self>() + size_of::<LeaseState>();
        let hold = Arc::new(call.acquired(self.stored_token(), bytes));
        let _ = self.inner.hold.set(Arc::clone(&hold));
        self.on_lost_inline(move |reason| hold.lost(reason));
        Ok(self)
    }

    /// Returns a watcher for release requests that does not keep the lease alive, or `None` in a
    /// forked child.
    pub(crate) fn release_request_watcher(&self) -> Option<ReleaseRequestWatcher> {
        let Inner { state, context, released, seen, .. } = &*self.inner;
        (!self.inner.forked()).then(|| ReleaseRequestWatcher {
            state: Arc::clone(state),
            context: Arc::clone(context),
            released: Arc::clone(released),
            seen: Arc::clone(seen.get_or_init(Arc::default)),
        })
    }

    /// Returns the name of the lock.
    #[must_use]
    pub fn name(&self) -> &Name {
        &self.inner.state.lease_ref().name
    }

    /// Returns the fencing token, which is at most 2^53 − 1.
    ///
    /// For an exclusive lease it is greater than the token of every earlier lease of this lock.
    /// Write only with this token, because the one that `inspect` shows may belong to another
    /// holder. Read it again after [`upgrade`](Self::upgrade) or [`downgrade`](Self::downgrade): an
    /// upgrade changes it, and a downgrade can discover an upgrade whose response was lost.
    ///
    /// For semaphore permits it is a number that is unique to the lease, and must not be used to
    /// fence writes. A read lease has an [`epoch`](Self::epoch) instead.
    ///
    /// # Errors
    /// [`Unsupported`](crate::ErrorKind::Unsupported) if the lease has no token, because it is a read lease, is
    /// [degraded](Self::is_degraded) or its store [issues none](crate::Capabilities::token_source).
    pub fn fencing_token(&self) -> Result<u64> {
        // A reader's epoch can equal the last writer's token, so a resource would accept it.
        let is_reader = self.mode() == LockMode::Shared;
        issued_token(self.stored_token()).filter(|_| !is_reader).ok_or_else(|| {
            let reason = if is_reader {
                "it is held for reading: use the lease's epoch, or a write lock".to_owned()
            } else if self.is_degraded() {
                "its lease is degraded".to_owned()
            } else {
                format!("the {} store issues none", self.state().store().capabilities().store)
            };
            let message = format!("lock {} has no fencing token, because {reason}", self.name());
            Error::new(crate::ErrorKind::Unsupported, message)
        })
    }

    /// Returns the fencing token as stores record it: 0 if there is none.
    pub(crate) fn stored_token(&self) -> u64 {
        self.fencing_token.load(Ordering::Acquire)
    }

    /// Returns whether the lease was granted without the store, under
    /// [`OnUnavailable::Local`](crate::OnUnavailable::Local).
    ///
    /// Such a lease excludes only the other leases of its client. It has no fencing token, cannot be
    /// detached or downgraded, and is lost ([`StoreRecovered`](LostReason::StoreRecovered)) when the
    /// store responds again.
    #[must_use]
    pub fn is_degraded(&self) -> bool {
        self.is_degraded
    }

    /// Returns the epoch of a read lease, or `None` in other modes.
    ///
    /// The epoch is at least the previous writer's fencing token, and below the next writer's.
    /// It can be 0 before the first writer. Concurrent readers can have different epochs.
    #[must_use]
    pub fn epoch(&self) -> Option<u64> {
        (self.mode() == LockMode::Shared).then(|| self.stored_token())
    }

    /// Returns the mode in which the lock is currently held.
    #[must_use]
    pub fn mode(&self) -> LockMode {
        match self.inner.state.lease_ref().mode {
            permits @ LockMode::Permits { .. } => permits,
            _ if self.is_shared.load(Ordering::Acquire) => LockMode::Shared,
            _ => LockMode::Exclusive,
        }
    }

    /// Returns the owner that acquired the lease, if any.
    #[must_use]
    pub fn owner(&self) -> Option<Owner> {
        self.inner.state.owner()
    }

    /// Returns whether the lease is still held, judging by its local deadline. It does not contact
    /// the store. Once it has returned false, it never returns true again.
    #[must_use]
    pub fn is_held(&self) -> bool {
        !self.inner.forked() && !self.is_released() && self.inner.state.is_held()
    }

    /// Returns how long the lease stays valid without a renewal, or zero if it has ended.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        if !self.is_held() {
            return Duration::ZERO;
        }
        self.inner.state.deadline().since(self.runtime().env.now())
    }

    /// Returns why the lease was lost, or `None` if it is held or was released before any loss.
    #[must_use]
    pub fn lost_reason(&self) -> Option<LostReason> {
        if self.inner.forked() {
            return Some(LostReason::Forked);
        }
        // A loss after this handle's release concerns only the other handles of the same state.
        if self.is_released() {
            self.inner.lost_at_release.get().copied()
        } else {
            self.inner.state.lost_reason()
        }
    }

    /// Checks that the lease is held and has at least `min_remaining` left. Call it before an
    /// operation that must finish under the lock.
    ///
    /// # Errors
    /// [`Lost`](crate::ErrorKind::Lost) if the lease has ended or has less time left, or
    /// [`Forked`](crate::ErrorKind::Forked) in a forked child.
    pub fn check(&self, min_remaining: Duration) -> Result<()> {
        if let Some(reason) = self.lost_reason() {
            return Err(Error::lost(self.name(), reason));
        }
        let name = self.name();
        let remaining = self.remaining();
        if remaining > Duration::ZERO && remaining >= min_remaining {
            return Ok(());
        }
        let message = if self.is_released() {
            format!("the lease of lock {name} was released")
        } else {
            format!("the lease of lock {name} has {remaining:?} left, less than {min_remaining:?}")
        };
        Err(Error::new(crate::ErrorKind::Lost, message))
    }

    /// Waits until the lease is lost, and returns the reason. A loss is reported no later than the
    /// lease's deadline. Never completes if the lease is released.
    pub async fn lost(&self) -> LostReason {
        if self.inner.forked() {
            return LostReason::Forked;
        }
        let reason = self.inner.state.lost().await;
        if self.is_released() {
            std::future::pending::<()>().await;
        }
        reason
    }

    /// Calls `listener` once when the lease is lost, or immediately if it is lost already. It is
    /// not called for a released lease.
    ///
    /// The listener runs on a thread of its own, so it may block. Listeners run in no particular
    /// order, up to 512 at a time. On a [test store](crate::testing::TestStore), they run within
    /// the call that causes the loss, and must not block.
    pub fn on_lost(&self, listener: impl FnOnce(LostReason) + Send + 'static) {
        self.add_listener(Dispatch::UserCode, listener);
    }

    /// Like [`on_lost`](Self::on_lost), on the watchdog's thread. It must not block or run user code.
    #[doc(hidden)]
    pub fn on_lost_inline(&self, listener: impl FnOnce(LostReason) + Send + 'static) {
        self.add_listener(Dispatch::Inline, listener);
    }

    pub(crate) fn add_listener(
        &self,
        dispatch: Dispatch,
        listener: impl FnOnce(LostReason) + Send + 'static,
    ) {
        if self.inner.forked() {
            listener(LostReason::Forked);
        } else {
            self.inner.state.on_lost(dispatch, Some(Arc::clone(&self.inner.released)), listener);
        }
    }

    /// Renews the lease now for `ttl`, and uses that ttl for later renewals. This also works for a
    /// non-renewing lease. It never shortens the current deadline: a smaller ttl takes effect once
    /// that deadline is reached.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if `ttl` is out of range,
    /// [`Lost`](crate::ErrorKind::Lost) if the lease has ended, or any store error. After a store
    /// error, or if the future is dropped, the lease keeps its previous ttl and deadline.
    pub async fn extend(&self, ttl: Duration) -> Result<()> {
        validate_ttl(ttl)?;
        self.check(Duration::ZERO)?;
        let state = self.state();
        let runtime = self.runtime();
        let ttl_change = state.begin_ttl_change(ttl);
        runtime.watchdog.renew_now(state).await?;
        ttl_change.commit();
        Ok(())
    }

    /// Restarts the [`max_hold`](crate::LockOptions::max_hold) timer, to signal that the holder is
    /// making progress.
    pub fn touch(&self) {
        if !self.inner.forked() && !self.is_released() {
            self.inner.state.touch();
            self.runtime().watchdog.reschedule(&self.inner.state);
        }
    }

    /// Cancels [`min_hold`](crate::LockOptions::min_hold), so that a release frees the lock
    /// immediately. Use it if the work was not done, and another process should try.
    pub fn cancel_min_hold(&self) {
        if !self.inner.forked() {
            self.inner.state.cancel_min_hold();
        }
    }

    /// Makes [`release_all`](crate::release_all) skip this lease, so that it expires
    /// after the process exits. Use it if the holder is a thread that may still be working at exit.
    #[doc(hidden)]
    pub fn expire_at_exit(&self) {
        if !self.inner.forked() {
            self.inner.state.set_expires_at_exit();
        }
    }

    /// Declares that a garbage collector drops this lease, possibly while its holder still runs. If
    /// the client was closed under it, only [`release`](Self::release) then frees the lock.
    #[doc(hidden)]
    pub fn set_garbage_collected(&self) {
        self.inner.garbage_collected.store(true, Ordering::Release);
    }

    fn is_released(&self) -> bool {
        self.inner.released.load(Ordering::Acquire)
    }

    /// Returns the key that exists exactly as long as the store has this lease, and the fencing token
    /// with which it was created. Only etcd has such a key.
    #[doc(hidden)]
    #[must_use]
    pub fn holder_key(&self) -> Option<(String, u64)> {
        let state = Some(self.state()).filter(|_| !self.inner.forked())?;
        Some((state.store().holder_key(state.lease_ref())?, self.stored_token()))
    }

    pub(crate) fn state(&self) -> &Arc<LeaseState> {
        &self.inner.state
    }

    pub(crate) fn runtime(&self) -> &Arc<Runtime> {
        &self.inner.context.runtime
    }

    /// Accepts a local hand-off; see [`LeaseState::accept_handoff`].
    pub(crate) fn accept_handoff(&self, max_hold: Option<Duration>) -> bool {
        let accepted = self.inner.state.accept_handoff(max_hold);
        if accepted && max_hold.is_some() {
            self.runtime().watchdog.reschedule(&self.inner.state);
        }
        accepted
    }

    pub(crate) fn set_fencing_token(&self, fencing_token: u64) {
        self.fencing_token.store(fencing_token, Ordering::Release);
        self.inner.state.set_fencing_token(fencing_token);
    }

    pub(crate) fn set_mode(&self, mode: LockMode) {
        self.is_shared.store(mode == LockMode::Shared, Ordering::Release);
        self.inner.state.set_mode(mode);
    }

    /// Applies a successful upgrade: the lease becomes exclusive and reentrant, with a new token.
    pub(crate) fn finish_upgrade(&self, fencing_token: u64) {
        let state = self.state();
        self.set_mode(LockMode::Exclusive);
        self.set_fencing_token(fencing_token);
        if self.owner().is_some() {
            self.inner.context.reentrancy.record_upgrade(state);
            state.unseal();
        }
    }

    /// Reports the lease as lost because the store no longer has it, and returns the error.
    pub(crate) fn lose(&self) -> Error {
        let state = self.state();
        let runtime = self.runtime();
        if runtime.watchdog.lose(state, LostReason::Expired) {
            runtime.reaper.release(state);
        }
        Error::lost(self.name(), state.lost_reason().unwrap_or(LostReason::Expired))
    }

    /// Runs `body` and returns its result. If the lease is lost first, drops `body` and returns the
    /// reason.
    pub(crate) fn while_held<T>(
        &self,
        body: impl Future<Output = T>,
    ) -> impl Future<Output = std::result::Result<T, LostReason>> {
        run_unless(self.lost(), body)
    }
}

/// The parts of a lease that are needed to watch for release requests. It may outlive the lease.
pub(crate) struct ReleaseRequestWatcher {
    pub(crate) state: Arc<LeaseState>,
    pub(crate) context: Arc<ClientContext>,
    pub(crate) released: Arc<AtomicBool>,
    pub(crate) seen: Arc<Mutex<SeenRequests>>,
}

/// The release requests that a watcher has delivered.
#[derive(Default)]
pub(crate) struct SeenRequests {
    /// The latest version of the key-value entry whose requests have all been delivered.
    pub(crate) version: u64,
    /// The ids of the delivered requests that are still in the entry. Versions cannot identify
    /// them, because a recreated entry restarts its version.
    pub(crate) ids: Vec<String>,
    /// Whether the request of the client's own `close` was delivered.
    pub(crate) closing: bool,
}

impl Inner {
    fn hand_off(&self) -> bool {
        let now = self.context.runtime.env.now();
        // Local waiters could keep a closing client busy for as long as new ones arrive.
        let successors = self.successors.clone().filter(|_| !self.context.closing.initialized());
        successors.is_some_and(|next| next.hand_off(&self.state, &self.context, now))
    }

    /// Ends the lease after its last handle has left. Returns whether its lock must be released, which
    /// after a loss is so only if the lock was kept.
    fn end(&self) -> bool {
        let ended = self.state.end();
        if ended {
            self.context.runtime.watchdog.unregister(&self.state);
        }
        ended
    }

    /// Stops counting the lease as held in the usage registry and, unless it is lost, in the metrics.
    fn mark_idle(&self) {
        if let Some(hold) = self.hold.get().filter(|_| self.released.load(Ordering::Acquire)) {
            hold.released();
        }
        if let Some(usage) = self.usage.get() {
            usage.set_state(UsageState::Idle);
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if self.released.load(Ordering::Acquire) {
            return;
        }
        let is_kept = self.state.was_kept();
        if *self.released_after_loss.get_mut() || (is_kept && *self.garbage_collected.get_mut()) {
            return self.mark_idle();
        }
        // A lost lease is not marked as released, because its listeners must still be notified.
        self.released.store(self.state.is_held(), Ordering::SeqCst);
        self.mark_idle();
        let runtime = &self.context.runtime;
        if !self.state.leave() || self.hand_off() {
            return self.state.prune_listeners();
        }
        // A shutdown that finds the lease ended must wait for the release that is enqueued below.
        let _in_flight = runtime.reaper.track_in_flight(self.state.store());
        if self.end() {
            runtime.reaper.release(&self.state);
            self.successors.iter().for_each(|successors| successors.on_release());
        }
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease")
            .field("name", self.name())
            .field("fencing_token", &self.fencing_token().ok())
            .field("held", &self.is_held())
            .finish_non_exhaustive()
    }
}
