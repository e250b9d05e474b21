//! Distributed locks with leases and fencing tokens, on Redis, etcd, SQL databases and ZooKeeper.
//!
//! Only one holder at a time has a lock, in any process and any of leasehold's languages. Its lease
//! is renewed on a dedicated thread. If that fails, the holder learns of the loss before the next
//! holder starts.
//!
//! ```
//! use std::time::Duration;
//!
//! use leasehold::Client;
//!
//! # fn save_invoice(_: u64) {}
//! # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
//! let client = Client::connect("memory://")?; // or "redis://localhost"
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
//! | connect to a store | [`Client`] |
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
//!
//! These features and `manager` are on by default, except for `etcd`, whose build needs `protoc`.
//! The features `opentelemetry` and `zookeeper-tls` are also optional.

mod acquire;
mod client;
mod error;
pub mod fencing;
#[cfg(any(test, leasehold_fuzz))]
#[doc(hidden)]
pub mod fuzz;
#[doc(hidden)]
pub mod internal;
mod lease;
mod locks;
mod lost_reason;
#[cfg(feature = "manager")]
pub mod manager;
mod misuse;
mod name;
pub mod observability;
mod options;
mod outage_policy;
mod owner;
pub mod raw;
pub mod recipes;
mod redact;
mod runtime;
mod store;
mod sys;
pub mod testing;
mod watchdog;

#[cfg(feature = "sqlite")]
pub use client::default_url;
pub use client::{Client, ClientOptions};
pub use error::{Error, ErrorKind, Result};
pub use lease::{Lease, ReleaseStatus};
pub use locks::{Lock, MultiLease, MultiLock, RwLock, Semaphore};
pub use lost_reason::LostReason;
pub use name::Name;
pub use options::{LockOptions, WaitTimeout};
pub use outage_policy::{OnUnavailable, RetryPolicy};
pub use owner::{ClientInfo, Owner};
#[cfg(feature = "native")]
pub use runtime::block_on;
pub use store::{
    Capabilities, Credentials, CredentialsProvider, FaultTolerance, Finding, ForceReleaseOptions,
    ForceReleaseResult, HolderInfo, LockInfo, LockMode, Severity, StoreUrl, SupportedModes,
    TokenSource, WaiterInfo,
};
pub use sys::BoxFuture;
#[cfg(feature = "native")]
pub use watchdog::{release_all, shutdown};
