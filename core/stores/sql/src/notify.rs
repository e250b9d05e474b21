//! Notifies a client of hand-offs to its waiters, and of changes to the entries that it watches.
//!
//! On PostgreSQL, the writer sends `NOTIFY` to the client's own channel. A connection pooler accepts
//! `LISTEN` but delivers nothing, so the channel is used only after a test message has arrived.
//! Until then, and always on MySQL, the client polls with one read-only query for all its waiters.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use leasehold_engine::raw::limits::REQUEST_TIMEOUT;
use leasehold_engine::raw::queue::rules::{LeaseRecord, WaiterRecord};
use leasehold_engine::raw::queue::{AcquireResponse, BackendListener, HandOffNotice, Heartbeat};
use leasehold_engine::raw::runtime::{run_unless, timeout_at};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{AcquireRequest, AttemptId, BootTime};
use leasehold_engine::{Name, Result};
use tokio::sync::{Notify, mpsc};

use super::connector::{Connector, HostConnection, Role};
use super::pool::{Pool, Urgency};
use super::statements::{Statements, StoredRow, parse_name};

/// The polling interval is a tenth of the time since the last new wait or move in a queue,
/// within these bounds.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(3);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_ANNOUNCED: usize = 8;
const TEST_MESSAGE: &str = "test";
const TEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay after a subscription could not be started, and between polls of a missing table.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Notifier {
    connector: Arc<Connector>,
    pool: Arc<Pool>,
    pub(super) listener: OnceLock<Weak<dyn BackendListener>>,
    /// This client's channel. It fits a BIGINT, and is never 0, which stands for a client that polls.
    pub(super) own_channel: u64,
    state: Mutex<State>,
    new_wait: Notify,
}

#[derive(Default)]
struct State {
    subscription: Subscription,
    waiters: HashMap<AttemptId, Waiter>,
    /// The entries to poll, each with the last token that was seen and the end of the watch.
    watches: HashMap<Name, (u64, BootTime)>,
    last_queued: Option<AttemptId>,
    last_new_wait: BootTime,
    channel_used_at: BootTime,
    polling: bool,
}

#[derive(Clone, Copy, PartialEq, Default)]
enum Subscription {
    #[default]
    Idle,
    Starting,
    Active,
    Unsupported,
}

struct Waiter {
    name: Name,
    /// Whether a notice has arrived since the last request was sent.
    notified: bool,
    polled: bool,
    /// How many waiters were ahead of it, when it was last seen near the head of the queue.
    position: Option<usize>,
    expires: BootTime,
}

/// Returns what a lock's row tells the clients that poll: its provisional leases, and which waiters
/// are near the head of the queue. Only their clients need to poll often.
pub(super) fn messages_for_pollers(
    leases: &[&LeaseRecord],
    waiters: &[&WaiterRecord],
) -> Option<String> {
    let grants = leases.iter().filter(|lease| lease.provisional);
    let grants = grants.map(|lease| grant_message(lease.attempt_id, lease.fencing_token));
    let next = waiters.iter().take(MAX_ANNOUNCED).enumerate().filter(|(_, it)| it.channel == 0);
    let next = next.map(|(position, it)| format!("next {} {position}", it.attempt_id.to_hex()));
    let messages: Vec<_> = grants.chain(next).collect();
    (!messages.is_empty()).then(|| messages.join("\n"))
}

pub(super) fn grant_message(attempt_id: AttemptId, fencing_token: u64) -> String {
    format!("grant {} {fencing_token}", attempt_id.to_hex())
}

pub(super) fn kv_message(name: &Name) -> String {
    format!("kv {}", hex::encode(name.as_str()))
}

impl Notifier {
    pub(super) fn new(connector: &Arc<Connector>, pool: &Arc<Pool>) -> Arc<Self> {
        let random = u128::from_be_bytes(*connector.env.attempt_id().as_bytes());
        let subscription =
            if connector.sql.url.listen { Subscription::Idle } else { Subscription::Unsupported };
        Arc::new(Self {
            connector: Arc::clone(connector),
            pool: Arc::clone(pool),
            listener: OnceLock::new(),
            own_channel: (random as u64 >> 1) | 1,
            state: Mutex::new(State { subscription, ..State::default() }),
            new_wait: Notify::new(),
        })
    }

    /// Returns the channel to record with a waiter or a watch.
    pub(super) fn channel(&self) -> u64 {
        let mut state = lock(&self.state);
        state.channel_used_at = self.connector.env.now();
        if state.subscription == Subscription::Active { self.own_channel } else { 0 }
    }

