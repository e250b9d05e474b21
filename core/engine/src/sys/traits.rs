//! The services that the core gets by injection instead of from globals: time, randomness and
//! spawning.

use futures_util::FutureExt;

use super::{BootTime, BoxFuture, Timestamp};

/// Reads the clocks.
pub trait Clock: Send + Sync {
    /// Returns the boot time and the wall time, read together.
    fn timestamp(&self) -> Timestamp;

    /// Returns the boot time.
    fn now(&self) -> BootTime {
        self.timestamp().now
    }
}

/// Fills buffers with unpredictable bytes.
pub trait Rng: Send + Sync {
    /// Fills `bytes`. Never blocks after the machine's early boot.
    fn fill(&self, bytes: &mut [u8]);
}

/// Runs futures and provides timers.
pub trait Executor: Send + Sync {
    /// Runs `task` to completion in the background.
    fn spawn(&self, task: BoxFuture<'static, ()>);

    /// Runs `task` where user code, store traffic and other tasks can't delay it.
    fn spawn_watchdog(&self, task: BoxFuture<'static, ()>);

    /// Runs `task`, which calls user code, where it can block without delaying any other task. The
    /// default is for an executor without threads, and starts it at once.
    fn spawn_user_code(&self, mut task: BoxFuture<'static, ()>) {
        if task.as_mut().now_or_never().is_none() {
            self.spawn(task);
        }
    }

    /// Runs `line`, which writes to the application's log, where it can block or panic without
    /// affecting other tasks. The executor may drop it instead.
    fn log(&self, line: BoxFuture<'static, ()>) {
        self.spawn(line);
    }

    /// Completes at `until` on the boot clock, or up to a second late after the machine was
    /// suspended.
    fn sleep_until(&self, until: BootTime) -> BoxFuture<'static, ()>;

    /// Returns the host name and process id that are shown when a lock is inspected. The default
    /// asks the operating system, if there is one. A simulator overrides it, because the values are
    /// sent with every acquire request.
    fn process(&self) -> (String, u32) {
        cfg_select! {
            feature = "native" => (super::host_name(), std::process::id()),
            _ => (String::new(), 0),
        }
    }
}
