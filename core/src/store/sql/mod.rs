//! The store for PostgreSQL, MySQL and MariaDB. `docs/sql.md` describes its behaviour.
//!
//! Each lock is one row, which contains its leases, waiters and tombstones. An operation takes two
//! round trips: the first locks and reads the row, and the second writes what the
//! [state machine](super::queue::rules) decided and commits. An uncontended acquire or release takes
//! one. All times come from the database's clock.
//!
//! No lease depends on a connection, and statements are never prepared, so a connection pooler in
//! transaction mode works.

pub(crate) mod catalog;
mod libpq;
mod schema;
mod search_path;
mod tls_parameters;
mod url;

pub use url::{SqlDialect, SqlUrl};

#[cfg(feature = "sql")]
mod connector;
#[cfg(feature = "sql")]
mod diagnose;
#[cfg(feature = "sql")]
mod driver;
#[cfg(any(test, leasehold_fuzz))]
pub(crate) mod fuzz;
#[cfg(feature = "sql")]
mod kv;
#[cfg(feature = "sql")]
mod lock_row;
#[cfg(feature = "mysql")]
mod mysql;
#[cfg(feature = "sql")]
mod notify;
#[cfg(feature = "postgres")]
mod passfile;
#[cfg(feature = "sql")]
mod pool;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "sql")]
mod shedlock;
#[cfg(feature = "sql")]
mod statements;
#[cfg(feature = "sql")]
mod store;

#[cfg(feature = "sql")]
pub use store::SqlStore;

/// Creates the backend for the tables that `url` selects.
#[cfg(feature = "sql")]
pub(super) fn open(
    url: &SqlUrl,
    env: &crate::sys::Env,
    provider: Option<std::sync::Arc<dyn super::CredentialsProvider>>,
) -> crate::Result<std::sync::Arc<dyn super::queue::QueueBackend>> {
    let connector = connector::Connector::new(url, env, None, provider)?;
    Ok(match url.shedlock_table {
        Some(_) => std::sync::Arc::new(shedlock::ShedLockStore::new(connector)),
        None => std::sync::Arc::new(SqlStore::on(connector)),
    })
}
