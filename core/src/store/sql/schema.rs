//! The tables, and the SQL that users run on them.

use super::{SqlDialect, SqlUrl};
use crate::store::postgres_catalog as catalog;

impl SqlUrl {
    /// Returns the statements that create the tables, unless they exist.
    #[must_use]
    pub fn create_tables_sql(&self) -> String {
        let (locks, values, prefix) = (self.table("locks"), self.table("kv"), &self.table_prefix);
        let (name, text, engine) = match self.dialect {
            SqlDialect::Postgres => ("BYTEA", "TEXT", ""),
            SqlDialect::Mysql => ("VARBINARY(1024)", "LONGBLOB", " ENGINE = InnoDB"),
        };
        if let Some(table) = &self.shedlock_table {
            let create = format!(
                "\
CREATE TABLE IF NOT EXISTS {locks} (
  name VARCHAR(64) NOT NULL PRIMARY KEY,
  lock_until TIMESTAMP(3) NOT NULL,
  locked_at TIMESTAMP(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3),
  locked_by VARCHAR(255) NOT NULL
){engine};"
            );
            if self.dialect == SqlDialect::Postgres && self.schema.is_none() {
                return catalog::create_unless_found(table, &create, "") + ";\n";
            }
            return create + "\n";
        }
        let (inline_index, index) = match self.dialect {
            SqlDialect::Postgres => (
                String::new(),
                format!(
                    "CREATE INDEX IF NOT EXISTS {prefix}owned_waiters ON {locks} (owned_waiters) \
                     WHERE owned_waiters = 1;\n"
                ),
            ),
            SqlDialect::Mysql => {
                (format!(",\n  KEY {prefix}owned_waiters (owned_waiters)"), String::new())
            }
        };
        format!(
            "\
-- Times are microseconds since the Unix epoch, by the database's clock.
CREATE TABLE IF NOT EXISTS {locks} (
  name {name} PRIMARY KEY,
  last_token BIGINT NOT NULL, -- the highest fencing token so far
  expires_at BIGINT NOT NULL, -- when the last record in the state expires
  state {text}, -- leases, waiters and tombstones as JSON, or NULL if there are none
  time_base BIGINT, -- the origin of the times in the state
  holder_token BIGINT, -- the fencing token of the exclusive lease
  sole_holder CHAR(32), -- that lease's attempt id, if the state contains nothing else
  handoffs {text}, -- provisional leases, for waiters that poll
  owned_waiters SMALLINT, -- 1 if a waiter has an owner, for deadlock detection
  CONSTRAINT {prefix}holder UNIQUE (name, holder_token){inline_index}
){engine};
{index}CREATE TABLE IF NOT EXISTS {values} (
  name {name} PRIMARY KEY,
  last_token BIGINT NOT NULL, -- the highest version so far
  expires_at BIGINT NOT NULL,
  state {text} -- the value and its watchers as JSON
){engine};
"
        )
    }

    /// Returns the query of [`check_lease_sql`](crate::fencing::sql::check_lease_sql).
    pub(crate) fn check_lease_sql(&self) -> String {
        let (locks, prefix) = (self.table("locks"), &self.table_prefix);
        match self.dialect {
            SqlDialect::Postgres => format!(
                "SELECT 1 FROM {locks} WHERE name = convert_to($1, 'UTF8') AND holder_token = $2 FOR KEY SHARE"
            ),
            SqlDialect::Mysql => format!(
                "SELECT 1 FROM {locks} FORCE INDEX ({prefix}holder) WHERE name = ? AND holder_token = ? LOCK IN SHARE MODE"
            ),
        }
    }

    pub(super) fn schema_or_default(&self) -> &str {
        self.schema.as_deref().unwrap_or("public")
    }

    /// Returns the name of a table. ShedLock has only one.
    ///
    /// On PostgreSQL it is always qualified, because the search path differs between roles and
    /// sessions. MySQL has no search path, and uses the URL's database.
    pub(super) fn table(&self, suffix: &str) -> String {
        let schema = match self.dialect {
            SqlDialect::Postgres => format!("\"{}\".", self.schema_or_default()),
            SqlDialect::Mysql => String::new(),
        };
        match &self.shedlock_table {
            Some(table) => format!("{schema}{table}"),
            None => format!("{schema}{}{suffix}", self.table_prefix),
        }
    }
}
