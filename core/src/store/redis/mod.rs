//! The store for Redis 6.2 or later, and Valkey.
//!
//! A lock is a string key under its own name, so every library that uses `SET NX` on that key
//! excludes leasehold and is excluded by it. The lock's other keys are in the same cluster slot.
//! Each operation is one Lua script in `lua/`, sent through a [`Transport`].

#[cfg(feature = "redis")]
mod cluster;
pub(super) mod codec;
mod config;
#[cfg(feature = "redis")]
mod connection;
pub(super) mod diagnose;
mod dialect;
#[cfg(feature = "redis")]
mod discovery;
#[cfg(feature = "redis")]
mod endpoint;
pub(super) mod error;
#[cfg(any(test, leasehold_fuzz))]
pub(crate) mod fuzz;
#[cfg(feature = "redis")]
mod handshake;
mod inspect;
pub(super) mod keys;
mod kv;
#[cfg(feature = "redis")]
mod liveness;
mod notify;
mod rate_limit;
mod replication;
pub(super) mod scripts;
#[cfg(feature = "redis")]
mod sentinel;
#[cfg(feature = "redis")]
mod standalone;
mod store;
#[cfg(feature = "redis")]
mod tcp;
pub(super) mod transport;
mod url;
mod wait_graph;

use std::sync::Arc;

pub use config::RedisConfig;
pub(crate) use config::{Protocol, ServerMode};
pub use dialect::Dialect;
#[cfg(feature = "redis")]
pub use endpoint::{ByteStream, Connector};
pub use keys::LockKeys;
#[cfg(feature = "redis")]
pub use standalone::Standalone;
#[cfg(feature = "redis")]
pub use tcp::TcpConnector;
pub use transport::{
    ConnectionRole, FailoverListener, PubSub, Subscriber, Transport, TransportFactory,
};
pub use url::RedisUrl;
pub(super) use url::SCHEMES;
#[cfg(any(feature = "redis", test, leasehold_fuzz))]
pub(crate) use url::Topology;
#[cfg(feature = "redis")]
use url::{Address, Seeds, SentinelService};

use super::queue::{QueueBackend, QueueStore};
use super::{OpenContext, ParsedUrl, Store};
use crate::Result;
use crate::sys::Env;

impl ParsedUrl for RedisUrl {
    fn open(&self, context: &OpenContext) -> Result<Arc<dyn Store>> {
        let backend = match &context.redis_transport {
            Some(factory) => open(factory.create(self)?, &context.env, &self.config()),
            #[cfg(feature = "redis")]
            None => connect(self, context),
            #[cfg(not(feature = "redis"))]
            None => return Err(super::open::missing_feature(self, "redis")),
        };
        Ok(Arc::new(QueueStore::new(backend, &context.env)))
    }

    fn accepts_credentials_provider(&self) -> bool {
        true
    }
}

/// Creates the backend for the deployment at `url`, on leasehold's own connections.
#[cfg(feature = "redis")]
fn connect(url: &RedisUrl, context: &OpenContext) -> Arc<dyn QueueBackend> {
    let env = &context.env;
    let config = RedisConfig { credentials: context.credentials.clone(), ..url.config() };
    match &url.topology {
        Topology::Single | Topology::Unix(_) => {
            let connector = Arc::new(TcpConnector::new(url.clone()));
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
