//! Child processes that a test can control, signal and read output from.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

/// A child that prints nothing for this long is considered hung.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(120);

/// A running child process. Dropping it kills and reaps the process.
#[derive(Debug)]
pub struct Process {
    child: Child,
    stdin: Option<ChildStdin>,
    output: Arc<Output>,
    label: String,
}

#[derive(Debug, Default)]
struct Output {
    state: Mutex<Lines>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Lines {
    lines: Vec<String>,
    /// The number of lines that `wait_for` has consumed.
    consumed: usize,
    eof: bool,
}

impl Process {
    /// Starts `command` with piped stdin and stdout. It inherits stderr.
    ///
    /// # Panics
    /// If the command cannot be started.
    #[must_use]
    #[allow(clippy::disallowed_methods, reason = "a thread reads the child's stdout")]
    pub fn start(command: &mut Command) -> Self {
        let label = format!("{command:?}");
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("{label} failed to start: {error}"));
        let output = Arc::<Output>::default();
        let reader = BufReader::new(child.stdout.take().expect("stdout is piped"));
        let shared = Arc::clone(&output);
        std::thread::spawn(move || {
            for line in reader.lines().map_while(Result::ok) {
                shared.update(|lines| lines.lines.push(line));
            }
            shared.update(|lines| lines.eof = true);
        });
        let stdin = child.stdin.take();
        Self { child, stdin, output, label }
    }

    /// Returns the process ID.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Waits for the next line that starts with `prefix`, and returns the rest of that line.
    ///
    /// # Panics
    /// If the child exits or hangs first.
    pub fn wait_for(&self, prefix: &str) -> String {
        let output = &self.output;
        let mut state = output.state.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            while let Some(line) = state.lines.get(state.consumed) {
                let found = line.strip_prefix(prefix).map(|rest| rest.trim().to_owned());
                state.consumed += 1;
                if let Some(rest) = found {
                    return rest;
                }
            }
            let all = &state.lines;
            assert!(
                !state.eof,
                "{} exited without printing {prefix:?}; output: {all:?}",
                self.label
            );
            let (next, waited) = output
                .changed
                .wait_timeout(state, OUTPUT_TIMEOUT)
                .unwrap_or_else(PoisonError::into_inner);
            state = next;
            assert!(!waited.timed_out(), "{} did not print {prefix:?} in time", self.label);
        }
    }

    /// Returns all lines printed so far.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        self.output.state.lock().unwrap_or_else(PoisonError::into_inner).lines.clone()
    }

    /// Writes a line to the child's stdin.
    ///
    /// # Panics
    /// If the child has exited.
    pub fn send_line(&mut self, line: &str) {
        let stdin = self.stdin.as_mut().expect("stdin is open");
        if let Err(error) = writeln!(stdin, "{line}").and_then(|()| stdin.flush()) {
            panic!("cannot write to {}: {error}; status: {:?}", self.label, self.child.try_wait());
        }
    }

    /// Kills the child (SIGKILL) and waits for it to exit.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Sends a signal to the child.
    ///
    /// # Panics
    /// If the child has exited.
    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).expect("signal the child");
    }

    /// Sends SIGSTOP, and waits until all of the child's threads have stopped.
    ///
    /// # Panics
    /// If the child has exited.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        let (_, status) = waitpid(Some(self.pid()), WaitOptions::UNTRACED)
            .expect("wait for the child")
            .expect("the child changed state");
        assert!(status.stopped(), "{} exited instead of stopping", self.label);
    }

    /// Sends SIGCONT.
    ///
    /// # Panics
    /// If the child has exited.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Closes the child's stdin, and waits until it has exited and all its output has been read.
    ///
    /// # Panics
    /// If waiting fails or times out.
    pub fn finish(&mut self) -> ExitStatus {
        self.stdin = None;
        let status = self.child.wait().unwrap_or_else(|error| panic!("{}: {error}", self.label));
        // The reader thread may not have read the last lines yet.
        let state = self.output.state.lock().unwrap_or_else(PoisonError::into_inner);
        let (_state, waited) = self
            .output
            .changed
            .wait_timeout_while(state, OUTPUT_TIMEOUT, |lines| !lines.eof)
            .unwrap_or_else(PoisonError::into_inner);
        assert!(!waited.timed_out(), "a descendant of {} keeps its stdout open", self.label);
        status
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }
}

impl Output {
    fn update(&self, update: impl FnOnce(&mut Lines)) {
        update(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner));
        self.changed.notify_all();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // SIGKILL also terminates a stopped process.
        self.kill();
    }
}
