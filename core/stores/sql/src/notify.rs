//! Notifies a client of hand-offs to its waiters, and of changes to the entries that it watches.
//!
//! On PostgreSQL, the writer sends `NOTIFY` to the client's own channel. A connection pooler accepts
//! `LISTEN` but delivers nothing, so the channel is used only after a test message has arrived.
//! Until then, and always on MySQL, the client polls with one read-only query for all its waiters.

mod subscription;

use std::collections::{BTreeSet, HashMap};
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use leasehold_engine::raw::limits::REQUEST_TIMEOUT;
use leasehold_engine::raw::queue::{AcquireResponse, BackendListener, HandOffNotice, Heartbeat};
use leasehold_engine::raw::runtime::{run_unless, timeout_at};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{AcquireRequest, AttemptId, BootTime};
use leasehold_engine::{LockMode, Name, Result};
use lru::LruCache;
use tokio::sync::Notify;

use self::subscription::Subscription;
use super::channel::{Channel, is_listening};
use super::columns::{attempt, number, parse_name};
use super::connector::Connector;
use super::driver::Row;
use super::pool::Pool;
use super::request::Urgency;

/// The polling interval is a tenth of the time since the last new wait, or since a waiter that is near
/// the head of its queue has moved, within these bounds.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(3);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(100);
const NEAR_HEAD: u64 = 8;
const MAX_CONTENDED: NonZeroUsize = NonZeroUsize::new(1024).unwrap();
/// The delay after a subscription could not be started, and between polls of a missing table.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Notifier {
    connector: Arc<Connector>,
    pool: Arc<Pool>,
    pub(super) listener: OnceLock<Weak<dyn BackendListener>>,
    pub(super) own_channel: Channel,
    /// Some of the locks that had a queue when this client last used them.
    contended: Mutex<LruCache<Name, ()>>,
    state: Mutex<State>,
    new_wait: Notify,
    /// Ends [`Subscription::Paused`].
    resume: Notify,
}

#[derive(Default)]
struct State {
    subscription: Subscription,
    waiters: HashMap<AttemptId, Waiter>,
    /// The entries to poll, each with the last token that was seen and the end of the watch.
    watches: HashMap<Name, (u64, BootTime)>,
    last_new_wait: BootTime,
    /// When a waiter was last queued or refreshed, or the end of the last watch if that is later.
    waited_until: BootTime,
    polling: bool,
}

impl State {
    fn record_wait(&mut self, until: BootTime) {
        self.waited_until = self.waited_until.max(until);
    }
}

struct Waiter {
    name: Name,
    mode: LockMode,
    /// Whether a notice has arrived since the last request was sent.
    notified: bool,
    polled: bool,
    /// Its place in the order of arrival, or 0 if it may be granted at any time.
    seq: u64,
    /// How many waiters had left its queue at the last poll.
    departures: u64,
    expires: BootTime,
}

/// The names that one poll reads.
struct Polled {
    locks: BTreeSet<Name>,
    /// Those for which a reader or a permit holder waits.
    shared: BTreeSet<Name>,
    entries: Vec<Name>,
}

/// `release.rs` builds the same text in SQL.
pub(super) fn grant_message(attempt_id: AttemptId, fencing_token: u64) -> String {
    format!("grant {} {fencing_token}", attempt_id.to_hex())
}

pub(super) fn kv_message(name: &Name) -> String {
    format!("kv {}", hex::encode(name.as_str()))
}

impl Notifier {
    pub(super) fn new(connector: &Arc<Connector>, pool: &Arc<Pool>) -> Arc<Self> {
        let subscription =
            if connector.sql.url.listen { Subscription::Idle } else { Subscription::Unsupported };
        Arc::new(Self {
            connector: Arc::clone(connector),
            pool: Arc::clone(pool),
            listener: OnceLock::new(),
            own_channel: Channel::random(&connector.env),
            contended: Mutex::new(LruCache::new(MAX_CONTENDED)),
            state: Mutex::new(State { subscription, ..State::default() }),
            new_wait: Notify::new(),
            resume: Notify::new(),
        })
    }

    /// Returns the [address](Channel) to record with a waiter.
    pub(super) fn address(&self) -> u64 {
        self.own_channel.address(lock(&self.state).subscription == Subscription::Active)
    }

    /// Returns the address to record with a watch. If the client listens, it does so for `duration`.
    pub(super) fn address_for(&self, duration: Duration) -> u64 {
        lock(&self.state).record_wait(self.connector.env.now() + duration);
        self.address()
    }

    /// Returns whether this client will never be notified.
    pub(super) fn always_polls(&self) -> bool {
        lock(&self.state).subscription == Subscription::Unsupported
    }

