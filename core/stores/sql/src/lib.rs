//! The store for PostgreSQL, MySQL and MariaDB. `docs/stores/sql.md` describes its behaviour.
//!
//! Each lock is one row, which contains its exclusive lease and its tombstones. Each reader, permit holder
//! and waiter is a row of its own. All times come from the database's clock.
//!
//! The common requests have a shortcut, which takes one round trip. Any other takes two: the first locks the
//! row and reads it with the head of its queue, and the second writes what the
//! [state machine](leasehold_engine::raw::queue::rules) decided and commits.
//!
//! No lease depends on a connection, so a connection pooler in transaction mode works.

mod acquire;
mod budget;
mod channel;
mod columns;
mod connector;
mod database;
mod diagnose;
mod driver;
#[cfg(feature = "fuzz")]
#[doc(hidden)]
pub mod fuzz;
mod heartbeat;
mod holder_row;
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
mod release;
mod renew;
mod request;
mod schema;
mod script;
mod shedlock;
mod statements;
mod status;
mod store;
mod url;
mod waiter_row;

pub use store::SqlStore;
pub use url::SqlUrl;
use url::Vendor;
