//! An asynchronous call, for which a language can block or be notified.
//!
//! The future is polled once on the calling thread, so that an uncontended local lock costs no
//! thread switch and calls reach the store in order. It then continues on the shared runtime.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::future::{Either, select};
use leasehold::sys::fork::ForkLocal;
use leasehold::{Error, ErrorKind};
use tokio_util::sync::CancellationToken;

use crate::{ErrorInfo, Mailbox};

type Callback<T> = Box<dyn FnOnce(&Result<T, ErrorInfo>) + Send>;

/// A call that yields a `T` or an error.
pub struct Pending<T: Clone + Send + 'static> {
    shared: ForkLocal<Arc<Shared<T>>>,
    /// Present if the call may be abandoned.
    cancel: Option<ForkLocal<CancellationToken>>,
}

struct Shared<T> {
    state: Mutex<State<T>>,
    done: Condvar,
}

struct State<T> {
    result: Option<Result<T, ErrorInfo>>,
    callbacks: Vec<Callback<T>>,
}

/// Runs `work`, or returns `None` and drops it as soon as `cancel` is cancelled.
pub(crate) fn unless_cancelled<F: Future>(
    cancel: CancellationToken,
    work: F,
) -> impl Future<Output = Option<F::Output>> {
    let race = select(Box::pin(cancel.cancelled_owned()), Box::pin(work));
    async {
        match race.await {
            Either::Left(_) => None,
            Either::Right((output, _)) => Some(output),
        }
    }
}

impl<T: Clone + Send + 'static> Pending<T> {
    /// Starts `work`, which runs to completion even if the caller stops waiting.
    pub(crate) fn start(work: impl Future<Output = Result<T, ErrorInfo>> + Send + 'static) -> Self {
        let state = Mutex::new(State { result: None, callbacks: Vec::new() });
        let shared = Arc::new(Shared { state, done: Condvar::new() });
        let completer = Completer(Arc::clone(&shared));
        let mut work = Box::pin(work);
        match work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => shared.complete(|| result),
            // A failure to spawn drops the completer, which reports it.
            Poll::Pending => drop(leasehold::runtime::spawn(async move {
                let result = work.await;
                completer.0.complete(|| result);
            })),
        }
        Self { shared: ForkLocal::new(shared), cancel: None }
    }

    /// Starts `work` that only waits. It ends when the call is cancelled or dropped.
    pub(crate) fn wait(work: impl Future<Output = Result<T, ErrorInfo>> + Send + 'static) -> Self {
        let cancel = CancellationToken::new();
        let work = unless_cancelled(cancel.clone(), work);
        let mut pending =
            Self::start(async { work.await.unwrap_or_else(|| Err(ErrorInfo::cancelled())) });
        pending.cancel = Some(ForkLocal::new(cancel));
        pending
    }

    /// Returns the result, if the call has finished.
    #[must_use]
    pub fn result(&self) -> Option<Result<T, ErrorInfo>> {
        self.wait_for(Duration::ZERO)
    }

    /// Blocks for the result, at most for `timeout`. A binding checks for signals between calls.
    #[must_use]
    pub fn wait_for(&self, timeout: Duration) -> Option<Result<T, ErrorInfo>> {
        if self.shared.forked() {
            return Some(Err(ErrorInfo::forked("the pending call")));
        }
        let state = self.shared.state();
        if timeout.is_zero() {
            return state.result.clone();
        }
        let waited = self.shared.done.wait_timeout_while(state, timeout, |it| it.result.is_none());
        waited.unwrap_or_else(PoisonError::into_inner).0.result.clone()
    }

    /// Calls `callback` on a library thread when the call finishes. The callback must not block or
    /// enter an interpreter. Returns false, without calling it, if the call has finished already.
    pub fn unless_done(
        &self,
        callback: impl FnOnce(&Result<T, ErrorInfo>) + Send + 'static,
    ) -> bool {
        if self.shared.forked() {
            return false;
        }
        let mut state = self.shared.state();
        let pending = state.result.is_none();
        if pending {
            state.callbacks.push(Box::new(callback));
        }
        pending
    }

    /// Posts `key` to `mailbox` when the call finishes, or now if it has finished.
    pub fn tell_in(&self, mailbox: &Arc<Mailbox>, key: u64) {
        if !self.unless_done_tell_in(mailbox, key) {
            mailbox.letter(key)();
        }
    }

    /// Like [`tell_in`](Self::tell_in), but usually returns false and posts nothing if the call has
    /// finished. It occasionally posts anyway, so that a loop of such calls yields to other tasks.
    pub fn unless_done_tell_in(&self, mailbox: &Arc<Mailbox>, key: u64) -> bool {
        let post = mailbox.letter(key);
        if self.unless_done(move |_| post()) {
            return true;
        }
        let yields = mailbox.should_yield();
        if yields {
            mailbox.letter(key)();
        }
        yields
    }

    /// Cancels a call that only waits, which then fails with `CANCELLED`. Other calls continue.
    pub fn cancel(&self) {
        if let Some(cancel) = self.cancel.as_ref().filter(|cancel| !cancel.forked()) {
            cancel.cancel();
        }
    }
}

impl<T: Clone + Send + 'static> Drop for Pending<T> {
    fn drop(&mut self) {
        self.cancel();
    }
}

impl<T: Clone> Shared<T> {
    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores the result, unless there is one.
    fn complete(&self, result: impl FnOnce() -> Result<T, ErrorInfo>) {
        let mut state = self.state();
        if state.result.is_some() {
            return;
        }
        let callbacks = std::mem::take(&mut state.callbacks);
        let result = state.result.insert(result());
        let result = (!callbacks.is_empty()).then(|| result.clone());
        drop(state);
        self.done.notify_all();
        if let Some(result) = result {
            callbacks.into_iter().for_each(|callback| callback(&result));
        }
    }
}

/// Completes the call with an error if its task ends without a result, so that no caller hangs.
struct Completer<T: Clone>(Arc<Shared<T>>);

impl<T: Clone> Drop for Completer<T> {
    fn drop(&mut self) {
        let message = "internal error: the call panicked, or the runtime could not run it";
        self.0.complete(|| Err(Error::new(ErrorKind::Internal, message).into()));
    }
}
