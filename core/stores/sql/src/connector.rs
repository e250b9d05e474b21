//! Finds the primary among the URL's hosts, and opens connections to it.
//!
//! A primary that is cut off from its synchronous replicas still accepts connections and claims to
//! be writable, but its commits hang and keep their rows locked. A slow request therefore starts a
//! search. The client moves only if another host accepts writes and the current one fails to commit,
//! because the other host may itself be the deposed primary. For the same reason, a host that is full is
//! never passed over: it may be the primary, and serving other clients. A server then rejects the login.
//! A pooler accepts it, and queues the first statement.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{join_all, select_ok};
use leasehold_engine::raw::limits::{CONNECT_TIMEOUT, REQUEST_TIMEOUT};
use leasehold_engine::raw::runtime::{connect_within_limit, run_unless, within_limit};
use leasehold_engine::raw::{BootTime, Env, ProviderCache, record_if_reply};
use leasehold_engine::{BoxFuture, CredentialsProvider, Error, ErrorKind, Result};
use leasehold_net::{Addresses, Resolver};
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use super::driver::{Connection, Driver, Failure, OnNotification, SqlError, connect_error};
use super::script::RowWait;
use super::statements::Statements;
use super::url::is_socket;
use super::{SqlUrl, Vendor};

/// The time for connecting is divided among the URL's hosts, and each gets at least this.
const MIN_HOST_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the other hosts are probed after a request has stalled.
const SEARCH_DURATION: Duration = REQUEST_TIMEOUT;
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The time in which a primary must accept a connection, and then commit, once another host is writable.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// What a connection is used for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Requests,
    /// The watchdog thread drives these connections.
    Renewals,
}

/// A connection, and the index of its host in the URL.
pub(super) struct HostConnection {
    pub(super) connection: Box<dyn Connection>,
    pub(super) host: usize,
}

/// Opens the connections of one client.
pub(super) struct Connector {
    driver: Box<dyn Driver>,
    resolver: Resolver,
    provider: Option<ProviderCache>,
    pub(super) sql: Statements,
    pub(super) env: Env,
    /// The index of the host that was last found to accept writes.
    primary: watch::Sender<usize>,
    searching: AtomicBool,
    /// When the latest request that got no response was sent. Connections that have been idle since
    /// before then probably share its fate, in either pool.
    pub(super) silent_since: Mutex<BootTime>,
    /// A permit for each connection that no longer counts towards its pool, because it has stalled.
    pub(super) stalled: Semaphore,
    pub(super) closed: CancellationToken,
}

impl Connector {
    pub(super) fn new(
        url: &SqlUrl,
        env: &Env,
        clock: Option<&'static str>,
        provider: Option<Arc<dyn CredentialsProvider>>,
    ) -> Arc<Self> {
        let driver: Box<dyn Driver> = match url.vendor {
            #[cfg(feature = "postgres")]
            Vendor::Postgres => Box::new(super::postgres::PostgresDriver::default()),
            #[cfg(feature = "mysql")]
            Vendor::Mysql => Box::new(super::mysql::MysqlDriver { env: env.clone() }),
            #[allow(unreachable_patterns, reason = "reachable if a driver's feature is off")]
            _ => unreachable!("the URL of a database without a driver is not parsed"),
        };
        Arc::new(Self {
            driver,
            resolver: Resolver::new(env),
            provider: provider.map(ProviderCache::new),
            sql: Statements::new(Arc::new(url.clone()), env, clock),
            env: env.clone(),
            primary: watch::Sender::new(0),
            searching: AtomicBool::new(false),
            silent_since: Mutex::default(),
            stalled: Semaphore::new(url.connections.stalled),
            closed: CancellationToken::new(),
        })
    }

    pub(super) fn primary(&self) -> usize {
        *self.primary.borrow()
    }

    /// Waits until `host` is no longer the primary.
    pub(super) async fn replaced(&self, host: usize) {
        let _ = self.primary.subscribe().wait_for(|primary| *primary != host).await;
    }

