//! A small connection pool that runs transactions to completion.
//!
//! A transaction runs in a task of its own. If its caller is cancelled, it still commits, instead
//! of leaving a row locked or costing a connection.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Semaphore, oneshot};

use super::driver::{Connection, Driver, Failure, OnNotification, Row, SqlError};
use super::statements::Statements;
use super::{SqlDialect, SqlUrl};
use crate::options::REQUEST_TIMEOUT;
use crate::runtime::timeout_at;
use crate::store::CredentialsProvider;
use crate::store::provider_cache::ProviderCache;
use crate::sys::{BootTime, Env, lock};
use crate::{Error, ErrorKind, Result};

/// The time for connecting, divided among the URL's hosts.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const MIN_HOST_TIMEOUT: Duration = Duration::from_secs(1);
/// After a failed connect, requests fail with the same error for this long.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);
/// A firewall may have dropped a connection that was idle for longer.
const MAX_IDLE: Duration = Duration::from_secs(120);
const MAX_RETRIES: u32 = 5;

/// What a connection is used for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Requests,
    /// The watchdog thread drives these connections.
    Renewals,
}

/// Opens connections to the primary.
pub(super) struct Connector {
    pub(super) driver: Box<dyn Driver>,
    pub(super) provider: Option<ProviderCache>,
    pub(super) sql: Statements,
    pub(super) env: Env,
    /// The index of the host that was last found to accept writes.
    pub(super) primary: AtomicUsize,
}

impl Connector {
    pub(super) fn new(
        url: &SqlUrl,
        env: &Env,
        clock: Option<&'static str>,
        provider: Option<Arc<dyn CredentialsProvider>>,
    ) -> Result<Arc<Self>> {
        let (url, store) = (Arc::new(url.clone()), url.dialect.name());
        let driver: Box<dyn Driver> = match url.dialect {
            #[cfg(feature = "postgres")]
            SqlDialect::Postgres => Box::new(super::postgres::PostgresDriver::default()),
            #[cfg(feature = "mysql")]
            SqlDialect::Mysql => Box::new(super::mysql::MysqlDriver),
            #[allow(unreachable_patterns, reason = "reachable if a driver's feature is off")]
            _ => return Err(crate::store::open::missing_feature(store)),
        };
        let (sql, primary) = (Statements::new(url, clock), AtomicUsize::new(0));
        let provider = provider.map(ProviderCache::new);
        Ok(Arc::new(Self { driver, provider, sql, env: env.clone(), primary }))
    }

    pub(super) async fn connect(
        &self,
        role: Role,
        on_notification: Option<OnNotification>,
    ) -> Result<Box<dyn Connection>> {
        let (url, first) =
            (self.url_with_credentials(role).await?, self.primary.load(Ordering::Relaxed));
        let timeout = (CONNECT_TIMEOUT / url.hosts.len() as u32).max(MIN_HOST_TIMEOUT);
        let mut error =
            Error::new(ErrorKind::StoreUnavailable, format!("timed out connecting to {url}"));
        for host in (0..url.hosts.len()).map(|offset| (first + offset) % url.hosts.len()) {
            // Set first, so that the next connect skips the hosts that failed if this one is cancelled.
            self.primary.store(host, Ordering::Relaxed);
            let connect = self.connect_to(Arc::clone(&url), host, on_notification.clone());
            match timeout_at(&self.env, self.env.now() + timeout, connect).await {
                Some(Err(cause)) if cause.kind() == ErrorKind::StoreUnavailable => error = cause,
                Some(result) => return result,
                None => {}
            }
        }
        Err(error)
    }

    async fn url_with_credentials(&self, role: Role) -> Result<Arc<SqlUrl>> {
        let Some(provider) = &self.provider else { return Ok(Arc::clone(&self.sql.url)) };
        let credentials = provider.get(&self.env, role == Role::Renewals).await?;
        let mut url = SqlUrl::clone(&self.sql.url);
        url.user = credentials.username.unwrap_or(url.user);
        (url.password, url.password_file) = (Some(credentials.password), None);
        Ok(Arc::new(url))
    }

