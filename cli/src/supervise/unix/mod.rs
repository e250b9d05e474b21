//! Supervision with process groups, signals, job control and a helper process.

mod group;
mod killer;
mod process;
mod signals;
mod supervisor;
mod terminal;

pub(crate) use killer::{KILLER_ARG, main as killer_main};
#[cfg(feature = "top")]
pub(crate) use signals::termination;
pub(crate) use signals::{Signals, exit_by_interrupt};
pub(super) use supervisor::run_program;

/// Returns how many files and sockets this process may have open, if that is limited.
#[cfg(feature = "serve")]
pub(crate) fn descriptor_limit() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}
