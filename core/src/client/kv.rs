//! Cells as the kinds use them: read, changed by comparison, waited for.
//!
//! The traps are a write whose answer is lost and a push that is. A write that may have taken place is
//! followed by another look, so whoever writes must know its own mark in the value. A watcher looks
//! again at each heartbeat, at the cell's own end and when the connection was lost, whatever it was
//! told; a registration that nobody renews ends by itself, so a dropped future leaves nothing behind.

use std::ops::Deref;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use crate::lease::ClientContext;
use crate::options::{HEARTBEAT_INTERVAL, REQUEST_TIMEOUT, WAITER_TTL};
use crate::runtime::{run_unless, timeout_at};
use crate::store::{
    InspectQuery, KvEntry, KvStore, LockInfo, LockMode, OutageTimer, ResizeRequest, ResizeResponse,
    Retry, WatchResponse,
};
use crate::sys::{BootTime, BoxFuture};
use crate::{Error, ErrorKind, Name, Result};

/// The least time that the store has to answer: who doesn't wait at all has to ask, too.
const LEAST: Duration = Duration::from_secs(2);
/// So often others may be first before a writer lets some time pass.
const IN_A_ROW: u32 = 4;
/// The most that it lets pass.
const STEP_BACK: Duration = Duration::from_millis(20);

/// The cells of one client's store.
#[derive(Clone)]
pub(crate) struct KvClient {
    live: Arc<ClientContext>,
    /// When the caller's wait expires, if it has one.
    until: Option<BootTime>,
}

/// Retry state of one key-value operation.
pub(crate) struct KvRetry {
    backoff: Retry,
    outage: OutageTimer,
}

/// What is to become of a cell.
pub(crate) enum UpdateAction<T> {
    /// It is as it should be.
    Done(T),
    /// It is to have this value, for so long, and then the answer is this.
    Write(Vec<u8>, Option<Duration>, T),
}

impl Deref for KvClient {
    type Target = ClientContext;
    fn deref(&self) -> &ClientContext {
        &self.live
    }
}

impl KvClient {
    pub(crate) fn new(live: Arc<ClientContext>) -> Self {
        Self { live, until: None }
    }

    /// Returns a copy that retries during an outage until `until`, instead of for 15 s.
    pub(crate) fn until(&self, until: BootTime) -> Self {
        Self { until: Some(until.max(self.runtime.env.now() + LEAST)), ..self.clone() }
    }

    /// Returns fresh retry state for one operation.
    pub(crate) fn retry(&self) -> KvRetry {
        let backoff = Retry::new(&self.runtime.env, Some(self.deadline()));
        KvRetry { backoff, outage: OutageTimer::default() }
    }

    /// Returns the error for an expired wait: a timeout with `message`, unless the store is
    /// unavailable.
    pub(crate) fn wait_expired(&self, name: &Name, message: String) -> Error {
        self.store.availability().wait_expired(name, message)
    }

    fn deadline(&self) -> BootTime {
        self.until.unwrap_or(BootTime::NEVER)
    }

    /// The cell, if there is one.
    pub(crate) async fn get(&self, name: &Name) -> Result<Option<KvEntry>> {
        let mut retry = self.retry();
        loop {
            match self.response(self.deadline(), self.kv()?.get(name)).await {
                Err(error) => self.backoff(name, &mut retry, error).await?,
                Ok(found) => return Ok(found),
            }
        }
    }

    /// The lock of the same name, as people see it.
    pub(crate) async fn view(&self, name: &Name) -> Result<LockInfo> {
        let (mut retry, what) = (self.retry(), InspectQuery::Name(name.clone()));
        loop {
            let look = self.store.inspect(&what);
            match self.response(self.deadline(), look).await.map(|views| views.into_iter().next()) {
                Err(error) => self.backoff(name, &mut retry, error).await?,
                Ok(Some(view)) => return Ok(view),
                Ok(None) => {
                    let what = format!("the store has no view of lock {name}");
                    return Err(Error::new(ErrorKind::Internal, what));
                }
            }
        }
    }

    /// Changes the permits of the semaphore `name`; the number of the change. Asked once more for each
    /// change that it did not know of, and where an answer was lost.
    pub(crate) async fn resize(&self, name: &Name, from: u32, to: u32) -> Result<u64> {
        let (mut retry, mut version) = (self.retry(), 0);
        loop {
            let change = ResizeRequest { from, to, version };
            let asked = self.store.resize(name, &change);
            match self.response(self.deadline(), asked).await {
                Err(error) => self.backoff(name, &mut retry, error).await?,
                Ok(ResizeResponse::Changed { version }) => return Ok(version),
                Ok(ResizeResponse::Unchanged { current: used, version: last }) => {
                    let of = |permits| LockMode::Permits { count: 0, capacity: permits };
                    if last > 0 && used.is_some_and(|used| used.is_compatible(of(to))) {
                        return Ok(last);
                    }
                    if let Some(used) = used.filter(|used| !used.is_compatible(of(from))) {
                        let from = of(from);
                        return Err(Error::invalid_input(format!(
                            "lock {name} is in use as {used}, and was to be changed from {from}"
                        )));
                    }
                    (retry, version) = (self.retry(), last);
                }
            }
        }
    }

