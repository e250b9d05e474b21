//! One asynchronous call.
//!
//! A future that returns a lease loses it if a language is cancelled between completion and
//! delivery. An [`Operation`] instead owns its result until the language takes it.
//!
//! An operation has no task while it waits. Each wake-up spawns one that polls it once. That usually
//! happens on the I/O thread, whereas a task that the caller spawned would have to wake that thread.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use leasehold::internal::Scope;
use leasehold::raw::sys::fork::{self, ForkLocal};
use leasehold::{Error, ErrorKind, Result};

use crate::error::inherited;
use crate::{CompletionQueue, LeaseHandle, Payload, ReleaseStatus, lock};

/// The result of a successful call.
#[derive(Clone)]
pub enum Output {
    /// The response to a request.
    Response(Payload),
    /// The result of an acquisition.
    Lease(LeaseHandle),
    /// The result of an acquisition that does not wait, if the lock is busy.
    Busy,
    /// The result of a release.
    Released(ReleaseStatus),
}

impl Output {
    /// Returns the response to a request, or `null` for another call.
    #[must_use]
    pub fn into_response(self) -> Payload {
        if let Self::Response(response) = self { response } else { "null".into() }
    }

    /// Returns the lease of an acquisition, or `None` if the lock is busy.
    #[must_use]
    pub fn into_lease(self) -> Option<LeaseHandle> {
        if let Self::Lease(lease) = self { Some(lease) } else { None }
    }

    /// Returns the status of a release. A request that ends a lease, such as leaving a barrier,
    /// has released it if it succeeded.
    #[must_use]
    pub fn into_status(self) -> ReleaseStatus {
        if let Self::Released(status) = self { status } else { ReleaseStatus::Released }
    }
}

/// A call in progress. Dropping it stops a cancellable call, and releases a lease that was never taken.
pub struct Operation {
    shared: ForkLocal<Arc<Shared>>,
    cancellable: bool,
}

struct Shared {
    /// The future, until it has finished or a cancellation has dropped it. Locked before `state`.
    work: Mutex<Option<BoxFuture<'static, Result<Output>>>>,
    /// Whether a task is about to poll the future.
    is_scheduled: AtomicBool,
    /// A forked child must not run its parent's futures.
    generation: u64,
    state: Mutex<State>,
    done: Condvar,
}

#[derive(Default)]
struct State {
    result: Option<Result<Output>>,
    taken: bool,
    listener: Option<(CompletionQueue, u64)>,
    /// Whether a thread has waited for `done`. Signalling it is a system call even if none has.
    is_awaited: bool,
}

impl Operation {
    /// Polls `work` once on the calling thread, so that calls reach the store in order and a local
    /// lock needs no thread switch. It then continues on the shared runtime.
    pub(crate) fn spawn(
        cancellable: bool,
        work: impl Future<Output = Result<Output>> + Send + 'static,
    ) -> Self {
        let panicked =
            |_| Err(Error::new(ErrorKind::Internal, "internal error: the call panicked"));
        let work = AssertUnwindSafe(work).catch_unwind().map(move |it| it.unwrap_or_else(panicked));
        let shared = Arc::new(Shared {
            work: Mutex::new(Some(work.boxed())),
            is_scheduled: AtomicBool::new(false),
            generation: fork::generation(),
            state: Mutex::default(),
            done: Condvar::new(),
        });
        // A wake-up cannot report that there is no runtime.
        if shared.poll().is_pending()
            && let Err(error) = leasehold::raw::default_env()
        {
            shared.abort(error);
        }
        Self { shared: ForkLocal::new(shared), cancellable }
    }

    /// Runs an acquisition for a caller that is in `scope`.
    pub(crate) fn acquire(
        scope: Scope,
        lease: impl Future<Output = Result<Option<LeaseHandle>>> + Send + 'static,
    ) -> Self {
        Self::spawn(
            true,
            scope.run(lease).map_ok(|lease| lease.map_or(Output::Busy, Output::Lease)),
        )
    }

    pub(crate) fn failed(error: Error) -> Self {
        Self::spawn(false, std::future::ready(Err(error)))
    }

