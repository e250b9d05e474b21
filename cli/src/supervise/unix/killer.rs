//! A helper process that kills the program if the supervisor cannot, because the supervisor was
//! killed with SIGKILL, or is stopped or starved of CPU at the lease deadline.
//!
//! The kernel's parent-death signal is not enough: it does not reach the program's children, and it
//! is not sent if the supervisor is only stopped. The killer reads deadlines from a pipe. It kills
//! the program's process group when the latest deadline passes, or when the pipe closes because the
//! supervisor has died.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdin, Command, ExitCode, Stdio};
use std::time::Duration;

use leasehold::raw::{BootClock, BootTime, Clock};
use leasehold_process as child;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, Signal};

use crate::exit::{Failure, code};

/// The internal argument that starts this executable as the killer. It is not a subcommand.
pub(crate) const KILLER_ARG: &str = "__killer";

/// Signals that may be sent to a whole service, session or job. The killer ignores them, because it
/// is needed whether or not the supervisor survives them.
const IGNORED_SIGNALS: [Signal; 12] = [
    Signal::HUP,
    Signal::INT,
    Signal::QUIT,
    Signal::ABORT,
    Signal::USR1,
    Signal::USR2,
    Signal::PIPE,
    Signal::ALARM,
    Signal::TERM,
    Signal::TSTP,
    Signal::TTIN,
    Signal::TTOU,
];

/// The longest poll(2) timeout. It is short because poll's clock stops during system suspend.
const MAX_SLEEP: Duration = Duration::from_secs(1);

/// The length of a message: a process group id and a deadline in boot time, eight bytes each.
/// Writes are atomic because this is less than PIPE_BUF.
const MESSAGE_LEN: usize = 16;

/// The supervisor's handle to the killer process.
pub(super) struct Killer {
    child: Child,
    pipe: Option<ChildStdin>,
}

impl Killer {
    /// Starts the killer process, with no process group to watch yet.
    pub(super) fn start() -> Result<Self, Failure> {
        let start_error =
            |cause: io::Error| Failure::system("failed to start the killer process", cause);
        let mut command = Command::new(executable_path().map_err(start_error)?);
        child::start_ignoring(&mut command, &IGNORED_SIGNALS);
        let mut child = command
            .arg0("leasehold")
            .arg(KILLER_ARG)
            .env_clear()
            .current_dir("/")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // A separate group does not receive the terminal's Ctrl-C and Ctrl-Z.
            .process_group(0)
            .spawn()
            .map_err(start_error)?;
        let pipe = child.stdin.take();
        if let Some(pipe) = &pipe {
            // Writes must not block the supervisor if the killer is stopped.
            rustix::io::ioctl_fionbio(pipe, true).map_err(|cause| start_error(cause.into()))?;
        }
        Ok(Self { child, pipe })
    }

    /// Returns the killer's pid, or `None` if it has exited.
    pub(super) fn pid_if_running(&mut self) -> Option<Pid> {
        let is_running = matches!(self.child.try_wait(), Ok(None));
        i32::try_from(self.child.id()).ok().and_then(Pid::from_raw).filter(|_| is_running)
    }

    /// Makes the child of `command` register itself and `deadline` with the killer before exec.
    pub(super) fn register_on_spawn(
        &self,
        command: &mut Command,
        deadline: BootTime,
    ) -> io::Result<()> {
        if let Some(pipe) = &self.pipe {
            let pipe = pipe.as_fd().try_clone_to_owned()?;
            child::announce(command, pipe, deadline.as_nanos().to_le_bytes());
        }
        Ok(())
    }

    /// Instructs the killer to kill `group` at `deadline`, replacing any earlier deadline.
    pub(super) fn watch(&mut self, group: Pid, deadline: BootTime) {
        let Some(pipe) = &mut self.pipe else { return };
        let group = u64::from(group.as_raw_pid().unsigned_abs());
        let mut message = [0; MESSAGE_LEN];
        message[..8].copy_from_slice(&group.to_le_bytes());
        message[8..].copy_from_slice(&deadline.as_nanos().to_le_bytes());
        match pipe.write(&message) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => {
                tracing::warn!(%error, "the killer process exited; the program continues without it");
                self.pipe = None;
            }
        }
    }

    /// Terminates the killer. It sends no signals after this returns, so the group id can safely be
    /// reused.
    pub(super) fn stop(mut self) {
        // Kill it before the pipe closes, because EOF would make it kill the group. Both calls fail
        // only if it has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the path of the running executable. On Linux, the path remains valid even if an upgrade
/// has replaced the file.
fn executable_path() -> io::Result<std::path::PathBuf> {
    if cfg!(target_os = "linux") { Ok("/proc/self/exe".into()) } else { std::env::current_exe() }
}

/// The entry point of the killer process.
pub(crate) fn main() -> ExitCode {
    let stdin = rustix::stdio::stdin();
    let mut watched: Option<(Pid, BootTime)> = None;
    loop {
        let remaining = watched
            .map_or(MAX_SLEEP, |(_, deadline)| deadline.since(BootClock.now()).min(MAX_SLEEP));
        let timeout = Timespec {
            tv_sec: i64::try_from(remaining.as_secs()).unwrap_or(0),
            tv_nsec: i64::from(remaining.subsec_nanos()),
        };
        let mut fds = [PollFd::new(&stdin, PollFlags::IN)];
        // Read first, because a newer deadline may be in the pipe when the old one passes.
        if poll(&mut fds, Some(&timeout)).is_ok_and(|ready| ready > 0) {
            let mut message = [0; MESSAGE_LEN];
            match rustix::io::read(stdin, &mut message) {
                Ok(MESSAGE_LEN) => match parse(&message) {
                    Some(next) => watched = Some(next),
                    None => return ExitCode::from(code::USAGE),
                },
                Err(rustix::io::Errno::INTR | rustix::io::Errno::AGAIN) => {}
                // EOF or a read error: the supervisor exited without stopping the killer.
                _ => {
                    kill(watched);
                    return ExitCode::SUCCESS;
                }
            }
        } else if let Some((_, deadline)) = watched
            && BootClock.now() >= deadline
        {
            kill(watched.take());
        }
    }
}

fn parse(message: &[u8; MESSAGE_LEN]) -> Option<(Pid, BootTime)> {
    let read_u64 =
        |offset: usize| message[offset..offset + 8].try_into().ok().map(u64::from_le_bytes);
    let group = i32::try_from(read_u64(0)?).ok().filter(|group| *group > 1)?;
    Some((Pid::from_raw(group)?, BootTime::from_nanos(read_u64(8)?)))
}

fn kill(watched: Option<(Pid, BootTime)>) {
    if let Some((group, _)) = watched {
        // Errors are ignored: the group has already exited, or cannot be signalled.
        let _ = rustix::process::kill_process_group(group, Signal::KILL);
    }
}
