//! The program: one process group, whose number stays its own until it is reaped.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitStatus};

use leasehold::Lease;
use leasehold::sys::{BootClock, Clock, child};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, waitid};

use super::killer::Killer;
use super::terminal::Terminal;
use crate::exit::{Exit, Failure, code};

/// What became of the program.
pub(super) enum ChildEvent {
    /// It ended, and is not reaped.
    Ended {
        /// By a signal.
        struck: bool,
    },
    /// This signal stopped it.
    Stopped(Signal),
}

/// A running program.
pub(super) struct Process {
    child: Child,
    group: Pid,
}

impl Process {
    /// Starts `words` under `lease` and the killer's watch, in the foreground of `terminal` where that is lent. To be
    /// called from the main thread: the program ends with the thread that started it.
    pub(super) fn start(
        words: &[OsString],
        lease: &Lease,
        killer: &Killer,
        terminal: Option<&mut Terminal>,
    ) -> Result<Self, Failure> {
        let Some((program, arguments)) = words.split_first() else {
            return Err(Failure::new(code::USAGE, "no program was specified"));
        };
        let mut command = Command::new(program);
        command
            .args(arguments)
            .env("LEASEHOLD_NAME", lease.name().as_str())
            // systemd's for this process: the program would take it that nobody waits for its signs of life.
            .env_remove("WATCHDOG_PID");
        match lease.fencing_token() {
            // The lease has no fencing token. Do not pass on the token of an enclosing `run` either.
            0 => command.env_remove("LEASEHOLD_FENCING_TOKEN"),
            token => command.env("LEASEHOLD_FENCING_TOKEN", token.to_string()),
        };
        child::bind_to_parent(&mut command);
        // The clock first: the other order would make the deadline later than it is.
        let now = BootClock.now();
        killer
            .await_start(&mut command, now + lease.remaining())
            .map_err(|cause| Failure::system("failed to notify the killer process", cause))?;
        if let Some(terminal) = terminal {
            terminal.lend_to(&mut command);
        }
        let failed = |cause: io::Error| refused(program, &cause);
        let child = command.spawn().map_err(failed)?;
        let group = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
        let group = group.ok_or_else(|| Failure::system("invalid process id", child.id()))?;
        Ok(Self { child, group })
    }

    pub(super) fn group(&self) -> Pid {
        self.group
    }

    /// What happened since the last look. An end is seen again by every look.
    pub(super) fn change(&self) -> io::Result<Option<ChildEvent>> {
        let id = WaitId::Pid(self.group);
        let (stopped, once) = (WaitIdOptions::STOPPED, WaitIdOptions::NOHANG);
        let look = WaitIdOptions::EXITED | stopped | once | WaitIdOptions::NOWAIT;
        let Some(seen) = waitid(id.clone(), look)? else { return Ok(None) };
        if !seen.stopped() {
            return Ok(Some(ChildEvent::Ended { struck: !seen.exited() }));
        }
        // A stop must be taken, or it would be seen for ever. Where the program was killed since,
        // the kernel says that there is no such child: SIGCHLD is then on its way.
        let signal = match waitid(id, stopped | once) {
            Ok(status) => status.and_then(|status| status.stopping_signal()),
            Err(rustix::io::Errno::CHILD) => None,
            Err(error) => return Err(error.into()),
        };
        Ok(signal.and_then(Signal::from_named_raw).map(ChildEvent::Stopped))
    }

    /// Sends `signal` to the program's whole group.
    pub(super) fn send(&self, which: Signal) {
        signal(self.group, which);
    }

    /// Sends `signal` to the program alone.
    pub(super) fn send_alone(&self, which: Signal) {
        // It is not reaped, so the number is its own.
        report(rustix::process::kill_process(self.group, which), which);
    }

    /// Takes the exit status of a program that ended.
    pub(super) fn reap(mut self) -> io::Result<ExitStatus> {
        self.child.wait()
    }
}

/// Sends `which` to the whole of a program's `group`.
pub(super) fn signal(group: Pid, which: Signal) {
    report(rustix::process::kill_process_group(group, which), which);
}

fn report(sent: rustix::io::Result<()>, which: Signal) {
    match sent {
        // ESRCH: all of it has ended. macOS says EPERM for a group of zombies.
        Ok(()) | Err(rustix::io::Errno::SRCH) => {}
        Err(error) => tracing::warn!(%error, ?which, "failed to signal the program"),
    }
}

/// The exit that passes `status` on.
pub(super) fn passed_on(status: ExitStatus) -> Exit {
    match (status.code(), status.signal()) {
        (Some(code), _) => Exit::Code(u8::try_from(code & 0xff).unwrap_or(u8::MAX)),
        (None, Some(signal)) => Exit::signal(signal),
        (None, None) => Exit::Code(code::SYSTEM),
    }
}

/// Why `program` did not start, with the codes of POSIX shells.
fn refused(program: &OsString, cause: &io::Error) -> Failure {
    let code = match cause.kind() {
        io::ErrorKind::NotFound => code::NOT_FOUND,
        io::ErrorKind::OutOfMemory | io::ErrorKind::WouldBlock => code::SYSTEM,
        _ => code::CANNOT_EXECUTE,
    };
    Failure::new(code, format!("failed to run {program:?}: {cause}"))
}
