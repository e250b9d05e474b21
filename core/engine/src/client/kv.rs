//! Key-value access for the recipes: reads, compare-and-set updates and watches, with retries.
//!
//! A write whose response is lost may have taken effect. The entry is then read again, so a writer
//! must be able to recognize its own change in the value.
//!
//! Notifications can be lost too, so a watcher also polls: at each heartbeat, when the entry
//! expires, and after a disconnect. A watch that is not refreshed expires in the store, so a
//! dropped future leaves nothing behind.

use std::ops::Deref;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use super::kv_sharing::{SharedEntries, Watched};
use crate::lease::ClientContext;
use crate::options::{HEARTBEAT_INTERVAL, REQUEST_TIMEOUT, WAITER_TTL};
use crate::runtime::{run_unless, timeout_at};
use crate::store::{
    InspectQuery, KvEntry, KvStore, LockInfo, LockMode, OutageTimer, ResizeRequest, ResizeResponse,
    Retry, WatchResponse,
};
use crate::sys::{BootTime, BoxFuture};
use crate::{Error, ErrorKind, Name, Result};

/// The minimum time allowed for an operation, so that a zero wait can still send its requests.
const MIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The time allowed for a listing, which can take many requests.
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum delay after a compare-and-set conflict, in response times and as a duration.
const MAX_CONFLICT_SLOTS: u32 = 64;
const MAX_CONFLICT_DELAY: Duration = Duration::from_secs(5);

/// A retrying client for a store's key-value entries.
#[derive(Clone)]
pub(crate) struct KvClient {
    context: Arc<ClientContext>,
    /// When the caller's wait expires, if it has one.
    until: Option<BootTime>,
    /// When that wait began. Its first requests may outlast it.
    started: BootTime,
}

/// Retry state of one key-value operation.
pub(crate) struct KvRetry {
    backoff: Retry,
    outage: OutageTimer,
}

/// The decision of an [`update`](KvClient::update) callback.
pub(crate) enum UpdateAction<T> {
    /// Leave the entry unchanged and return this result.
    Done(T),
    /// Write this value with this ttl, and return the result if the write succeeds.
    Write(Vec<u8>, Option<Duration>, T),
}

impl Deref for KvClient {
    type Target = ClientContext;
    fn deref(&self) -> &ClientContext {
        &self.context
    }
}

impl KvClient {
    pub(crate) fn new(context: Arc<ClientContext>) -> Self {
        Self { context, until: None, started: BootTime::default() }
    }

    /// Returns a copy that retries during an outage until `until`, instead of for 15 s.
    pub(crate) fn until(&self, until: BootTime) -> Self {
        let started = self.runtime.env.now();
        Self { until: Some(until.max(started + MIN_TIMEOUT)), started, ..self.clone() }
    }

