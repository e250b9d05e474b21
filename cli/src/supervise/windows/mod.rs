//! Supervision with a job object and the console's control events.

mod signals;
mod supervisor;

#[cfg(feature = "top")]
pub(crate) use signals::termination;
pub(crate) use signals::{Signals, exit_by_interrupt};
pub(super) use supervisor::run_program;

/// Windows has no such limit.
#[cfg(feature = "serve")]
pub(crate) fn descriptor_limit() -> Option<u64> {
    None
}
