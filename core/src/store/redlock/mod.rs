//! Redlock: a lock is held if a majority of independent Redis servers, called nodes, say so.
//!
//! This is the algorithm of the Redis documentation ("Distributed Locks with Redis"), with a second
//! phase that stores a fencing token on a majority. `acquire.rs` has the protocol, and
//! `docs/redlock.md` its guarantees and assumptions.

#[cfg(feature = "redis")]
mod acquire;
#[cfg(feature = "redis")]
mod backlog;
#[cfg(feature = "redis")]
mod ballot;
#[cfg(feature = "redis")]
mod diagnose;
#[cfg(any(test, leasehold_fuzz))]
pub(crate) mod fuzz;
#[cfg(feature = "redis")]
mod inspect;
#[cfg(feature = "redis")]
mod lease;
#[cfg(feature = "redis")]
mod nodes;
#[cfg(feature = "redis")]
mod scripts;
#[cfg(feature = "redis")]
mod store;
mod url;

#[cfg(feature = "redis")]
pub(super) use store::RedlockStore;
pub use url::RedlockUrl;
