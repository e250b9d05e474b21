//! The tables, and the SQL that users run on them.

use leasehold_engine::Result;
use leasehold_engine::raw::postgres_catalog as catalog;

use super::connector::{Connector, Role};
use super::pool::{Pool, Urgency};
use super::{SqlUrl, Vendor};

impl SqlUrl {
    /// Creates the tables, unless they exist.
    ///
    /// # Errors
    /// Any store error.
    pub async fn create_tables(&self) -> Result<()> {
        let connector = Connector::new(self, &leasehold_engine::raw::default_env()?, None, None);
        let pool = Pool::new(&connector, Role::Requests);
        // Only a read waits for a database that is starting.
        let mut result = pool.read(Urgency::Normal, "SELECT 1".to_owned()).await.map(drop);
        if result.is_ok() {
            result = pool.query(connector.sql.create_tables()).await.map(drop);
        }
        pool.close();
        result
    }

    /// Returns the statements that create the tables, unless they exist.
    #[must_use]
    pub fn create_tables_sql(&self) -> String {
        let locks = self.table("locks");
        let values = self.table("kv");
        let prefix = &self.table_prefix;
        let (name, text, engine) = match self.vendor {
            Vendor::Postgres => ("BYTEA", "TEXT", ""),
            Vendor::Mysql => ("VARBINARY(1024)", "LONGBLOB", " ENGINE = InnoDB"),
        };
        if let Some(table) = &self.shedlock_table {
            // MySQL's TIMESTAMP would depend on each session's time zone.
            let time = if self.vendor == Vendor::Mysql { "DATETIME" } else { "TIMESTAMP" };
            let create = format!(
                "\
CREATE TABLE IF NOT EXISTS {locks} (
  name VARCHAR(64) NOT NULL PRIMARY KEY,
  lock_until {time}(3) NOT NULL,
  locked_at {time}(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3),
  locked_by VARCHAR(255) NOT NULL
){engine};"
            );
            if self.vendor == Vendor::Postgres && self.schema.is_none() {
                return catalog::create_unless_found(table, &create, "") + ";\n";
            }
            return create + "\n";
        }
        let waiters = self.table("waiters");
        let order = format!("{prefix}queue_order");
        let owner = format!("{prefix}queue_owner");
        let (inline_indexes, indexes) = match self.vendor {
            Vendor::Postgres => (
                String::new(),
                format!(
                    "CREATE INDEX IF NOT EXISTS {order} ON {waiters} (name, precedence, seq);\n\
                     CREATE INDEX IF NOT EXISTS {owner} ON {waiters} (owner) WHERE owner IS NOT NULL;\n"
                ),
            ),
            Vendor::Mysql => (
                format!(",\n  KEY {order} (name, precedence, seq),\n  KEY {owner} (owner)"),
                String::new(),
            ),
        };
        format!(
            "\
-- Times are microseconds since the Unix epoch, by the database's clock.
CREATE TABLE IF NOT EXISTS {locks} (
  name {name} PRIMARY KEY,
  last_token BIGINT NOT NULL, -- the highest fencing token so far
  expires_at BIGINT NOT NULL, -- when the last record in the state expires
  state {text}, -- leases and tombstones as JSON, or NULL if there are none
  time_base BIGINT, -- the origin of the times in the state
  holder_token BIGINT, -- the fencing token of the exclusive lease
  sole_holder CHAR(32), -- that lease's attempt id, if the lock has nothing else
  held_capacity BIGINT, -- the holders' number of permits, or 0 if they are readers or a writer
  held_until BIGINT, -- when the lock may become free
  has_waiters SMALLINT NOT NULL DEFAULT 0,
  last_seq BIGINT NOT NULL DEFAULT 0, -- the highest seq of its waiters so far
  handoffs {text}, -- provisional leases and the next waiters, for clients that poll
  CONSTRAINT {prefix}holder UNIQUE (name, holder_token)
){engine};
CREATE TABLE IF NOT EXISTS {waiters} (
  attempt CHAR(32) NOT NULL,
  name {name} NOT NULL,
  precedence BIGINT NOT NULL, -- the negated priority; readers sort last
  seq BIGINT NOT NULL, -- the order of arrival
  alive_until BIGINT NOT NULL,
  handoff_ttl BIGINT NOT NULL, -- the microseconds in which it must confirm a hand-off
  backlog BIGINT NOT NULL, -- the callers that wait in its client without a row
  channel BIGINT NOT NULL, -- where its client listens, or 0 if it polls
  owner CHAR(32),
  state {text} NOT NULL, -- its request as JSON
  PRIMARY KEY (attempt, name){inline_indexes}
){engine};
{indexes}CREATE TABLE IF NOT EXISTS {values} (
  name {name} PRIMARY KEY,
  last_token BIGINT NOT NULL, -- the highest version so far
  expires_at BIGINT NOT NULL,
  state {text} -- the value and its watchers as JSON
){engine};
"
        )
    }

    /// Returns the query of `leasehold::fencing::sql::check_lease_sql`.
    pub fn check_lease_sql(&self) -> String {
        let locks = self.table("locks");
        let prefix = &self.table_prefix;
        match self.vendor {
            Vendor::Postgres => format!(
                "SELECT 1 FROM {locks} WHERE name = convert_to($1, 'UTF8') AND holder_token = $2 FOR KEY SHARE"
            ),
            Vendor::Mysql => format!(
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
        let schema = match self.vendor {
            Vendor::Postgres => format!("\"{}\".", self.schema_or_default()),
            Vendor::Mysql => String::new(),
        };
        match &self.shedlock_table {
            Some(table) => format!("{schema}{table}"),
            None => format!("{schema}{}{suffix}", self.table_prefix),
        }
    }
}
