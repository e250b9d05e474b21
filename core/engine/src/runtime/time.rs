//! Timeouts and backoff on the injected clock. Tokio's own clock cannot be simulated by the test
//! kit, and does not advance during system suspend.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use futures_util::FutureExt;
use pin_project_lite::pin_project;

use crate::sys::{BootTime, Env};

/// Runs `future` until `deadline`, and returns `None` if it has not completed by then. The future
/// is polled at least once, and the timer is set only if it is pending.
pub fn timeout_at<F: Future>(
    env: &Env,
    deadline: BootTime,
    future: F,
) -> impl Future<Output = Option<F::Output>> {
    let timer = async move {
        match deadline {
            BootTime::NEVER => std::future::pending().await,
            deadline => env.sleep_until(deadline).await,
        }
    };
    run_unless(future, timer).map(Result::err)
}

/// Runs `work`, unless `stop` completes first, in which case its output is the error. `stop` wins
/// if both are ready.
pub fn run_unless<S: Future, W: Future>(stop: S, work: W) -> RunUnless<S, W> {
    RunUnless { stop, work }
}

pin_project! {
    /// An async function would store each future twice (rust-lang/rust#62958), and
    /// `futures_util::select` would need them boxed.
    pub struct RunUnless<S, W> {
        #[pin]
        stop: S,
        #[pin]
        work: W,
    }
}

impl<S: Future, W: Future> Future for RunUnless<S, W> {
    type Output = Result<W::Output, S::Output>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        match this.stop.poll(context) {
            Poll::Ready(stopped) => Poll::Ready(Err(stopped)),
            Poll::Pending => this.work.poll(context).map(Ok),
        }
    }
}

/// Exponentially growing delays, with jitter from the injected generator.
pub struct Backoff(ExponentialBackoff);

impl Backoff {
    /// Creates delays that start at `initial` and grow up to `max`.
    pub fn new(initial: Duration, max: Duration) -> Self {
        let builder = ExponentialBuilder::new().with_min_delay(initial).with_max_delay(max);
        Self(builder.without_max_times().build())
    }

    /// Returns the time of the next retry.
    pub fn next(&mut self, env: &Env) -> BootTime {
        env.now() + env.jitter(self.0.next().unwrap_or_default())
    }
}
