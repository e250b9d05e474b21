//! Finds ShedLock's table on PostgreSQL, if the URL does not name its schema.

use leasehold_engine::raw::postgres_catalog as catalog;
use leasehold_engine::{Error, ErrorKind, Result};

use crate::driver::Row;
use crate::{SqlUrl, Vendor};

/// Returns the query that lists the candidates, or `None` if the URL identifies the table.
pub(crate) fn lookup_sql(url: &SqlUrl) -> Option<String> {
    let unqualified = url.vendor == Vendor::Postgres && url.schema.is_none();
    let table = url.shedlock_table.as_ref().filter(|_| unqualified)?;
    let tables = catalog::tables_named(table, false);
    Some(format!("SELECT quote_ident(nspname) || '.{table}' {tables} ORDER BY 1"))
}

/// Returns the qualified name of the only candidate, or `None` if the table does not exist yet.
pub(crate) fn only_candidate(url: &SqlUrl, rows: Vec<Row>) -> Result<Option<String>> {
    let mut tables: Vec<String> = rows.into_iter().flatten().flatten().collect();
    if tables.len() <= 1 {
        return Ok(tables.pop());
    }
    let message = format!(
        "ShedLock's table in {url} is ambiguous, because several schemas have one ({}): add \
         schema= to the URL, with the schema that ShedLock uses",
        tables.join(", ")
    );
    Err(Error::new(ErrorKind::StoreFailed, message))
}
