//! Lets a test store follow the paused clock of the caller's tokio runtime.

#![allow(clippy::disallowed_methods, reason = "an implementation of time and spawning")]

use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::sys::{BootTime, BoxFuture, Clock, Env, Executor, Timestamp};

struct PausedRuntime {
    handle: Handle,
    origin: Instant,
    /// The system's time at `origin`.
    start: Timestamp,
}

/// Returns an environment on the caller's runtime if its clock is paused, and otherwise `system`.
pub(super) fn follow_paused_clock(system: Env) -> Env {
    let Ok(handle) = Handle::try_current() else { return system };
    // Tokio cannot be asked whether it is paused, so this watches its clock for one tick of the system's.
    let origin = Instant::now();
    let tick = std::time::Instant::now();
    while tick.elapsed().is_zero() {
        std::hint::spin_loop();
    }
    if Instant::now() != origin {
        return system;
    }
    let runtime = Arc::new(PausedRuntime { handle, origin, start: system.timestamp() });
    Env::new(runtime.clone(), system.random(), runtime)
}

impl Clock for PausedRuntime {
    fn timestamp(&self) -> Timestamp {
        let _context = self.handle.enter();
        let elapsed = self.origin.elapsed();
        let Timestamp { now, wall_us } = self.start;
        Timestamp { now: now + elapsed, wall_us: wall_us + elapsed.as_micros() as u64 }
    }
}

impl Executor for PausedRuntime {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.handle.spawn(task);
    }

    fn spawn_watchdog(&self, task: BoxFuture<'static, ()>) {
        self.spawn(task);
    }

    fn sleep_until(&self, until: BootTime) -> BoxFuture<'static, ()> {
        let _context = self.handle.enter();
        Box::pin(tokio::time::sleep_until(self.origin + until.since(self.start.now)))
    }
}
