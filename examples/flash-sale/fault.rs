//! Lets a worker kill or pause itself at the worst moments, which a random signal would rarely hit.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::{Signal, getpid, kill_process};

static ARMED: OnceLock<Fault> = OnceLock::new();
static INJECTED: AtomicBool = AtomicBool::new(false);

#[derive(Clone, Copy, PartialEq, Debug, clap::ValueEnum)]
pub(crate) enum Fault {
    /// SIGKILL after stock has left one shard, and before it reaches the other
    KillInTransfer,
    /// SIGKILL while holding an item's lock
    KillHoldingLock,
    /// SIGKILL after a sale is written, and before it is confirmed to its buyers
    KillBeforeConfirming,
    /// SIGSTOP between reading the stock and writing a sale
    PauseBeforeWrite,
}

impl Fault {
    pub(crate) fn arm(self) {
        ARMED.get_or_init(|| self);
    }

    /// Signals this process, if this fault is armed and has not happened yet.
    pub(crate) fn inject(self) {
        if ARMED.get() == Some(&self) && !INJECTED.swap(true, Ordering::Relaxed) {
            let signal = if self == Self::PauseBeforeWrite { Signal::STOP } else { Signal::KILL };
            kill_process(getpid(), signal).expect("a process may signal itself");
        }
    }
}
