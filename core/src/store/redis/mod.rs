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
mod scriptless;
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

pub use config::{Protocol, RedisConfig, ServerMode};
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
pub use url::{Address, RedisUrl, Seeds, SentinelService, Topology};

use super::queue::QueueBackend;
use crate::sys::Env;

/// Creates the backend for the deployment at `url`, on leasehold's own connections.
#[cfg(feature = "redis")]
pub(super) fn connect(
    url: &RedisUrl,
    env: &Env,
    credentials: Option<Arc<dyn super::CredentialsProvider>>,
) -> Arc<dyn QueueBackend> {
    let config = RedisConfig { credentials, ..url.config() };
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
    match config.lua {
        true => Arc::new(store::RedisStore::new(transport, env, config)),
        false => Arc::new(scriptless::ScriptlessStore::new(transport, env, config)),
    }
}
