//! Fencing with a column in the protected table.

use super::{Vendor, bounds, identifier};
use crate::Result;

/// SQL fragments for a table that stores the fencing token in each row. If an update changes no
/// row, either the token was stale or the row does not exist.
///
/// ```
/// use leasehold::fencing::sql::{FencingColumn, Vendor};
/// let fence = FencingColumn::new(Vendor::Postgres, "fence", "$3").unwrap();
/// let update = format!(
///     "UPDATE account SET balance = $1, {} WHERE id = $2 AND {}", fence.set_sql, fence.where_sql
/// );
/// assert_eq!(update, "UPDATE account SET balance = $1, fence = $3 WHERE id = $2 AND fence <= $3");
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct FencingColumn {
    /// For `CREATE TABLE account (id …, {definition_sql})`. On MySQL this adds a second column that
    /// counts writes. Without it, writing the same values twice would look like a rejection to a
    /// driver that reports changed rows.
    pub definition_sql: String,
    /// For `UPDATE account SET …, {set_sql}`.
    pub set_sql: String,
    /// For `… WHERE … AND {where_sql}`.
    pub where_sql: String,
}

impl FencingColumn {
    /// Creates the fragments for the column `name`. `marker` is the driver's placeholder for the
    /// fencing token. If the placeholder is `?`, bind the token twice.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if `name` is not a valid column name.
    pub fn new(vendor: Vendor, name: &str, marker: &str) -> Result<Self> {
        let name = identifier("column", name)?;
        let mut definition_sql = format!("{name} BIGINT NOT NULL DEFAULT 1 {}", bounds(name, 1));
        let mut set_sql = format!("{name} = {marker}");
        if vendor == Vendor::Mysql {
            let writes = format!("{name}_writes");
            identifier("column", &writes)?;
            definition_sql += &format!(", {writes} BIGINT NOT NULL DEFAULT 0");
            set_sql += &format!(", {writes} = {writes} + 1");
        }
        Ok(Self { definition_sql, set_sql, where_sql: format!("{name} <= {marker}") })
    }
}
