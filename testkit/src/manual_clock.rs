//! A clock that only the test advances, for clients of real servers.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use leasehold::raw::{BootTime, Clock, Env, Executor, Runtime, Timestamp};
use leasehold::{BoxFuture, Client, ClientOptions};
use tokio::sync::watch;

use crate::{ManualPoller, SeededRandom};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A future that needs more polls is considered hung.
const MAX_POLLS: u32 = 6000;

/// A clock that stands still, so that no timeout fires, however busy the machine is. To a client, an
/// advance looks like a pause of its process that its connections have survived.
#[derive(Debug)]
pub struct ManualClock {
    real: Env,
    now: watch::Sender<BootTime>,
}

impl ManualClock {
    /// Creates a clock, and a client of `url` that uses it.
    ///
    /// # Panics
    /// If the URL is invalid.
    #[must_use]
    pub fn with_client(url: &str) -> (Arc<Self>, Client) {
        let real = leasehold::raw::default_env().expect("the runtime starts");
        let random = Arc::new(SeededRandom::new(real.now().as_nanos()));
        let clock = Arc::new(Self { now: watch::Sender::new(real.now()), real });
        let env = Env::new(clock.clone(), random, clock.clone());
        let runtime = Arc::new(Runtime::new(env));
        let options = ClientOptions::default().runtime(runtime);
        (clock, leasehold::connect_with(url, options).expect("a client"))
    }

    /// Moves the clock forward in one step.
    pub fn advance(&self, duration: Duration) {
        self.now.send_modify(|now| *now = *now + duration);
    }

    /// Completes `future` while the clock runs, at most as fast as real time.
    #[track_caller]
    pub fn run<T>(&self, future: &mut ManualPoller<'_, T>) -> T {
        self.complete(future, POLL_INTERVAL)
    }

    /// Completes `future` while the clock stands still, and so without the help of a timeout.
    #[track_caller]
    pub fn run_frozen<T>(&self, future: &mut ManualPoller<'_, T>) -> T {
        self.complete(future, Duration::ZERO)
    }

    #[track_caller]
    fn complete<T>(&self, future: &mut ManualPoller<'_, T>, step: Duration) -> T {
        for _ in 0..MAX_POLLS {
            if let Poll::Ready(output) = future.poll() {
                return output;
            }
            if !future.wait_for_wake(POLL_INTERVAL) {
                self.advance(step);
            }
        }
        panic!("the future did not complete");
    }
}

impl Clock for ManualClock {
    fn timestamp(&self) -> Timestamp {
        Timestamp { now: *self.now.borrow(), ..self.real.timestamp() }
    }
}

impl Executor for ManualClock {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.real.spawn(task);
    }

    fn spawn_watchdog(&self, task: BoxFuture<'static, ()>) {
        self.real.spawn_watchdog(task);
    }

    fn sleep_until(&self, until: BootTime) -> BoxFuture<'static, ()> {
        let mut now = self.now.subscribe();
        Box::pin(async move { _ = now.wait_for(|now| *now >= until).await })
    }
}
