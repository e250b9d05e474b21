//! The ZooKeeper store: `zookeeper://host1,host2,host3/path`.
//!
//! Each holder or waiter owns one ephemeral sequential node under `<path>/<name>`, and the zxid of
//! its creation is the fencing token. This is the layout of Curator and kazoo, so they and leasehold
//! exclude each other. `docs/stores/zookeeper.md` describes the behaviour.

mod acquire;
mod attempts;
mod connection;
mod diagnose;
mod error;
#[cfg(feature = "fuzz")]
#[doc(hidden)]
pub mod fuzz;
mod heartbeat;
mod inspect;
mod keys;
mod kv;
mod probe;
mod renew;
mod session;
mod sessions;
mod store;
mod sweep;
#[cfg(feature = "tls")]
mod tls;
mod url;
mod wait;

use store::ZooKeeperStore;
#[cfg(feature = "tls")]
pub use tls::ensure_crypto_provider;
use url::ZooKeeperDialect;
pub use url::ZooKeeperUrl;
