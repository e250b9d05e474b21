//! Runs a future on the calling thread.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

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
