//! Runs a future on the calling thread.

use std::cell::Cell;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

thread_local! {
    static BLOCKING: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether the calling thread is inside [`block_on`].
pub(super) fn is_blocking() -> bool {
    BLOCKING.get()
}

struct RestoreBlocking(bool);

impl Drop for RestoreBlocking {
    fn drop(&mut self) {
        BLOCKING.set(self.0);
    }
}

struct Unparker(Thread);

impl Wake for Unparker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Blocks the calling thread until `future` completes.
///
/// leasehold's futures need no particular executor, because their I/O and timers run on its own
/// threads. Unlike tokio's `block_on`, this may be called from within a runtime or a nested call.
pub fn block_on<F: IntoFuture>(future: F) -> F::Output {
    let _restore = RestoreBlocking(BLOCKING.replace(true));
    // Inside a tokio task, an exhausted cooperative budget would otherwise never be refilled.
    let mut future = pin!(tokio::task::coop::unconstrained(future.into_future()));
    let waker = Waker::from(Arc::new(Unparker(thread::current())));
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        thread::park();
    }
}
