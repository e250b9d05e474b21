//! Supervises a program that runs under a lease.

mod program;
mod target;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

pub(crate) use self::os::*;
pub(crate) use self::target::{LockTarget, RETRY_DELAY, RunConfig, event_loop, run};
#[cfg(unix)]
use self::unix as os;
#[cfg(windows)]
use self::windows as os;
