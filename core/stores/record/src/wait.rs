//! Waiting for a lock. The store has no queue, so the first of a client's waiters polls for all of them.

use std::collections::HashMap;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_engine::raw::runtime::{Backoff, run_unless, timeout_at};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{AcquireRequest, BootTime, Env, Grant, TryAcquire, Wait};
use leasehold_engine::{Error, LockMode, Name, Result};
use tokio::sync::{MutexGuard, Notify, SetOnce};

const MIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A first waiter that has not polled for this long is skipped. Its caller may have stopped polling its
/// future without dropping it.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The waiters of one client, by lock.
#[derive(Default)]
pub(crate) struct Waiters(Mutex<HashMap<Name, (Arc<Line>, u32)>>);

#[derive(Default)]
struct Line {
    /// The first waiter holds it. Tokio's mutex is fair.
    turn: tokio::sync::Mutex<()>,
    last_poll: Mutex<BootTime>,
    /// Notified when this client may have freed the lock.
    changed: Notify,
    /// Set once a poll has found the lock busy.
    busy: SetOnce<()>,
}

/// One waiter's membership of a line.
struct Member<'a> {
    waiters: &'a Waiters,
    name: &'a Name,
    line: Arc<Line>,
    /// The number of waiters that were there before it.
    position: u32,
}

impl Waiters {
    /// Repeats `try_once` until it grants the lock.
    pub(crate) async fn acquire<F: Future<Output = Result<TryAcquire>>>(
        &self,
        env: &Env,
        request: &AcquireRequest,
        wait: &Wait,
        try_once: impl Fn() -> F,
    ) -> Result<Grant> {
        let member = self.join(env, &request.name);
        let line = &*member.line;
        let full_at = request.wait.map(|wait| wait.max_queue).filter(|max| member.position >= *max);
        let _turn = match line.turn.try_lock() {
            Ok(turn) => Some(turn),
            Err(_) if full_at.is_some() => None,
            Err(_) => {
                let Err(turn) =
                    run_unless(line.wait_for_turn(env), line.mark_queued(request, wait)).await;
                turn
            }
        };
        let mut backoff = Backoff::new(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL);
        loop {
            let changed = line.changed.notified();
            *lock(&line.last_poll) = env.now();
            let holder = match try_once().await? {
                TryAcquire::Granted(grant) => return Ok(grant),
                TryAcquire::Rejected(error) => return Err(error),
                TryAcquire::Busy(holder) => holder,
            };
            if let Some(limit) = full_at {
                return Err(Error::queue_full(&request.name, limit));
            }
            let _ = wait.queued.set(());
            let _ = line.busy.set(());
            let expires_in = holder.and_then(|holder| holder.expires_in).unwrap_or(Duration::MAX);
            let next_poll = backoff.next(env).min(env.now() + expires_in.max(MIN_POLL_INTERVAL));
            timeout_at(env, next_poll, changed).await;
        }
    }

    /// Makes the first waiter for lock `name` poll now.
    pub(crate) fn wake(&self, name: &Name) {
        if let Some((line, _)) = lock(&self.0).get(name) {
            line.changed.notify_waiters();
        }
    }

    fn join<'a>(&'a self, env: &Env, name: &'a Name) -> Member<'a> {
        let new_line =
            || (Arc::new(Line { last_poll: Mutex::new(env.now()), ..Line::default() }), 0);
        let mut lines = lock(&self.0);
        let (line, len) = lines.entry(name.clone()).or_insert_with(new_line);
        *len += 1;
        Member { waiters: self, name, line: Arc::clone(line), position: *len - 1 }
    }
}

impl Line {
    /// An earlier waiter for permits does not show that a semaphore is full.
    async fn mark_queued(&self, request: &AcquireRequest, wait: &Wait) -> Infallible {
        if request.mode != LockMode::Exclusive {
            self.busy.wait().await;
        }
        let _ = wait.queued.set(());
        std::future::pending().await
    }

    /// Returns `None` if the first waiter has stalled.
    async fn wait_for_turn(&self, env: &Env) -> Option<MutexGuard<'_, ()>> {
        let mut turn = pin!(self.turn.lock());
        loop {
            let last_poll = *lock(&self.last_poll);
            let turn =
                timeout_at(env, last_poll + env.time_limit(STALL_TIMEOUT), turn.as_mut()).await;
            let mut current = lock(&self.last_poll);
            if turn.is_some() || *current == last_poll {
                // Only one waiter takes over.
                *current = env.now();
                return turn;
            }
        }
    }
}

impl Drop for Member<'_> {
    fn drop(&mut self) {
        let mut lines = lock(&self.waiters.0);
        let Some((_, len)) = lines.get_mut(self.name) else { return };
        *len -= 1;
        if *len == 0 {
            lines.remove(self.name);
        }
    }
}