    /// Waits until the primary is neither `first` nor `host`.
    async fn replaced_by_other(&self, first: usize, host: usize) {
        let _ = self.primary.subscribe().wait_for(|primary| ![first, host].contains(primary)).await;
    }

    /// Moves on from a host that has rejected a write although it claimed to accept them.
    pub(super) fn skip(&self, host: usize) {
        self.replace_primary(host, (host + 1) % self.sql.url.hosts.len());
    }

    pub(super) fn spawn(&self, role: Role, task: BoxFuture<'static, ()>) {
        match role {
            Role::Requests => self.env.spawn(task),
            Role::Renewals => self.env.spawn_watchdog(task),
        }
    }

    /// Connects to the first host that accepts writes, starting with the last known primary.
    pub(super) async fn connect(
        &self,
        role: Role,
        on_notification: Option<OnNotification>,
    ) -> Result<HostConnection> {
        let url = self.url_with_credentials(role).await?;
        let first = self.primary();
        let share = (CONNECT_TIMEOUT / url.hosts.len() as u32).max(MIN_HOST_TIMEOUT);
        let mut timeout = url.connect_timeout.unwrap_or(share);
        if role == Role::Renewals {
            // Connects that hang would fill the pool, and could cost a lease after the outage.
            timeout = timeout.min(share);
        }
        let mut error = timed_out(&url);
        for host in (0..url.hosts.len()).map(|offset| (first + offset) % url.hosts.len()) {
            let connect = self.connect_to(&url, host, role, timeout, on_notification.clone());
            // A long `connect_timeout` must not keep a request from a primary that has been found.
            match run_unless(self.replaced_by_other(first, host), connect).await {
                Ok(Ok(connection)) => {
                    self.replace_primary(first, host);
                    return Ok(HostConnection { connection, host });
                }
                Ok(Err(failed)) if suggests_failover(&failed) => error = failed.error,
                Ok(Err(failed)) => return Err(failed.error),
                Err(()) => {}
            }
        }
        Err(error)
    }

    /// Returns the number of the URL's hosts that accept writes.
    pub(super) async fn count_writable_hosts(&self) -> Result<usize> {
        let url = self.url_with_credentials(Role::Requests).await?;
        let connect = |host| self.connect_to(&url, host, Role::Requests, MIN_HOST_TIMEOUT, None);
        Ok(join_all((0..url.hosts.len()).map(connect)).await.into_iter().flatten().count())
    }

    /// Checks in the background whether the primary has been deposed, and then replaces it.
    pub(super) fn suspect_primary(self: &Arc<Self>, role: Role) {
        if self.sql.url.hosts.len() == 1 || self.searching.swap(true, Ordering::Relaxed) {
            return;
        }
        let connector = Arc::clone(self);
        let search = async move {
            connector.replace_if_deposed(role).await;
            connector.searching.store(false, Ordering::Relaxed);
        };
        self.spawn(role, Box::pin(search));
    }

    async fn replace_if_deposed(&self, role: Role) -> Option<()> {
        let env = &self.env;
        let suspect = self.primary();
        let url = self.url_with_credentials(role).await.ok()?;
        let search = self.find_successor(&url, suspect);
        let successor = within_limit(env, SEARCH_DURATION, search).await?.ok()?;
        if self.test_commit(&url, suspect).await.is_err_and(|failed| suggests_failover(&failed)) {
            self.replace_primary(suspect, successor);
        }
        Some(())
    }

    /// The commit is sent by itself, so that a wait in a pooler's queue is not taken for one that hangs.
    async fn test_commit(&self, url: &Arc<SqlUrl>, host: usize) -> Result<(), SqlError> {
        let env = &self.env;
        let mut connection =
            self.connect_to(url, host, Role::Requests, COMMIT_TIMEOUT, None).await?;
        let write = self.sql.test_write(env.attempt_id());
        let written =
            within_limit(env, COMMIT_TIMEOUT, connection.run_script(&write, RowWait::Long));
        written.await.ok_or_else(|| queued(url))??;
        let commit = self.sql.commit(Vec::new());
        let committed = connection.run_script(&commit, RowWait::Long);
        let committed = within_limit(env, COMMIT_TIMEOUT, committed);
        committed.await.ok_or_else(|| timed_out(url))?.map(drop)
    }

