//! Terminal job control. The supervisor delegates the terminal by making the program's group the
//! foreground group, and reclaims it afterwards. Otherwise, a program that reads from the terminal
//! would be stopped forever.
//!
//! In a pipeline (stdin or stdout is not a terminal), the other commands share the supervisor's
//! group and would lose the terminal. Delegation is therefore deferred until the program is stopped
//! for accessing the terminal. The terminal is never reclaimed from an unrelated live group.

use std::fs::File;
use std::io::IsTerminal;
use std::os::fd::OwnedFd;
use std::process::Command;

use leasehold_process as child;
use rustix::process::{Pid, getpgrp, getpid, getsid};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr};

pub(super) struct Terminal {
    file: File,
    /// Whether to delegate the terminal before the program tries to access it.
    eager: bool,
    delegated: bool,
    /// The terminal modes at the time of delegation.
    modes: Option<Termios>,
}

impl Terminal {
    /// Opens the controlling terminal, if there is one.
    pub(super) fn open() -> Option<Self> {
        let file = File::options().read(true).write(true).open("/dev/tty").ok()?;
        let eager = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
        Some(Self { file, eager, delegated: false, modes: None })
    }

    /// Returns whether the supervisor's group is in the foreground.
    pub(super) fn is_foreground(&self) -> bool {
        tcgetpgrp(&self.file).is_ok_and(|group| group == getpgrp())
    }

    /// Returns whether the terminal is delegated to the program.
    pub(super) fn delegated(&self) -> bool {
        self.delegated
    }

    /// Returns whether a shell could resume this process after a stop. A session leader has no such
    /// shell.
    pub(super) fn has_parent_shell(&self) -> bool {
        getsid(None).is_ok_and(|leader| leader != getpid())
    }

    /// Blocks until this job is in the foreground. While the job is in the background, the kernel
    /// stops it. Returns `false` if there is no shell to bring it to the foreground.
    pub(super) fn await_foreground(&self) -> bool {
        child::ask_for_terminal(&self.file)
    }

    /// Makes `command` start in the foreground, if the supervisor is in the foreground and not in a
    /// pipeline.
    pub(super) fn delegate_on_spawn(&mut self, command: &mut Command) {
        if !self.eager || !self.is_foreground() {
            return;
        }
        let Ok(copy) = self.file.try_clone() else { return };
        child::start_in_foreground(command, OwnedFd::from(copy));
        self.modes = tcgetattr(&self.file).ok();
        self.delegated = true;
    }

    /// Delegates the terminal to the running `group`, if the supervisor is in the foreground. In a
    /// pipeline, this happens only once the program has `requested` the terminal.
    pub(super) fn delegate(&mut self, group: Pid, requested: bool) {
        self.eager |= requested;
        if !self.eager || !self.is_foreground() {
            return;
        }
        self.modes = tcgetattr(&self.file).ok();
        self.delegated = child::set_foreground(&self.file, group).is_ok();
    }

    /// Returns whether `group` is in the foreground.
    pub(super) fn is_foreground_group(&self, group: Pid) -> bool {
        tcgetpgrp(&self.file).is_ok_and(|current| current == group)
    }

    /// Reclaims the terminal from the program's group, or from a group that has exited.
    pub(super) fn reclaim(&mut self, group: Option<Pid>) {
        if !std::mem::take(&mut self.delegated) {
            return;
        }
        let Ok(current) = tcgetpgrp(&self.file) else { return };
        let has_exited =
            || rustix::process::test_kill_process_group(current) == Err(rustix::io::Errno::SRCH);
        if Some(current) == group || has_exited() {
            // This fails only if the terminal has been closed.
            let _ = child::set_foreground(&self.file, getpgrp());
        }
    }

    /// Restores the saved terminal modes, because a program that was killed could not do so.
    pub(super) fn restore_modes(&self) {
        if let Some(modes) = &self.modes
            && self.is_foreground()
        {
            let _ = tcsetattr(&self.file, OptionalActions::Drain, modes);
        }
    }
}
