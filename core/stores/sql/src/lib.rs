//! The store for PostgreSQL, MySQL and MariaDB. `docs/sql.md` describes its behaviour.
//!
//! Each lock is one row, which contains its leases and tombstones, and each waiter is a row of its
//! own. An operation takes two round trips: the first locks the row and reads it with the head of its
//! queue, and the second writes what the [state machine](leasehold_engine::raw::queue::rules) decided and commits. An
//! uncontended acquire or release takes one, and so does joining a queue. All times come from the
//! database's clock.
//!
//! No lease depends on a connection, and statements are never prepared, so a connection pooler in
//! transaction mode works.

mod acquire;
mod budget;
mod connector;
mod database;
mod diagnose;
mod driver;
#[cfg(feature = "fuzz")]
#[doc(hidden)]
pub mod fuzz;
mod kv;
mod lock_row;
mod merge;
#[cfg(feature = "mysql")]
mod mysql;
mod notify;
#[cfg(feature = "postgres")]
mod passfile;
mod pool;
#[cfg(feature = "postgres")]
mod postgres;
mod queue_statements;
mod reconnect;
mod row_mutexes;
mod schema;
mod shedlock;
mod statements;
mod store;
mod url;
mod waiter_row;

pub use store::SqlStore;
pub use url::SqlUrl;
use url::Vendor;
