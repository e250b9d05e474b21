//! One multiplexed connection of the `redis` crate, on a byte stream that the caller supplies.
//!
//! The crate neither spawns tasks nor sets timers for such a connection, so the simulator can run it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Pipeline, ProtocolVersion, PushInfo, PushKind, RedisConnectionInfo,
    RedisError, ServerError, Value,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::codec::text;
use super::error::{check, server_error};
use super::liveness::{Activity, Monitored};
use super::{ConnectionRole, RedisConfig, Subscriber};
use crate::runtime::{run_unless, timeout_at};
use crate::sys::fork::ForkLocal;
use crate::sys::{BootTime, BoxFuture, Env, lock};
use crate::{Error, ErrorKind, Result};

/// A connection counts as dead if a request is given up after this much silence.
const REQUEST_SILENCE: Duration = Duration::from_millis(1500);
/// Shorter, because a short lease has time for only one more try.
const RENEWAL_SILENCE: Duration = Duration::from_millis(250);
/// TCP keepalive does not run during system suspend, so a connection that was idle this long is
/// checked before use.
const MAX_IDLE: Duration = Duration::from_secs(120);
const PING_TIMEOUT: Duration = Duration::from_millis(500);
/// Requests are queued in the order of their first poll, so the queue must not fill up.
const MAX_QUEUED_REQUESTS: usize = 1 << 20;

/// A bidirectional byte stream.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

/// Opens byte streams to one server.
pub trait Connector: Send + Sync {
    /// Opens a stream. It is called on the runtime that will drive the stream.
    fn connect(&self, role: ConnectionRole) -> BoxFuture<'_, Result<Box<dyn ByteStream>>>;
}

/// Everything that is needed to open a connection.
pub(super) struct Endpoint {
    pub(super) connector: Arc<dyn Connector>,
    pub(super) env: Env,
    pub(super) config: RedisConfig,
}

/// A channel and the receiver of its messages.
pub(super) type Subscription = (String, Arc<dyn Subscriber>);

/// An open connection. Dropping it closes it.
pub(super) struct Connection {
    redis: MultiplexedConnection,
    endpoint: Arc<Endpoint>,
    role: ConnectionRole,
    activity: Arc<Mutex<Activity>>,
    max_silence: Duration,
    pub(super) opened_at: BootTime,
    pub(super) closed: CancellationToken,
    _close_on_drop: DropGuard,
}

impl Endpoint {
    pub(super) fn spawn(
        &self,
        role: ConnectionRole,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        match role {
            ConnectionRole::Requests => self.env.spawn(Box::pin(task)),
            ConnectionRole::Renewal => self.env.spawn_watchdog(Box::pin(task)),
        }
    }

    fn handshake_error(&self, error: RedisError) -> Error {
        let RedisConfig { redacted_url: url, password, .. } = &self.config;
        if let Ok(error) = ServerError::try_from(error.clone()) {
            return server_error(&error, password.as_deref());
        }
        if error.kind() == redis::ErrorKind::RESP3NotSupported {
            let message = format!("{url} has no HELLO command{}", super::error::Failure::NoResp3);
            return Error::new(ErrorKind::Unsupported, message);
        }
        // In each of these cases, the server closes the connection without an explanation.
        let hint = match url.starts_with("redis://") {
            true => "if it requires TLS, use rediss://",
            false => {
                "it may be full (maxclients) or require a client certificate (tls-auth-clients), which is not supported"
            }
        };
        let message = format!("{url} did not complete the handshake; {hint}");
        Error::new(ErrorKind::StoreUnavailable, message).with_source(describe(&error))
    }
}

/// A parser's error may quote the server's bytes, which may echo the password.
fn describe(error: &RedisError) -> String {
    if error.is_io_error() { error.to_string() } else { error.category().to_owned() }
}

impl Connection {
    /// Connects, authenticates and subscribes.
    pub(super) async fn open(
        endpoint: &Arc<Endpoint>,
        role: ConnectionRole,
        subscription: Option<&Subscription>,
    ) -> Result<Self> {
        let Endpoint { connector, env, config } = &**endpoint;
        let stream = connector.connect(role).await?;
        let activity = Arc::<Mutex<Activity>>::default();
        let stream = Monitored { stream, env: env.clone(), activity: Arc::clone(&activity) };
        let (info, options, sent) = (connection_info(config), options(subscription), env.now());
        let opened = MultiplexedConnection::new_with_config(&info, stream, options).await;
        let (redis, driver) = opened.map_err(|error| endpoint.handshake_error(error))?;

        let closed = CancellationToken::new();
        let close_on_exit = closed.clone().drop_guard();
        let driver = run_unless(closed.clone().cancelled_owned(), driver);
        endpoint.spawn(role, async move {
            let _close_on_exit = close_on_exit;
            let _ = driver.await;
        });
        let min_silence = match role {
            ConnectionRole::Requests => REQUEST_SILENCE,
            ConnectionRole::Renewal => RENEWAL_SILENCE,
        };
        let connection = Self {
            redis,
            endpoint: Arc::clone(endpoint),
            role,
            activity,
            max_silence: min_silence.max(3 * env.now().since(sent)),
            opened_at: env.now(),
            _close_on_drop: closed.clone().drop_guard(),
            closed,
        };
        connection.set_up(subscription).await?;
        Ok(connection)
    }