    /// Returns fresh retry state for one operation.
    pub(crate) fn retry(&self) -> KvRetry {
        let backoff = self.context.retry(Some(self.deadline()));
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

    /// Returns when to give up a request that is sent now, even if the store makes progress.
    fn request_deadline(&self) -> BootTime {
        let is_early = self.runtime.env.now() < self.started + self.store.time_limit(MIN_TIMEOUT);
        if is_early && !self.store.availability().is_in_outage() {
            return BootTime::NEVER;
        }
        self.deadline()
    }

    /// Returns the entry, if it exists.
    pub(crate) async fn get(&self, name: &Name) -> Result<Option<KvEntry>> {
        let kv = self.kv()?;
        let entry = self.extension::<SharedEntries>().enter(name);
        let env = self.store.availability().env();
        let reads = &entry.reads;
        let read = || async move {
            reads.share(env, reads.now(), |_| true, async { kv.get(name).await }).await.1
        };
        self.call(name, || Box::pin(read())).await
    }

    /// Runs `work`, but fails as soon as the store is known to be unavailable.
    pub(crate) async fn fail_fast<T>(
        &self,
        name: &Name,
        work: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        let result = self.breaker.until_open(&self.attempts.shutdown.token(), work).await;
        result.unwrap_or_else(|outage| {
            Err(outage.error_with(format!("cannot use {name}: the store is unavailable")))
        })
    }

    /// Returns whether a recipe that fails open goes on after `error` of [`fail_fast`](Self::fail_fast).
    ///
    /// The breaker's probes must confirm the outage, because one entry can be blocked in a store that
    /// responds. The store must also have been reached once, so that a mistyped URL cannot disable the
    /// recipe for the life of the process.
    pub(crate) async fn is_outage(&self, error: &Error) -> bool {
        error.kind() == ErrorKind::StoreUnavailable
            && self.store.availability().was_reached()
            && self.breaker.confirmed_outage().await.is_some()
    }

    /// Reads the store's clock. See [`KvStore::time`].
    pub(crate) async fn store_time(&self, name: &Name) -> Result<Option<Duration>> {
        let kv = self.kv()?;
        let mut retry = self.retry();
        loop {
            // This does not update availability, because a store may respond without a round trip.
            let env = &self.runtime.env;
            let request = self.store.unless_stalled(kv.time(name));
            let limit = self.request_deadline();
            match timeout_at(env, limit, request).await.unwrap_or_else(|| Err(Error::no_response()))
            {
                Err(error) => self.backoff(name, &mut retry, error).await?,
                Ok(time) => return Ok(time),
            }
        }
    }

    /// Sends a request that is safe to repeat, until the store responds.
    pub(crate) async fn call<'a, T>(
        &self,
        name: &Name,
        request: impl Fn() -> BoxFuture<'a, Result<T>>,
    ) -> Result<T> {
        let mut retry = self.retry();
        loop {
            match self.response(self.request_deadline(), request()).await {
                Err(error) => self.backoff(name, &mut retry, error).await?,
                Ok(found) => return Ok(found),
            }
        }
    }

    /// Returns the entries whose names start with `prefix`, sorted by name. This is not a snapshot,
    /// and is expensive on Redis: see [`KvStore::list`].
    pub(crate) async fn list(&self, prefix: &str) -> Result<Vec<(Name, KvEntry)>> {
        let name = Name::new(if prefix.is_empty() { "*" } else { prefix })?;
        let mut retry = self.retry();
        loop {
            let request = self.kv()?.list(prefix);
            match self.response_within(LIST_TIMEOUT, self.deadline(), request).await {
                Err(error) => self.backoff(&name, &mut retry, error).await?,
                Ok(entries) => return Ok(entries),
            }
        }
    }

    /// Returns a snapshot of lock `name`.
    pub(crate) async fn inspect(&self, name: &Name) -> Result<LockInfo> {
        let entry = self.extension::<SharedEntries>().enter(name);
        let env = self.store.availability().env();
        let snapshots = &entry.snapshots;
        let query = &InspectQuery::Name(name.clone());
        let read = || async move {
            snapshots
                .share(env, snapshots.now(), |_| true, async { self.store.inspect(query).await })
                .await
                .1
        };
        self.call(name, || Box::pin(read())).await?.pop().ok_or_else(|| {
            Error::new(
                ErrorKind::Internal,
                format!("the store returned no snapshot of lock {name}"),
            )
        })
    }

    /// Changes the capacity of semaphore `name`, and returns the version of the change. The request
    /// is repeated if its version was stale or its response was lost.
    pub(crate) async fn resize(&self, name: &Name, from: u32, to: u32) -> Result<u64> {
        let mut retry = self.retry();
        let mut version = 0;
        loop {
            let change = ResizeRequest { from, to, version };
            let request = self.store.resize(name, &change);
            match self.response(self.request_deadline(), request).await {
                Err(error) => self.backoff(name, &mut retry, error).await?,
                Ok(ResizeResponse::Changed { version }) => return Ok(version),
                Ok(ResizeResponse::Unchanged { current, version: last }) => {
                    let with_capacity = |permits| LockMode::Permits { count: 0, capacity: permits };
                    if last > 0
                        && current.is_some_and(|current| current.is_compatible(with_capacity(to)))
                    {
                        return Ok(last);
                    }
                    if let Some(current) =
                        current.filter(|current| !current.is_compatible(with_capacity(from)))
                    {
                        let from = with_capacity(from);
                        return Err(Error::invalid_input(format!(
                            "lock {name} is in use as {current}, but the resize expected {from}"
                        )));
                    }
                    (retry, version) = (self.retry(), last);
                }
            }
        }
    }

