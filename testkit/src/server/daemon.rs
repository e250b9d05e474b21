//! A server process whose log is captured, so that callers can wait for its readiness message.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

/// A server that is not ready after this long is considered hung.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);

/// Polls for a state of a server that its log does not announce.
///
/// # Panics
/// If that takes longer than a server may take to start.
#[allow(clippy::disallowed_methods, reason = "real servers run in real time")]
pub(super) fn poll_until(what: &str, mut condition: impl FnMut() -> bool) {
    let start = std::time::Instant::now();
    while !condition() {
        assert!(start.elapsed() < STARTUP_TIMEOUT, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// A running server. It is terminated on drop, or by the kernel if this process dies.
#[derive(Debug)]
pub(super) struct Daemon {
    child: Child,
    exit_signal: Signal,
    log: Arc<Log>,
}

#[derive(Debug, Default)]
struct Log {
    state: Mutex<(Vec<String>, bool)>,
    changed: Condvar,
}

impl Daemon {
    /// Starts `command`, and captures its stdout and stderr as the log.
    pub(super) fn start(command: Command) -> std::io::Result<Self> {
        Self::start_with(command, Signal::KILL)
    }

    /// Like [`Self::start`], but terminates the server with `exit_signal` instead of SIGKILL. The
    /// signal must make it exit immediately.
    pub(super) fn start_with(mut command: Command, exit_signal: Signal) -> std::io::Result<Self> {
        let (output, writer) = std::io::pipe()?;
        command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
        let child = super::spawner::spawn(command)?;
        let log = Arc::<Log>::default();
        let shared = Arc::clone(&log);
        leasehold::raw::sys::thread("server-log", move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                shared.update(|(lines, _)| lines.push(line));
            }
            shared.update(|(_, eof)| *eof = true);
        })?;
        Ok(Self { child, exit_signal, log })
    }

    /// Waits for a log line that contains `pattern`.
    ///
    /// # Errors
    /// Returns the log if the server exits or hangs first.
    pub(super) fn wait_for(&self, pattern: &str) -> Result<(), String> {
        let state = self.log.state.lock().unwrap_or_else(PoisonError::into_inner);
        let keep_waiting = |(lines, eof): &mut (Vec<String>, bool)| {
            !*eof && !lines.iter().any(|line| line.contains(pattern))
        };
        let waited = self.log.changed.wait_timeout_while(state, STARTUP_TIMEOUT, keep_waiting);
        let (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let (lines, _) = &*state;
        if lines.iter().any(|line| line.contains(pattern)) { Ok(()) } else { Err(lines.join("\n")) }
    }

    /// Returns the log so far.
    pub(super) fn log(&self) -> String {
        self.log.state.lock().unwrap_or_else(PoisonError::into_inner).0.join("\n")
    }

    pub(super) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGSTOP, and waits until all of the server's threads have stopped.
    pub(super) fn pause(&self) {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, Signal::STOP).expect("signal the server");
        let (_, status) = waitpid(Some(pid), WaitOptions::UNTRACED)
            .expect("wait for the server")
            .expect("the server changed state");
        assert!(status.stopped(), "the server exited instead of stopping:\n{}", self.log());
    }

    /// Sends SIGCONT.
    pub(super) fn resume(&self) {
        kill_process(Pid::from_child(&self.child), Signal::CONT).expect("signal the server");
    }
}

impl Log {
    fn update(&self, update: impl FnOnce(&mut (Vec<String>, bool))) {
        update(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner));
        self.changed.notify_all();
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // A stopped process needs SIGCONT to handle any signal except SIGKILL. Reaping the process
        // guarantees that its port is free.
        let pid = Pid::from_child(&self.child);
        let _ = kill_process(pid, self.exit_signal);
        if self.exit_signal != Signal::KILL {
            let _ = kill_process(pid, Signal::CONT);
        }
        let _ = self.child.wait();
    }
}
