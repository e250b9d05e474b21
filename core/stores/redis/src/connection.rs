//! One multiplexed connection of the `redis` crate, on a byte stream that the caller supplies.
//!
//! The crate neither spawns tasks nor sets timers for such a connection, so the simulator can run it.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use leasehold_engine::raw::BootTime;
use leasehold_engine::raw::runtime::{run_unless, timeout_at};
use leasehold_engine::raw::sys::fork::ForkLocal;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::{Error, ErrorKind, Result};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, RedisError, Value, cmd};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::ConnectionRole;
use super::endpoint::Endpoint;
use super::liveness::Activity;
use super::outbox::{Outbox, pipeline_of, send_pipeline};
use super::sharding::ShardingProbe;

/// A connection counts as dead if a request is given up after this much silence.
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
    /// Present if the connection may merge calls.
    outbox: Option<Outbox>,
    endpoint: Arc<Endpoint>,
    role: ConnectionRole,
    activity: Arc<Mutex<Activity>>,
    max_silence: Duration,
    pub(super) opened_at: BootTime,
    pub(super) closed: CancellationToken,
    _close_on_drop: DropGuard,
}

/// A parser's error may quote the server's bytes, which may echo the password.
pub(super) fn describe(error: &RedisError) -> String {
    if error.is_io_error() { error.to_string() } else { error.category().to_owned() }
}

impl Connection {
    /// Runs `driver`, the connection's I/O, until `closed` is cancelled. With a `probe`, calls are merged
    /// if that allows it.
    pub(super) fn start(
        endpoint: &Arc<Endpoint>,
        role: ConnectionRole,
        redis: MultiplexedConnection,
        driver: impl Future<Output = ()> + Send + 'static,
        activity: Arc<Mutex<Activity>>,
        closed: CancellationToken,
        probe: Option<ShardingProbe>,
    ) -> Self {
        let close_on_exit = closed.clone().drop_guard();
        let driver = run_unless(closed.clone().cancelled_owned(), driver);
        let outbox = probe.map(|probe| Outbox::new(Arc::clone(endpoint), redis.clone(), probe));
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
            max_silence: match role {
                ConnectionRole::Requests => REQUEST_SILENCE,
                ConnectionRole::Renewal => RENEWAL_SILENCE,
            },
            opened_at: endpoint.env.now(),
            _close_on_drop: closed.clone().drop_guard(),
            closed,
        }
    }

    /// Allows a distant server to stay silent for longer.
    pub(super) fn set_round_trip_time(&mut self, time: Duration) {
        self.max_silence = self.max_silence.max(3 * time);
    }

    /// Sends a pipeline. If the caller gives up on a silent server, the connection is closed.
    pub(super) async fn send(&self, commands: Vec<Cmd>) -> Result<Vec<Value>> {
        let mut pending =
            Pending { connection: ForkLocal::new(self), sent: self.endpoint.env.now() };
        let replies = match &self.outbox {
            Some(outbox) => outbox.send(commands).await,
            None => send_pipeline(&self.redis, &pipeline_of(commands)).await,
        };
        pending.sent = BootTime::NEVER;
        replies.map_err(|error| {
            self.closed.cancel();
            let error = self.activity().explain(error);
            let message =
                format!("the connection to {} was lost", self.endpoint.config.redacted_url);
            Error::new(ErrorKind::StoreUnavailable, message).with_source(describe(&error))
        })
    }

    /// Returns whether the connection is worth using, and closes it if not.
    pub(super) async fn is_usable(&self) -> bool {
        let env = &self.endpoint.env;
        let activity = self.activity();
        let alive = match activity.unanswered_since {
            _ if self.closed.is_cancelled() => false,
            // The watchdog keeps waiting for a late renewal while it sends the next one.
            Some(since) if self.role == ConnectionRole::Renewal => {
                env.now().since(since) < self.max_silence
            }
            None if env.now().since(activity.last_read) > MAX_IDLE => self.ping(PING_TIMEOUT).await,
            _ => true,
        };
        if !alive {
            self.closed.cancel();
        }
        alive
    }

    /// Sends a request, so that the connection is closed if it is dead.
    pub(super) async fn close_if_silent(&self) {
        self.ping(self.max_silence + PING_TIMEOUT).await;
    }

    async fn ping(&self, timeout: Duration) -> bool {
        let env = &self.endpoint.env;
        let ping = self.send(vec![cmd("PING")]);
        matches!(timeout_at(env, env.now() + timeout, ping).await, Some(Ok(_)))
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
        if self.connection.endpoint.env.now().since(silent_since) >= self.connection.max_silence {
            self.connection.closed.cancel();
        }
    }
}
