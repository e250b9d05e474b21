//! Polls a future manually, so that a test can drop it between any two polls.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

/// A future with a waker that the test can wait on.
pub struct ManualPoller<'f, T> {
    future: Pin<Box<dyn Future<Output = T> + 'f>>,
    flag: Arc<WakeFlag>,
}

#[derive(Default)]
struct WakeFlag {
    woken: Mutex<bool>,
    changed: Condvar,
}

impl<'f, T> ManualPoller<'f, T> {
    /// Wraps `future` without polling it.
    pub fn new(future: impl Future<Output = T> + 'f) -> Self {
        Self { future: Box::pin(future), flag: Arc::default() }
    }

    /// Polls the future once.
    pub fn poll(&mut self) -> Poll<T> {
        let waker = Waker::from(Arc::clone(&self.flag));
        self.future.as_mut().poll(&mut Context::from_waker(&waker))
    }

    /// Waits until the future has been woken since the previous call. Returns false on timeout.
    #[must_use]
    pub fn wait_for_wake(&self, timeout: Duration) -> bool {
        let woken = self.flag.woken.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut woken, result) = self
            .flag
            .changed
            .wait_timeout_while(woken, timeout, |woken| !*woken)
            .unwrap_or_else(PoisonError::into_inner);
        *woken = false;
        !result.timed_out()
    }
}

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        *self.woken.lock().unwrap_or_else(PoisonError::into_inner) = true;
        self.changed.notify_all();
    }
}
