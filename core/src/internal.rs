//! What this project's bindings, command and tests need besides the API. It may change at any time.

pub use leasehold_engine::internal::*;

pub use crate::default_url::default_sqlite_url;
#[cfg(any(feature = "postgres", feature = "mysql"))]
pub use leasehold_sql::{SqlStore, SqlUrl};
#[cfg(feature = "sqlite")]
pub use leasehold_sqlite::SqliteStore;

#[cfg(feature = "redis")]
pub mod redis {
    pub use leasehold_redis::{
        ByteStream, Connector, Dialect, LockKeys, RedisConfig, Standalone, TcpConnector, open,
    };
}
