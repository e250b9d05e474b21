//! The embedded store: one database file, all processes of this user on this host.
//!
//! Every request is one short transaction under a `flock`, so writers queue in the kernel instead
//! of polling SQLite's busy handler. Expiry is counted on the boot clock; a reboot ends all
//! leases. A grant is told to the waiter's process by one datagram after the commit.

mod boot_id;
mod db;
mod file;
mod kv;
mod notify;
mod schema;
mod store;
mod table;
mod wal_index;
mod worker;

pub use store::SqliteStore;
