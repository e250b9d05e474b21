//! Clients of real stores whose clocks or timers do not behave.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use leasehold::raw::{BootTime, Clock, Env, Executor, Runtime, Timestamp, default_env};
use leasehold::{BoxFuture, ClientOptions};
use leasehold_testkit::SeededRandom;

/// A clock in microseconds that moves only when it is set.
pub struct ManualClock(pub AtomicU64);

impl Clock for ManualClock {
    fn timestamp(&self) -> Timestamp {
        let wall_us = self.0.load(Ordering::SeqCst);
        Timestamp { now: BootTime::from_nanos(wall_us * 1000), wall_us }
    }
}

/// Runs tasks on the default executor, but never fires the timers whose length is in a range.
struct DroppedTimers(Env, Range<Duration>);

impl Executor for DroppedTimers {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.0.spawn(task);
    }

    fn spawn_watchdog(&self, task: BoxFuture<'static, ()>) {
        self.0.spawn_watchdog(task);
    }

    fn sleep_until(&self, until: BootTime) -> BoxFuture<'static, ()> {
        if self.1.contains(&until.since(self.0.now())) {
            Box::pin(std::future::pending())
        } else {
            self.0.sleep_until(until)
        }
    }
}

/// Returns options for a client whose own clock stands still at `micros`.
pub fn stopped_at(micros: u64) -> ClientOptions {
    options(Arc::new(ManualClock(micros.into())), Duration::ZERO..Duration::MAX)
}

/// Returns options for a client that never repeats a request after a heartbeat interval. Only a
/// notification can end its waits.
pub fn without_heartbeats() -> ClientOptions {
    let clock = default_env().expect("start the runtime").clock();
    // Longer timers still fire, because ZooKeeper needs them to keep its session.
    let interval = leasehold::raw::limits::HEARTBEAT_INTERVAL;
    options(clock, interval / 2..interval * 6 / 5)
}

fn options(clock: Arc<dyn Clock>, dropped: Range<Duration>) -> ClientOptions {
    let real = default_env().expect("start the runtime");
    let random = SeededRandom::new(u128::from_be_bytes(*real.attempt_id().as_bytes()) as u64);
    let env = Env::new(clock, Arc::new(random), Arc::new(DroppedTimers(real, dropped)));
    ClientOptions::default().runtime(Arc::new(Runtime::new(env)))
}