    /// Updates the entry with a compare-and-set loop. `next` is called again after each conflict
    /// and after each write whose response was lost. One client's writers take turns.
    pub(crate) async fn update<T>(
        &self,
        name: &Name,
        mut next: impl FnMut(Option<&KvEntry>) -> Result<UpdateAction<T>>,
    ) -> Result<T> {
        let entry = self.extension::<SharedEntries>().enter(name);
        let mut found = self.get(name).await?;
        let mut retry = self.retry();
        let mut conflicts = 0;
        let read = entry.writes.now();
        let mut own_turn = None;
        loop {
            let (value, ttl, result) = match next(found.as_ref())? {
                UpdateAction::Done(value) => return Ok(value),
                UpdateAction::Write(value, ttl, result) => (value, ttl, result),
            };
            let turn = match &mut own_turn {
                Some(turn) => turn,
                None => {
                    let turn = own_turn.insert(
                        entry.writes.take(self.store.availability().env(), self.deadline()).await,
                    );
                    if let Some((_, newer)) = turn.response_after(read) {
                        found.clone_from(newer);
                        continue;
                    }
                    turn
                }
            };
            let version = found.as_ref().map_or(0, |entry| entry.version);
            let number = turn.begin();
            let sent = self.runtime.env.now();
            let write = self.kv()?.compare_and_set(name, version, &value, ttl);
            let response = self.response(self.request_deadline(), write).await;
            if let Ok((_, current)) = &response {
                turn.finish(number, current.clone());
            }
            match response {
                Ok((true, _)) => return Ok(result),
                Ok((false, current)) => {
                    retry = self.retry();
                    found = current;
                    conflicts += 1;
                    if conflicts > 1 {
                        self.yield_to_other_writers(conflicts, sent).await;
                        found = self.get(name).await?;
                    }
                }
                Err(error) => {
                    self.backoff(name, &mut retry, error).await?;
                    found = self.get(name).await?;
                }
            }
        }
    }

    /// Sleeps for a random number of response times, whose range doubles with each conflict, as on
    /// Ethernet. If all retried at once, each write would fail one request of every other client.
    async fn yield_to_other_writers(&self, conflicts: u32, sent: BootTime) {
        let env = &self.runtime.env;
        let slots = 2_u32.saturating_pow(conflicts).min(MAX_CONFLICT_SLOTS);
        let delay = env.random_up_to((env.now().since(sent) * slots).min(MAX_CONFLICT_DELAY));
        env.sleep_until(self.deadline().min(env.now() + delay)).await;
    }

    /// Tries once to write `value` if the entry is still at `version`. Returns false after a
    /// conflict or a lost response, and the caller must then read the entry again. `retry` spans
    /// the caller's loop.
    pub(crate) async fn try_set(
        &self,
        retry: &mut KvRetry,
        name: &Name,
        version: u64,
        value: &[u8],
        ttl: Duration,
    ) -> Result<bool> {
        let entry = self.extension::<SharedEntries>().enter(name);
        let mut turn = entry.writes.take(self.store.availability().env(), self.deadline()).await;
        if turn
            .missed_response()
            .is_some_and(|it| it.as_ref().map_or(0, |it| it.version) != version)
        {
            return Ok(false);
        }
        let number = turn.begin();
        let write = self.kv()?.compare_and_set(name, version, value, Some(ttl));
        match self.response(self.request_deadline(), write).await {
            Ok((written, current)) => {
                turn.finish(number, current);
                *retry = self.retry();
                Ok(written)
            }
            Err(error) => self.backoff(name, retry, error).await.map(|()| false),
        }
    }

