//! Everything that is needed to open a connection to one server.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::{ConnectionRole, FailoverListener, Protocol, RedisConfig};
use crate::runtime::timeout_at;
use crate::store::credentials::read_password_file;
use crate::store::{Credentials, CredentialsProvider};
use crate::sys::{BootTime, BoxFuture, Env, lock};
use crate::{Error, ErrorKind, Result};

pub(super) const MAX_CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a renewal waits for the credentials provider, before it uses the previous credentials.
const RENEWAL_PROVIDER_TIMEOUT: Duration = Duration::from_millis(200);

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
    last_provided: Arc<Mutex<Option<Credentials>>>,
}

impl Endpoint {
    pub(super) fn new(connector: Arc<dyn Connector>, env: &Env, config: &RedisConfig) -> Self {
        Self {
            connector,
            env: env.clone(),
            config: config.clone(),
            protocol: config.protocol.map(OnceLock::from).unwrap_or_default(),
            failover_listener: OnceLock::new(),
            last_provided: Arc::default(),
        }
    }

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

    /// Returns the credentials for a new connection.
    pub(super) async fn credentials(&self, role: ConnectionRole) -> Result<Option<Credentials>> {
        let RedisConfig { username, password, password_file, credentials, .. } = &self.config;
        let (provided_username, password) = match (credentials, password_file, password) {
            (Some(provider), _, _) => {
                let Credentials { username, password } = self.call_provider(provider, role).await?;
                (username, password)
            }
            (_, Some(path), _) => (None, read_password_file(path)?),
            (_, _, Some(password)) => (None, password.clone()),
            // A user with the `nopass` rule accepts any password.
            _ if username.is_some() => (None, String::new()),
            _ => return Ok(None),
        };
        Ok(Some(Credentials { username: provided_username.or(username.clone()), password }))
    }

    /// The provider is user code. It never runs on the watchdog thread, and cannot stall renewals.
    async fn call_provider(
        &self,
        provider: &Arc<dyn CredentialsProvider>,
        role: ConnectionRole,
    ) -> Result<Credentials> {
        let (sender, receiver) = oneshot::channel();
        let (env, provider) = (self.env.clone(), Arc::clone(provider));
        let last_provided = Arc::clone(&self.last_provided);
        self.env.spawn(Box::pin(async move {
            let deadline = env.now() + MAX_CONNECT_TIMEOUT;
            let Some(result) = timeout_at(&env, deadline, provider.credentials()).await else {
                return;
            };
            if let Ok(credentials) = &result {
                *lock(&last_provided) = Some(credentials.clone());
            }
            let _ = sender.send(result);
        }));
        let previous =
            lock(&self.last_provided).clone().filter(|_| role == ConnectionRole::Renewal);
        let deadline = match previous {
            Some(_) => self.env.now() + RENEWAL_PROVIDER_TIMEOUT,
            None => BootTime::NEVER,
        };
        let error = Error::new(ErrorKind::StoreUnavailable, "the credentials provider failed");
        match timeout_at(&self.env, deadline, receiver).await {
            Some(Ok(Ok(credentials))) => Ok(credentials),
            Some(Ok(Err(cause))) => previous.ok_or(error.with_source(cause)),
            _ => previous.ok_or(error),
        }
    }
}
