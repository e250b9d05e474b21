//! The supervised program. It runs in its own process group, whose id cannot be reused until the
//! program is reaped.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitStatus};

use leasehold::Lease;
use leasehold::raw::{BootClock, Clock};
use leasehold::recipes::Tick;
use leasehold_process as child;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, waitid};

use super::killer::Killer;
use super::terminal::Terminal;
use crate::exit::{Exit, Failure, code};
use crate::supervise::program::{set_environment, spawn_failure, split_command};

/// A change in the program's state.
pub(super) enum ChildEvent {
    /// The program exited and has not been reaped.
    Exited {
        /// Whether a signal terminated it.
        signaled: bool,
    },
    /// The program was stopped by this signal.
    Stopped(Signal),
}

pub(super) struct Process {
    child: Child,
    group: Pid,
}

impl Process {
    /// Starts `argv` under `lease` and registers it with `killer`. If `terminal` can be delegated,
    /// the program starts in the foreground.
    ///
    /// Call this from the main thread, because the program is killed when the spawning thread
    /// exits.
    pub(super) fn start(
        argv: &[OsString],
        lease: &Lease,
        tick: Option<&Tick>,
        killer: &Killer,
        terminal: Option<&mut Terminal>,
    ) -> Result<Self, Failure> {
        let (program, arguments) = split_command(argv)?;
        let mut command = Command::new(program);
        // systemd sets this to the supervisor's pid. If the program inherited it, the program would
        // assume that it need not send watchdog keep-alives.
        command.args(arguments).env_remove("WATCHDOG_PID");
        set_environment(&mut command, lease, tick);
        child::bind_to_parent(&mut command);
        // Read the clock before the remaining time. The opposite order would overestimate the
        // deadline.
        let now = BootClock.now();
        killer
            .register_on_spawn(&mut command, now + lease.remaining())
            .map_err(|cause| Failure::system("failed to notify the killer process", cause))?;
        if let Some(terminal) = terminal {
            terminal.delegate_on_spawn(&mut command);
        }
        let child = command.spawn().map_err(|cause| match cause.kind() {
            io::ErrorKind::BrokenPipe => Failure::system("the killer process exited", cause),
            _ => spawn_failure(program, &cause),
        })?;
        let group = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
        let group = group.ok_or_else(|| Failure::system("invalid process id", child.id()))?;
        Ok(Self { child, group })
    }

    pub(super) fn group(&self) -> Pid {
        self.group
    }

    /// Returns the program's state change, if any. A stop is reported once, and an exit on every
    /// call.
    pub(super) fn poll_event(&self) -> io::Result<Option<ChildEvent>> {
        let id = WaitId::Pid(self.group);
        let stopped = WaitIdOptions::STOPPED;
        let no_hang = WaitIdOptions::NOHANG;
        let peek_options = WaitIdOptions::EXITED | stopped | no_hang | WaitIdOptions::NOWAIT;
        let Some(status) = waitid(id.clone(), peek_options)? else { return Ok(None) };
        if !status.stopped() {
            return Ok(Some(ChildEvent::Exited { signaled: !status.exited() }));
        }
        // Consume the stop event, so that it is not reported again. If the program has been killed
        // in the meantime, waitid returns ECHILD and SIGCHLD follows.
        let signal = match waitid(id, stopped | no_hang) {
            Ok(status) => status.and_then(|status| status.stopping_signal()),
            Err(rustix::io::Errno::CHILD) => None,
            Err(error) => return Err(error.into()),
        };
        Ok(signal.and_then(Signal::from_named_raw).map(ChildEvent::Stopped))
    }

    /// Sends `signal` to the program's whole group.
    pub(super) fn send_to_group(&self, signal: Signal) {
        signal_group(self.group, signal);
    }

    /// Sends `signal` to the program only, not to its children.
    pub(super) fn send_to_process(&self, signal: Signal) {
        // The program has not been reaped, so its pid cannot have been reused.
        log_signal_error(rustix::process::kill_process(self.group, signal), signal);
    }

    /// Reaps the exited program and returns its status.
    pub(super) fn reap(mut self) -> io::Result<ExitStatus> {
        self.child.wait()
    }
}

/// Sends `signal` to every process in `group`.
pub(super) fn signal_group(group: Pid, signal: Signal) {
    log_signal_error(rustix::process::kill_process_group(group, signal), signal);
}

fn log_signal_error(result: rustix::io::Result<()>, signal: Signal) {
    match result {
        // ESRCH means that every process has exited. macOS returns EPERM for a group of zombies.
        Ok(()) | Err(rustix::io::Errno::SRCH) => {}
        Err(error) => tracing::warn!(%error, which = ?signal, "failed to signal the program"),
    }
}

/// Converts the program's exit status to the exit status of `leasehold`.
pub(super) fn exit_from_status(status: ExitStatus) -> Exit {
    match (status.code(), status.signal()) {
        (Some(code), _) => Exit::Code(u8::try_from(code & 0xff).unwrap_or(u8::MAX)),
        (None, Some(signal)) => Exit::signal(signal),
        (None, None) => Exit::Code(code::OS_ERROR),
    }
}
