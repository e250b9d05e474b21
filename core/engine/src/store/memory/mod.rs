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
pub use table::MemoryLockTable;
pub use url::MemoryUrl;
