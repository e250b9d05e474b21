//! Real servers for tests. Each runs as a child process with its own ports and directory, and exits
//! when the test process does, even if that is killed.

#[cfg(feature = "aws")]
mod aws;
mod certificates;
mod daemon;
mod etcd;
#[cfg(feature = "records")]
mod http_request;
#[cfg(feature = "kubernetes")]
mod kubernetes;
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
#[cfg(feature = "kubernetes")]
mod tls_relay;
mod twemproxy;
mod unprivileged;
mod zookeeper;

pub use self::redis::{RedisServer, on_redis};
#[cfg(feature = "aws")]
pub use aws::{AwsKind, AwsServer};
pub use certificates::write as write_certificates;
pub use etcd::{EtcdCluster, EtcdSetup, on_own_etcd};
#[cfg(feature = "kubernetes")]
pub use kubernetes::{API_SERVER_OPTIONS, Elector, KubernetesServer};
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
