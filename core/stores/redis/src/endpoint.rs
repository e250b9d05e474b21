//! Everything that is needed to open a connection to one server.

use std::sync::{Arc, OnceLock};

use leasehold_engine::raw::{Env, ProviderCache, read_password_file};
use leasehold_engine::{BoxFuture, Credentials, Result};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;

use super::{ConnectionRole, FailoverListener, Protocol, RedisConfig, ServerMode};

/// A bidirectional byte stream.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

/// Opens byte streams to one server.
pub trait Connector: Send + Sync {
    /// Opens a stream. It is called on the runtime that will drive the stream.
    fn connect(&self, role: ConnectionRole) -> BoxFuture<'_, Result<Box<dyn ByteStream>>>;

    /// Returns a token that is cancelled when another server replaces the current one.
    fn replaced(&self) -> CancellationToken {
        CancellationToken::new()
    }

    /// Stops any background work. No more streams are opened.
    fn close(&self) {}
}

/// A server, and what its connections share.
pub(super) struct Endpoint {
    pub(super) connector: Arc<dyn Connector>,
    pub(super) env: Env,
    pub(super) config: RedisConfig,
    /// Set by the configuration or by the first connection.
    pub(super) protocol: OnceLock<Protocol>,
    pub(super) failover_listener: OnceLock<FailoverListener>,
    provider: Option<ProviderCache>,
}

impl Endpoint {
    pub(super) fn new(connector: Arc<dyn Connector>, env: &Env, config: &RedisConfig) -> Self {
        Self {
            connector,
            env: env.clone(),
            config: config.clone(),
            protocol: config.protocol.map(OnceLock::from).unwrap_or_default(),
            failover_listener: OnceLock::new(),
            provider: config.credentials.clone().map(ProviderCache::new),
        }
    }

    pub(super) fn spawn(
        &self,
        role: ConnectionRole,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        // Renewals depend on the Sentinels and replicas that confirm their primary.
        let confirms = matches!(self.config.mode, ServerMode::Sentinel | ServerMode::Replica);
        if role == ConnectionRole::Renewal || confirms {
            self.env.spawn_watchdog(Box::pin(task));
        } else {
            self.env.spawn(Box::pin(task));
        }
    }

    /// Returns the credentials for a new connection.
    pub(super) async fn credentials(&self, role: ConnectionRole) -> Result<Option<Credentials>> {
        let RedisConfig { username, password, password_file, .. } = &self.config;
        let (provided_username, password) = match (&self.provider, password_file, password) {
            (Some(provider), _, _) => {
                let Credentials { username, password, .. } =
                    provider.get(&self.env, role == ConnectionRole::Renewal).await?;
                (username, password)
            }
            (_, Some(path), _) => (None, read_password_file(path).await?),
            (_, _, Some(password)) => (None, password.clone()),
            // A user with the `nopass` rule accepts any password.
            _ if username.is_some() => (None, String::new()),
            _ => return Ok(None),
        };
        let mut credentials = Credentials::new(password);
        credentials.username = provided_username.or(username.clone());
        Ok(Some(credentials))
    }
}