    /// Probes all hosts except `suspect` concurrently, until one accepts writes.
    async fn find_successor(&self, url: &Arc<SqlUrl>, suspect: usize) -> Result<usize> {
        let probe = |host| async move {
            while let Err(SqlError { error, .. }) =
                self.connect_to(url, host, Role::Requests, SEARCH_DURATION, None).await
            {
                if error.kind() != ErrorKind::StoreUnavailable {
                    return Err(error);
                }
                self.env.sleep_until(self.env.now() + PROBE_INTERVAL).await;
            }
            Ok(host)
        };
        let others = (0..url.hosts.len()).filter(|host| *host != suspect);
        Ok(select_ok(others.map(|host| Box::pin(probe(host)))).await?.0)
    }

    /// Does nothing if the primary has changed since `old` was read, because that finding is newer.
    fn replace_primary(&self, old: usize, new: usize) {
        let replaced = self.primary.send_if_modified(|primary| {
            let replace = *primary == old && old != new;
            if replace {
                *primary = new;
            }
            replace
        });
        if replaced {
            let (host, port) = self.sql.url.hosts[new].clone();
            self.env.log(move || tracing::info!(%host, port, "using another host as the primary"));
        }
    }

    async fn url_with_credentials(&self, role: Role) -> Result<Arc<SqlUrl>> {
        let Some(provider) = &self.provider else { return Ok(Arc::clone(&self.sql.url)) };
        let credentials = provider.get(&self.env, role == Role::Renewals).await?;
        let mut url = SqlUrl::clone(&self.sql.url);
        url.user = credentials.username.unwrap_or(url.user);
        url.password = Some(credentials.password);
        url.password_file = None;
        Ok(Arc::new(url))
    }

    async fn resolve(&self, url: &SqlUrl, host: usize, role: Role) -> Result<Addresses> {
        let (name, _) = &url.hosts[host];
        if is_socket(name) {
            return Ok(Addresses::default());
        }
        let resolved = self.resolver.resolve(name, role == Role::Renewals).await;
        resolved.map_err(|cause| connect_error(url, cause))
    }

    async fn connect_to(
        &self,
        url: &Arc<SqlUrl>,
        host: usize,
        role: Role,
        timeout: Duration,
        on_notification: Option<OnNotification>,
    ) -> Result<Box<dyn Connection>, SqlError> {
        let env = &self.env;
        let login = async {
            let addresses = self.resolve(url, host, role).await?;
            self.driver.connect(Arc::clone(url), host, addresses, on_notification).await
        };
        let connection =
            connect_within_limit(env, timeout, login).await.ok_or_else(|| timed_out(url))?;
        record_if_reply(env, &connection.as_ref().map_err(|failed| failed.error.clone()));
        let mut connection = connection?;
        // Reads would succeed on a replica, and MySQL even lets an administrator write to one.
        let read_only = connection.run(self.sql.if_read_only());
        let read_only = connect_within_limit(env, timeout, read_only).await;
        if !read_only.ok_or_else(|| queued(url))??.is_empty() {
            return Err(SqlError::read_only(url));
        }
        Ok(connection)
    }
}

fn timed_out(url: &SqlUrl) -> Error {
    Error::new(ErrorKind::StoreUnavailable, format!("timed out connecting to {url}"))
}

/// Returns the error for a host that has accepted the login, but does not run a statement.
fn queued(url: &SqlUrl) -> SqlError {
    let message = format!("{url} accepted the login but did not respond: is its pool full?");
    SqlError { failure: Failure::Full, error: Error::new(ErrorKind::StoreUnavailable, message) }
}

/// Returns whether a host that fails in this way may have stopped being the primary.
fn suggests_failover(failed: &SqlError) -> bool {
    failed.error.kind() == ErrorKind::StoreUnavailable
        && ![Failure::Full, Failure::Blocked].contains(&failed.failure)
}