    pub(super) fn is_waiting(&self, attempt_id: AttemptId) -> bool {
        lock(&self.state).waiters.contains_key(&attempt_id)
    }

    /// Returns whether a lock is likely to have a queue. This only decides which shortcut is tried first.
    pub(super) fn is_contended(&self, name: &Name) -> bool {
        lock(&self.contended).contains(name)
    }

    pub(super) fn on_empty_queue(&self, name: &Name) {
        lock(&self.contended).pop(name);
    }

    /// Records that `requests` are about to be sent.
    pub(super) fn on_requests(&self, requests: &[AcquireRequest], address: u64) {
        let mut state = lock(&self.state);
        let now = self.connector.env.now();
        if state.waiters.len() == state.waiters.capacity() {
            state.waiters.retain(|_, waiter| waiter.expires > now);
        }
        for request in requests {
            let Some(wait) = request.wait else { continue };
            let waiter = Waiter {
                name: request.name.clone(),
                mode: request.mode,
                notified: false,
                polled: !is_listening(address) || state.subscription != Subscription::Active,
                seq: 0,
                departures: 0,
                expires: now + self.connector.env.time_limit(REQUEST_TIMEOUT) + wait.waiter_ttl,
            };
            state.waiters.insert(request.attempt_id, waiter);
        }
    }

    /// Records the `seq` of a waiter that will not overtake others.
    pub(super) fn on_appended(&self, attempt_id: AttemptId, seq: u64) {
        lock(&self.state).waiters.entry(attempt_id).and_modify(|waiter| waiter.seq = seq);
    }

    pub(super) fn on_responses(
        self: &Arc<Self>,
        requests: &[AcquireRequest],
        responses: &[AcquireResponse],
    ) {
        let mut state = lock(&self.state);
        for (AcquireRequest { name, attempt_id, .. }, response) in requests.iter().zip(responses) {
            if !matches!(response, AcquireResponse::Queued { .. }) {
                state.waiters.remove(attempt_id);
                continue;
            }
            lock(&self.contended).put(name.clone(), ());
            state.record_wait(self.connector.env.now());
            if state.waiters.get(attempt_id).is_some_and(|waiter| waiter.polled) {
                state.last_new_wait = self.connector.env.now();
                self.start_tasks(&mut state);
            }
        }
    }

    /// Records that the waiters of `heartbeats` have been refreshed, and now have `address`.
    pub(super) fn on_heartbeats(self: &Arc<Self>, heartbeats: &[Heartbeat], address: u64) {
        let mut state = lock(&self.state);
        let now = self.connector.env.now();
        state.record_wait(now);
        let must_poll = !is_listening(address) || state.subscription != Subscription::Active;
        for (attempt_id, wait) in heartbeats.iter().flat_map(Heartbeat::options) {
            if let Some(waiter) = state.waiters.get_mut(&attempt_id) {
                waiter.polled = must_poll;
                waiter.expires =
                    now + self.connector.env.time_limit(REQUEST_TIMEOUT) + wait.waiter_ttl;
            }
        }
        if must_poll {
            self.start_tasks(&mut state);
        }
    }

    /// Returns whether the attempt was waiting, and is not known to have been granted.
    pub(super) fn forget(&self, attempt_id: AttemptId) -> bool {
        lock(&self.state).waiters.remove(&attempt_id).is_some_and(|waiter| !waiter.notified)
    }

    /// Polls an entry for `duration`, until its row's last token differs from `last_token`.
    pub(super) fn poll_entry(self: &Arc<Self>, name: &Name, last_token: u64, duration: Duration) {
        let mut state = lock(&self.state);
        let now = self.connector.env.now();
        if !state.watches.contains_key(name) {
            state.last_new_wait = now;
        }
        // An older token is kept, because its watcher has not been notified yet.
        let (seen, until) = state.watches.entry(name.clone()).or_insert((last_token, now));
        (*seen, *until) = (last_token.min(*seen), (now + duration).max(*until));
        self.start_tasks(&mut state);
    }

    /// Passes on the first notice for a waiter of this client.
    pub(super) fn on_grant(&self, notice: HandOffNotice) {
        let mark = |waiter: &mut Waiter| std::mem::replace(&mut waiter.notified, true);
        let was_notified = lock(&self.state).waiters.get_mut(&notice.attempt_id).map(mark);
        if let (Some(false), Some(listener)) = (was_notified, self.listener()) {
            listener.on_grant(notice);
        }
    }

    /// Reports a lease that must be confirmed, because it is not known when it began.
    fn on_provisional_grant(&self, attempt_id: AttemptId, fencing_token: u64) {
        self.on_grant(HandOffNotice {
            attempt_id,
            fencing_token,
            provisional: true,
            not_before: None,
        });
    }

