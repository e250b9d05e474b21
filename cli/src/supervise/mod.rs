//! Supervises a program that runs under a lease.

mod group;
mod killer;
mod process;
mod signals;
mod supervisor;
mod terminal;

pub(crate) use killer::{KILLER_ARG, main as killer_main};
pub(crate) use signals::Signals;
pub(crate) use supervisor::{
    LockTarget, RETRY_DELAY, RunConfig, event_loop, exit_for_cancelled_wait, run,
};
