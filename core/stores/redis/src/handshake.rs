//! Opens a connection: negotiates the protocol, authenticates, checks the server and subscribes.

use std::sync::{Arc, Mutex};

use leasehold_engine::raw::sys::lock;
use leasehold_engine::{Credentials, Error, ErrorKind, Result};
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Pipeline, ProtocolVersion, PushInfo, PushKind, RedisConnectionInfo,
    RedisError, ServerError, Value,
};

use super::codec::text;
use super::connection::{Connection, describe};
use super::endpoint::Endpoint;
use super::error::{Failure, server_error};
use super::liveness::{Activity, Monitored};
use super::reply_limit::ReplyLimit;
use super::{ConnectionRole, Protocol, RedisConfig, ServerMode, Subscriber};

/// Requests are queued in the order of their first poll, so the queue must not fill up.
const MAX_QUEUED_REQUESTS: usize = 1 << 20;
/// A restart or a faulty network also closes a handshake, and the fallback to RESP2 is permanent.
const RESP3_RETRIES: usize = 5;

/// A channel and the receiver of its messages.
pub(super) type Subscription = (String, Arc<dyn Subscriber>);

/// The parameters of a new connection.
pub(super) struct Handshake<'a> {
    pub(super) endpoint: &'a Arc<Endpoint>,
    pub(super) role: ConnectionRole,
    pub(super) subscription: Option<&'a Subscription>,
    pub(super) credentials: Option<Credentials>,
}

/// Why one try failed.
enum Rejection {
    /// The server lacks RESP3 or pub/sub.
    Unsupported(Error),
    /// The server closed the connection, which is how twemproxy responds to `HELLO`.
    Closed(Error),
    Other(Error),
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        let (Rejection::Unsupported(error) | Rejection::Closed(error) | Rejection::Other(error)) =
            rejection;
        error
    }
}