    async fn set_up(&self, subscription: Option<&Subscription>) -> Result<()> {
        let config = &self.endpoint.config;
        let mut pipeline = Pipeline::new();
        // The crate has sent HELLO already, but does not expose the reply.
        pipeline.cmd("HELLO").arg(3).arg("SETNAME").arg("leasehold");
        if config.database > 0 {
            pipeline.cmd("SELECT").arg(config.database);
        }
        if let Some((channel, _)) = subscription {
            pipeline.cmd("SUBSCRIBE").arg(channel);
        }
        let replies = self.redis.clone().send_packed_commands(&pipeline, 0, pipeline.len()).await;
        let mut replies =
            replies.map_err(|error| self.endpoint.handshake_error(error))?.into_iter();
        check_server(&config.redacted_url, &check(replies.next().unwrap_or_default())?)?;
        replies.try_for_each(|reply| check(reply).map(drop))
    }

    /// Sends a pipeline. If the caller gives up on a silent server, the connection is closed.
    pub(super) async fn send(&self, pipeline: &Pipeline) -> Result<Vec<Value>> {
        let mut pending =
            Pending { connection: ForkLocal::new(self), sent: self.endpoint.env.now() };
        let replies = self.redis.clone().send_packed_commands(pipeline, 0, pipeline.len()).await;
        pending.sent = BootTime::NEVER;
        replies.map_err(|error| {
            self.closed.cancel();
            let message =
                format!("the connection to {} was lost", self.endpoint.config.redacted_url);
            Error::new(ErrorKind::StoreUnavailable, message).with_source(describe(&error))
        })
    }

    /// Returns whether the connection is worth using, and closes it if not.
    pub(super) async fn is_usable(&self) -> bool {
        let (env, activity) = (&self.endpoint.env, self.activity());
        let alive = match activity.unanswered_since {
            _ if self.closed.is_cancelled() => false,
            // The watchdog keeps waiting for a late renewal while it sends the next one.
            Some(since) if self.role == ConnectionRole::Renewal => {
                env.now().since(since) < self.max_silence
            }
            None if env.now().since(activity.last_read) > MAX_IDLE => {
                let mut ping = Pipeline::new();
                ping.cmd("PING");
                matches!(
                    timeout_at(env, env.now() + PING_TIMEOUT, self.send(&ping)).await,
                    Some(Ok(_))
                )
            }
            _ => true,
        };
        if !alive {
            self.closed.cancel();
        }
        alive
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

fn connection_info(config: &RedisConfig) -> RedisConnectionInfo {
    let mut info = RedisConnectionInfo::default().set_protocol(ProtocolVersion::RESP3);
    if let Some(username) = &config.username {
        info = info.set_username(username);
    }
    if let Some(password) = &config.password {
        info = info.set_password(password);
    }
    info.set_skip_set_lib_name()
}

fn options(subscription: Option<&Subscription>) -> AsyncConnectionConfig {
    let options = AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None)
        .set_pipeline_buffer_size(MAX_QUEUED_REQUESTS);
    let Some(subscriber) = subscription.map(|(_, subscriber)| Arc::clone(subscriber)) else {
        return options;
    };
    options.set_push_sender(move |push: PushInfo| {
        if let (PushKind::Message, [_, Value::BulkString(payload)]) = (push.kind, &push.data[..]) {
            subscriber.on_message(payload);
        }
        Ok::<(), ()>(())
    })
}

/// Rejects servers that would accept a connection, but cannot serve all lock operations.
fn check_server(url: &str, hello: &Value) -> Result<()> {
    let Value::Map(fields) = hello else {
        let message = format!("{url} does not speak RESP3{}", super::error::Failure::NoResp3);
        return Err(Error::new(ErrorKind::Unsupported, message));
    };
    for (name, value) in fields {
        let (kind, problem) = match (text(name), text(value)) {
            (Some("mode"), Some("cluster")) => {
                (ErrorKind::Unsupported, "is a cluster node: this version has no Redis Cluster")
            }
            (Some("mode"), Some("sentinel")) => {
                (ErrorKind::Unsupported, "is a Sentinel, which stores no locks")
            }
            // Reads would succeed, and the client would then wait for writes forever.
            (Some("role"), Some("replica")) => {
                (ErrorKind::StoreUnavailable, "is a replica: connect to the primary")
            }
            _ => continue,
        };
        return Err(Error::new(kind, format!("{url} {problem}")));
    }
    Ok(())
}