    async fn connect_to(
        &self,
        url: Arc<SqlUrl>,
        host: usize,
        on_notification: Option<OnNotification>,
    ) -> Result<Box<dyn Connection>> {
        let mut connection = self.driver.connect(url, host, on_notification).await?;
        // Reads would succeed on a replica, and MySQL even lets an administrator write to one.
        if connection.run(self.sql.if_writable()).await.map_err(|it| it.error)?.is_empty() {
            let message = format!("{} is read-only: connect to the primary", self.sql.url);
            return Err(Error::new(ErrorKind::StoreUnavailable, message));
        }
        Ok(connection)
    }
}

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
    idle: Vec<(Box<dyn Connection>, BootTime)>,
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
            let response =
                timeout_at(env, env.now() + REQUEST_TIMEOUT, pool.run(&first, &decide)).await;
            if response.is_none() {
                pool.close_idle();
            }
            drop(permit);
            let _ = sender.send(response);
        };
        match self.role {
            Role::Requests => self.connector.env.spawn(Box::pin(task)),
            Role::Renewals => self.connector.env.spawn_watchdog(Box::pin(task)),
        }
        result.await.ok().flatten().unwrap_or_else(|| Err(Error::no_response()))
    }

    async fn run<T>(
        &self,
        first: &str,
        decide: impl Fn(Vec<Row>) -> Result<(T, Option<String>), SqlError>,
    ) -> Result<Response<T>> {
        let (mut resent, mut created, mut retries) = (false, false, 0);
        loop {
            let (mut connection, reused) = self.take_connection().await?;
            let mut committing = false;
            let result = async {
                let (value, last) = decide(connection.run(first).await?)?;
                if let Some(last) = last {
                    committing = true;
                    connection.run(&last).await?;
                }
                Ok(value)
            };
            let SqlError { failure, error } = match result.await {
                Ok(value) => {
                    self.put_back(connection);
                    return Ok(Response { value, resent });
                }
                Err(error) => error,
            };
            drop(connection);
            if matches!(failure, Failure::Disconnected | Failure::ReadOnly) {
                self.close_idle();
            }
            retries += 1;
            match failure {
                _ if retries > MAX_RETRIES => return Err(error),
                Failure::Conflict => {}
                Failure::ReadOnly if reused => {}
                Failure::Disconnected if reused && !committing => resent = true,
                Failure::MissingTable if !std::mem::replace(&mut created, true) => {
                    self.create_tables().await?
                }
                _ => return Err(error),
            }
        }
    }

    async fn create_tables(&self) -> Result<()> {
        let (sql, (mut connection, _)) = (&self.connector.sql, self.take_connection().await?);
        match connection.run(&sql.create_tables()).await {
            Ok(_) => {
                self.put_back(connection);
                Ok(())
            }
            Err(SqlError { error, .. }) if error.kind() == ErrorKind::StoreUnavailable => {
                Err(error)
            }
            Err(SqlError { error, .. }) => {
                let message = format!(
                    "the table {} does not exist in {} and could not be created: run `leasehold migrate` \
                     as a user that may create tables, or apply the output of `leasehold migrate --print`",
                    sql.locks, sql.url
                );
                Err(Error::new(ErrorKind::StoreFailed, message).with_source(error))
            }
        }
    }

    /// Returns a connection, and whether it has been used before.
    async fn take_connection(&self) -> Result<(Box<dyn Connection>, bool)> {
        let env = &self.connector.env;
        {
            let (mut state, now) = (lock(&self.state), env.now());
            state.idle.retain(|(_, since)| now.since(*since) < MAX_IDLE);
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

    fn put_back(&self, connection: Box<dyn Connection>) {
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
        !lock(&self.state).idle.is_empty()
    }

    pub(super) fn last_response_at(&self) -> BootTime {
        lock(&self.state).last_response_at
    }

    pub(super) fn close(&self) {
        self.permits.close();
        self.close_idle();
    }
}
