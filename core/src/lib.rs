//! Distributed locks with leases and fencing tokens, on Redis, etcd, SQL databases and ZooKeeper.
//!
//! Only one holder at a time has a lock, in any process and any of leasehold's languages. Its lease
//! is renewed on a dedicated thread. If that fails, the holder learns of the loss before the next
//! holder starts.
//!
//! ```
//! use std::time::Duration;
//!
//! # fn save_invoice(_: u64) {}
//! # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
//! let client = leasehold::connect("memory://")?; // or "redis://localhost?prefix=myapp:locks:"
//! let lease = client.lock("invoice:42").wait(Duration::from_secs(5)).await?;
//! save_invoice(lease.fencing_token()?);
//! lease.release().await;
//! # Ok(()) }) }
//! ```
//!
//! The futures run on any executor. Without one, use [`block_on`] or [`Lock::acquire_blocking`].
//!
//! # Where to start
//!
//! | To | Use |
//! |---|---|
//! | connect to a store | [`connect`], which returns a [`Client`] |
//! | run code under a lock, and cancel it if the lock is lost | [`Lock::with_lock`] |
//! | hold a lock across functions or tasks | [`Lease`] |
//! | admit several holders, or take several locks | [`RwLock`], [`Semaphore`], [`MultiLock`] |
//! | reject the writes of a holder that was paused | [`fencing`] |
//! | elect a leader, schedule a job, fill a cache, limit a rate | [`recipes`] |
//! | get metrics, events and traces | [`observability`] |
//! | test your code with a controllable clock | [`testing`] |
//!
//! # Stores
//!
//! The URL selects the store. [`Client::capabilities`] tells what it supports, and anything else
//! fails with [`ErrorKind::Unsupported`].
//!
//! | URL | Locks are shared by | Cargo feature |
//! |---|---|---|
//! | `memory://`, `memory://name` | one client, or one process | |
//! | `sqlite:///path/locks.db` | one user's processes on one host | `sqlite` |
//! | `redis://host`, `rediss://`, `redis+sentinel://`, `redis+cluster://` | the clients of Redis or Valkey | `redis` |
//! | `redlock://a,b,c` | the clients of independent Redis servers | `redis` |
//! | `postgres://user@host/database` | the clients of PostgreSQL | `postgres` |
//! | `mysql://user@host/database` | the clients of MySQL or MariaDB | `mysql` |
//! | `zookeeper://a,b,c/path` | the clients of ZooKeeper | `zookeeper` |
//! | `etcd://a,b,c` | the clients of etcd | `etcd` |
//! | `kubernetes://namespace` | the clients of a Kubernetes cluster | `kubernetes` |
//! | `s3://bucket/prefix` | the clients of S3 or a compatible server | `s3` |
//! | `dynamodb://table?region=name` | the clients of DynamoDB | `dynamodb` |
//!
//! These features are on by default, except for the last four; `etcd` needs `protoc`. So are `recipes`,
//! `manager` and `prometheus`. The features `opentelemetry` and `zookeeper-tls` are off. To compile
//! only the locks and one store:
//!
//! ```toml
//! leasehold = { version = "0.1", default-features = false, features = ["redis"] }
//! ```

mod connect;
mod default_url;
pub mod fencing;
#[doc(hidden)]
pub mod internal;
#[cfg(feature = "manager")]
pub mod manager;
pub mod raw;
mod schemes;

pub use connect::{connect, connect_default, connect_with};
pub use default_url::default_url;
pub use leasehold_engine::*;
pub use schemes::parse_url;