    /// Returns whether this client will never be notified.
    pub(super) fn always_polls(&self) -> bool {
        lock(&self.state).subscription == Subscription::Unsupported
    }

    pub(super) fn is_waiting(&self, attempt_id: AttemptId) -> bool {
        lock(&self.state).waiters.contains_key(&attempt_id)
    }

    /// Returns whether this client's latest waiter is still in the queue of `name`.
    pub(super) fn has_waiters(&self, name: &Name) -> bool {
        let state = lock(&self.state);
        state
            .last_queued
            .as_ref()
            .is_some_and(|id| state.waiters.get(id).is_some_and(|it| it.name == *name))
    }

    /// Records that `requests` are about to be sent.
    pub(super) fn on_requests(&self, requests: &[AcquireRequest], channel: u64) {
        let mut state = lock(&self.state);
        let now = self.connector.env.now();
        if state.waiters.len() == state.waiters.capacity() {
            state.waiters.retain(|_, waiter| waiter.expires > now);
        }
        for request in requests {
            let Some(wait) = request.wait else { continue };
            let name = request.name.clone();
            let expires = now + REQUEST_TIMEOUT + wait.waiter_ttl;
            let waiter =
                Waiter { name, notified: false, polled: channel == 0, position: None, expires };
            if state.waiters.insert(request.attempt_id, waiter).is_none() {
                state.last_new_wait = now;
            }
        }
    }

    pub(super) fn on_responses(
        self: &Arc<Self>,
        requests: &[AcquireRequest],
        responses: &[AcquireResponse],
    ) {
        let mut state = lock(&self.state);
        for (AcquireRequest { attempt_id, .. }, response) in requests.iter().zip(responses) {
            if !matches!(response, AcquireResponse::Queued { .. }) {
                state.waiters.remove(attempt_id);
                continue;
            }
            state.last_queued = Some(*attempt_id);
            if state.waiters.get(attempt_id).is_some_and(|waiter| waiter.polled) {
                self.start_tasks(&mut state);
            }
        }
    }

    /// Records that the waiters of `heartbeats` have been refreshed, and now have `channel`.
    pub(super) fn on_heartbeats(self: &Arc<Self>, heartbeats: &[Heartbeat], channel: u64) {
        let mut state = lock(&self.state);
        let now = self.connector.env.now();
        for (attempt_id, wait) in heartbeats.iter().flat_map(Heartbeat::options) {
            if let Some(waiter) = state.waiters.get_mut(&attempt_id) {
                (waiter.polled, waiter.expires) =
                    (channel == 0, now + REQUEST_TIMEOUT + wait.waiter_ttl);
            }
        }
        if channel == 0 {
            self.start_tasks(&mut state);
        }
    }

