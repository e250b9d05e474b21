//! The error type.
//!
//! The kind determines what the caller should do next, the message names the input or operation
//! that failed, and the source chain holds the causes. [`ErrorKind::code`] is the same in every
//! language.

use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;

use crate::{LostReason, Name, printable};

/// A result whose error type defaults to [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The category of an [`Error`], which determines how to handle it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum ErrorKind {
    /// An argument or option is invalid. Retrying with the same input fails again.
    InvalidInput,
    /// The store, platform or build does not support the operation.
    Unsupported,
    /// The wait expired before the operation completed. The caller may retry.
    Timeout,
    /// The lock's queue is full. The caller should shed load or retry later.
    QueueFull,
    /// The attempt was cancelled without a lease. The caller may start a new attempt.
    Cancelled,
    /// Owners are waiting for each other, or an owner for itself. The caller must release the locks
    /// that it holds before it retries.
    Deadlock,
    /// The lease ended before its release. The caller must stop using the protected resource.
    Lost,
    /// The store is unreachable or did not respond in time. The caller may retry.
    StoreUnavailable,
    /// The store rejected the request or is unusable, for example because of missing permissions, a
    /// full disk or a corrupt database. Retrying fails until the cause is fixed.
    StoreFailed,
    /// The store has lost the state of a latch, barrier or election that the caller had seen, so
    /// its outcome is unknown. The caller must not assume that it completed.
    StateLost,
    /// A cache's loader failed in another call of this client, whose load the caller had joined.
    LoadFailed,
    /// The lease or client was inherited through `fork`. The child process must create its own.
    Forked,
    /// The client was shut down. The caller must create a new one.
    ShutDown,
    /// A bug in leasehold. Please report it, including the message.
    Internal,
}

impl ErrorKind {
    /// All error kinds, in declaration order.
    pub const ALL: &[Self] = &[
        Self::InvalidInput,
        Self::Unsupported,
        Self::Timeout,
        Self::QueueFull,
        Self::Cancelled,
        Self::Deadlock,
        Self::Lost,
        Self::StoreUnavailable,
        Self::StoreFailed,
        Self::StateLost,
        Self::LoadFailed,
        Self::Forked,
        Self::ShutDown,
        Self::Internal,
    ];

    /// Returns the stable error code, which is the same in every language.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Self::InvalidInput => "INVALID_INPUT",
            Self::Unsupported => "UNSUPPORTED",
            Self::Timeout => "LOCK_TIMEOUT",
            Self::QueueFull => "QUEUE_FULL",
            Self::Cancelled => "CANCELLED",
            Self::Deadlock => "DEADLOCK",
            Self::Lost => "LOCK_LOST",
            Self::StoreUnavailable => "STORE_UNAVAILABLE",
            Self::StoreFailed => "STORE_FAILED",
            Self::StateLost => "STATE_LOST",
            Self::LoadFailed => "LOAD_FAILED",
            Self::Forked => "FORKED",
            Self::ShutDown => "SHUT_DOWN",
            Self::Internal => "INTERNAL",
        }
    }

    /// Returns whether the store rejected the request, so that it had no effect.
    #[doc(hidden)]
    pub const fn is_rejection(self) -> bool {
        use ErrorKind::{Cancelled, InvalidInput, QueueFull, StoreFailed, Unsupported};
        matches!(self, InvalidInput | Unsupported | QueueFull | Cancelled | StoreFailed)
    }

    /// Returns whether the same call may succeed if it is retried later.
    #[must_use]
    pub const fn is_retryable(self) -> bool {
        matches!(self, Self::Timeout | Self::QueueFull | Self::Cancelled | Self::StoreUnavailable)
    }
}

/// An error with a kind, a one-line message and an optional cause.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// use leasehold::{Client, ErrorKind};
/// let client = leasehold::connect("memory://")?;
/// let holder = client.lock("report").await?;
/// match client.lock("report").wait(std::time::Duration::from_millis(10)).await {
///     Ok(lease) => unreachable!("{lease:?} was granted twice"),
///     Err(error) if error.kind() == ErrorKind::Timeout => println!("{error}"),
///     Err(error) => return Err(error),
/// }
/// # Ok(()) }) }
/// ```
#[derive(Clone)]
pub struct Error(Box<Inner>);

#[derive(Clone)]
struct Inner {
    kind: ErrorKind,
    message: String,
    lost: Option<LostReason>,
    cycle: Vec<String>,
    /// Shared, so that one failure can be reported to several callers.
    cause: Option<Arc<dyn StdError + Send + Sync>>,
    transient: bool,
}

