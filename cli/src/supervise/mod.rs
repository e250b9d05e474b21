//! The life of a program under a lock.

mod killer;
mod process;
mod signals;
mod supervisor;
mod terminal;

pub(crate) use killer::{KILLER_ARG, main as killer_main};
pub(crate) use signals::Signals;
pub(crate) use supervisor::{LockTarget, RETRY_DELAY, RunConfig, ended_wait, event_loop, run};
