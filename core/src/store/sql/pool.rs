//! A small connection pool that runs transactions to completion.
//!
//! A transaction runs in a task of its own. If its caller is cancelled, it still commits, instead
//! of leaving a row locked or costing a connection.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Semaphore, oneshot};

use super::connector::{Connector, HostConnection, Role};
use super::driver::{Failure, Row, SqlError, schema_advice};
use crate::options::REQUEST_TIMEOUT;
use crate::runtime::{run_unless, timeout_at};
use crate::sys::{BootTime, lock};
use crate::{Error, ErrorKind, Result};

/// After a failed connect, requests fail with the same error for this long.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);
/// A firewall may have dropped a connection that was idle for longer.
const MAX_IDLE: Duration = Duration::from_secs(120);
/// A request that takes longer may be waiting for a deposed primary.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);
const MAX_RETRIES: u32 = 5;

/// The connections of one runtime.
pub(super) struct Pool {
    connector: Arc<Connector>,
    role: Role,
    permits: Arc<Semaphore>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Each with the time of its last use.
    idle: Vec<(HostConnection, BootTime)>,
    connect_error: Option<(Error, BootTime)>,
    last_response_at: BootTime,
}

/// The result of a request, and whether it was sent again after its connection was lost.
pub(super) struct Response<T> {
    pub(super) value: T,
    pub(super) resent: bool,
}

impl Pool {
    pub(super) fn new(connector: &Arc<Connector>, role: Role) -> Arc<Self> {
        let permits = Arc::new(Semaphore::new(connector.sql.url.max_connections));
        Arc::new(Self { connector: Arc::clone(connector), role, permits, state: Mutex::default() })
    }

    /// Runs statements that are safe to repeat, in one round trip.
    pub(super) async fn query(self: &Arc<Self>, sql: String) -> Result<Response<Vec<Row>>> {
        self.transact(sql, |rows| Ok((rows, None))).await
    }

    /// Runs `first`, which must be safe to repeat. `decide` maps its rows to the result, and to the
    /// statements that end the transaction.
    pub(super) async fn transact<T: Send + 'static>(
        self: &Arc<Self>,
        first: String,
        decide: impl Fn(Vec<Row>) -> Result<(T, Option<String>), SqlError> + Send + Sync + 'static,
    ) -> Result<Response<T>> {
        let permit =
            Arc::clone(&self.permits).acquire_owned().await.map_err(|_| Error::closed())?;
        let (pool, (sender, result)) = (Arc::clone(self), oneshot::channel());
        let task = async move {
            let env = &pool.connector.env;
            let start = env.now();
            let mut run = pin!(pool.run(&first, &decide));
            let mut response = timeout_at(env, start + STALL_THRESHOLD, &mut run).await;
            if response.is_none() {
                pool.connector.suspect_primary(pool.role);
                response = timeout_at(env, start + REQUEST_TIMEOUT, run).await;
            }
            if response.is_none() {
                pool.close_idle();
            }
            drop(permit);
            let _ = sender.send(response);
        };
        self.connector.spawn(self.role, Box::pin(task));
        result.await.ok().flatten().unwrap_or_else(|| Err(Error::no_response()))
    }

    async fn run<T>(
        &self,
        first: &str,
        decide: impl Fn(Vec<Row>) -> Result<(T, Option<String>), SqlError>,
    ) -> Result<Response<T>> {
        let mut resent = false;
        let mut created = false;
        let mut retries = 0;
        loop {
            let (mut taken, reused) = self.take_connection().await?;
            let connection = &mut taken.connection;
            let mut committing = false;
            let result = async {
                let (value, last) = decide(connection.run(first).await?)?;
                if let Some(last) = last {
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
            drop(taken);
            if matches!(failure, Failure::Disconnected | Failure::ReadOnly) {
                self.close_idle();
            }
            retries += 1;
            match failure {
                _ if retries > MAX_RETRIES => return Err(error),
                Failure::Conflict => {}
                Failure::ReadOnly if reused => {}
                Failure::Disconnected if (reused || replaced) && !committing => resent = true,
                Failure::MissingTable if !std::mem::replace(&mut created, true) => {
                    self.create_tables().await?
                }
                _ => return Err(error),
            }
        }
    }

    fn abandoned(&self) -> SqlError {
        SqlError::disconnected(&self.connector.sql.url, "another host became the primary".into())
    }

    async fn create_tables(&self) -> Result<()> {
        let sql = &self.connector.sql;
        let (mut taken, _) = self.take_connection().await?;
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

    /// Returns a connection, and whether it has been used before.
    async fn take_connection(&self) -> Result<(HostConnection, bool)> {
        let env = &self.connector.env;
        {
            let (mut state, now) = (lock(&self.state), env.now());
            let primary = self.connector.primary();
            state.idle.retain(|(idle, since)| idle.host == primary && now.since(*since) < MAX_IDLE);
            if let Some((connection, _)) = state.idle.pop() {
                return Ok((connection, true));
            }
            if let Some((error, _)) = state.connect_error.as_ref().filter(|(_, until)| now < *until)
            {
                return Err(error.clone());
            }
        }
        let connection = self.connector.connect(self.role, None).await.inspect_err(|error| {
            lock(&self.state).connect_error = Some((error.clone(), env.now() + RECONNECT_DELAY));
        })?;
        Ok((connection, false))
    }

    fn put_back(&self, connection: HostConnection) {
        let (mut state, now) = (lock(&self.state), self.connector.env.now());
        state.last_response_at = now;
        if !self.permits.is_closed() {
            state.idle.push((connection, now));
        }
    }

    /// Closes the idle connections, because they probably share the fate of one that has failed.
    fn close_idle(&self) {
        let _idle = std::mem::take(&mut lock(&self.state).idle);
    }

    pub(super) fn has_idle_connection(&self) -> bool {
        let primary = self.connector.primary();
        lock(&self.state).idle.iter().any(|(idle, _)| idle.host == primary)
    }

    pub(super) fn last_response_at(&self) -> BootTime {
        lock(&self.state).last_response_at
    }

    pub(super) fn close(&self) {
        self.permits.close();
        self.close_idle();
    }
}
