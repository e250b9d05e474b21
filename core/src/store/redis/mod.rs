//! The store for Redis 6.2 or later, and Valkey.
//!
//! A lock is a string key under its own name, so every library that uses `SET NX` on that key
//! excludes leasehold and is excluded by it. The lock's other keys are in the same cluster slot.
//! Each operation is one Lua script in `lua/`, sent through a [`Transport`].

pub(super) mod codec;
#[cfg(feature = "redis")]
mod connection;
pub(super) mod diagnose;
mod dialect;
pub(super) mod error;
pub(super) mod keys;
mod kv;
#[cfg(feature = "redis")]
mod liveness;
mod notify;
mod scriptless;
pub(super) mod scripts;
#[cfg(feature = "redis")]
mod standalone;
mod store;
#[cfg(feature = "redis")]
mod tcp;
pub(super) mod transport;
mod url;
mod wait_graph;

use std::sync::Arc;

#[cfg(feature = "redis")]
pub use connection::{ByteStream, Connector};
pub use dialect::Dialect;
pub use keys::LockKeys;
#[cfg(feature = "redis")]
pub use standalone::Standalone;
#[cfg(feature = "redis")]
pub use tcp::TcpConnector;
pub use transport::{ConnectionRole, PubSub, Subscriber, Transport, TransportFactory};
pub use url::{RedisConfig, RedisUrl};

use super::queue::QueueBackend;
use crate::sys::Env;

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
