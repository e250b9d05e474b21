//! The ZooKeeper store: `zookeeper://host1,host2,host3/path`.
//!
//! Each holder or waiter owns one ephemeral sequential node under `<path>/<name>`, and the zxid of
//! its creation is the fencing token. This is the layout of Curator and kazoo, so they and leasehold
//! exclude each other. `docs/zookeeper.md` describes the behaviour.

mod url;

pub use url::{ZooKeeperDialect, ZooKeeperUrl};

#[cfg(feature = "zookeeper")]
mod acquire;
#[cfg(feature = "zookeeper")]
mod attempts;
#[cfg(feature = "zookeeper")]
mod connection;
#[cfg(feature = "zookeeper")]
mod error;
#[cfg(any(test, leasehold_fuzz))]
pub(crate) mod fuzz;
#[cfg(feature = "zookeeper")]
mod heartbeat;
#[cfg(feature = "zookeeper")]
mod inspect;
#[cfg(feature = "zookeeper")]
mod keys;
#[cfg(feature = "zookeeper")]
mod kv;
#[cfg(feature = "zookeeper")]
mod probe;
#[cfg(feature = "zookeeper")]
mod renew;
#[cfg(feature = "zookeeper")]
mod session;
#[cfg(feature = "zookeeper")]
mod store;
#[cfg(feature = "zookeeper-tls")]
mod tls;
#[cfg(feature = "zookeeper")]
mod wait;

#[cfg(feature = "zookeeper")]
pub(super) use store::ZooKeeperStore;
#[cfg(feature = "zookeeper-tls")]
pub(super) use tls::ensure_crypto_provider;
