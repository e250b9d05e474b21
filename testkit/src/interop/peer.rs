//! Controls a peer process through the line protocol in `testkit/peers/README.md`.

use std::process::Command;
use std::time::Duration;

use leasehold_process::bind_to_parent;

use super::Library;
use super::locate::locate;
use crate::Process;

/// The arguments of a peer's `acquire` command.
#[derive(Clone, Copy, Debug)]
pub struct AcquireArgs<'n> {
    /// The lock name, without the library's prefix. It must not contain spaces.
    pub name: &'n str,
    /// The lock's ttl. Zero means that it never expires.
    pub ttl: Duration,
    /// How long to wait for the lock. Zero means a single attempt.
    pub wait: Duration,
    /// Whether the library renews the lock automatically.
    pub renewed: bool,
}

/// The result of a peer's `acquire` command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AcquireOutcome {
    /// The peer holds the lock.
    Held,
    /// Another client held the lock until the wait expired.
    Busy,
    /// The library failed with this error.
    Failed(String),
}

/// The result of a peer's `release` or `extend` command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReleaseOutcome {
    /// The peer held the lock, and released or extended it.
    Done,
    /// The peer no longer held the lock.
    NotHeld,
    /// The library does not report the result.
    Unknown,
    /// The library failed with this error.
    Failed(String),
}

/// A running peer, which holds at most one lock.
///
/// The process is killed when this value is dropped, or when the thread that started it exits.
#[derive(Debug)]
pub struct Peer {
    library: &'static Library,
    process: Process,
    response_pending: bool,
    held: bool,
}

impl<'n> AcquireArgs<'n> {
    /// Creates the arguments for a single attempt, without automatic renewal.
    #[must_use]
    pub fn new(name: &'n str, ttl: Duration) -> Self {
        Self { name, ttl, wait: Duration::ZERO, renewed: false }
    }

    /// Sets how long to wait for the lock.
    #[must_use]
    pub fn wait(self, wait: Duration) -> Self {
        Self { wait, ..self }
    }

    /// Turns on the library's automatic renewal.
    #[must_use]
    pub fn renewed(self) -> Self {
        Self { renewed: true, ..self }
    }
}

impl Peer {
    pub(super) fn start(library: &'static Library, url: &str) -> Result<Self, String> {
        let mut command = Command::new(locate(library.language)?);
        command.args([library.name, url]);
        bind_to_parent(&mut command);
        let process = Process::start(&mut command);
        let version = process.wait_for("ready ");
        assert_eq!(version, library.version, "unexpected version of {}", library.name);
        Ok(Self { library, process, response_pending: false, held: false })
    }

    /// Returns the library that the peer runs.
    #[must_use]
    pub fn library(&self) -> &'static Library {
        self.library
    }

    /// Acquires a lock, and blocks until the peer responds.
    pub fn acquire(&mut self, args: AcquireArgs<'_>) -> AcquireOutcome {
        self.start_acquire(args);
        self.finish_acquire()
    }

    /// Sends an `acquire` command without blocking. [`Peer::finish_acquire`] reads the response.
    ///
    /// # Panics
    /// If the peer already holds a lock, because some libraries would reenter and others deadlock.
    pub fn start_acquire(&mut self, args: AcquireArgs<'_>) {
        assert!(!self.held, "{} already holds a lock", self.library.name);
        let (ttl, wait) = (args.ttl.as_millis(), args.wait.as_millis());
        let renewed = if args.renewed { " renewed" } else { "" };
        self.send(&format!("acquire {} {ttl} {wait}{renewed}", args.name));
    }

    /// Waits for the response to [`Peer::start_acquire`].
    ///
    /// # Panics
    /// If no command is pending, or if the peer exits or sends an invalid response.
    pub fn finish_acquire(&mut self) -> AcquireOutcome {
        let response = self.receive();
        let outcome = match response.as_str() {
            "held" => AcquireOutcome::Held,
            "busy" => AcquireOutcome::Busy,
            other => AcquireOutcome::Failed(self.parse_error(other)),
        };
        self.held = outcome == AcquireOutcome::Held;
        outcome
    }

    /// Releases the lock.
    ///
    /// # Panics
    /// If the peer exits or sends an invalid response.
    pub fn release(&mut self) -> ReleaseOutcome {
        self.send("release");
        let outcome = self.receive_outcome("released");
        self.held = false;
        outcome
    }

    /// Extends the lock so that it expires `ttl` from now.
    ///
    /// # Panics
    /// If the peer exits or sends an invalid response.
    pub fn extend(&mut self, ttl: Duration) -> ReleaseOutcome {
        self.send(&format!("extend {}", ttl.as_millis()));
        self.receive_outcome("extended")
    }

    /// Kills the process without releasing its lock.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Pauses the process with SIGSTOP.
    pub fn pause(&self) {
        self.process.pause();
    }

    /// Resumes a paused process.
    pub fn resume(&self) {
        self.process.resume();
    }

    fn send(&mut self, line: &str) {
        assert!(!self.response_pending, "{} already has a pending command", self.library.name);
        self.response_pending = true;
        self.process.send_line(line);
    }

    fn receive(&mut self) -> String {
        assert!(self.response_pending, "{} has no pending command", self.library.name);
        self.response_pending = false;
        self.process.wait_for("")
    }

    fn receive_outcome(&mut self, success: &str) -> ReleaseOutcome {
        match self.receive().as_str() {
            "not-held" => ReleaseOutcome::NotHeld,
            "unknown" => ReleaseOutcome::Unknown,
            response if response == success => ReleaseOutcome::Done,
            other => ReleaseOutcome::Failed(self.parse_error(other)),
        }
    }

    fn parse_error(&self, response: &str) -> String {
        let Some(error) = response.strip_prefix("error ") else {
            panic!("invalid response from {}: {response:?}", self.library.name);
        };
        error.to_owned()
    }
}