    fn on_kv_change(&self, name: &Name) {
        lock(&self.state).watches.remove(name);
        if let Some(listener) = self.listener() {
            listener.on_kv_change(name);
        }
    }

    fn listener(&self) -> Option<Arc<dyn BackendListener>> {
        self.listener.get()?.upgrade()
    }

    /// Handles a [`kv_message`] or a [`grant_message`]. Others are ignored.
    fn dispatch(&self, message: &str) -> Option<()> {
        match message.split(' ').collect::<Vec<_>>()[..] {
            ["kv", name] => self.on_kv_change(&parse_name(name)?),
            ["grant", attempt_id, token] => {
                self.on_provisional_grant(AttemptId::from_hex(attempt_id)?, token.parse().ok()?);
            }
            _ => return None,
        }
        Some(())
    }

    fn start_tasks(self: &Arc<Self>, state: &mut State) {
        if !std::mem::replace(&mut state.polling, true) {
            self.spawn(Arc::clone(self).poll());
        }
        self.new_wait.notify_one();
        match state.subscription {
            Subscription::Idle => self.spawn(Arc::clone(self).subscribe()),
            Subscription::Paused => self.resume.notify_one(),
            _ => return,
        }
        state.subscription = Subscription::Starting;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let task = run_unless(self.connector.closed.clone().cancelled_owned(), task);
        self.connector.env.spawn(Box::pin(async { task.await.unwrap_or(()) }));
    }

    async fn poll(self: Arc<Self>) {
        let env = &self.connector.env;
        let mut last_poll = env.now();
        loop {
            let waited = env.now().since(lock(&self.state).last_new_wait);
            let due = last_poll + (waited / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL);
            if env.now() < due && timeout_at(env, due, self.new_wait.notified()).await.is_some() {
                continue;
            }
            let Some(names) = self.names_to_poll() else { return };
            // After an error, heartbeats find the grants and report the outage.
            let _ = self.poll_once(&names).await;
            last_poll = env.now();
        }
    }

    /// Returns what to poll, or ends polling if there is nothing.
    fn names_to_poll(&self) -> Option<Polled> {
        let mut state = lock(&self.state);
        let now = self.connector.env.now();
        state.waiters.retain(|_, waiter| waiter.expires > now);
        state.watches.retain(|_, (_, until)| *until > now);
        let waiters = || state.waiters.values().filter(|waiter| waiter.polled && !waiter.notified);
        let sharers = waiters().filter(|waiter| waiter.mode != LockMode::Exclusive);
        let names = Polled {
            locks: waiters().map(|waiter| waiter.name.clone()).collect(),
            shared: sharers.map(|waiter| waiter.name.clone()).collect(),
            entries: state.watches.keys().cloned().collect(),
        };
        state.polling = !names.locks.is_empty() || !names.entries.is_empty();
        state.polling.then_some(names)
    }

    async fn poll_once(&self, Polled { locks, shared, entries }: &Polled) -> Result<()> {
        let sql = &self.connector.sql;
        if !locks.is_empty() {
            self.on_polled_locks(&self.pool.read(Urgency::High, sql.poll(locks, shared)).await?);
        }
        if !entries.is_empty() {
            let rows = self.pool.read(Urgency::Normal, sql.read_versions(entries)).await?;
            if rows.is_empty() {
                // The server logs each query of a missing table as an error.
                let env = &self.connector.env;
                timeout_at(env, env.now() + RETRY_DELAY, self.new_wait.notified()).await;
            }
            let version = |row: &Row| Some((parse_name(row[0].as_ref()?)?, number(row.get(1)?)?));
            for (name, last_token) in rows.iter().filter_map(version) {
                if lock(&self.state).watches.get(&name).is_some_and(|(seen, _)| last_token > *seen)
                {
                    self.on_kv_change(&name);
                }
            }
        }
        Ok(())
    }

    /// Handles the rows of `Statements::poll`.
    fn on_polled_locks(&self, rows: &[Row]) {
        let mut departures = HashMap::new();
        for row in rows {
            let [lock @ .., holder, token] = &row[..] else { continue };
            if let Some((attempt_id, token)) = attempt(holder).zip(number(token)) {
                self.on_provisional_grant(attempt_id, token);
            }
            if let [Some(name), count] = lock {
                departures.extend(parse_name(name).zip(number(count)));
            }
        }
        let State { waiters, last_new_wait, .. } = &mut *lock(&self.state);
        for waiter in waiters.values_mut().filter(|waiter| !waiter.notified) {
            let Some(&count) = departures.get(&waiter.name) else { continue };
            let has_moved = std::mem::replace(&mut waiter.departures, count) != count;
            if has_moved && waiter.seq <= count + NEAR_HEAD {
                *last_new_wait = self.connector.env.now();
            }
        }
    }
}
