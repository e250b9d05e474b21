//! Redlock: a lock is held if a majority of independent Redis servers, called nodes, say so.
//!
//! This is the algorithm of the Redis documentation ("Distributed Locks with Redis"), with a second
//! phase that stores a fencing token on a majority. `acquire.rs` has the protocol, and
//! `docs/stores/redlock.md` its guarantees and assumptions.

mod acquire;
mod ballot;
mod diagnose;
#[cfg(feature = "fuzz")]
#[doc(hidden)]
pub mod fuzz;
mod inspect;
mod lease;
mod missed_calls;
mod nodes;
mod scripts;
mod store;
mod url;

use store::RedlockStore;
pub use url::RedlockUrl;
