//! The transport for a single server: one connection for requests and notifications, and one for
//! renewals. Each is opened on demand, and again after it is lost.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use leasehold_engine::raw::limits::CONNECT_TIMEOUT;
use leasehold_engine::raw::runtime::{
    Backoff, connect_within_limit, run_unless, timeout_at, within_limit,
};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{BootTime, Env};
use leasehold_engine::{BoxFuture, Error, ErrorKind, Result};
use redis::{Cmd, Value};
use tokio::sync::Notify;

use super::connection::Connection;
use super::endpoint::Endpoint;
use super::error::Failure;
use super::handshake::{Handshake, Subscription};
use super::{
    ConnectionRole, Connector, FailoverListener, Protocol, PubSub, RedisConfig, Subscriber,
    Transport,
};

/// A renewal connection that opened quickly before gets only this long, so that one lost packet
/// cannot cost a short lease its remaining time.
const MIN_CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// After this long without a connection of its own, a renewal uses the other one.
const RENEWAL_FALLBACK_DELAY: Duration = Duration::from_millis(100);
const MIN_RECONNECT_DELAY: Duration = Duration::from_millis(20);
const MAX_RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// A [`Transport`] to one Redis server, built on the `redis` crate.
pub struct Standalone {
    requests: Arc<Slot>,
    renewals: Arc<Slot>,
}

/// Holds the current connection of one role.
struct Slot {
    endpoint: Arc<Endpoint>,
    role: ConnectionRole,
    subscription: OnceLock<Subscription>,
    /// The slot of the other role.
    sibling: OnceLock<Weak<Slot>>,
    /// Whether the connection was closed because the server rejected writes.
    demoted: AtomicBool,
    state: Mutex<State>,
    changed: Notify,
}

struct State {
    status: Status,
    /// A renewal connection that has gone silent. It stays open for its late replies, until a new
    /// connection shows that the server is not merely slow.
    retired: Option<Arc<Connection>>,
    backoff: Backoff,
    connect_timeout: Duration,
}

enum Status {
    Idle,
    Connecting,
    /// Requests fail with this error until the time of the next try.
    Failed(Error, BootTime),
    Open(Arc<Connection>),
    Closed,
}

impl Standalone {
    /// Creates a transport that connects through `connector` on first use.
    #[must_use]
    pub fn new(connector: Arc<dyn Connector>, env: &Env, config: &RedisConfig) -> Self {
        let endpoint = Arc::new(Endpoint::new(connector, env, config));
        let renewals = Slot::new(&endpoint, ConnectionRole::Renewal);
        let requests = Slot::new(&endpoint, ConnectionRole::Requests);
        let _ = renewals.sibling.set(Arc::downgrade(&requests));
        let _ = requests.sibling.set(Arc::downgrade(&renewals));
        Self { requests, renewals }
    }

    /// Closes the current connections, which fails their requests. Later requests open new ones.
    pub(super) fn disconnect(&self) {
        for slot in [&self.requests, &self.renewals] {
            slot.current().inspect(|connection| connection.closed.cancel());
            slot.close_retired();
        }
    }

    /// Opens the connection for requests, unless it is open.
    pub(super) async fn connect(&self) -> Result<()> {
        self.requests.get().await.map(drop)
    }

    /// A server that accepts no new connections may still serve the existing one.
    async fn renewal_connection(&self) -> Result<Arc<Connection>> {
        let env = &self.renewals.endpoint.env;
        let own = timeout_at(env, env.now() + RENEWAL_FALLBACK_DELAY, self.renewals.get()).await;
        match own {
            Some(Ok(connection)) => Ok(connection),
            Some(Err(error)) => self.requests.usable().await.ok_or(error),
            None => match self.requests.usable().await {
                Some(connection) => Ok(connection),
                None => self.renewals.get().await,
            },
        }
    }
}

