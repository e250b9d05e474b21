//! A small connection pool that runs transactions to completion.
//!
//! A transaction runs in a task of its own. If its caller is cancelled, it still commits, instead
//! of leaving a row locked or costing a connection.
//!
//! Closing a connection does not end a backend that waits for a standby. A connection whose request
//! has timed out is therefore kept, and counted, until the server responds.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_engine::raw::BootTime;
use leasehold_engine::raw::limits::REQUEST_TIMEOUT;
use leasehold_engine::raw::runtime::{run_unless, timeout_at};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::{Error, ErrorKind, Name, Result};
use tokio::sync::{Notify, Semaphore, oneshot};

use super::connector::{Connector, HostConnection, Role};
use super::driver::{Connection, Failure, Row, SqlError, schema_advice};
use super::reconnect::Reconnect;
use super::row_mutexes::RowMutexes;

/// A request that takes longer may be waiting for a deposed primary.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);
/// How long a connection that does not respond is kept at most. A proxy may have swallowed it.
const MAX_STALL: Duration = Duration::from_secs(600);
const MAX_RETRIES: u32 = 5;

/// The connections of one runtime.
pub(super) struct Pool {
    connector: Arc<Connector>,
    role: Role,
    permits: Arc<Semaphore>,
    /// Has one permit less, which is thereby reserved for urgent requests.
    normal_permits: Arc<Semaphore>,
    /// By urgency, so that a release does not queue behind acquires.
    row_mutexes: [RowMutexes; 2],
    /// Notified when a request has finished with its connection.
    returned: Notify,
    state: Mutex<State>,
}

/// Whether a request may use the reserved connection.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Urgency {
    Normal,
    /// Other clients wait for it, or a waiter could lose its place.
    High,
}

/// Whether a request changes anything.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    /// It never creates the tables. They would belong to the reader, who may be an operator, and the
    /// application could then not use them.
    Read,
    Write,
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
}

/// The result of a request, and whether it was sent again after its connection was lost.
pub(super) struct Response<T> {
    pub(super) value: T,
    pub(super) resent: bool,
}

impl Pool {
    pub(super) fn new(connector: &Arc<Connector>, role: Role) -> Arc<Self> {
        let size = match role {
            Role::Requests => connector.sql.url.connections.requests,
            Role::Renewals => connector.sql.url.connections.renewals,
        };
        let state = State {
            in_use: 0,
            idle: Vec::new(),
            is_expiring: false,
            reconnect: Reconnect::new(role),
            last_response_at: BootTime::default(),
        };
        Arc::new(Self {
            connector: Arc::clone(connector),
            role,
            permits: Arc::new(Semaphore::new(size)),
            normal_permits: Arc::new(Semaphore::new((size - 1).max(1))),
            row_mutexes: Default::default(),
            returned: Notify::new(),
            state: Mutex::new(state),
        })
    }

    /// Runs statements that change nothing. Returns no rows if the tables do not exist.
    pub(super) async fn read(self: &Arc<Self>, urgency: Urgency, sql: String) -> Result<Vec<Row>> {
        Ok(self.submit(Access::Read, urgency, &[], sql, |rows| Ok((rows, None))).await?.value)
    }

    /// Runs statements that are safe to repeat, in one round trip.
    pub(super) async fn query(self: &Arc<Self>, sql: String) -> Result<Response<Vec<Row>>> {
        self.query_as(Urgency::Normal, sql).await
    }

    pub(super) async fn query_as(
        self: &Arc<Self>,
        urgency: Urgency,
        sql: String,
    ) -> Result<Response<Vec<Row>>> {
        self.transact(urgency, &[], sql, |rows| Ok((rows, None))).await
    }

    /// Like [`query_as`](Self::query_as), for statements that lock the row of lock `name`.
    pub(super) async fn update(
        self: &Arc<Self>,
        urgency: Urgency,
        name: &Name,
        sql: String,
    ) -> Result<Response<Vec<Row>>> {
        self.transact(urgency, std::slice::from_ref(name), sql, |rows| Ok((rows, None))).await
    }

