//! Lets the requests of callers that an event loop resumes together share a write.
//!
//! Each request would otherwise wake the connection's task, which would send it alone, long before the
//! event loop has resumed the next caller.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::SetOnce;

use super::timeout_at;
use crate::sys::Env;

/// A batch ends early with this many requests, so that the server works while the callers do.
const MAX_REQUESTS: usize = 32;
/// How long a request waits if user code blocks its thread. A timer can be a millisecond late.
const MAX_DELAY: Duration = Duration::from_millis(4);

thread_local! {
    /// This thread's batch, and the number of its requests.
    static CURRENT: RefCell<Option<(WriteBatch, usize)>> = const { RefCell::new(None) };
}

/// The requests that one thread makes between [`begin`](Self::begin) and [`end`](Self::end).
#[derive(Clone, Default)]
pub struct WriteBatch(Arc<SetOnce<()>>);

impl WriteBatch {
    /// Begins a batch on this thread, unless it has one.
    pub fn begin() {
        CURRENT.with_borrow_mut(|current| _ = current.get_or_insert_default());
    }

    /// Ends this thread's batch, if it has one.
    pub fn end() {
        CURRENT.take().inspect(|(batch, _)| batch.finish());
    }

    /// Adds a request to this thread's batch, and returns that batch if there is one.
    #[must_use]
    pub fn join() -> Option<Self> {
        let join = |current: &RefCell<Option<(Self, usize)>>| {
            let mut current = current.borrow_mut();
            let (batch, requests) = current.as_mut()?;
            if *requests == MAX_REQUESTS {
                std::mem::take(batch).finish();
                *requests = 0;
            }
            *requests += 1;
            Some(batch.clone())
        };
        // An exit hook sends requests after its thread's variables have been destroyed.
        CURRENT.try_with(join).ok().flatten()
    }

    /// Waits until the batch has all its requests, but at most a few milliseconds.
    pub async fn wait_for_end(&self, env: &Env) {
        timeout_at(env, env.now() + MAX_DELAY, self.0.wait()).await;
        self.finish();
    }

    fn finish(&self) {
        let _ = self.0.set(());
    }
}