    /// Waits until the entry is no longer at `version`, and returns its new state, which is
    /// `Some(None)` if it no longer exists. Returns `None` at `until`.
    pub(crate) async fn changed(
        &self,
        name: &Name,
        version: u64,
        until: BootTime,
    ) -> Result<Option<Option<KvEntry>>> {
        self.changed_with_poll_interval(name, version, until, HEARTBEAT_INTERVAL).await
    }

    /// Like [`changed`](Self::changed), but polls at `interval` if no notification arrives.
    pub(crate) async fn changed_with_poll_interval(
        &self,
        name: &Name,
        version: u64,
        until: BootTime,
        interval: Duration,
    ) -> Result<Option<Option<KvEntry>>> {
        let shutdown = self.attempts.shutdown.token();
        let changed = run_unless(shutdown.cancelled(), self.watch(name, version, until, interval));
        changed.await.unwrap_or_else(|()| Err(Error::closed()))
    }

    async fn watch(
        &self,
        name: &Name,
        version: u64,
        until: BootTime,
        interval: Duration,
    ) -> Result<Option<Option<KvEntry>>> {
        let env = self.store.availability().env();
        let kv = self.kv()?;
        let duration = WAITER_TTL.max(interval * 5 / 4);
        let watcher = self.kv_watchers.register(name);
        let entry = self.extension::<SharedEntries>().enter(name);
        // Subscribe before the request, so that a change right after it is not missed.
        let mut notified = pin!(watcher.changed.notified());
        let mut retry = self.retry();
        let mut known = entry.watches.now();
        loop {
            let request = async {
                let send = async {
                    let response = kv.watch(name, version, duration).await;
                    Watched { version, duration, response, received: env.now() }
                };
                let fits = |it: &Watched| it.version == version && it.duration >= duration;
                let watched;
                (known, watched) = entry.watches.share(env, known, fits, send).await;
                watched.response.map(|response| (response, watched.received))
            };
            match self.response(until, Box::pin(request)).await {
                Ok((WatchResponse::Changed(entry), _)) => return Ok(Some(entry)),
                Ok((WatchResponse::Unchanged { remaining_ttl }, received)) => {
                    retry = self.retry();
                    let mut next_poll = received + env.jitter(interval);
                    if let Some(remaining) = remaining_ttl {
                        // Poll just after the entry has expired.
                        next_poll = next_poll.min(received + remaining + Duration::from_millis(1));
                    }
                    if timeout_at(env, next_poll.min(until), notified.as_mut()).await.is_some() {
                        notified.set(watcher.changed.notified());
                        known = entry.watches.now();
                    }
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

    pub(crate) fn kv(&self) -> Result<&dyn KvStore> {
        let store = &self.store;
        store.kv().ok_or_else(|| {
            let name = store.capabilities().store;
            Error::new(ErrorKind::Unsupported, format!("the {name} store has no key-value API"))
        })
    }

    async fn response<T>(&self, until: BootTime, request: BoxFuture<'_, Result<T>>) -> Result<T> {
        self.response_within(REQUEST_TIMEOUT, until, request).await
    }

    async fn response_within<T>(
        &self,
        timeout: Duration,
        until: BootTime,
        request: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        let response = timeout_at(&self.runtime.env, until, self.store.request(timeout, request));
        response.await.unwrap_or_else(|| Err(Error::no_response()))
    }

    /// Sleeps until the request may be repeated, or returns the error that ends the operation.
    async fn backoff(&self, name: &Name, retry: &mut KvRetry, error: Error) -> Result<()> {
        if self.until.is_none() && retry.outage.exceeded(self.runtime.env.now()) {
            return Err(error);
        }
        retry.backoff.backoff(self.store.availability(), name, error).await
    }
}