    /// Runs `first`, which must be safe to repeat. `decide` maps its rows to the result, and to the
    /// statements that end the transaction. It first waits for the [mutexes](RowMutexes) of the locks `names`.
    pub(super) async fn transact<T: Send + 'static>(
        self: &Arc<Self>,
        urgency: Urgency,
        names: &[Name],
        first: String,
        decide: impl Fn(Vec<Row>) -> Result<(T, Option<String>), SqlError> + Send + Sync + 'static,
    ) -> Result<Response<T>> {
        self.submit(Access::Write, urgency, names, first, decide).await
    }

    async fn submit<T: Send + 'static>(
        self: &Arc<Self>,
        access: Access,
        urgency: Urgency,
        names: &[Name],
        first: String,
        decide: impl Fn(Vec<Row>) -> Result<(T, Option<String>), SqlError> + Send + Sync + 'static,
    ) -> Result<Response<T>> {
        let row_guards = self.row_mutexes[urgency as usize].lock(names).await;
        let normal = (urgency == Urgency::Normal).then_some(&self.normal_permits);
        let mut permits = Vec::with_capacity(2);
        for semaphore in normal.into_iter().chain([&self.permits]) {
            permits.push(Arc::clone(semaphore).acquire_owned().await.map_err(|_| Error::closed())?);
        }
        let pool = Arc::clone(self);
        let (sender, result) = oneshot::channel();
        let task = async move {
            let env = &pool.connector.env;
            let start = env.now();
            let deadline = start + pool.timeout(access);
            let mut run = pin!(pool.run(access, &first, &decide, deadline));
            let mut response = timeout_at(env, start + STALL_THRESHOLD, &mut run).await;
            if response.is_none() {
                pool.connector.suspect_primary(pool.role);
                response = timeout_at(env, deadline, &mut run).await;
            }
            if let Some(response) = response {
                drop((permits, row_guards));
                return drop(sender.send(response));
            }
            drop(row_guards);
            pool.record_silence(start);
            // Beyond the client's allowance, a stalled connection keeps its place in the pool.
            let allowance = pool.connector.stalled.try_acquire();
            let _permits = allowance.is_err().then_some(permits);
            drop(sender);
            let stalled = timeout_at(env, start + MAX_STALL, run);
            drop(run_unless(pool.connector.closed.cancelled(), stalled).await);
        };
        self.connector.spawn(self.role, Box::pin(task));
        result.await.unwrap_or_else(|_| Err(Error::no_response()))
    }

    /// A write gets no extra time for connecting, because it must not outlive its tombstone. The
    /// connection that it has begun to open then serves its retry.
    fn timeout(&self, access: Access) -> Duration {
        match self.connector.sql.url.connect_timeout {
            Some(connect) if access == Access::Read && !self.has_connection() => {
                connect + REQUEST_TIMEOUT
            }
            _ => REQUEST_TIMEOUT,
        }
    }

    /// Sends nothing after `deadline`, but waits for the response to what it has sent.
    async fn run<T>(
        self: &Arc<Self>,
        access: Access,
        first: &str,
        decide: impl Fn(Vec<Row>) -> Result<(T, Option<String>), SqlError>,
        deadline: BootTime,
    ) -> Result<Response<T>> {
        let env = &self.connector.env;
        let mut resent = false;
        let mut created = false;
        let mut retries = 0;
        loop {
            let (mut taken, reused, in_use) = self.take_connection(deadline).await?;
            let connection = &mut taken.connection;
            let mut committing = false;
            let result = async {
                let (value, last) = decide(run_first(&mut **connection, access, first).await?)?;
                if let Some(last) = last {
                    if env.now() >= deadline {
                        return Err(Error::no_response().into());
                    }
                    committing = true;
                    connection.run(&last).await?;
                }
                Ok(value)
            };
            let result = run_unless(self.connector.replaced(taken.host), result).await;
            let replaced = result.is_err();
            let SqlError { failure, error } =
                match result.unwrap_or_else(|()| Err(self.abandoned())) {
                    Ok(value) => {
                        self.put_back(taken);
                        return Ok(Response { value, resent });
                    }
                    Err(error) => error,
                };
            if failure == Failure::ReadOnly && !reused {
                self.connector.skip(taken.host);
            }
            drop((taken, in_use));
            if matches!(failure, Failure::Disconnected | Failure::ReadOnly) {
                self.close_idle();
            }
            retries += 1;
            match failure {
                _ if retries > MAX_RETRIES || env.now() >= deadline => return Err(error),
                Failure::Conflict => {}
                Failure::ReadOnly if reused => {}
                Failure::Disconnected if (reused || replaced) && !committing => resent = true,
                Failure::MissingTable if !std::mem::replace(&mut created, true) => {
                    self.create_tables(deadline).await?
                }
                _ => return Err(error),
            }
        }
    }

    fn abandoned(&self) -> SqlError {
        SqlError::disconnected(&self.connector.sql.url, "another host became the primary".into())
    }

    async fn create_tables(self: &Arc<Self>, deadline: BootTime) -> Result<()> {
        let sql = &self.connector.sql;
        let (mut taken, _, _in_use) = self.take_connection(deadline).await?;
        match taken.connection.run(&sql.create_tables()).await {
            Ok(_) => {
                self.put_back(taken);
                Ok(())
            }
            Err(SqlError { error, .. }) if error.kind() == ErrorKind::StoreUnavailable => {
                Err(error)
            }
            Err(SqlError { error, .. }) => {
                let message = format!(
                    "the table {} does not exist in {} and could not be created: run `leasehold migrate` \
                     as a user that may create tables, or apply the output of `leasehold migrate --print`{}",
                    sql.locks,
                    sql.url,
                    schema_advice(&sql.url)
                );
                Err(Error::new(ErrorKind::StoreFailed, message).with_source(error))
            }
        }
    }

    /// Returns a connection, and whether it has been used before. If the server accepts no further
    /// connection, it waits for one that is in use.
    async fn take_connection(
        self: &Arc<Self>,
        deadline: BootTime,
    ) -> Result<(HostConnection, bool, InUse<'_>)> {
        let env = &self.connector.env;
        loop {
            let returned = self.returned.notified();
            let error = match self.take_idle_or_connect().await {
                Ok((connection, reused)) if env.now() < deadline => {
                    return Ok((connection, reused, InUse(self)));
                }
                Ok((connection, _)) => {
                    let _in_use = InUse(self);
                    self.put_back(connection);
                    return Err(Error::no_response());
                }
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

/// Runs a request's first statements. To a read, missing tables are empty.
async fn run_first(
    connection: &mut dyn Connection,
    access: Access,
    sql: &str,
) -> Result<Vec<Row>, SqlError> {
    match connection.run(sql).await {
        Err(SqlError { failure: Failure::MissingTable, .. }) if access == Access::Read => {
            connection.run("ROLLBACK").await
        }
        result => result,
    }
}