impl Error {
    /// Creates an error. `message` should name the input or operation that failed.
    ///
    /// The credentials of any URL in `message` are hidden, because any argument may be a misplaced URL.
    /// Control characters are escaped and a long message is cut, because it may quote a server.
    #[must_use]
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self(Box::new(Inner {
            kind,
            message: printable::line(&message.into()),
            lost: None,
            cycle: Vec::new(),
            cause: None,
            transient: false,
        }))
    }

    /// Creates an [`InvalidInput`](ErrorKind::InvalidInput) error.
    #[must_use]
    pub fn invalid_input(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::InvalidInput, message)
    }

    #[doc(hidden)]
    pub fn no_response() -> Self {
        Self::new(ErrorKind::StoreUnavailable, Self::NO_RESPONSE)
    }

    const NO_RESPONSE: &str = "the store did not respond in time";

    /// Returns whether a connection failed or stayed silent. A server's own message has no cause.
    pub(crate) fn is_from_transport(&self) -> bool {
        !self.causes().is_empty() || self.message() == Self::NO_RESPONSE
    }

    #[doc(hidden)]
    pub fn queue_full(name: &Name, limit: u32) -> Self {
        Self::new(ErrorKind::QueueFull, format!("lock {name} already has {limit} waiters"))
    }

    #[doc(hidden)]
    pub fn closed() -> Self {
        Self::new(ErrorKind::ShutDown, "the client was shut down")
    }

    /// Returns whether a lease was lost only because it was not renewed in time.
    pub(crate) fn is_lapse(&self) -> bool {
        matches!(self.lost_reason(), Some(LostReason::Expired | LostReason::StoreUnreachable))
    }

    /// Creates the error for an acquire that a closing client takes for new work.
    pub(crate) fn closing() -> Self {
        let message = "the client is closing, so only work that holds a lease may acquire a lock: \
            call from within that lease's scope, or with its owner";
        Self::new(ErrorKind::ShutDown, message)
    }

    /// Creates the error for a lost lease on lock `name`. Its kind is [`Lost`](ErrorKind::Lost), or
    /// [`Forked`](ErrorKind::Forked) if that is the reason.
    #[must_use]
    pub fn lost(name: &crate::Name, reason: LostReason) -> Self {
        let kind = match reason {
            LostReason::Forked => ErrorKind::Forked,
            _ => ErrorKind::Lost,
        };
        let message = format!("the lease of lock {name} was lost: {reason}{}", reason.advice());
        let mut error = Self::new(kind, message);
        error.0.lost = Some(reason);
        error
    }

    /// Creates the error for a lease that was superseded by one with a newer fencing token.
    #[doc(hidden)]
    pub fn superseded(message: String) -> Self {
        let mut error = Self::new(ErrorKind::Lost, message);
        error.0.lost = Some(LostReason::Superseded);
        error
    }

    /// Creates the error for a wait for lock `name` that is part of the deadlock `cycle`.
    #[must_use]
    pub fn deadlock(name: &crate::Name, cycle: Vec<String>) -> Self {
        let message = format!("deadlock while waiting for lock {name}: {}", cycle.join("; "));
        let mut error = Self::new(ErrorKind::Deadlock, message);
        error.0.cycle = cycle;
        error
    }

    /// Marks a store failure that had no effect and may clear by itself, such as running out of
    /// memory. Such a failure does not end a wait.
    #[doc(hidden)]
    pub fn transient(mut self) -> Self {
        self.0.transient = true;
        self
    }

    #[doc(hidden)]
    pub fn is_transient(&self) -> bool {
        self.0.transient
    }

    /// Attaches the underlying cause. If [`new`](Self::new) would change a message in its chain, the
    /// chain is replaced by its messages, and cannot be downcast.
    #[must_use]
    pub fn with_source(mut self, cause: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        self.0.cause = Some(cause.into().into());
        let causes = self.causes();
        if causes.iter().any(|cause| printable::line(cause) != *cause) {
            self.0.cause = causes.into_iter().rfold(None, |cause, message| {
                let mut error = Self::new(self.kind(), message);
                error.0.cause = cause;
                Some(Arc::new(error) as _)
            });
        }
        self
    }

    /// Returns the kind of this error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns the one-line message, without the causes.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns why the lease was lost, if this error reports a lost lease.
    #[must_use]
    pub fn lost_reason(&self) -> Option<LostReason> {
        self.0.lost
    }

    /// Returns the waits that form a deadlock, one line each, or an empty slice for other errors.
    ///
    /// Each line names the waiter, the lock and its holder. The caller's own wait comes first, and
    /// the waiter in each following line is the holder in the line before it.
    #[must_use]
    pub fn cycle(&self) -> &[String] {
        &self.0.cycle
    }

    /// Returns the messages of the source chain, starting with the direct cause.
    #[must_use]
    pub fn causes(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut next = self.source();
        while let Some(cause) = next {
            lines.push(cause.to_string());
            next = cause.source();
        }
        lines
    }
}

impl StdError for Error {
    /// Returns the cause itself, so that it can be downcast.
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.0.cause.as_deref().map(|cause| cause as _)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.0.kind.code(), self.0.message)?;
        for cause in self.causes() {
            write!(f, "\n  caused by: {cause}")?;
        }
        Ok(())
    }
}

impl From<Error> for std::io::Error {
    fn from(error: Error) -> Self {
        let kind = match error.kind() {
            ErrorKind::InvalidInput => std::io::ErrorKind::InvalidInput,
            ErrorKind::Unsupported => std::io::ErrorKind::Unsupported,
            ErrorKind::Timeout => std::io::ErrorKind::TimedOut,
            _ => std::io::ErrorKind::Other,
        };
        Self::new(kind, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cause_can_be_downcast() {
        let cause = std::io::Error::from(std::io::ErrorKind::NotFound);
        let error = Error::invalid_input("cannot read the file").with_source(cause);
        let cause = error.source().and_then(|cause| cause.downcast_ref::<std::io::Error>());
        assert_eq!(cause.map(std::io::Error::kind), Some(std::io::ErrorKind::NotFound));
    }

    #[test]
    fn a_cause_is_short_printable_and_redacted() {
        let text = "redis://:canary@host \u{1b}[2J\n".repeat(9000);
        let error = Error::no_response().with_source(text);
        let cause = error.source().unwrap().to_string();
        assert!(cause.len() < 2000);
        assert!(cause.starts_with(r"redis://***@host \u{1b}[2J\n"), "{cause}");
        assert!(!cause.contains("canary"), "{cause}");
    }
}
