//! Lets one client's concurrent callers of an entry share their requests.
//!
//! Callers take turns. One whose turn comes uses the last response instead of sending a request, if
//! that was *sent* after its own call began. It then learns nothing older than its own request would
//! have shown. No task is involved, so a caller that is cancelled just passes its turn on.

use std::collections::HashMap;
use std::ops::Deref;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::MutexGuard;

use crate::runtime::timeout_at;
use crate::store::{KvEntry, LockInfo, WatchResponse};
use crate::sys::fork::ForkLocal;
use crate::sys::{BootTime, Env, lock};
use crate::{Name, Result};

/// A caller stops waiting for its turn if nobody has had a response for this long. The future that
/// has the turn may no longer be polled.
const MAX_STALL: Duration = Duration::from_secs(2);

/// The entries that a client's callers are using, each with the number of callers.
#[derive(Default)]
pub(super) struct SharedEntries(Mutex<HashMap<Name, (Arc<SharedEntry>, usize)>>);

/// The requests for one entry.
#[derive(Default)]
pub(super) struct SharedEntry {
    pub(super) reads: Turns<Result<Option<KvEntry>>>,
    /// Of the lock with the same name.
    pub(super) snapshots: Turns<Result<Vec<LockInfo>>>,
    pub(super) watches: Turns<Watched>,
    /// Writers take turns so that they do not conflict, and pass on the entry that they have left.
    pub(super) writes: Turns<Option<KvEntry>>,
}

/// A watch request and its response.
#[derive(Clone)]
pub(super) struct Watched {
    pub(super) version: u64,
    pub(super) duration: Duration,
    pub(super) response: Result<WatchResponse>,
    pub(super) received: BootTime,
}

/// One caller's use of an entry.
pub(super) struct EntryGuard<'a> {
    entries: ForkLocal<Arc<SharedEntries>>,
    name: &'a Name,
    entry: Arc<SharedEntry>,
}

impl SharedEntries {
    pub(super) fn enter(self: Arc<Self>, name: &Name) -> EntryGuard<'_> {
        let mut entries = lock(&self.0);
        let (entry, callers) = entries.entry(name.clone()).or_default();
        *callers += 1;
        let entry = Arc::clone(entry);
        drop(entries);
        EntryGuard { entries: ForkLocal::new(self), name, entry }
    }
}

impl Deref for EntryGuard<'_> {
    type Target = SharedEntry;

    fn deref(&self) -> &SharedEntry {
        &self.entry
    }
}

impl Drop for EntryGuard<'_> {
    fn drop(&mut self) {
        if self.entries.forked() {
            return;
        }
        let mut entries = lock(&self.entries.0);
        let Some((_, callers)) = entries.get_mut(self.name) else { return };
        *callers -= 1;
        if *callers == 0 {
            entries.remove(self.name);
        }
    }
}

/// The callers of one kind of request, which are numbered as they are sent.
pub(super) struct Turns<T> {
    sent: AtomicU64,
    responses: AtomicU64,
    last: tokio::sync::Mutex<Option<(u64, T)>>,
}

impl<T> Default for Turns<T> {
    fn default() -> Self {
        Self { sent: AtomicU64::new(0), responses: AtomicU64::new(0), last: Default::default() }
    }
}

/// The right to send a request. A caller that has stopped waiting has one too, but shares nothing.
pub(super) struct Turn<'a, T> {
    turns: &'a Turns<T>,
    last: Option<MutexGuard<'a, Option<(u64, T)>>>,
    /// The number of responses when the caller began to wait.
    responses: u64,
}

impl<T: Clone> Turns<T> {
    /// Returns the number of the latest request. Any higher one is sent later.
    pub(super) fn now(&self) -> u64 {
        self.sent.load(Ordering::SeqCst)
    }

    /// Waits for a turn, at most until `deadline`.
    pub(super) async fn take(&self, env: &Env, deadline: BootTime) -> Turn<'_, T> {
        let responses = self.responses.load(Ordering::SeqCst);
        let mut last = self.last.try_lock().ok();
        let mut next = pin!(self.last.lock());
        while last.is_none() && env.now() < deadline {
            let before = self.responses.load(Ordering::SeqCst);
            last =
                timeout_at(env, deadline.min(env.now() + env.time_limit(MAX_STALL)), next.as_mut())
                    .await;
            if before == self.responses.load(Ordering::SeqCst) {
                break;
            }
        }
        Turn { turns: self, last, responses }
    }

    /// Returns the last response if its request is later than number `after` and it `fits`, and
    /// otherwise the response to `request`. Also returns the number of that request.
    pub(super) async fn share(
        &self,
        env: &Env,
        after: u64,
        fits: impl Fn(&T) -> bool,
        request: impl Future<Output = T>,
    ) -> (u64, T) {
        let mut turn = self.take(env, BootTime::NEVER).await;
        if let Some(shared) = turn.response_after(after).filter(|(_, response)| fits(response)) {
            return shared.clone();
        }
        let number = turn.begin();
        let response = request.await;
        turn.finish(number, response.clone());
        (number, response)
    }
}

impl<T> Turn<'_, T> {
    /// Returns the last response, if its request is later than number `after`.
    pub(super) fn response_after(&self, after: u64) -> Option<&(u64, T)> {
        self.last.as_deref()?.as_ref().filter(|(number, _)| *number > after)
    }

    /// Returns the last response, if it arrived while the caller waited for this turn.
    pub(super) fn missed_response(&self) -> Option<&T> {
        let has_missed = self.turns.responses.load(Ordering::SeqCst) > self.responses;
        self.response_after(0).filter(|_| has_missed).map(|(_, response)| response)
    }

    /// Returns the number of a request that is about to be sent.
    pub(super) fn begin(&self) -> u64 {
        self.turns.sent.fetch_add(1, Ordering::SeqCst) + 1
    }

    pub(super) fn finish(&mut self, number: u64, response: T) {
        self.turns.responses.fetch_add(1, Ordering::SeqCst);
        if let Some(last) = &mut self.last {
            **last = Some((number, response));
        }
    }
}
