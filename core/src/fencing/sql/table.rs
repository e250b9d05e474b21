//! Fencing with a separate table of tokens.

use leasehold_engine::raw::postgres_catalog as catalog;

use super::{ParamStyle, Vendor, bounds, identifier};
use crate::{Name, Result};

/// SQL statements for a table that stores the highest fencing token seen for each resource.
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use leasehold::fencing::sql::{Vendor, FencingTable};
/// use rusqlite::{Connection, params};
///
/// let fences = FencingTable::new(Vendor::Sqlite, "fences")?;
/// let mut database = Connection::open_in_memory()?;
/// database.execute_batch("CREATE TABLE account (id INTEGER PRIMARY KEY, balance INTEGER)")?;
/// database.execute_batch(&fences.create())?;
///
/// let mut pay = |fence: u64| -> Result<bool, rusqlite::Error> {
///     let transaction = database.transaction()?;
///     let mut changed = 0;
///     for statement in fences.validate() {
///         changed = transaction.execute(&statement, params!["account:42", fence as i64])?;
///     }
///     if changed == 0 {
///         return Ok(false); // Rolled back: a newer holder has written.
///     }
///     transaction.execute("UPDATE account SET balance = balance - 30 WHERE id = 42", [])?;
///     transaction.commit().map(|()| true)
/// };
/// assert!(pay(7)? && pay(7)? && !pay(6)? && pay(8)?);
/// # Ok(()) }
/// ```
///
/// PostgreSQL, with the crate `postgres`:
///
/// ```no_run
/// # #[cfg(feature = "postgres")] mod example {
/// # use leasehold_testkit::postgres;
/// # use leasehold::fencing::sql::{Vendor, FencingTable};
/// # fn pay(client: &mut postgres::Client, fence: u64) -> Result<bool, Box<dyn std::error::Error>> {
/// let fences = FencingTable::new(Vendor::Postgres, "fences")?;
/// let mut transaction = client.transaction()?;
/// let mut changed = 0;
/// for statement in fences.validate() {
///     changed = transaction.execute(&statement, &[&"account:42", &(fence as i64)])?;
/// }
/// # Ok(changed > 0) } }
/// ```
///
/// MySQL and MariaDB, with the crate `mysql`. They need two statements because, depending on the
/// driver's settings, `INSERT … ON DUPLICATE KEY UPDATE` reports the same row count for a rejected
/// and an accepted token:
///
/// ```no_run
/// # #[cfg(feature = "mysql")] mod example {
/// # use leasehold_testkit::mysql;
/// # use leasehold::fencing::sql::{Vendor, FencingTable};
/// # use mysql::{TxOpts, prelude::Queryable};
/// # fn pay(client: &mut mysql::Conn, fence: u64) -> Result<bool, Box<dyn std::error::Error>> {
/// let fences = FencingTable::new(Vendor::Mysql, "fences")?;
/// let mut transaction = client.start_transaction(TxOpts::default())?;
/// for statement in fences.validate() {
///     transaction.exec_drop(&statement, ("account:42", fence))?;
/// }
/// let changed = transaction.affected_rows(); // The count of the last statement.
/// # Ok(changed > 0) } }
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FencingTable {
    vendor: Vendor,
    style: ParamStyle,
    /// The name as given, with its schema if it has one.
    name: String,
}

impl FencingTable {
    /// Creates the statements for the table `name`, which is `table` or `schema.table`. Each part must
    /// consist of 1 to 63 ASCII letters, digits or underscores, and must not start with a digit.
    ///
    /// On PostgreSQL, a name without a schema must be unique in the database. Otherwise the
    /// statements fail, because sessions with different search paths would not fence each other.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) for any other name, because the name is
    /// interpolated into the statements.
    pub fn new(vendor: Vendor, name: &str) -> Result<Self> {
        match name.split_once('.') {
            Some((schema, table)) => {
                identifier("schema", schema).and(identifier("table", table))?
            }
            None => identifier("table", name)?,
        };
        Ok(Self { vendor, style: vendor.style(), name: name.to_owned() })
    }

    /// Sets the placeholder style. The default is [`Vendor::style`].
    #[must_use]
    pub fn style(self, style: ParamStyle) -> Self {
        Self { style, ..self }
    }

    /// Returns the statement that creates the table if it does not exist.
    ///
    /// On PostgreSQL, a name without a schema is never created a second time. The statement fails if
    /// the existing table is not on the search path.
    #[must_use]
    pub fn create(&self) -> String {
        let create = self.create_table();
        if !self.uses_search_path() {
            return create;
        }
        let table = &self.name;
        let check = format!(
            "IF to_regclass('{table}') IS NULL THEN RAISE EXCEPTION USING MESSAGE = {}; END IF;\n\
             PERFORM 1 WHERE {};\n",
            self.schemas_message("is not on the search path", ""),
            self.fail_if_ambiguous()
        );
        catalog::create_unless_found(table, &format!("{create};"), &check)
    }

