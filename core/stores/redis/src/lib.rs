//! The store for Redis 6.2 or later, and Valkey.
//!
//! A lock is a string key under its own name, so every library that uses `SET NX` on that key
//! excludes leasehold and is excluded by it. The lock's other keys are in the same cluster slot.
//! Each operation is one Lua script in `lua/`, sent through a [`Transport`].

#[cfg(feature = "native")]
mod cluster;
mod codec;
mod config;
#[cfg(feature = "native")]
mod connection;
mod diagnose;
mod dialect;
#[cfg(feature = "native")]
mod discovery;
#[cfg(feature = "native")]
mod endpoint;
mod error;
#[cfg(feature = "fuzz")]
#[doc(hidden)]
pub mod fuzz;
#[cfg(feature = "native")]
mod handshake;
mod inspect;
mod keys;
mod kv;
#[cfg(feature = "native")]
mod liveness;
mod notify;
#[cfg(feature = "native")]
mod outbox;
mod rate_limit;
#[cfg(feature = "native")]
mod redlock;
mod replication;
#[cfg(feature = "native")]
mod reply_limit;
mod scripts;
#[cfg(feature = "native")]
mod sentinel;
mod sharding;
#[cfg(feature = "native")]
mod standalone;
mod store;
#[cfg(feature = "native")]
mod tcp;
mod transport;
mod url;
mod wait_graph;

use std::sync::Arc;

pub use config::RedisConfig;
pub(crate) use config::{Protocol, ServerMode};
pub use dialect::Dialect;
#[cfg(feature = "native")]
pub use endpoint::{ByteStream, Connector};
pub use keys::LockKeys;
use leasehold_engine::Result;
use leasehold_engine::raw::queue::{QueueBackend, QueueStore};
use leasehold_engine::raw::{CustomTransport, Env, OpenContext, ParsedUrl, Store};
#[doc(no_inline)]
pub use redis::{Cmd, Value};
#[cfg(feature = "native")]
pub use redlock::RedlockUrl;
#[cfg(all(feature = "native", feature = "fuzz"))]
#[doc(hidden)]
pub use redlock::fuzz as redlock_fuzz;
#[cfg(feature = "native")]
pub use standalone::Standalone;
#[cfg(feature = "native")]
pub use tcp::TcpConnector;
pub use transport::{
    ConnectionRole, FailoverListener, PubSub, Subscriber, Transport, TransportFactory,
};
pub use url::RedisUrl;
#[cfg(any(feature = "native", feature = "fuzz"))]
pub(crate) use url::Topology;
#[cfg(feature = "native")]
use url::{Address, Seeds, SentinelService};

impl ParsedUrl for RedisUrl {
    fn open(&self, context: &OpenContext) -> Result<Arc<dyn Store>> {
        let custom = context.transport.as_ref();
        let backend = match custom.and_then(CustomTransport::downcast::<Arc<dyn TransportFactory>>)
        {
            Some(factory) => open(factory.create(self)?, &context.env, &self.config()),
            #[cfg(feature = "native")]
            None => connect(self, context),
            #[cfg(not(feature = "native"))]
            None => return Err(no_transport(self)),
        };
        Ok(Arc::new(QueueStore::new(backend, &context.env)))
    }

    fn accepts_credentials_provider(&self) -> bool {
        true
    }
}

/// Returns the value of `ClientOptions::transport` with which Redis URLs use the transports of `factory`.
pub fn transport(factory: impl TransportFactory + 'static) -> CustomTransport {
    CustomTransport::new(Arc::new(factory) as Arc<dyn TransportFactory>)
}

#[cfg(not(feature = "native"))]
fn no_transport(url: &RedisUrl) -> leasehold_engine::Error {
    let message = if cfg!(target_arch = "wasm32") {
        format!("WebAssembly cannot open {url}: use memory://, or Redis with a transport")
    } else {
        format!(
            "this build cannot connect to {url}: pass a transport, or enable the feature `redis`"
        )
    };
    leasehold_engine::Error::new(leasehold_engine::ErrorKind::Unsupported, message)
}

/// Creates the backend for the deployment at `url`, on leasehold's own connections.
#[cfg(feature = "native")]
fn connect(url: &RedisUrl, context: &OpenContext) -> Arc<dyn QueueBackend> {
    let env = &context.env;
    let config = RedisConfig { credentials: context.credentials.clone(), ..url.config() };
    match &url.topology {
        Topology::Single | Topology::Unix(_) => {
            let connector = Arc::new(TcpConnector::new(url.clone(), env));
            open(Arc::new(Standalone::new(connector, env, &config)), env, &config)
        }
        Topology::Sentinel(seeds, service) => sentinel::open(url, seeds, service, env, &config),
        Topology::Cluster(seeds) => {
            let transport = cluster::Cluster::new(url, &seeds.addresses, env, &config);
            open(Arc::new(transport), env, &config)
        }
    }
}

/// Creates the backend that `config` describes, on `transport`.
#[must_use]
pub fn open(
    transport: Arc<dyn Transport>,
    env: &Env,
    config: &RedisConfig,
) -> Arc<dyn QueueBackend> {
    Arc::new(store::RedisStore::new(transport, env, config))
}
