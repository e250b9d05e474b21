//! One multiplexed connection of the `redis` crate, on a byte stream that the caller supplies.
//!
//! The crate neither spawns tasks nor sets timers for such a connection, so the simulator can run it.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use leasehold_engine::raw::BootTime;
use leasehold_engine::raw::runtime::{run_unless, within_limit};
use leasehold_engine::raw::sys::fork::ForkLocal;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::{Error, ErrorKind, Result};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, RedisError, Value, cmd};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::ConnectionRole;
use super::endpoint::Endpoint;
use super::liveness::Activity;
use super::outbox::{Outbox, send_pipeline};

/// A connection counts as dead if a request is given up after a silence with this floor.
const REQUEST_SILENCE: Duration = Duration::from_millis(1500);
/// Shorter, because a short lease has time for only one more try.
const RENEWAL_SILENCE: Duration = Duration::from_millis(250);
/// TCP keepalive does not run during system suspend, so a connection that was idle this long is
/// checked before use.
const MAX_IDLE: Duration = Duration::from_secs(120);
const PING_TIMEOUT: Duration = Duration::from_millis(500);

/// An open connection. Dropping it closes it.
pub(super) struct Connection {
    redis: MultiplexedConnection,
    /// Present unless the connection is for renewals.
    outbox: Option<Outbox>,
    endpoint: Arc<Endpoint>,
    role: ConnectionRole,
    activity: Arc<Mutex<Activity>>,
    pub(super) opened_at: BootTime,
    pub(super) closed: CancellationToken,
    _close_on_drop: DropGuard,
}

/// A parser's error may quote the server's bytes, which may echo the password.
pub(super) fn describe(error: &RedisError) -> String {
    if error.is_io_error() { error.to_string() } else { error.category().to_owned() }
}

impl Connection {
    /// Runs `driver`, the connection's I/O, until `closed` is cancelled.
    pub(super) fn start(
        endpoint: &Arc<Endpoint>,
        role: ConnectionRole,
        redis: MultiplexedConnection,
        driver: impl Future<Output = ()> + Send + 'static,
        activity: Arc<Mutex<Activity>>,
        closed: CancellationToken,
    ) -> Self {
        let close_on_exit = closed.clone().drop_guard();
        let driver = run_unless(closed.clone().cancelled_owned(), driver);
        let outbox = (role == ConnectionRole::Requests)
            .then(|| Outbox::new(endpoint.env.clone(), redis.clone()));
        let (outbox, writer) = outbox.unzip();
        endpoint.spawn(role, async move {
            let _close_on_exit = close_on_exit;
            let Some(writer) = writer else { return driver.await.unwrap_or(()) };
            let mut writer = pin!(writer);
            if run_unless(writer.as_mut(), driver).await.is_ok() {
                // Delivers the replies that came just before the end.
                writer.now_or_never();
            }
        });
        Self {
            redis,
            outbox,
            endpoint: Arc::clone(endpoint),
            role,
            activity,
            opened_at: endpoint.env.now(),
            _close_on_drop: closed.clone().drop_guard(),
            closed,
        }
    }

    fn max_silence(&self) -> Duration {
        self.endpoint.env.time_limit(match self.role {
            ConnectionRole::Requests => REQUEST_SILENCE,
            ConnectionRole::Renewal => RENEWAL_SILENCE,
        })
    }

    /// Sends a pipeline. If the caller gives up on a silent server, the connection is closed. A renewal
    /// never waits in the outbox, behind a burst of other requests.
    pub(super) async fn send(
        &self,
        role: ConnectionRole,
        commands: Vec<Cmd>,
    ) -> Result<Vec<Value>> {
        let mut pending =
            Pending { connection: ForkLocal::new(self), sent: self.endpoint.env.now() };
        let replies = match self.outbox.as_ref().filter(|_| role == ConnectionRole::Requests) {
            Some(outbox) => outbox.send(commands).await,
            None => send_pipeline(&self.redis, commands).await,
        };
        if replies.is_ok() {
            self.endpoint.env.record_response(pending.sent);
        }
        pending.sent = BootTime::NEVER;
        replies.map_err(|error| {
            self.closed.cancel();
            let error = self.activity().explain(error);
            let message =
                format!("the connection to {} was lost", self.endpoint.config.redacted_url);
            Error::new(ErrorKind::StoreUnavailable, message).with_source(describe(&error))
        })
    }

    /// Returns whether the connection is open. It is checked first if it has been idle for long.
    pub(super) async fn is_usable(&self) -> bool {
        let Activity { unanswered_since, last_read, .. } = self.activity();
        let is_idle =
            unanswered_since.is_none() && self.endpoint.env.now().since(last_read) > MAX_IDLE;
        if is_idle && !self.closed.is_cancelled() && !self.ping(PING_TIMEOUT).await {
            self.closed.cancel();
        }
        !self.closed.is_cancelled()
    }

    /// Returns whether a reply is overdue.
    pub(super) fn is_silent(&self) -> bool {
        let since = self.activity().unanswered_since;
        since.is_some_and(|since| self.endpoint.env.now().since(since) >= self.max_silence())
    }

    /// Sends a request, so that the connection is closed if it is dead.
    pub(super) async fn close_if_silent(&self) {
        self.ping(self.max_silence() + PING_TIMEOUT).await;
    }

    async fn ping(&self, timeout: Duration) -> bool {
        let env = &self.endpoint.env;
        let ping = self.send(self.role, vec![cmd("PING")]);
        matches!(within_limit(env, timeout, ping).await, Some(Ok(_)))
    }

    pub(super) fn activity(&self) -> Activity {
        *lock(&self.activity)
    }
}

/// Drop guard for a request in flight.
struct Pending<'a> {
    connection: ForkLocal<&'a Connection>,
    sent: BootTime,
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if self.sent == BootTime::NEVER || self.connection.forked() {
            return;
        }
        let activity = self.connection.activity();
        let silent_since =
            activity.unanswered_since.unwrap_or(self.sent).min(self.sent).max(activity.last_read);
        if self.connection.endpoint.env.now().since(silent_since) >= self.connection.max_silence() {
            self.connection.closed.cancel();
        }
    }
}
