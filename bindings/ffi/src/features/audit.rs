//! Audit events for a language's callback.
//!
//! The core records an action before it starts, and cannot wait for an interpreter. Events therefore
//! wait in a buffer, and actions are rejected while that is full.

use std::sync::Arc;

use leasehold::observability::AuditSink;
use leasehold::{Error, ErrorKind, Result};
use macro_rules_attribute::apply;

use super::inspect::ClientInfo;
use crate::Handle;
use crate::message::{EventSource, Topic, Visitor, input, record};
use crate::subscription::EventBuffer;
use crate::values::Timestamp;
use crate::values::unknown_variant;

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.topic::<AuditEvents>();
}

const MAX_BUFFERED: usize = 10_000;

/// An administrative action on another holder's lease.
#[apply(record)]
enum AuditAction {
    /// The lease is ended without its holder's cooperation.
    ForceRelease,
    /// The holder is asked to release the lease.
    RequestRelease,
}

/// The progress or result of an administrative action.
#[apply(record)]
enum AuditOutcome {
    /// The action is about to start. Another event reports its result.
    Started,
    /// The configuration does not permit the action.
    Denied,
    /// The lock was not held, or not with the given fencing token.
    NotHeld,
    /// The lease was force-released.
    ForceReleased,
    /// The holder was asked, and the lease ended within the grace period.
    Released,
    /// The holder was asked, and still holds the lock.
    StillHeld,
    /// The action failed, and may or may not have taken effect.
    Failed,
}

/// One entry of the audit log. It contains no credentials.
#[apply(record)]
pub(super) struct AuditEvent {
    /// When it happened.
    at: Timestamp,
    /// The process that performs the action.
    actor: ClientInfo,
    /// The action.
    action: AuditAction,
    /// The store's URL, without credentials.
    store: String,
    /// The lock's name.
    lock: String,
    /// The fencing token that was specified or found, if any.
    fencing_token: Option<u64>,
    /// The reason that the caller gave.
    reason: String,
    /// The affected holder, if it is known.
    holder: Option<ClientInfo>,
    /// The progress or result.
    outcome: AuditOutcome,
    /// The error message, if the action failed or was denied.
    error: Option<String>,
}

impl From<&leasehold::observability::AuditEvent> for AuditEvent {
    fn from(event: &leasehold::observability::AuditEvent) -> Self {
        use leasehold::observability::AuditOutcome as Core;
        Self {
            at: event.at.into(),
            actor: (&event.actor).into(),
            action: match event.action {
                leasehold::observability::AuditAction::ForceRelease => AuditAction::ForceRelease,
                leasehold::observability::AuditAction::RequestRelease => {
                    AuditAction::RequestRelease
                }
                other => unknown_variant(other),
            },
            store: event.store.clone(),
            lock: event.lock.clone(),
            fencing_token: event.fencing_token,
            reason: event.reason.clone(),
            holder: event.holder.as_ref().map(ClientInfo::from),
            outcome: match event.outcome {
                Core::Started => AuditOutcome::Started,
                Core::Denied => AuditOutcome::Denied,
                Core::NotHeld => AuditOutcome::NotHeld,
                Core::ForceReleased => AuditOutcome::ForceReleased,
                Core::Released => AuditOutcome::Released,
                Core::StillHeld => AuditOutcome::StillHeld,
                Core::Failed => AuditOutcome::Failed,
                other => unknown_variant(other),
            },
            error: event.error.clone(),
        }
    }
}

#[derive(Clone)]
pub(super) struct AuditBuffer(pub(super) Arc<EventBuffer<AuditEvent>>);

impl AuditSink for AuditBuffer {
    fn record(&self, event: &leasehold::observability::AuditEvent) -> Result<()> {
        self.0.push(event.into(), MAX_BUFFERED).then_some(()).ok_or_else(|| {
            let message = format!("the audit callback is {MAX_BUFFERED} events behind");
            Error::new(ErrorKind::StoreFailed, message)
        })
    }
}

/// The audit events of a client or manager that was opened with `audit_events`. It never ends. While
/// events are buffered, `ready` finishes immediately.
#[apply(input)]
struct AuditEvents {}

impl Topic for AuditEvents {
    type Event = AuditEvent;

    fn subscribe(self, handle: &Handle) -> Result<impl EventSource<AuditEvent> + use<>> {
        Ok(Arc::clone(&handle.get::<AuditBuffer>()?.0))
    }
}
