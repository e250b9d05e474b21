//! Checks a lease in the lock's own table, for data that is in the same database.

use crate::{Error, ErrorKind, Result, StoreUrl};
use leasehold_sql::SqlUrl;

/// Returns a query that checks, inside the caller's own transaction, that an exclusive lease in the
/// store at `url` has not been superseded. Its parameters are the lock's name and the lease's
/// fencing token.
///
/// If the query returns a row, the lock cannot change hands until that transaction ends. If it
/// returns none, roll back. The lease can still be renewed meanwhile.
///
/// # Errors
/// [`Unsupported`](ErrorKind::Unsupported) unless the store is PostgreSQL, MySQL or MariaDB with
/// leasehold's own tables.
pub fn check_lease_sql(url: &StoreUrl) -> Result<String> {
    let own_tables = url.downcast::<SqlUrl>().filter(|url| url.shedlock_table.is_none());
    own_tables.map(SqlUrl::check_lease_sql).ok_or_else(|| {
        let message = format!("{url} has no SQL table of fencing tokens: use a FencingTable");
        Error::new(ErrorKind::Unsupported, message)
    })
}
