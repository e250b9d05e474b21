//! Repeats the calls that end an attempt on a node that did not respond to them.
//!
//! Such a node may keep the attempt's key until it expires. Keys that are left on different nodes, as
//! in a rolling restart, would together block a lock that has no holder.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_engine::raw::BootTime;
use leasehold_engine::raw::runtime::{Backoff, timeout_at};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::{Error, ErrorKind, Result};

use super::nodes::{Call, Nodes};
use super::scripts::Reply;

/// Further calls are dropped. They are the least likely to concern a key from before the failure.
const MAX_CALLS: usize = 10_000;
const MIN_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long the last try may delay the closing of a client.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(250);

/// The calls that one node has missed, oldest first.
#[derive(Default)]
pub(super) struct MissedCalls {
    calls: VecDeque<Arc<Call>>,
    has_task: bool,
}

impl MissedCalls {
    /// Adds a call unless there are too many, and returns whether a task must be started.
    fn push(&mut self, call: &Arc<Call>) -> bool {
        if self.calls.len() < MAX_CALLS {
            self.calls.push_back(Arc::clone(call));
        }
        !std::mem::replace(&mut self.has_task, true)
    }

    /// Returns the oldest call that is still worth sending.
    fn front(&mut self, now: BootTime) -> Option<Arc<Call>> {
        while self.calls.pop_front_if(|call| call.repeat_until <= Some(now)).is_some() {}
        self.calls.front().cloned()
    }
}

impl Nodes {
    /// Like [`call`](Self::call), but keeps a failed call for the node if it is to be repeated.
    pub(super) async fn deliver(self: &Arc<Self>, index: usize, call: &Arc<Call>) -> Result<Reply> {
        let response = self.call(index, call).await;
        let is_missed = call.repeat_until.is_some() && response.as_ref().is_err_and(is_temporary);
        if is_missed && lock(self.missed_calls(index)).push(call) {
            self.env.spawn(Box::pin(Arc::clone(self).repeat_missed(index)));
        }
        response
    }

    /// Sends all missed calls for the last time.
    pub(super) async fn flush_missed_calls(&self) {
        let flushes = join_all((0..self.count()).map(|index| self.flush(index)));
        timeout_at(&self.env, self.env.now() + CLOSE_TIMEOUT, flushes).await;
        (0..self.count()).for_each(|index| lock(self.missed_calls(index)).calls.clear());
    }

    async fn repeat_missed(self: Arc<Self>, index: usize) {
        let mut backoff = Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
        loop {
            self.env.sleep_until(backoff.next(&self.env)).await;
            self.flush(index).await;
            let mut missed = lock(self.missed_calls(index));
            if missed.calls.is_empty() {
                missed.has_task = false;
                return;
            }
        }
    }

    /// Sends a node's missed calls until one fails.
    async fn flush(&self, index: usize) {
        let front = || lock(self.missed_calls(index)).front(self.env.now());
        while let Some(call) = front() {
            if self.call(index, &call).await.is_err_and(|error| is_temporary(&error)) {
                return;
            }
            // Another flush may have removed it.
            lock(self.missed_calls(index)).calls.pop_front_if(|first| Arc::ptr_eq(first, &call));
        }
    }
}

fn is_temporary(error: &Error) -> bool {
    error.kind() == ErrorKind::StoreUnavailable || error.is_transient()
}
