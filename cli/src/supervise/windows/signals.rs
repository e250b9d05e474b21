//! Receives Ctrl-C and Ctrl-Break. The console sends them to the program too.

use std::io;

use tokio::signal::windows::{CtrlBreak, CtrlC, ctrl_break, ctrl_c};

use crate::exit::{Exit, Failure};

/// The exit code of a process that Ctrl-C has ended, STATUS_CONTROL_C_EXIT.
const INTERRUPTED: u32 = 0xC000_013A;

pub(crate) struct Signals {
    ctrl_c: CtrlC,
    ctrl_break: CtrlBreak,
    stop_requested: bool,
}

impl Signals {
    pub(crate) fn listen() -> Result<Self, Failure> {
        Self::new().map_err(|cause| Failure::system("failed to install the Ctrl-C handler", cause))
    }

    fn new() -> io::Result<Self> {
        Ok(Self { ctrl_c: ctrl_c()?, ctrl_break: ctrl_break()?, stop_requested: false })
    }

    /// Waits for either event, and returns the exit status for it. This method is cancel safe.
    pub(crate) async fn cancelled(&mut self) -> Exit {
        tokio::select! {
            _ = self.ctrl_c.recv() => {}
            _ = self.ctrl_break.recv() => {}
        }
        self.stop_requested = true;
        Exit::Interrupted { group: false }
    }

    pub(in crate::supervise) fn stop_requested(&self) -> bool {
        self.stop_requested
    }
}

/// Installs the handlers, and returns a future that waits for an event.
#[cfg(feature = "top")]
pub(crate) fn termination() -> io::Result<impl Future<Output = ()>> {
    let mut signals = Signals::new()?;
    Ok(async move {
        signals.cancelled().await;
    })
}

/// Exits as a process without a handler does. The console has interrupted the others already.
pub(crate) fn exit_by_interrupt(_group: bool) {
    std::process::exit(INTERRUPTED.cast_signed());
}
