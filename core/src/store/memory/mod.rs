//! The memory store, which coordinates the threads and tasks of one process.
//!
//! `memory://` is private to its client. `memory://name` is shared by all clients in the process
//! that use the same name.

mod kv;
mod registry;
mod store;
mod table;
mod url;

pub use store::{MemoryStore, Shared};
pub use table::Locks;
#[cfg(feature = "sql")]
pub(super) use table::MemoryLockTable;
pub(super) use url::MemoryUrl;
