//! What this project's bindings, command and tests need besides the API. It may change at any time.

#[cfg(feature = "sqlite")]
pub use crate::client::default_sqlite_url;
pub use crate::lease::Scope;
#[cfg(feature = "manager")]
pub use crate::options::parse_duration;
pub use crate::options::{
    DEFAULT_TTL, HANDOFF_TTL, HEARTBEAT_INTERVAL, MAX_QUEUED, MAX_TTL, REQUEST_TIMEOUT, WAITER_TTL,
    duration_from_secs, lock_delay,
};
pub use crate::runtime::spawn;
pub use crate::store::MAX_LISTED;
pub use crate::store::memory::{Locks, MemoryStore, Shared};
#[cfg(feature = "sql")]
pub use crate::store::sql::{SqlStore, SqlUrl};
#[cfg(feature = "sqlite")]
pub use crate::store::sqlite::SqliteStore;
pub use crate::sys::ForkSafeOnce;
pub use crate::sys::fork::{ForkLocal, generation as fork_generation};
pub use crate::sys::wall_time::{from_micros, to_micros};
#[cfg(feature = "native")]
pub use crate::sys::{host_name, thread};
#[cfg(feature = "native")]
pub use crate::watchdog::stop_renewing;

pub mod redact {
    pub use crate::redact::{message, value};
}

pub mod redis {
    #[cfg(feature = "redis")]
    pub use crate::store::redis::{ByteStream, Connector, Standalone, TcpConnector};
    pub use crate::store::redis::{Dialect, LockKeys, RedisConfig, open};
}

pub mod rules {
    pub use crate::store::queue::rules::*;
}
