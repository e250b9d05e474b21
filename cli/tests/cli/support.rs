//! Test helpers: a temporary store, and child processes with a timeout.
//!
//! Tests wait for a process's output or exit, never for a fixed time. A process that runs longer
//! than [`TIMEOUT`] is killed, so that the test fails instead of hanging.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

use leasehold::Client;
use leasehold_process::ignores;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};

/// Much longer than any test takes on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Keeps a script running until a trap exits. `read` cannot do that: if the signal arrives just
/// before it blocks, the shell runs the trap only after the next line of input.
pub(crate) const AWAIT_TRAP: &str = "while :; do sleep 0.02; done";

/// A temporary directory and a store for one test.
pub(crate) struct Fixture {
    dir: TempDir,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        reset_ignored_signals();
        Self { dir: tempfile::Builder::new().prefix("leasehold-cli-").tempdir().unwrap() }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn url(&self) -> String {
        format!("sqlite://{}", self.path("locks.db").display())
    }

    /// Returns a library client for this fixture's store.
    pub(crate) fn client(&self) -> Client {
        leasehold::connect(&self.url()).unwrap()
    }

    /// Builds a `leasehold` command for this store. The command gets its own process group, so that
    /// it does not take over the developer's terminal.
    pub(crate) fn command<A: AsRef<OsStr>>(
        &self,
        arguments: impl IntoIterator<Item = A>,
    ) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold"));
        command.args(arguments).process_group(0);
        self.configure(&mut command);
        command
    }

    /// Sets the test environment variables on `command`, and pipes its standard streams.
    pub(crate) fn configure(&self, command: &mut Command) {
        command
            .env("LEASEHOLD_URL", self.url())
            .env("LEASEHOLD", env!("CARGO_BIN_EXE_leasehold"))
            .env("HERE", self.dir.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
    }

    /// Starts `leasehold` with `arguments`.
    pub(crate) fn start<A: AsRef<OsStr>>(
        &self,
        arguments: impl IntoIterator<Item = A>,
    ) -> TestProcess {
        TestProcess::start(self.command(arguments))
    }

    /// Starts `script` under lock `name`, with `options` for `run`.
    pub(crate) fn start_locked(&self, name: &str, options: &[&str], script: &str) -> TestProcess {
        let tail = ["--", "sh", "-c", script];
        self.start(["run", name].iter().chain(options).chain(&tail))
    }

    /// Runs `leasehold` to completion with an empty stdin.
    pub(crate) fn run<A: AsRef<OsStr>>(
        &self,
        arguments: impl IntoIterator<Item = A>,
    ) -> ProcessOutput {
        self.start(arguments).finish()
    }

    /// Returns the output of `show --json` for lock `name`.
    pub(crate) fn show(&self, name: &str) -> serde_json::Value {
        let output = self.run(["show", name, "--json"]);
        assert_eq!(output.code(), Some(0), "{output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Returns whether lock `name` can be acquired without waiting.
    pub(crate) fn is_free(&self, name: &str) -> bool {
        let output = self.run(["run", name, "--wait", "0", "--", "true"]);
        match output.code() {
            Some(0) => true,
            Some(75) => false,
            _ => panic!("{output:?}"),
        }
    }

    /// Polls until lock `name` has `count` waiters. The store sends no notification for this.
    pub(crate) fn wait_for_waiters(&self, name: &str, count: u64) {
        let client = self.client();
        for _ in 0..TIMEOUT.as_millis() / 10 {
            let info = leasehold::block_on(client.inspect(name)).unwrap();
            if info.waiter_count == count {
                return;
            }
            pause(Duration::from_millis(10));
        }
        panic!("timed out waiting for lock {name:?} to have {count} waiters");
    }
}

/// Prevents child processes from inheriting signals that are ignored under `nohup` or a script's
/// `&`. An unused handler has the same effect in this process, but is not inherited.
fn reset_ignored_signals() {
    for ignored in
        [Signal::HUP, Signal::INT, Signal::QUIT].into_iter().filter(|signal| ignores(*signal))
    {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
        let _guard = runtime.enter();
        drop(signal(SignalKind::from_raw(ignored.as_raw())).unwrap());
    }
}

#[allow(clippy::disallowed_methods, reason = "the interval of a bounded poll")]
pub(crate) fn pause(duration: Duration) {
    std::thread::sleep(duration);
}

/// A running child process with piped standard streams.
pub(crate) struct TestProcess {
    child: Child,
    pub(crate) stdin: Option<ChildStdin>,
    stdout: BufReader<ChildStdout>,
    stderr: ChildStderr,
    /// Dropping this cancels the timeout.
    _timeout: Sender<()>,
}

impl TestProcess {
    pub(crate) fn start(mut command: Command) -> Self {
        let mut child = command.spawn().unwrap();
        let (stdin, stdout, stderr) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let pid = pid_of(&child);
        // The killer process then terminates the supervised program.
        let timeout = start_timeout(move || kill_process(pid, Signal::KILL).unwrap_or_default());
        Self {
            child,
            stdin,
            stdout: BufReader::new(stdout.unwrap()),
            stderr: stderr.unwrap(),
            _timeout: timeout,
        }
    }

    pub(crate) fn pid(&self) -> Pid {
        pid_of(&self.child)
    }

    /// Reads the next line of stdout. Returns an empty string at EOF.
    pub(crate) fn read_line(&mut self) -> String {
        let mut line = String::new();
        self.stdout.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    /// Writes a line to the process's stdin.
    pub(crate) fn write_line(&mut self, line: &str) {
        writeln!(self.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    pub(crate) fn send(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    /// Closes stdin, then waits for the process and for every process that shares its stdout.
    pub(crate) fn finish(mut self) -> ProcessOutput {
        drop(self.stdin.take());
        let (mut stdout, mut stderr) = (Vec::new(), String::new());
        self.stdout.read_to_end(&mut stdout).unwrap();
        self.stderr.read_to_string(&mut stderr).unwrap();
        ProcessOutput { status: self.child.wait().unwrap(), stdout, stderr }
    }
}

impl Drop for TestProcess {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}

/// Calls `on_timeout` unless the returned guard is dropped within [`TIMEOUT`].
#[allow(clippy::disallowed_methods, reason = "the test timeout needs its own thread")]
pub(crate) fn start_timeout(on_timeout: impl FnOnce() + Send + 'static) -> Sender<()> {
    let (guard, receiver) = channel();
    std::thread::spawn(move || {
        if receiver.recv_timeout(TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            on_timeout();
        }
    });
    guard
}

pub(crate) fn pid_of(child: &Child) -> Pid {
    Pid::from_raw(i32::try_from(child.id()).unwrap()).unwrap()
}

/// The exit status and output of a finished process.
#[derive(Debug)]
pub(crate) struct ProcessOutput {
    pub(crate) status: ExitStatus,
    pub(crate) stdout: Vec<u8>,
    pub(crate) stderr: String,
}

impl ProcessOutput {
    /// Returns the exit code, or `None` if a signal terminated the process.
    pub(crate) fn code(&self) -> Option<i32> {
        self.status.code()
    }

    pub(crate) fn signal(&self) -> Option<i32> {
        self.status.signal()
    }

    pub(crate) fn stdout_text(&self) -> &str {
        std::str::from_utf8(&self.stdout).unwrap().trim_end()
    }
}

/// A named pipe. Its reader sees EOF once every writer has closed it or exited.
pub(crate) struct Fifo(PathBuf);

impl Fifo {
    pub(crate) fn new(path: PathBuf) -> Self {
        let status = Command::new("mkfifo").arg(&path).status().unwrap();
        assert!(status.success());
        Self(path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Opens the pipe for reading. Blocks until there is a writer.
    pub(crate) fn reader(&self) -> BufReader<std::fs::File> {
        BufReader::new(std::fs::File::open(&self.0).unwrap())
    }
}
