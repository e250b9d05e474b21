//! The policy for time limits, which every store uses.
//!
//! A fixed limit cannot tell a slow store from a dead one. It abandons slow requests, and their retries
//! keep the store slow (Bronson et al., "Metastable Failures in Distributed Systems", HotOS 2021). So a
//! limit here has a *floor*, which applies on a fast store, and [grows](Env::time_limit) with the response
//! times that the store's connections [record](Env::record_response).
//!
//! These limits decide only when to give up or to try again. No lease's deadline depends on them. Each
//! function needs the environment of the store, not that of the runtime.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Mutex;
use std::task::Poll;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::{run_unless, timeout_at};
use crate::sys::fork::ForkLocal;
use crate::sys::{BootTime, Env, MAX_TIME_LIMIT, lock};

/// A quicker step of a handshake shows no progress: a proxy accepts connections to a dead server.
const MIN_SLOW_STEP: Duration = Duration::from_millis(100);

/// Returns when a silence that began at `since` exceeds its time limit, as things stand now.
pub(crate) fn limit_after(env: &Env, floor: Duration, since: BootTime) -> BootTime {
    excused_until(env).clamp(since, since + MAX_TIME_LIMIT) + env.time_limit(floor)
}

/// Completes once the time limit has passed after `since`, which may advance meanwhile.
pub async fn silence(env: &Env, floor: Duration, since: impl Fn() -> BootTime) {
    loop {
        let end = limit_after(env, floor, since());
        let now = env.now();
        if now >= end {
            return;
        }
        // The limit may also shrink.
        env.sleep_until(end.min(now + floor)).await;
    }
}

/// Runs `request`, which is sent now. Returns `None` if it exceeds its time limit.
pub fn within_limit<F: Future>(
    env: &Env,
    floor: Duration,
    request: F,
) -> impl Future<Output = Option<F::Output>> {
    let sent = env.now();
    run_unless(request, silence(env, floor, move || sent)).map(Result::err)
}

/// Opens a connection, with one time limit for each round trip of `handshake`. The requests that wait for
/// the connection do not time out while it advances.
///
/// Drivers do not expose those round trips, but each one wakes their future.
pub async fn connect_within_limit<T, E>(
    env: &Env,
    floor: Duration,
    handshake: impl Future<Output = Result<T, E>>,
) -> Option<Result<T, E>> {
    let mut handshake = pin!(handshake);
    let step_start = Mutex::new(env.now());
    let steps = poll_fn(|context| {
        let woken = env.now();
        let is_excused = env.pace().excuses > 0;
        let result = handshake.as_mut().poll(context);
        let start = std::mem::replace(&mut *lock(&step_start), env.now());
        let has_failed = matches!(result, Poll::Ready(Err(_)));
        if woken.since(start) >= MIN_SLOW_STEP && !has_failed && !is_excused {
            env.record_response(start);
            env.pace().excused_until = woken;
        }
        result
    });
    // This set polls a future only if that has been woken itself.
    let mut steps = FuturesUnordered::from_iter([steps]);
    let connect = run_unless(steps.next(), silence(env, floor, || *lock(&step_start)));
    timeout_at(env, env.now() + floor + MAX_TIME_LIMIT, connect).await?.err()?
}

/// Runs `wait`, such as a name lookup, without counting its time as the store's silence.
pub async fn excused<F: Future>(env: &Env, wait: F) -> F::Output {
    env.pace().excuses += 1;
    let _excuse = ForkLocal::new(Excuse(env));
    wait.await
}

struct Excuse<'a>(&'a Env);

impl Drop for Excuse<'_> {
    fn drop(&mut self) {
        let now = self.0.now();
        let mut pace = self.0.pace();
        pace.excuses -= 1;
        pace.excused_until = now;
    }
}

fn excused_until(env: &Env) -> BootTime {
    let now = env.now();
    let pace = env.pace();
    if pace.excuses > 0 { now } else { pace.excused_until }
}
