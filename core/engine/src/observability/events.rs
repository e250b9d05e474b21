//! The stream of a client's events.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use futures_util::stream::{BoxStream, Stream, StreamExt, unfold};
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::broadcast::{self, Receiver, Sender};
use tokio_util::sync::CancellationToken;

use crate::runtime::run_unless;
use crate::sys::fork::ForkLocal;
use crate::sys::{Env, lock};
use crate::{LostReason, Name};

/// A subscriber that is further behind loses the oldest events.
const CAPACITY: usize = 1024;

/// What happened.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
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
    /// When it happened.
    pub at: SystemTime,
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
        Self {
            kind,
            at: SystemTime::UNIX_EPOCH,
            lock: lock.cloned(),
            fencing_token: None,
            duration: None,
            lost_reason: None,
            detail: None,
            dropped: 0,
        }
    }
}

/// A subscription to a client's events, from [`Client::events`](crate::Client::events).
///
/// It never delays a lock. If it is more than 1,024 events behind, the oldest are dropped and counted
/// in [`Event::dropped`]. In a forked child the stream has ended, and the child must subscribe again.
///
/// It is a [`Stream`], and has its own [`next`](Self::next) for programs without `StreamExt`.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// use leasehold::observability::EventKind;
/// let client = leasehold::connect("memory://")?;
/// let mut events = client.events()?;
/// let lease = client.lock("report").await?;
/// assert_eq!(events.next().await.map(|event| event.kind), Some(EventKind::Acquired));
/// # Ok(()) }) }
/// ```
pub struct Events(ForkLocal<Mutex<BoxStream<'static, Event>>>);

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
        StreamExt::next(self).await
    }
}

impl Stream for Events {
    type Item = Event;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Event>> {
        if self.0.forked() { Poll::Ready(None) } else { lock(&self.0).poll_next_unpin(context) }
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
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
        let subscriber = Subscriber { receiver, closed, dropped, unreported: 0 };
        let events = unfold(subscriber, |mut subscriber| async {
            Some((subscriber.next().await?, subscriber))
        });
        Events(ForkLocal::new(Mutex::new(events.fuse().boxed())))
    }

    pub(super) fn publish(&self, env: &Env, event: impl FnOnce() -> Event) {
        if let Some(sender) = self.sender.get() {
            let event = Event { at: env.timestamp().wall(), ..event() };
            // A waker can panic if the subscriber's executor has shut down.
            let _ = catch_unwind(AssertUnwindSafe(|| drop(sender.send(event))));
        }
    }

    pub(super) fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }
}
