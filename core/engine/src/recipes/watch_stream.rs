//! Makes a watcher with a cancel-safe `recv` method into a [`Stream`](futures_util::Stream).
//!
//! A consumer may stop polling a stream for any length of time, without dropping it. A request that
//! was suspended like that could keep a connection from the client's other calls, so each item is
//! fetched by a task of the client's runtime.

use std::sync::Mutex;
use std::task::{Context, Poll, ready};

use futures_util::FutureExt;
use tokio::sync::oneshot;

use crate::runtime::run_unless;
use crate::sys::fork::ForkLocal;
use crate::sys::lock;
use crate::{Client, Error, ErrorKind, Result};

/// A watcher whose clone continues from the same position.
pub(super) trait Watcher: Clone + Send + 'static {
    type Item: Send;

    fn client(&self) -> &Client;

    fn stream_state(&mut self) -> &mut StreamState<Self>;

    fn next_item(&mut self) -> impl Future<Output = Result<Self::Item>> + Send;
}

/// An item, and the clone of the watcher that has fetched it.
type Fetched<W> = (W, Result<<W as Watcher>::Item>);

pub(super) enum StreamState<W: Watcher> {
    Idle,
    /// Dropping the receiver cancels the task, and loses nothing.
    Fetching(ForkLocal<Mutex<oneshot::Receiver<Fetched<W>>>>),
    Ended,
}

impl<W: Watcher> Clone for StreamState<W> {
    fn clone(&self) -> Self {
        Self::Idle
    }
}

/// Polls for the next item. The stream ends after an error from which a watcher cannot recover.
pub(super) fn poll_next<W: Watcher>(
    watcher: &mut W,
    context: &mut Context<'_>,
) -> Poll<Option<Result<W::Item>>> {
    let item = loop {
        match watcher.stream_state() {
            StreamState::Ended => return Poll::Ready(None),
            StreamState::Fetching(receiver) if !receiver.forked() => {
                let fetched = ready!(lock(receiver).poll_unpin(context));
                // The task is dropped only if its runtime has shut down.
                let Ok((advanced, item)) = fetched else { break Err(Error::closed()) };
                *watcher = advanced;
                break item;
            }
            StreamState::Idle | StreamState::Fetching(_) => match fetch(watcher.clone()) {
                Ok(fetching) => *watcher.stream_state() = fetching,
                Err(error) => break Err(error),
            },
        }
    };
    let is_final = |kind: ErrorKind| !kind.is_retryable() && kind != ErrorKind::StateLost;
    if item.as_ref().is_err_and(|error| is_final(error.kind())) {
        *watcher.stream_state() = StreamState::Ended;
    }
    Poll::Ready(Some(item))
}

fn fetch<W: Watcher>(mut watcher: W) -> Result<StreamState<W>> {
    let (mut sender, receiver) = oneshot::channel();
    watcher.client().env()?.spawn(Box::pin(async move {
        if let Ok(item) = run_unless(sender.closed(), watcher.next_item()).await {
            drop(sender.send((watcher, item)));
        }
    }));
    Ok(StreamState::Fetching(ForkLocal::new(Mutex::new(receiver))))
}
