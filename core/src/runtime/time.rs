//! Timeouts and backoff on the injected clock. Tokio's own clock cannot be simulated by the test
//! kit, and does not advance during system suspend.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use futures_util::FutureExt;
use futures_util::future::{Either, select};

use crate::sys::{BootTime, Env};

/// Runs `future` until `deadline`, and returns `None` if it has not completed by then. The future
/// is polled at least once.
pub(crate) fn timeout_at<F: Future>(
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
pub(crate) fn run_unless<S: Future, W: Future>(
    stop: S,
    work: W,
) -> impl Future<Output = Result<W::Output, S::Output>> {
    // Boxed, because nested async functions would store each future twice (rust-lang/rust#62958).
    select(Box::pin(stop), Box::pin(work)).map(|first| match first {
        Either::Left((stopped, _)) => Err(stopped),
        Either::Right((output, _)) => Ok(output),
    })
}

/// Exponentially growing delays, with jitter from the injected generator.
pub(crate) struct Backoff(ExponentialBackoff);

impl Backoff {
    pub(crate) fn new(initial: Duration, max: Duration) -> Self {
        let builder = ExponentialBuilder::new().with_min_delay(initial).with_max_delay(max);
        Self(builder.without_max_times().build())
    }

    /// Returns the time of the next retry.
    pub(crate) fn next(&mut self, env: &Env) -> BootTime {
        env.now() + env.jitter(self.0.next().unwrap_or_default())
    }
}
