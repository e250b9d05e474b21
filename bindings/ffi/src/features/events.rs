//! The events of a client or a manager.

use leasehold::manager::Manager;
use leasehold::observability::Events;
use leasehold::{Client, Result};
use macro_rules_attribute::apply;

use super::lease::LostReason;
use crate::Handle;
use crate::message::{EventSource, Topic, Visitor, input, record};
use crate::values::unknown_variant;
use crate::values::{Seconds, Timestamp};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.topic::<LockEvents>();
}

/// What happened to a lock or a store.
#[apply(record)]
enum LockEventKind {
    /// A caller got a lease.
    Acquired,
    /// A holder released or detached its lease. A loss follows if the store then reports that the
    /// lease had already ended.
    Released,
    /// A wait expired. A call that does not wait has no such event.
    TimedOut,
    /// A lease ended before its release.
    Lost,
    /// A renewal failed or got no response. It is retried until the lease's deadline.
    RenewalFailed,
    /// An acquire failed as the victim of a deadlock.
    Deadlock,
    /// This client force-released a lease. Its holder's client reports a loss.
    ForceReleased,
    /// Two consecutive requests found the store unavailable.
    StoreDown,
    /// The store responds again.
    StoreUp,
}

/// Something that happened to one of a client's locks, or to its store.
#[apply(record)]
struct LockEvent {
    /// What happened.
    kind: LockEventKind,
    /// When it happened.
    at: Timestamp,
    /// The lock's name, unless the event is about the store.
    lock: Option<String>,
    /// The fencing token of the lease, if there is one.
    fencing_token: Option<u64>,
    /// How long the acquire call took or, after a release or loss, how long the lease was held.
    duration: Option<Seconds>,
    /// The reason of a loss.
    lost_reason: Option<LostReason>,
    /// The error message of a timeout or deadlock, the reason that was given for a force release, or
    /// the URL of the store that is down or up, without credentials.
    detail: Option<String>,
    /// The number of events that this subscriber missed just before this one, because it was slow.
    dropped: u64,
}

impl From<leasehold::observability::Event> for LockEvent {
    fn from(event: leasehold::observability::Event) -> Self {
        use leasehold::observability::EventKind as Core;
        Self {
            kind: match event.kind {
                Core::Acquired => LockEventKind::Acquired,
                Core::Released => LockEventKind::Released,
                Core::TimedOut => LockEventKind::TimedOut,
                Core::Lost => LockEventKind::Lost,
                Core::RenewalFailed => LockEventKind::RenewalFailed,
                Core::Deadlock => LockEventKind::Deadlock,
                Core::ForceReleased => LockEventKind::ForceReleased,
                Core::StoreDown => LockEventKind::StoreDown,
                Core::StoreUp => LockEventKind::StoreUp,
                other => unknown_variant(other),
            },
            at: event.at.into(),
            lock: event.lock.map(|name| name.as_str().to_owned()),
            fencing_token: event.fencing_token,
            duration: event.duration.map(Seconds::from),
            lost_reason: event.lost_reason.and_then(LostReason::of),
            detail: event.detail,
            dropped: event.dropped,
        }
    }
}

impl EventSource<LockEvent> for Events {
    async fn next(&mut self) -> Result<Option<LockEvent>> {
        Ok(Self::next(self).await.map(LockEvent::from))
    }
}

/// The events of a client or a manager from now on, until it is closed.
#[apply(input)]
struct LockEvents {}

impl Topic for LockEvents {
    type Event = LockEvent;

    fn subscribe(self, handle: &Handle) -> Result<impl EventSource<LockEvent> + use<>> {
        handle.find::<Manager>().map_or_else(|| handle.get::<Client>()?.events(), Manager::events)
    }
}