    fn create_table(&self) -> String {
        let table = &self.name;
        let bounds = bounds("fence", 1);
        match self.vendor {
            Vendor::Sqlite | Vendor::Postgres => format!(
                "CREATE TABLE IF NOT EXISTS {table} \
                 (resource TEXT NOT NULL PRIMARY KEY, fence BIGINT NOT NULL {bounds})"
            ),
            // The key is binary, because a collation could treat different names as equal. InnoDB
            // is required for transactions and row locks.
            Vendor::Mysql => format!(
                "CREATE TABLE IF NOT EXISTS {table} \
                 (resource VARBINARY({}) NOT NULL PRIMARY KEY, fence BIGINT NOT NULL {bounds}, \
                 asked BIGINT {}) ENGINE = InnoDB",
                Name::MAX_BYTES,
                super::bounds("asked", 1),
            ),
        }
    }

    /// Returns the statements that validate and record a token: one, or two on MySQL.
    ///
    /// Run them in order, each with the resource and the fencing token as parameters. The last one
    /// changes one row if the token is accepted. If it changes none, the token is stale: roll back
    /// promptly, because the transaction blocks other holders until then.
    ///
    /// The database rejects a token that is out of range, even after a faulty cast. That includes
    /// the 0 of a lease without a token.
    #[must_use]
    pub fn validate(&self) -> Vec<String> {
        let table = &self.name;
        let [resource, fencing_token] = self.style.markers();
        match self.vendor {
            Vendor::Sqlite | Vendor::Postgres => {
                let row = if self.uses_search_path() {
                    format!("SELECT {resource}, {fencing_token} WHERE {}", self.fail_if_ambiguous())
                } else {
                    format!("VALUES ({resource}, {fencing_token})")
                };
                let unqualified = table.rsplit('.').next().unwrap_or(table);
                vec![format!(
                    "INSERT INTO {table} (resource, fence) {row} \
                     ON CONFLICT (resource) DO UPDATE SET fence = excluded.fence \
                     WHERE {unqualified}.fence <= excluded.fence"
                )]
            }
            // The first statement creates and locks the row, and the second compares. The second
            // always changes the row that it matches, so it does not matter whether the driver
            // reports matched or changed rows. Run without the first, it rejects the token.
            Vendor::Mysql => {
                let resource = as_utf8(resource);
                vec![
                    format!(
                        "INSERT INTO {table} (resource, fence, asked) VALUES ({resource}, 1, {fencing_token}) \
                         ON DUPLICATE KEY UPDATE asked = VALUES(asked)"
                    ),
                    format!(
                        "UPDATE {table} SET fence = asked, asked = NULL \
                         WHERE resource = {resource} AND asked = {fencing_token} AND fence <= asked"
                    ),
                ]
            }
        }
    }

    /// Returns the statement that deletes a resource's row, with the resource as its parameter.
    /// Afterwards any token is accepted, so run it only when no former holder can still be running.
    #[must_use]
    pub fn remove(&self) -> String {
        let [resource, _] = self.style.markers();
        let resource = match self.vendor {
            Vendor::Sqlite | Vendor::Postgres => resource.to_owned(),
            Vendor::Mysql => as_utf8(resource),
        };
        format!("DELETE FROM {} WHERE resource = {resource}", self.name)
    }

    fn uses_search_path(&self) -> bool {
        self.vendor == Vendor::Postgres && !self.name.contains('.')
    }

    /// Returns a condition that is true if one permanent table has the name, and an error otherwise.
    /// Plain SQL cannot raise an error, so the message is cast to a number.
    fn fail_if_ambiguous(&self) -> String {
        let having = " HAVING count(*) > 1 OR bool_or(relpersistence = 't')";
        let message = self.schemas_message("is ambiguous or temporary", having);
        format!("CAST({message} AS integer) IS NULL")
    }

    /// Returns a subquery for a message that names the table's schemas. Its text has no character that
    /// a driver could take for a placeholder.
    fn schemas_message(&self, problem: &str, having: &str) -> String {
        let table = &self.name;
        format!(
            "(SELECT 'the fencing table {table} {problem} (found in ' || string_agg(nspname, ', ') \
             || '), so name it as schema.{table}' {}{having})",
            catalog::tables_named(table, true)
        )
    }
}

/// Converts a parameter to UTF-8, so that its bytes do not depend on the connection's character
/// set.
fn as_utf8(marker: &str) -> String {
    format!("CONVERT({marker} USING utf8mb4)")
}
