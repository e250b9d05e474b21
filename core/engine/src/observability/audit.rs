//! Audit events for force releases and release requests.
//!
//! Every action must leave a trace, even if its response is lost or its future is dropped. An event
//! is therefore recorded before the action, and the action is skipped if that fails. A second event
//! records the outcome.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use serde::Serialize;

use crate::sys::{Env, wall_time};
use crate::{ClientInfo, ErrorKind, Name, Result};

/// An administrative action on another client's lease.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AuditAction {
    /// The lease is force-released.
    ForceRelease,
    /// The holder is asked to release the lease.
    RequestRelease,
}

/// The outcome of an audited action.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AuditOutcome {
    /// The action is about to start. A second event follows with the outcome. If that event is
    /// missing, the outcome is unknown.
    Started,
    /// The action was not permitted, and nothing was done.
    Denied,
    /// The lock was not held, or not with the given fencing token.
    NotHeld,
    /// The lease was force-released.
    ForceReleased,
    /// The holder was asked, and the lease ended within the grace period.
    Released,
    /// The holder was asked, and still holds the lock.
    StillHeld,
    /// The action failed. If the store did not respond, it may still have taken effect.
    Failed,
}

/// One entry of the audit log. It contains no attempt id and no credentials.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct AuditEvent {
    /// The wall-clock time of the event. It is serialized as `at_us`, in microseconds since the
    /// Unix epoch.
    #[serde(rename = "at_us", with = "wall_time")]
    pub at: SystemTime,
    /// The client that performs the action: its host, process, language and default note.
    pub actor: ClientInfo,
    /// The action.
    pub action: AuditAction,
    /// The store's URL, with credentials redacted. Empty if the client was not created from a URL.
    pub store: String,
    /// The lock's name.
    pub lock: String,
    /// The fencing token of the affected lease, or else the one that the caller specified.
    pub fencing_token: Option<u64>,
    /// The reason that the caller gave.
    pub reason: String,
    /// The holder of the affected lease, if known.
    pub holder: Option<ClientInfo>,
    /// The outcome.
    pub outcome: AuditOutcome,
    /// The error message, if the action failed or was denied.
    pub error: Option<String>,
}

impl AuditEvent {
    /// Creates the event that precedes `action` on `lock`, without the optional details.
    #[must_use]
    pub fn new(at: SystemTime, actor: ClientInfo, action: AuditAction, lock: &Name) -> Self {
        Self {
            at,
            actor,
            action,
            store: String::new(),
            lock: lock.as_str().to_owned(),
            fencing_token: None,
            reason: String::new(),
            holder: None,
            outcome: AuditOutcome::Started,
            error: None,
        }
    }
}

/// Receives the [`AuditEvent`]s of a client. It runs in the caller's task, so it should be fast.
///
/// Closures that take `&AuditEvent` implement this trait.
pub trait AuditSink: Send + Sync {
    /// Records `event`.
    ///
    /// # Errors
    /// Return an error if the event cannot be recorded. An action that has not started is then
    /// skipped. An action that has already been performed is reported to its caller as an error.
    fn record(&self, event: &AuditEvent) -> Result<()>;
}

impl<F: Fn(&AuditEvent) -> Result<()> + Send + Sync> AuditSink for F {
    fn record(&self, event: &AuditEvent) -> Result<()> {
        self(event)
    }
}

impl fmt::Debug for dyn AuditSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AuditSink")
    }
}

/// Records the events of one action. Does nothing if there is no sink.
pub struct Audit {
    pub(crate) env: Env,
    pub(crate) sink: Option<Arc<dyn AuditSink>>,
    pub(crate) event: AuditEvent,
}

/// The action to audit, and the lease that it targets.
pub struct AuditTarget<'a> {
    /// What is done.
    pub action: AuditAction,
    /// The lock.
    pub name: &'a Name,
    /// The lease to which the action is limited, if any.
    pub fencing_token: Option<u64>,
    /// The caller's reason.
    pub reason: &'a str,
}

impl Audit {
    /// Records that the action is about to start.
    pub(crate) fn begin(&self) -> Result<()> {
        self.emit(self.event.clone())
    }

    /// Records that the action was denied, and returns the error for the caller.
    #[cfg(feature = "manager")]
    pub fn refuse(&self, error: crate::Error) -> crate::Error {
        let recorded = self.emit(AuditEvent {
            outcome: AuditOutcome::Denied,
            error: Some(error.message().to_owned()),
            ..self.event.clone()
        });
        match recorded {
            Ok(()) => error,
            Err(cause) => error.with_source(cause),
        }
    }

    /// Records the outcome and returns `result`, or an error if the outcome cannot be recorded.
    pub(crate) fn end<T>(
        &self,
        result: Result<T>,
        describe: impl FnOnce(&T) -> (AuditOutcome, Option<u64>, Option<ClientInfo>),
    ) -> Result<T> {
        let event = match &result {
            Ok(value) => {
                let (outcome, fencing_token, holder) = describe(value);
                let fencing_token = fencing_token.or(self.event.fencing_token);
                AuditEvent { outcome, fencing_token, holder, ..self.event.clone() }
            }
            Err(error) => AuditEvent {
                outcome: AuditOutcome::Failed,
                error: Some(error.message().to_owned()),
                ..self.event.clone()
            },
        };
        let outcome = event.outcome;
        match (result, self.emit(event)) {
            (result, Ok(())) => result,
            (Err(error), Err(cause)) => Err(error.with_source(cause)),
            (Ok(_), Err(cause)) => {
                let lock = crate::name::quote_truncated(&self.event.lock);
                let message = format!("lock {lock}: the outcome {outcome:?} could not be audited");
                Err(crate::Error::new(ErrorKind::StoreFailed, message).with_source(cause))
            }
        }
    }

    fn emit(&self, mut event: AuditEvent) -> Result<()> {
        let Some(sink) = &self.sink else { return Ok(()) };
        event.at = self.env.timestamp().wall();
        sink.record(&event).inspect_err(|error| {
            tracing::error!(%error, lock = event.lock, "could not record an audit event");
        })
    }
}
