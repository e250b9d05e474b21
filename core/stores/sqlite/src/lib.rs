//! The SQLite store, which coordinates one user's processes on one host through a database file.
//!
//! Every request is one short transaction under a `flock`, so writers queue in the kernel instead
//! of polling in SQLite's busy handler. Expiry is measured on the boot clock, and a reboot ends all
//! leases. After the commit, a waiter's process is notified of a hand-off by a datagram.

mod boot_id;
mod columns;
mod db;
mod diagnose;
mod file;
#[cfg(feature = "fuzz")]
#[doc(hidden)]
pub mod fuzz;
mod kv;
mod notify;
mod schema;
mod store;
mod sys;
mod table;
mod url;
mod wal_index;
mod worker;

pub use store::SqliteStore;
pub use url::SqliteUrl;