impl Transport for Standalone {
    fn send(&self, role: ConnectionRole, commands: Vec<Cmd>) -> BoxFuture<'_, Result<Vec<Value>>> {
        Box::pin(async move {
            if commands.is_empty() {
                return Ok(Vec::new());
            }
            let connection = match role {
                ConnectionRole::Requests => self.requests.get().await?,
                ConnectionRole::Renewal => self.renewal_connection().await?,
            };
            let replies = connection.send(role, commands).await?;
            let read_only =
                replies.iter().any(|reply| Failure::of(reply) == Some(Failure::ReadOnly));
            if read_only && !connection.closed.is_cancelled() {
                self.requests.leave_demoted_server();
                self.renewals.leave_demoted_server();
            }
            Ok(replies)
        })
    }

    fn subscribe(&self, channel: &str, subscriber: Arc<dyn Subscriber>) -> PubSub {
        let _ = self.requests.subscription.set((channel.to_owned(), subscriber));
        PubSub::Counted
    }

    fn on_failover(&self, listener: FailoverListener) {
        let _ = self.requests.endpoint.failover_listener.set(listener);
    }

    fn is_restricted(&self) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let protocol = &self.requests.endpoint.protocol;
            if protocol.get().is_none() {
                self.connect().await?;
            }
            Ok(protocol.get() == Some(&Protocol::Resp2))
        })
    }

    fn last_response_at(&self) -> BootTime {
        // The handshake of a new connection is no progress for a request on the previous one.
        let last_read =
            |it: Arc<Connection>| Some(it.activity().last_read).filter(|at| *at > it.opened_at);
        self.requests.current().and_then(last_read).unwrap_or_default()
    }

    fn close(&self) {
        for slot in [&self.requests, &self.renewals] {
            let previous = std::mem::replace(&mut lock(&slot.state).status, Status::Closed);
            if let Status::Open(connection) = previous {
                connection.closed.cancel();
            }
            slot.close_retired();
            slot.changed.notify_waiters();
        }
        self.requests.endpoint.connector.close();
    }
}

impl Drop for Standalone {
    fn drop(&mut self) {
        self.close();
    }
}

impl Slot {
    fn new(endpoint: &Arc<Endpoint>, role: ConnectionRole) -> Arc<Self> {
        let state = State {
            status: Status::Idle,
            retired: None,
            backoff: new_backoff(),
            connect_timeout: CONNECT_TIMEOUT,
        };
        Arc::new(Self {
            endpoint: Arc::clone(endpoint),
            role,
            subscription: OnceLock::new(),
            sibling: OnceLock::new(),
            demoted: AtomicBool::new(false),
            state: Mutex::new(state),
            changed: Notify::new(),
        })
    }

    fn current(&self) -> Option<Arc<Connection>> {
        match &lock(&self.state).status {
            Status::Open(connection) => Some(Arc::clone(connection)),
            _ => None,
        }
    }

    async fn usable(&self) -> Option<Arc<Connection>> {
        let connection = self.current()?;
        if self.role == ConnectionRole::Renewal && connection.is_silent() {
            self.retire(connection);
            return None;
        }
        connection.is_usable().await.then_some(connection)
    }

    fn retire(&self, connection: Arc<Connection>) {
        let mut state = lock(&self.state);
        if matches!(&state.status, Status::Open(current) if Arc::ptr_eq(current, &connection)) {
            state.status = Status::Idle;
            state.retired = Some(connection);
        }
    }

    fn close_retired(&self) {
        let retired = lock(&self.state).retired.take();
        retired.inspect(|connection| connection.closed.cancel());
    }

    /// Returns the connection, opening one if necessary.
    async fn get(self: &Arc<Self>) -> Result<Arc<Connection>> {
        let mut waited = false;
        loop {
            if let Some(connection) = self.usable().await {
                return Ok(connection);
            }
            let changed = self.changed.notified();
            if self.ensure_connecting(waited)? {
                changed.await;
                waited = true;
            }
        }
    }

    /// Starts connecting unless there is a connection, and returns whether a try is in progress. A
    /// caller that has `waited` for one gets its error.
    fn ensure_connecting(self: &Arc<Self>, waited: bool) -> Result<bool> {
        let mut state = lock(&self.state);
        match &state.status {
            Status::Closed => return Err(Error::closed()),
            Status::Connecting => return Ok(true),
            Status::Open(connection) if !connection.closed.is_cancelled() => return Ok(false),
            Status::Failed(error, retry_at) if waited || self.endpoint.env.now() < *retry_at => {
                return Err(error.clone());
            }
            _ => state.status = Status::Connecting,
        }
        let timeout = state.connect_timeout;
        drop(state);
        // In a task of its own, so that a cancelled caller does not abort it for the others.
        self.endpoint.spawn(self.role, Arc::clone(self).run(timeout));
        Ok(true)
    }

