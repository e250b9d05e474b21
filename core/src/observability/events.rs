//! The stream of a client's events.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::broadcast::{self, Receiver, Sender};
use tokio_util::sync::CancellationToken;

use crate::runtime::run_unless;
use crate::sys::Env;
use crate::sys::fork::ForkLocal;
use crate::{LostReason, Name};

/// A subscriber that is further behind loses the oldest events.
const CAPACITY: usize = 1024;

/// What happened.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum EventKind {
    /// A caller got a lease.
    Acquired,
    /// A holder released or detached its lease. `Lost` follows if the store then reports that the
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
    /// This client force-released a lease. Its holder's client reports `Lost`.
    ForceReleased,
    /// Two consecutive requests found the store unavailable.
    StoreDown,
    /// The store responded after `StoreDown`.
    StoreUp,
}

/// Something that happened to one of a client's locks, or to its store.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Event {
    /// What happened.
    pub kind: EventKind,
    /// When it happened, in microseconds since the Unix epoch.
    pub at_us: u64,
    /// The lock's name. `None` for `StoreDown` and `StoreUp`.
    pub lock: Option<Name>,
    /// The fencing token of the lease, if there is one.
    pub fencing_token: Option<u64>,
    /// How long the call took, for `Acquired`, `TimedOut` and `Deadlock`, or how long the lease was
    /// held, for `Released` and `Lost`.
    pub duration: Option<Duration>,
    /// The reason of `Lost`.
    pub lost_reason: Option<LostReason>,
    /// The error message of `TimedOut` and `Deadlock`, the reason that was given for `ForceReleased`,
    /// or the store's URL without credentials for `StoreDown` and `StoreUp`.
    pub detail: Option<String>,
    /// The number of events that this subscriber missed just before this one, because it was slow.
    pub dropped: u64,
}

impl Event {
    pub(super) fn new(kind: EventKind, lock: Option<&Name>) -> Self {
        let (lock, fencing_token, duration, lost_reason, detail) =
            (lock.cloned(), None, None, None, None);
        Self { kind, at_us: 0, lock, fencing_token, duration, lost_reason, detail, dropped: 0 }
    }
}

/// A subscription to a client's events, from [`Client::events`](crate::Client::events).
///
/// It never delays a lock. If it is more than 1,024 events behind, the oldest are dropped and counted
/// in [`Event::dropped`]. In a forked child the stream has ended, and the child must subscribe again.
#[derive(Debug)]
pub struct Events(ForkLocal<Mutex<Subscriber>>);

#[derive(Debug)]
struct Subscriber {
    receiver: Receiver<Event>,
    closed: CancellationToken,
    /// The count of all subscribers, for the metrics.
    dropped: Arc<AtomicU64>,
    unreported: u64,
}

impl Events {
    /// Waits for the next event. Returns `None` after the last event of a client that was closed or
    /// dropped. Dropping the future loses no event.
    pub async fn next(&mut self) -> Option<Event> {
        match self.0.forked() {
            true => None,
            false => self.0.lock().await.next().await,
        }
    }
}

impl Subscriber {
    async fn next(&mut self) -> Option<Event> {
        loop {
            let missed = match run_unless(self.closed.cancelled(), self.receiver.recv()).await {
                Ok(Ok(event)) => return Some(self.deliver(event)),
                Ok(Err(RecvError::Lagged(missed))) => missed,
                Ok(Err(RecvError::Closed)) => return None,
                Err(()) => match self.receiver.try_recv() {
                    Ok(event) => return Some(self.deliver(event)),
                    Err(TryRecvError::Lagged(missed)) => missed,
                    Err(TryRecvError::Empty | TryRecvError::Closed) => return None,
                },
            };
            self.unreported += missed;
            self.dropped.fetch_add(missed, Ordering::Relaxed);
        }
    }

    fn deliver(&mut self, event: Event) -> Event {
        Event { dropped: std::mem::take(&mut self.unreported), ..event }
    }
}

/// Sends events to subscribers. It costs nothing until there is one.
#[derive(Default)]
pub(super) struct EventBus {
    sender: OnceLock<Sender<Event>>,
    dropped: Arc<AtomicU64>,
}

impl EventBus {
    pub(super) fn subscribe(&self, closed: CancellationToken) -> Events {
        let receiver = self.sender.get_or_init(|| broadcast::Sender::new(CAPACITY)).subscribe();
        let dropped = Arc::clone(&self.dropped);
        Events(ForkLocal::new(Mutex::new(Subscriber { receiver, closed, dropped, unreported: 0 })))
    }

    pub(super) fn publish(&self, env: &Env, event: impl FnOnce() -> Event) {
        if let Some(sender) = self.sender.get() {
            let event = Event { at_us: env.timestamp().wall_us, ..event() };
            // A waker can panic if the subscriber's executor has shut down.
            let _ = catch_unwind(AssertUnwindSafe(|| drop(sender.send(event))));
        }
    }

    pub(super) fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }
}
