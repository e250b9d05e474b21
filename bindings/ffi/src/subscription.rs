//! A stream of events that is safe to cancel.
//!
//! An event that an operation returned would be lost if the language were cancelled before its
//! delivery. Waiting and taking are therefore separate calls.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use leasehold::Result;
use leasehold::raw::sys::ForkSafeOnce;
use leasehold::raw::sys::fork::ForkLocal;
use tokio::sync::Notify;

use crate::error::inherited;
use crate::message::{EventSource, Record};
use crate::{Operation, Output, Payload, lock};

/// A stream of events. It contacts the store only while a [`ready`](Self::ready) call is pending.
pub struct Subscription(ForkLocal<Arc<Shared>>);

struct Shared {
    source: tokio::sync::Mutex<Box<dyn EncodedSource>>,
    event: Mutex<Option<Payload>>,
}

trait EncodedSource: Send {
    fn next(&mut self) -> BoxFuture<'_, Result<Option<Payload>>>;
}

/// A source, and the encoder of its events.
impl<T: 'static, S: EventSource<T>> EncodedSource for (S, fn(&T) -> Result<Payload>) {
    fn next(&mut self) -> BoxFuture<'_, Result<Option<Payload>>> {
        Box::pin(async { self.0.next().await?.as_ref().map(self.1).transpose() })
    }
}

impl Subscription {
    pub(crate) fn new<T: Record>(source: impl EventSource<T>) -> Self {
        let encode: fn(&T) -> Result<Payload> = |event| Payload::encode(event);
        let source = tokio::sync::Mutex::new(Box::new((source, encode)) as _);
        Self(ForkLocal::new(Arc::new(Shared { source, event: Mutex::default() })))
    }

    /// Waits for an event. The operation returns `true` when [`try_next`](Self::try_next) has one,
    /// and `false` at the end of the stream. After an error it can be called again.
    #[must_use]
    pub fn ready(&self) -> Operation {
        if self.0.forked() {
            return Operation::failed(inherited("the subscription"));
        }
        let shared = Arc::clone(&self.0);
        Operation::spawn(true, async move {
            let mut source = shared.source.lock().await;
            if lock(&shared.event).is_none() {
                let Some(event) = source.next().await? else {
                    return Ok(Output::Response("false".into()));
                };
                *lock(&shared.event) = Some(event);
            }
            Ok(Output::Response("true".into()))
        })
    }

    /// Takes the event that `ready` has found. `None` if another caller has taken it.
    #[must_use]
    pub fn try_next(&self) -> Option<Payload> {
        (!self.0.forked()).then(|| lock(&self.0.event).take())?
    }
}

/// Events that the core pushes, and that wait for a subscription. A forked child's is empty.
pub(crate) struct EventBuffer<T>(ForkSafeOnce<(Mutex<VecDeque<T>>, Notify)>);

impl<T> EventBuffer<T> {
    pub(crate) const fn new() -> Self {
        Self(ForkSafeOnce::new())
    }

    /// Appends an event, unless there are `limit` already. Returns whether it did.
    pub(crate) fn push(&self, event: T, limit: usize) -> bool {
        let (events, pushed) = &*self.state();
        let mut events = lock(events);
        let fits = events.len() < limit;
        events.extend(fits.then_some(event));
        drop(events);
        pushed.notify_waiters();
        fits
    }

    fn state(&self) -> Arc<(Mutex<VecDeque<T>>, Notify)> {
        let Ok(state) = self.0.get_or_try_init(|| Ok::<_, Infallible>(Default::default()));
        state
    }
}

impl<T: Send + 'static> EventSource<T> for Arc<EventBuffer<T>> {
    async fn next(&mut self) -> Result<Option<T>> {
        let (events, pushed) = &*self.state();
        loop {
            let notified = pushed.notified();
            if let Some(event) = lock(events).pop_front() {
                return Ok(Some(event));
            }
            notified.await;
        }
    }
}