    /// Returns whether the call has finished.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.shared.forked() || lock(&self.shared.state).result.is_some()
    }

    /// Blocks until the call has finished, at most for `timeout`, and returns whether it has.
    #[must_use]
    pub fn wait_timeout(&self, timeout: Duration) -> bool {
        self.shared.forked() || {
            let mut state = lock(&self.shared.state);
            state.is_awaited |= !timeout.is_zero();
            let done = &self.shared.done;
            let waited = done.wait_timeout_while(state, timeout, |state| state.result.is_none());
            waited.unwrap_or_else(PoisonError::into_inner).0.result.is_some()
        }
    }

    /// Pushes `id` to `queue` when the call finishes. Returns false, and pushes nothing, if it has.
    /// An operation has one waiter, so this replaces an earlier notification.
    #[must_use]
    pub fn notify(&self, queue: &CompletionQueue, id: u64) -> bool {
        !self.shared.forked() && {
            let mut state = lock(&self.shared.state);
            let pending = state.result.is_none();
            state.listener = pending.then(|| (queue.clone(), id));
            pending
        }
    }

    /// Returns the result of a finished call, as often as it is called. From the first time on, a
    /// lease stays held until it is released or lost, even if every handle is dropped.
    ///
    /// # Errors
    /// The call's error, or `INTERNAL` if it has not finished.
    pub fn take(&self) -> Result<Output> {
        if self.shared.forked() {
            return Err(inherited("the call"));
        }
        let mut state = lock(&self.shared.state);
        let unfinished =
            || Error::new(ErrorKind::Internal, "internal error: the call is unfinished");
        let result = state.result.clone().ok_or_else(unfinished)?;
        if let (Ok(Output::Lease(lease)), false) = (&result, state.taken) {
            lease.keep_alive();
        }
        state.taken = true;
        result
    }

    /// Stops a cancellable call, or releases its lease even if that was taken. The call then fails
    /// with `CANCELLED`. Other calls continue.
    pub fn cancel(&self) {
        if !self.cancellable || self.shared.forked() {
            return;
        }
        let cancelled = || Error::new(ErrorKind::Cancelled, "the attempt was cancelled");
        self.shared.abort(cancelled());
        let mut state = lock(&self.shared.state);
        if let Some(Ok(Output::Lease(lease))) = &state.result {
            // Released explicitly, because a traceback or a finalizer queue may keep a handle alive.
            let lease = lease.clone();
            let taken = state.taken;
            state.result = Some(Err(cancelled()));
            drop(state);
            lease.abandon(taken);
        }
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        if !self.shared.forked() && !lock(&self.shared.state).taken {
            self.cancel();
        }
    }
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        if self.generation == fork::generation() && !self.is_scheduled.swap(true, Ordering::AcqRel)
        {
            let _ = leasehold::internal::spawn(async move { _ = self.poll() });
        }
    }
}

impl Shared {
    fn poll(self: &Arc<Self>) -> Poll<()> {
        let mut work = lock(&self.work);
        let Some(future) = &mut *work else { return Poll::Ready(()) };
        // Cleared first, so that a wake-up during the poll leads to another.
        self.is_scheduled.swap(false, Ordering::AcqRel);
        let waker = Waker::from(Arc::clone(self));
        let result = std::task::ready!(future.as_mut().poll(&mut Context::from_waker(&waker)));
        *work = None;
        self.complete(result);
        Poll::Ready(())
    }

    /// Drops an unfinished future, which enqueues the release of whatever it has acquired.
    fn abort(&self, error: Error) {
        let mut work = lock(&self.work);
        if let Some(future) = work.take() {
            drop(future);
            self.complete(Err(error));
        }
    }

    fn complete(&self, result: Result<Output>) {
        let mut state = lock(&self.state);
        state.result = Some(result);
        let listener = state.listener.take();
        let is_awaited = state.is_awaited;
        drop(state);
        if is_awaited {
            self.done.notify_all();
        }
        if let Some((queue, id)) = listener {
            queue.push(id);
        }
    }
}
