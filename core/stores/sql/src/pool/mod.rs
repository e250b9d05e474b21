//! A small connection pool. `admission` decides when a request gets a connection, and `execution` runs it.

mod admission;
mod execution;
mod reconnect;
mod row_mutexes;

use std::sync::{Arc, Mutex};

use leasehold_engine::Result;
use leasehold_engine::raw::BootTime;
use leasehold_engine::raw::limits::REQUEST_TIMEOUT;
use leasehold_engine::raw::runtime::{run_unless, timeout_at};
use leasehold_engine::raw::sys::lock;
use tokio::sync::{Notify, Semaphore};

use super::connector::{Connector, HostConnection, Role};
use super::request::Urgency;
use reconnect::Reconnect;
use row_mutexes::RowMutexes;

/// The connections of one runtime.
pub(super) struct Pool {
    connector: Arc<Connector>,
    role: Role,
    permits: Arc<Semaphore>,
    /// Has one permit less, which is thereby reserved for urgent requests.
    normal_permits: Arc<Semaphore>,
    /// Allow a wait for a row. There is one less again.
    wait_permits: Arc<Semaphore>,
    /// Is taken to repeat a blocked request, so that at most one of them queues before a new request.
    repeats: Semaphore,
    /// By urgency, so that a release does not queue behind acquires.
    row_mutexes: [RowMutexes; 2],
    /// Notified when a request has finished with its connection.
    returned: Notify,
    state: Mutex<State>,
}

/// Counts a connection as in use.
struct InUse<'a>(&'a Pool);

impl Drop for InUse<'_> {
    fn drop(&mut self) {
        lock(&self.0.state).in_use -= 1;
        self.0.returned.notify_waiters();
    }
}

struct State {
    in_use: usize,
    /// Each with the time of its last use, oldest first.
    idle: Vec<(HostConnection, BootTime)>,
    /// Whether a task closes them after the idle timeout.
    is_expiring: bool,
    reconnect: Reconnect,
    last_response_at: BootTime,
    /// Until when some row counts as blocked.
    blocked_until: BootTime,
}

impl Pool {
    pub(super) fn new(connector: &Arc<Connector>, role: Role) -> Arc<Self> {
        let size = match role {
            Role::Requests => connector.sql.url.connections.requests,
            Role::Renewals => connector.sql.url.connections.renewals,
        };
        let normal = (size - 1).max(1);
        let state = State {
            in_use: 0,
            idle: Vec::new(),
            is_expiring: false,
            reconnect: Reconnect::new(role),
            last_response_at: BootTime::default(),
            blocked_until: BootTime::default(),
        };
        Arc::new(Self {
            connector: Arc::clone(connector),
            role,
            permits: Arc::new(Semaphore::new(size)),
            normal_permits: Arc::new(Semaphore::new(normal)),
            wait_permits: Arc::new(Semaphore::new(normal - 1)),
            repeats: Semaphore::new(1),
            row_mutexes: Default::default(),
            returned: Notify::new(),
            state: Mutex::new(state),
        })
    }

    /// Returns a connection, and whether it has been used before. If the server accepts no further
    /// connection, it waits for one that is in use.
    async fn take_connection(&self) -> Result<(HostConnection, bool, InUse<'_>)> {
        let env = &self.connector.env;
        let deadline = env.now() + env.time_limit(REQUEST_TIMEOUT);
        loop {
            let returned = self.returned.notified();
            let error = match self.take_idle_or_connect().await {
                Ok((connection, reused)) => return Ok((connection, reused, InUse(self))),
                Err(error) => error,
            };
            let (has_idle, in_use) = {
                let state = lock(&self.state);
                (!state.idle.is_empty(), state.in_use > 0)
            };
            match (has_idle, in_use) {
                (true, _) => {}
                (false, true) => timeout_at(env, deadline, returned).await.ok_or(error)?,
                (false, false) => return Err(error),
            }
        }
    }

    async fn take_idle_or_connect(&self) -> Result<(HostConnection, bool)> {
        let env = &self.connector.env;
        {
            let mut state = lock(&self.state);
            let now = env.now();
            state.idle.retain(|idle| self.is_usable(idle));
            if let Some((connection, _)) = state.idle.pop() {
                state.in_use += 1;
                return Ok((connection, true));
            }
            state.reconnect.check(now, state.in_use > 0)?;
        }
        let result = self.connector.connect(self.role, None).await;
        let mut state = lock(&self.state);
        state.reconnect.record(env, result.as_ref().err());
        state.in_use += usize::from(result.is_ok());
        Ok((result?, false))
    }

    fn put_back(self: &Arc<Self>, connection: HostConnection) {
        let mut state = lock(&self.state);
        let now = self.connector.env.now();
        state.last_response_at = now;
        if self.permits.is_closed() {
            return;
        }
        state.idle.push((connection, now));
        if !std::mem::replace(&mut state.is_expiring, true) {
            drop(state);
            let closed = self.connector.closed.clone().cancelled_owned();
            let task = run_unless(closed, Arc::clone(self).expire_idle());
            self.connector.spawn(self.role, Box::pin(async { task.await.unwrap_or(()) }));
        }
    }

    /// Closes connections once they have been idle for too long, until none is idle.
    async fn expire_idle(self: Arc<Self>) {
        let env = &self.connector.env;
        let timeout = self.connector.sql.url.idle_timeout;
        loop {
            let oldest = {
                let mut state = lock(&self.state);
                state.idle.retain(|(_, since)| env.now().since(*since) < timeout);
                state.is_expiring = !state.idle.is_empty();
                state.idle.first().map(|(_, since)| *since)
            };
            let Some(since) = oldest else { return };
            env.sleep_until(since + timeout).await;
        }
    }

    fn close_idle(&self) {
        lock(&self.state).idle.clear();
    }

    /// Records that a request that was sent at `sent` got no response.
    fn record_silence(&self, sent: BootTime) {
        let mut since = lock(&self.connector.silent_since);
        *since = sent.max(*since);
    }

    /// Returns whether a connection that has been idle from `since` is worth using.
    fn is_usable(&self, (idle, since): &(HostConnection, BootTime)) -> bool {
        let connector = &self.connector;
        idle.host == connector.primary()
            && !idle.connection.is_closed()
            && *since > *lock(&connector.silent_since)
            && connector.env.now().since(*since) < connector.sql.url.idle_timeout
    }

    /// Returns whether a request would have to wait for another to finish.
    pub(super) fn is_saturated(&self, urgency: Urgency) -> bool {
        self.permits.available_permits() == 0
            || (urgency == Urgency::Normal && self.normal_permits.available_permits() == 0)
    }

    pub(super) fn has_connection(&self) -> bool {
        let state = lock(&self.state);
        state.in_use > 0 || state.idle.iter().any(|idle| self.is_usable(idle))
    }

    /// Returns whether a request would get an open connection at once.
    pub(super) fn has_idle_connection(&self) -> bool {
        lock(&self.state).idle.iter().any(|idle| self.is_usable(idle))
    }

    pub(super) fn last_response_at(&self) -> BootTime {
        lock(&self.state).last_response_at
    }

    pub(super) fn close(&self) {
        self.permits.close();
        self.normal_permits.close();
        self.connector.closed.cancel();
        self.close_idle();
    }
}
