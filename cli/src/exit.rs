//! Exit codes and error reporting.
//!
//! The codes follow sysexits.h and POSIX shells, so that a script can distinguish a lock that is
//! held (75, try again) from a program that failed.

use std::process::ExitCode;

use leasehold::ErrorKind;

/// The exit codes of `leasehold` itself, as opposed to those of the supervised program.
pub(crate) mod code {
    /// EX_USAGE: invalid usage or input.
    pub(crate) const USAGE: u8 = 64;
    /// EX_UNAVAILABLE: the store did not respond.
    pub(crate) const UNAVAILABLE: u8 = 69;
    /// EX_SOFTWARE: the lease was lost.
    pub(crate) const LOST: u8 = 70;
    /// EX_OSERR: an operating system error or an internal error.
    pub(crate) const OS_ERROR: u8 = 71;
    /// EX_IOERR: the store is unusable, or output could not be written.
    pub(crate) const IO_ERROR: u8 = 74;
    /// EX_TEMPFAIL: the wait timed out, or the queue is full.
    pub(crate) const TEMPORARY_FAILURE: u8 = 75;
    /// The program cannot be executed.
    pub(crate) const CANNOT_EXECUTE: u8 = 126;
    /// The program was not found.
    pub(crate) const NOT_FOUND: u8 = 127;
    /// Added to a signal number to form an exit code.
    pub(crate) const SIGNAL_BASE: u8 = 128;
}

/// How the process exits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Exit {
    /// Exit with this code.
    Code(u8),
    /// Exit with the program's own code on Windows, where it has 32 bits.
    #[cfg_attr(unix, allow(dead_code))]
    Status(i32),
    /// Terminate by SIGINT after Ctrl-C, so that a calling shell script stops instead of running
    /// its next line. The shell reports status 130.
    Interrupted {
        /// Whether to signal this process's whole group. This is needed if the terminal sent SIGINT
        /// only to the program's group.
        group: bool,
    },
}

impl Exit {
    /// Returns the exit code 128 + `signal`.
    #[cfg(unix)]
    pub(crate) fn signal(signal: i32) -> Self {
        Self::Code(code::SIGNAL_BASE.saturating_add(u8::try_from(signal).unwrap_or(u8::MAX)))
    }

    /// Returns the exit code for `main`, or terminates the process by SIGINT.
    pub(crate) fn finish(self) -> ExitCode {
        match self {
            Self::Code(code) => ExitCode::from(code),
            Self::Status(code) => std::process::exit(code),
            Self::Interrupted { group } => {
                crate::supervise::exit_by_interrupt(group);
                ExitCode::from(code::SIGNAL_BASE + 2)
            }
        }
    }
}

/// An error message and its exit code.
#[derive(Debug)]
pub(crate) struct Failure {
    code: u8,
    message: String,
    causes: Vec<String>,
}

impl Failure {
    pub(crate) fn new(code: u8, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), causes: Vec::new() }
    }

    /// Creates a failure for an operating system error.
    pub(crate) fn system(message: &str, cause: impl std::fmt::Display) -> Self {
        Self { code: code::OS_ERROR, message: message.to_owned(), causes: vec![cause.to_string()] }
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    pub(crate) fn causes(&self) -> &[String] {
        &self.causes
    }

    pub(crate) fn exit(&self) -> Exit {
        Exit::Code(self.code)
    }
}

impl From<leasehold::Error> for Failure {
    fn from(error: leasehold::Error) -> Self {
        let code = match error.kind() {
            ErrorKind::InvalidInput | ErrorKind::Unsupported => code::USAGE,
            ErrorKind::Timeout | ErrorKind::QueueFull | ErrorKind::Cancelled => {
                code::TEMPORARY_FAILURE
            }
            ErrorKind::Lost => code::LOST,
            ErrorKind::StoreUnavailable => code::UNAVAILABLE,
            ErrorKind::StoreFailed | ErrorKind::StateLost => code::IO_ERROR,
            _ => code::OS_ERROR,
        };
        Self { code, message: error.message().to_owned(), causes: error.causes() }
    }
}
