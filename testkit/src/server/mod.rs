//! Real servers for tests. Each runs as a child process with its own ports and directory, and exits
//! when the test process does, even if that is killed.

mod certificates;
mod daemon;
mod etcd;
mod locate;
mod pgbouncer;
pub(crate) mod ports;
mod redis;
mod redis_cluster;
mod redis_connection;
mod redis_replication;
mod redis_sentinel;
mod setup;
mod shared;
mod shifted_clock;
mod spawner;
mod sql;
#[cfg(feature = "sql")]
mod sql_connection;
mod twemproxy;
mod unprivileged;
mod zookeeper;

pub use self::redis::{RedisServer, on_redis};
pub use etcd::{EtcdCluster, EtcdSetup, on_own_etcd};
pub use locate::bin_dir;
pub use pgbouncer::Pgbouncer;
pub use redis_cluster::RedisCluster;
pub use redis_connection::{RedisConnection, Reply};
pub use redis_sentinel::RedisSentinels;
pub use setup::{RedisSetup, ServerKind};
pub use shared::Shared;
pub use shifted_clock::ShiftedClock;
pub use sql::{SqlKind, SqlServer};
#[cfg(feature = "sql")]
pub use sql_connection::SqlConnection;
pub use twemproxy::Twemproxy;
pub use unprivileged::accessible_bin_dir;
pub use zookeeper::{ZooKeeperEnsemble, ZooKeeperSetup};
