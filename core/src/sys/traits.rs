//! The three things the core may not take from a global: time, randomness, spawning.

use super::{BootTime, BoxFuture, MaybeSend, MaybeSync, Timestamp};

/// Reads the clocks.
pub trait Clock: MaybeSend + MaybeSync {
    /// Boot time and wall time, read together.
    fn timestamp(&self) -> Timestamp;

    /// Boot time alone.
    fn now(&self) -> BootTime {
        self.timestamp().now
    }
}

/// Fills buffers with unpredictable bytes.
pub trait Rng: MaybeSend + MaybeSync {
    /// Fills `bytes`. Never blocks after the machine's early boot.
    fn fill(&self, bytes: &mut [u8]);
}

/// Runs futures and wakes them in time.
pub trait Executor: MaybeSend + MaybeSync {
    /// Runs `task` to its end in the background.
    fn spawn(&self, task: BoxFuture<'static, ()>);

    /// Runs `task` where user code, store traffic and other tasks can't delay it.
    fn spawn_watchdog(&self, task: BoxFuture<'static, ()>);

    /// Runs `line`, which writes to the program's log, where it delays nothing else though it may block or panic. It may
    /// be left out.
    fn log(&self, line: BoxFuture<'static, ()>) {
        self.spawn(line);
    }

    /// Completes at `until` on the boot clock, or up to a second late after the machine was
    /// suspended.
    fn sleep_until(&self, until: BootTime) -> BoxFuture<'static, ()>;

    /// The host's name and the id of the process that tasks run in, for people who look at a lock: the operating
    /// system's, where there is one. They are sent with each ask, so a simulator has its own.
    fn process(&self) -> (String, u32) {
        cfg_select! {
            feature = "native" => (super::host_name(), std::process::id()),
            _ => (String::new(), 0),
        }
    }
}