    /// Returns whether the attempt was waiting.
    pub(super) fn forget(&self, attempt_id: AttemptId) -> bool {
        lock(&self.state).waiters.remove(&attempt_id).is_some()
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

    /// Handles a [`kv_message`] or one of the [`messages_for_pollers`]. Others are ignored.
    pub(super) fn dispatch(&self, message: &str) -> Option<()> {
        let listener = self.listener.get()?.upgrade()?;
        match message.split(' ').collect::<Vec<_>>()[..] {
            ["kv", name] => {
                let name = parse_name(name)?;
                lock(&self.state).watches.remove(&name);
                listener.on_kv_change(&name);
            }
            ["grant", attempt_id, token] => {
                let attempt_id = AttemptId::from_hex(attempt_id)?;
                let fencing_token = token.parse().ok()?;
                let mark = |waiter: &mut Waiter| std::mem::replace(&mut waiter.notified, true);
                let was_notified = lock(&self.state).waiters.get_mut(&attempt_id).map(mark)?;
                if !was_notified {
                    listener.on_grant(HandOffNotice {
                        attempt_id,
                        fencing_token,
                        provisional: true,
                    });
                }
            }
            ["next", attempt_id, position] => {
                let mut state = lock(&self.state);
                let position = position.parse().ok()?;
                let waiter = state.waiters.get_mut(&AttemptId::from_hex(attempt_id)?)?;
                if waiter.position.replace(position) != Some(position) {
                    state.last_new_wait = self.connector.env.now();
                }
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
        if state.subscription == Subscription::Idle {
            state.subscription = Subscription::Starting;
            self.spawn(Arc::clone(self).subscribe());
        }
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
            let Some((locks, entries)) = self.names_to_poll() else { return };
            // After an error, heartbeats find the grants and report the outage.
            let _ = self.poll_once(&locks, &entries).await;
            last_poll = env.now();
        }
    }

    /// Returns the locks and the entries to poll, or ends polling if there are none.
    fn names_to_poll(&self) -> Option<(Vec<Name>, Vec<Name>)> {
        let mut state = lock(&self.state);
        let now = self.connector.env.now();
        state.waiters.retain(|_, waiter| waiter.expires > now);
        state.watches.retain(|_, (_, until)| *until > now);
        let waiters = state.waiters.values().filter(|waiter| waiter.polled);
        let locks: BTreeSet<_> = waiters.map(|waiter| waiter.name.clone()).collect();
        state.polling = !locks.is_empty() || !state.watches.is_empty();
        state
            .polling
            .then(|| (locks.into_iter().collect(), state.watches.keys().cloned().collect()))
    }

    async fn poll_once(&self, locks: &[Name], entries: &[Name]) -> Result<()> {
        let sql = &self.connector.sql;
        if !locks.is_empty() {
            let rows = self.pool.read(Urgency::High, sql.read_handoffs(locks)).await?;
            for message in rows.iter().flatten().flatten().flat_map(|column| column.lines()) {
                self.dispatch(message);
            }
        }
        if !entries.is_empty() {
            let rows = self.pool.read(Urgency::Normal, sql.read_versions(entries)).await?;
            if rows.is_empty() {
                // The server logs each query of a missing table as an error.
                let env = &self.connector.env;
                timeout_at(env, env.now() + RETRY_DELAY, self.new_wait.notified()).await;
            }
            for StoredRow { name, last_token, .. } in StoredRow::parse_all(rows)?.0 {
                if lock(&self.state).watches.get(&name).is_some_and(|(seen, _)| last_token > *seen)
                {
                    self.dispatch(&kv_message(&name));
                }
            }
        }
        Ok(())
    }

    async fn subscribe(self: Arc<Self>) {
        let next = self.listen().await.unwrap_or(Subscription::Idle);
        if next == Subscription::Idle && lock(&self.state).subscription == Subscription::Starting {
            let env = &self.connector.env;
            env.sleep_until(env.now() + env.jitter(RETRY_DELAY)).await;
        }
        let previous = std::mem::replace(&mut lock(&self.state).subscription, next);
        if let (Subscription::Active, Some(listener)) =
            (previous, self.listener.get().and_then(Weak::upgrade))
        {
            listener.on_disconnect();
        }
    }

    /// Receives notifications until the connection ends or is idle, or the primary changes. Returns the
    /// next state.
    async fn listen(&self) -> Option<Subscription> {
        let Connector { env, sql, .. } = &*self.connector;
        // With a channel, a watch is a write, which would create the tables.
        self.pool.read(Urgency::Normal, sql.ping()).await.ok()?.pop()?;
        let (sender, mut messages) = mpsc::unbounded_channel();
        let forward = move |message: Option<&str>| drop(sender.send(message.map(str::to_owned)));
        let HostConnection { mut connection, host } =
            self.connector.connect(Role::Requests, Some(Arc::new(forward))).await.ok()?;
        let listen = Statements::listen(self.own_channel);
        timeout_at(env, env.now() + REQUEST_TIMEOUT, connection.run(&listen)).await?.ok()?;
        self.pool.query(sql.notify(self.own_channel, TEST_MESSAGE)).await.ok()?;
        let Some(test) = timeout_at(env, env.now() + TEST_TIMEOUT, messages.recv()).await else {
            let url = sql.url.to_string();
            env.log(move || tracing::info!(%url, "notifications do not arrive; waiters poll"));
            timeout_at(env, env.now() + REQUEST_TIMEOUT, connection.run(&format!("UN{listen}")))
                .await;
            return Some(Subscription::Unsupported);
        };
        test??;
        lock(&self.state).subscription = Subscription::Active;
        let receive = async {
            while let Some(message) = messages.recv().await.flatten() {
                self.dispatch(&message);
            }
        };
        let _ = run_unless(run_unless(self.connector.replaced(host), self.unused()), receive).await;
        None
    }

    /// Waits until no request has used the channel for the idle timeout. Waiters use it in heartbeats.
    async fn unused(&self) {
        let Connector { env, sql, .. } = &*self.connector;
        let expiry = || lock(&self.state).channel_used_at + sql.url.idle_timeout;
        while env.now() < expiry() {
            env.sleep_until(expiry()).await;
        }
    }
}