impl Handshake<'_> {
    /// Opens a connection. The first one decides the protocol of all later ones.
    pub(super) async fn run(&self) -> Result<Connection> {
        if let Some(protocol) = self.endpoint.protocol.get() {
            return Ok(self.open(*protocol).await?);
        }
        let (connection, protocol) = match self.open(Protocol::Resp3).await {
            Ok(connection) => (connection, Protocol::Resp3),
            Err(Rejection::Other(error)) => return Err(error),
            Err(Rejection::Unsupported(_)) => (self.open(Protocol::Resp2).await?, Protocol::Resp2),
            Err(Rejection::Closed(_)) => {
                let fallback = self.open(Protocol::Resp2).await?;
                match self.retry_resp3().await? {
                    Some(connection) => (connection, Protocol::Resp3),
                    None => (fallback, Protocol::Resp2),
                }
            }
        };
        if self.endpoint.protocol.set(protocol).is_ok() && protocol == Protocol::Resp2 {
            let url = self.endpoint.config.redacted_url.clone();
            self.endpoint.env.log(move || tracing::info!(%url, "using RESP2; waiters will poll"));
        }
        Ok(connection)
    }

    /// Returns `None` if the server keeps rejecting RESP3.
    async fn retry_resp3(&self) -> Result<Option<Connection>> {
        for _ in 0..RESP3_RETRIES {
            match self.open(Protocol::Resp3).await {
                Ok(connection) => return Ok(Some(connection)),
                Err(Rejection::Closed(_)) => {}
                Err(Rejection::Unsupported(_)) => break,
                Err(Rejection::Other(error)) => return Err(error),
            }
        }
        Ok(None)
    }

    async fn open(&self, protocol: Protocol) -> Result<Connection, Rejection> {
        let Endpoint { connector, env, .. } = &**self.endpoint;
        let closed = connector.replaced().child_token();
        let stream = connector.connect(self.role).await.map_err(Rejection::Other)?;
        let activity = Arc::<Mutex<Activity>>::default();
        let stream = Monitored {
            stream,
            env: env.clone(),
            activity: Arc::clone(&activity),
            limit: ReplyLimit::default(),
        };
        let subscription = self.subscription.filter(|_| protocol == Protocol::Resp3);
        let info = self.info(protocol);
        let options = options(subscription);
        let opened = MultiplexedConnection::new_with_config(&info, stream, options).await;
        let (mut redis, driver) =
            opened.map_err(|error| self.rejection(&lock(&activity).explain(error)))?;
        let connection =
            Connection::start(self.endpoint, self.role, redis.clone(), driver, activity, closed);

        let sent = env.now();
        let pipeline = self.commands(protocol, subscription);
        let replies = redis.send_packed_commands(&pipeline, 0, pipeline.len()).await;
        let replies =
            replies.map_err(|error| self.rejection(&connection.activity().explain(error)))?;
        env.record_server_reply();
        env.record_response(sent);
        for (index, reply) in replies.iter().enumerate() {
            match reply {
                Value::ServerError(error) => return Err(self.server_rejection(error)),
                hello if index == 0 && protocol == Protocol::Resp3 => {
                    check_server(&self.endpoint.config, hello)?;
                }
                _ => {}
            }
        }
        Ok(connection)
    }

    /// With RESP3, the crate sends `HELLO` with the credentials. With RESP2, it sends nothing.
    fn info(&self, protocol: Protocol) -> RedisConnectionInfo {
        let mut info = RedisConnectionInfo::default().set_skip_set_lib_name();
        if protocol == Protocol::Resp2 {
            return info;
        }
        if let Some(Credentials { username, password, .. }) = &self.credentials {
            info = info.set_username(username.as_deref().unwrap_or("default"));
            info = info.set_password(password);
        }
        info.set_protocol(ProtocolVersion::RESP3)
    }

    fn commands(&self, protocol: Protocol, subscription: Option<&Subscription>) -> Pipeline {
        let config = &self.endpoint.config;
        let mut pipeline = Pipeline::new();
        match (protocol, &self.credentials) {
            // The crate does not expose the reply to its own HELLO.
            (Protocol::Resp3, _) => pipeline.cmd("HELLO").arg(3).arg("SETNAME").arg("leasehold"),
            // Proxies know only the form without a user.
            (Protocol::Resp2, Some(Credentials { username, password, .. })) => pipeline
                .cmd("AUTH")
                .arg(username.as_ref().filter(|it| *it != "default"))
                .arg(password),
            (Protocol::Resp2, None) => pipeline.cmd("PING"),
        };
        if config.database > 0 {
            pipeline.cmd("SELECT").arg(config.database);
        }
        if let Some((channel, _)) = subscription {
            pipeline.cmd("SUBSCRIBE").arg(channel);
        }
        pipeline
    }

    fn server_rejection(&self, reply: &ServerError) -> Rejection {
        self.endpoint.env.record_server_reply();
        let error = server_error(reply, self.credentials.as_ref().map(|it| &*it.password));
        match Failure::classify(reply) {
            Failure::NoResp3 | Failure::UnknownCommand => Rejection::Unsupported(error),
            _ => Rejection::Other(error),
        }
    }

    fn rejection(&self, error: &RedisError) -> Rejection {
        let RedisConfig { redacted_url: url, database, .. } = &self.endpoint.config;
        if let Ok(reply) = ServerError::try_from(error.clone()) {
            return self.server_rejection(&reply);
        }
        if error.kind() == redis::ErrorKind::RESP3NotSupported {
            let message = format!("{url} has no HELLO command{}", Failure::NoResp3);
            return Rejection::Unsupported(Error::new(ErrorKind::Unsupported, message));
        }
        // In each of these cases, the server closes the connection without an explanation.
        let hint = if url.starts_with("rediss") {
            "it may be full (maxclients), or require a client certificate (ssl_certfile)"
        } else {
            "if it requires TLS, use rediss://"
        };
        let proxy_hint = if *database > 0 { "; a proxy may allow only database 0" } else { "" };
        let message = format!("{url} did not complete the handshake; {hint}{proxy_hint}");
        let cause = describe(error);
        Rejection::Closed(Error::new(ErrorKind::StoreUnavailable, message).with_source(cause))
    }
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

/// Rejects servers that would accept a connection, but cannot serve its requests.
fn check_server(config: &RedisConfig, hello: &Value) -> Result<(), Rejection> {
    let error = |kind, problem| Error::new(kind, format!("{} {problem}", config.redacted_url));
    let Value::Map(fields) = hello else {
        let problem = format!("does not speak RESP3{}", Failure::NoResp3);
        return Err(Rejection::Unsupported(error(ErrorKind::Unsupported, &*problem)));
    };
    let field = |name| fields.iter().find(|(key, _)| text(key) == Some(name));
    let [mode, role] = ["mode", "role"].map(|name| field(name).and_then(|(_, value)| text(value)));
    let mode = match mode {
        Some("cluster") => ServerMode::Cluster,
        Some("sentinel") => ServerMode::Sentinel,
        _ => ServerMode::Standalone,
    };
    let (kind, problem) = match mode {
        // Reads would succeed, and the client would then wait for writes forever.
        ServerMode::Standalone if mode == config.mode && role == Some("replica") => {
            (ErrorKind::StoreUnavailable, "is a replica: connect to the primary")
        }
        ServerMode::Standalone if config.mode == ServerMode::Replica => return Ok(()),
        _ if mode == config.mode => return Ok(()),
        ServerMode::Standalone | ServerMode::Replica => {
            (ErrorKind::Unsupported, "is a standalone server: use redis://")
        }
        ServerMode::Sentinel => (ErrorKind::Unsupported, "is a Sentinel: use redis+sentinel://"),
        ServerMode::Cluster => (ErrorKind::Unsupported, "is a cluster node: use redis+cluster://"),
    };
    Err(Rejection::Other(error(kind, problem)))
}