    /// Has the cell be what `next` makes of it, which is asked again each time that another was first,
    /// or that a write's answer was lost.
    pub(crate) async fn update<T>(
        &self,
        name: &Name,
        mut next: impl FnMut(Option<&KvEntry>) -> Result<UpdateAction<T>>,
    ) -> Result<T> {
        let (mut found, mut retry, mut late) = (self.get(name).await?, self.retry(), 0);
        loop {
            let (value, keep, then) = match next(found.as_ref())? {
                UpdateAction::Done(value) => return Ok(value),
                UpdateAction::Write(value, keep, then) => (value, keep, then),
            };
            let version = found.as_ref().map_or(0, |entry| entry.version);
            let write = self.kv()?.compare_and_set(name, version, &value, keep);
            match self.response(self.deadline(), write).await {
                Ok((true, _)) => return Ok(then),
                Ok((false, now)) => {
                    retry = self.retry();
                    found = now;
                    late += 1;
                    if late > IN_A_ROW {
                        let span = (STEP_BACK / 10 * (late - IN_A_ROW)).min(STEP_BACK);
                        let env = &self.runtime.env;
                        env.sleep_until(env.now() + env.jitter(span)).await;
                    }
                }
                Err(error) => {
                    self.backoff(name, &mut retry, error).await?;
                    found = self.get(name).await?;
                }
            }
        }
    }

    /// Writes `value` if the cell is still at `version`, once. False where another was first, and where
    /// the answer was lost: whoever asks looks again then. `retry` spans the caller's loop.
    pub(crate) async fn try_set(
        &self,
        retry: &mut KvRetry,
        name: &Name,
        version: u64,
        value: &[u8],
        ttl: Duration,
    ) -> Result<bool> {
        let write = self.kv()?.compare_and_set(name, version, value, Some(ttl));
        match self.response(self.deadline(), write).await {
            Ok((written, _)) => {
                *retry = self.retry();
                Ok(written)
            }
            Err(error) => self.backoff(name, retry, error).await.map(|()| false),
        }
    }

    /// Completes when the cell is no longer at `version`, with what it is then; with none at `until`.
    pub(crate) async fn changed(
        &self,
        name: &Name,
        version: u64,
        until: BootTime,
    ) -> Result<Option<Option<KvEntry>>> {
        self.changed_by_looks(name, version, until, HEARTBEAT_INTERVAL).await
    }

    /// As [`changed`](Self::changed), but where no push comes it is looked for each `pace` only.
    pub(crate) async fn changed_by_looks(
        &self,
        name: &Name,
        version: u64,
        until: BootTime,
        pace: Duration,
    ) -> Result<Option<Option<KvEntry>>> {
        let shutdown = self.attempts.shutdown.token();
        let changed = run_unless(shutdown.cancelled(), self.watch(name, version, until, pace));
        changed.await.unwrap_or_else(|()| Err(Error::closed()))
    }

    async fn watch(
        &self,
        name: &Name,
        version: u64,
        until: BootTime,
        pace: Duration,
    ) -> Result<Option<Option<KvEntry>>> {
        let env = &self.runtime.env;
        let waiter_ttl = WAITER_TTL.max(pace * 5 / 4);
        let watching = self.kv_watchers.register(name);
        let mut retry = self.retry();
        loop {
            // Before the look: a change after it must not be missed.
            let mut told = pin!(watching.changed.notified());
            told.as_mut().enable();
            let look = self.kv()?.watch(name, version, waiter_ttl);
            match self.response(until, look).await {
                Ok(WatchResponse::Changed(entry)) => return Ok(Some(entry)),
                Ok(WatchResponse::Unchanged { remaining_ttl: left }) => {
                    retry = self.retry();
                    let mut again = env.now() + env.jitter(pace);
                    if let Some(left) = left {
                        // Just after its end, not at it.
                        again = again.min(env.now() + left + Duration::from_millis(1));
                    }
                    timeout_at(env, again.min(until), told).await;
                }
                Err(_) if env.now() >= until => {}
                Err(error) => {
                    timeout_at(env, until, self.backoff(name, &mut retry, error))
                        .await
                        .transpose()?;
                }
            }
            if env.now() >= until {
                return Ok(None);
            }
        }
    }

    fn kv(&self) -> Result<&dyn KvStore> {
        let store = &self.store;
        store.kv().ok_or_else(|| {
            let name = store.capabilities().store;
            Error::new(ErrorKind::Unsupported, format!("the {name} store has no key-value API"))
        })
    }

    async fn response<T>(&self, until: BootTime, request: BoxFuture<'_, Result<T>>) -> Result<T> {
        let env = &self.runtime.env;
        let limit = until.min(env.now() + REQUEST_TIMEOUT);
        timeout_at(env, limit, self.store.availability().observe(request)).await.unwrap_or_else(
            || Err(Error::new(ErrorKind::StoreUnavailable, "the store did not respond in time")),
        )
    }

    /// Sleeps until the request may be repeated, or returns the error that ends the operation.
    async fn backoff(&self, name: &Name, retry: &mut KvRetry, error: Error) -> Result<()> {
        if self.until.is_none() && retry.outage.exceeded(self.runtime.env.now()) {
            return Err(error);
        }
        retry.backoff.backoff(self.store.availability(), name, error).await
    }
}
