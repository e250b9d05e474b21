//! The settings of a Redis store that do not depend on the network.

use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::CredentialsProvider;

use super::Dialect;
use super::url::DEFAULT_WAIT_TIMEOUT;

/// The settings of a Redis store that do not depend on the network.
#[derive(Clone)]
pub struct RedisConfig {
    /// The ACL user, or `None` for `default`.
    pub username: Option<String>,
    /// The user's password.
    pub password: Option<String>,
    /// A file that replaces `password`, and is read for each new connection.
    pub password_file: Option<String>,
    /// A provider that replaces both.
    pub credentials: Option<Arc<dyn CredentialsProvider>>,
    /// The database number.
    pub database: u32,
    /// The start of every key, after the dialect's own prefix. It must not contain a brace.
    pub prefix: String,
    /// The layout of the lock keys.
    pub dialect: Dialect,
    /// Another library's layout whose key is held too, during a migration.
    pub dual: Option<Dialect>,
    /// The kind of server that is expected. Others are rejected.
    pub mode: ServerMode,
    /// The protocol version, or `None` to use RESP3 if the server supports it.
    pub protocol: Option<Protocol>,
    /// How many replicas must acknowledge a grant or renewal.
    pub wait_replicas: u16,
    /// How long one request waits for them.
    pub wait_timeout: Duration,
    /// The server's name in messages, without credentials.
    pub redacted_url: String,
    /// A Lua expression that replaces the server's clock, for tests.
    #[doc(hidden)]
    pub clock: Option<&'static str>,
}

/// A version of the Redis protocol.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Protocol {
    /// Notifications cannot share a connection with requests, so waiters poll.
    Resp2 = 2,
    /// The protocol of Redis 6 and later.
    Resp3 = 3,
}

/// A server's mode, as `HELLO` reports it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ServerMode {
    /// A primary that has all keys.
    Standalone,
    /// A Sentinel.
    Sentinel,
    /// A replica of a primary that Sentinels monitor. It may have been promoted.
    Replica,
    /// A node of a cluster.
    Cluster,
}

impl Default for RedisConfig {
    fn default() -> Self {
        Self {
            username: None,
            password: None,
            password_file: None,
            credentials: None,
            database: 0,
            prefix: String::new(),
            dialect: Dialect::Plain,
            dual: None,
            mode: ServerMode::Standalone,
            protocol: None,
            wait_replicas: 0,
            wait_timeout: DEFAULT_WAIT_TIMEOUT,
            redacted_url: "the Redis server".to_owned(),
            clock: None,
        }
    }
}