    /// Opens a connection, and reports its loss.
    async fn run(self: Arc<Self>, timeout: Duration) {
        let env = &self.endpoint.env;
        let started = env.now();
        let result = self.open(timeout).await;
        let closed = result.as_ref().ok().map(|connection| connection.closed.clone());
        if closed.is_some() {
            self.close_retired();
            self.check_sibling(started);
        }
        self.finish_connecting(result, env.now().since(started));
        if let Some(closed) = closed {
            closed.cancelled().await;
            self.report_loss();
        }
    }

    /// Deals with the other role's connection, if it is older than the one that was begun at `started`.
    /// The host name may lead to another server now, and the older connection may be dead.
    fn check_sibling(&self, started: BootTime) {
        let Some(sibling) = self.sibling.get().and_then(Weak::upgrade) else { return };
        sibling.close_retired();
        let Some(older) = sibling.current().filter(|connection| connection.opened_at < started)
        else {
            return;
        };
        match self.role {
            // Only the new server knows the leases that it grants.
            ConnectionRole::Requests => older.closed.cancel(),
            // Closing it would fail its requests, and make the client's waiters look dead.
            ConnectionRole::Renewal => {
                self.endpoint.spawn(self.role, async move { older.close_if_silent().await });
            }
        }
    }

    async fn open(&self, timeout: Duration) -> Result<Connection> {
        let Self { endpoint, role, .. } = self;
        let credentials = within_limit(&endpoint.env, timeout, endpoint.credentials(*role));
        let open = async {
            let credentials = match credentials.await? {
                Ok(credentials) => credentials,
                Err(error) => return Some(Err(error)),
            };
            let subscription = self.subscription.get();
            let handshake = Handshake { endpoint, role: *role, subscription, credentials };
            connect_within_limit(&endpoint.env, timeout, handshake.run()).await
        };
        let problem = match run_unless(endpoint.connector.replaced().cancelled_owned(), open).await
        {
            Ok(Some(result)) => return result,
            Ok(None) => "timed out",
            Err(()) => "a failover interrupted",
        };
        let message = format!("{problem} connecting to {}", endpoint.config.redacted_url);
        Err(Error::new(ErrorKind::StoreUnavailable, message))
    }

    fn report_loss(&self) {
        let Endpoint { env, config, failover_listener, .. } = &*self.endpoint;
        let is_open = !matches!(lock(&self.state).status, Status::Closed);
        if let Some((_, subscriber)) = self.subscription.get() {
            if is_open {
                let url = config.redacted_url.clone();
                env.log(move || tracing::debug!(%url, "connection lost; reconnecting on next use"));
            }
            // Waiters would otherwise retry at once, in a loop, against a server that rejects them.
            if !self.demoted.swap(false, Ordering::AcqRel) {
                subscriber.on_disconnect();
            }
        }
        // The next connection may reach another server, or one that has restarted.
        failover_listener.get().filter(|_| is_open).inspect(|listener| listener());
    }

    fn finish_connecting(&self, result: Result<Connection>, elapsed: Duration) {
        let mut state = lock(&self.state);
        match result {
            _ if matches!(state.status, Status::Closed) => {}
            Ok(connection) => {
                (state.status, state.backoff) = (Status::Open(Arc::new(connection)), new_backoff());
                if self.role == ConnectionRole::Renewal {
                    state.connect_timeout =
                        (elapsed * 10).clamp(MIN_CONNECT_TIMEOUT, CONNECT_TIMEOUT);
                }
            }
            Err(error) => {
                state.status = Status::Failed(error, state.backoff.next(&self.endpoint.env));
                state.connect_timeout = (state.connect_timeout * 2).min(CONNECT_TIMEOUT);
            }
        }
        drop(state);
        self.changed.notify_waiters();
    }

    /// Reconnects, because the host name may lead to a new primary. A recent connection is kept,
    /// which limits the rate of reconnects.
    fn leave_demoted_server(self: &Arc<Self>) {
        let now = self.endpoint.env.now();
        let is_old = |it: &Arc<Connection>| now.since(it.opened_at) > MAX_RECONNECT_DELAY;
        let Some(connection) = self.current().filter(is_old) else { return };
        self.demoted.store(true, Ordering::Release);
        connection.closed.cancel();
        if self.subscription.get().is_some() {
            let _ = self.ensure_connecting(false);
        }
    }
}

fn new_backoff() -> Backoff {
    Backoff::new(MIN_RECONNECT_DELAY, MAX_RECONNECT_DELAY)
}
