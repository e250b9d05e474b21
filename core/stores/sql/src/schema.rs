//! The tables, and the SQL that users run on them.

use leasehold_engine::Result;
use leasehold_engine::raw::postgres_catalog as catalog;

use super::connector::{Connector, Role};
use super::pool::Pool;
use super::request::{Request, Urgency};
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
            result = pool.query(Request::new(connector.sql.create_tables())).await.map(drop);
        }
        pool.close();
        Ok(result?)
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
        let holders = self.table("holders");
        let waiters = self.table("waiters");
        let by_name = format!("{prefix}holders_name");
        let order = format!("{prefix}queue_order");
        let owner = format!("{prefix}queue_owner");
        let (holder_keys, waiter_keys, indexes) = match self.vendor {
            Vendor::Postgres => (
                String::new(),
                String::new(),
                format!(
                    "CREATE INDEX IF NOT EXISTS {by_name} ON {holders} (name);\n\
                     CREATE INDEX IF NOT EXISTS {order} ON {waiters} (name, precedence, seq);\n\
                     CREATE INDEX IF NOT EXISTS {owner} ON {waiters} (owner) WHERE owner IS NOT NULL;\n"
                ),
            ),
            Vendor::Mysql => (
                format!(",\n  KEY {by_name} (name)"),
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
  holder CHAR(32), -- the attempt that holds the lock exclusively
  holder_token BIGINT, -- its fencing token
  held_until BIGINT, -- when its lease expires
  deadline BIGINT, -- when it must have stopped using the lock
  provisional SMALLINT, -- 1 until it has confirmed a hand-off
  client {text}, -- its process as JSON
  holder_rows BIGINT NOT NULL DEFAULT 0, -- the number of the lock's rows in the next two tables
  waiter_rows BIGINT NOT NULL DEFAULT 0,
  last_seq BIGINT NOT NULL DEFAULT 0, -- the highest seq of its waiters so far
  state {text}, -- its tombstones and its last resize as JSON values, or NULL if there are none
  resized_to BIGINT, -- the capacity of that resize
  expires_at BIGINT NOT NULL, -- when the last record in the state expires
  CONSTRAINT {prefix}holder UNIQUE (name, holder_token)
){engine};
-- Readers and permit holders.
CREATE TABLE IF NOT EXISTS {holders} (
  holder CHAR(32) NOT NULL,
  name {name} NOT NULL,
  permits BIGINT NOT NULL, -- 0 for a reader
  capacity BIGINT NOT NULL,
  holder_token BIGINT NOT NULL,
  held_until BIGINT NOT NULL,
  deadline BIGINT NOT NULL,
  provisional SMALLINT NOT NULL,
  client {text} NOT NULL,
  PRIMARY KEY (holder, name){holder_keys}
){engine};
CREATE TABLE IF NOT EXISTS {waiters} (
  attempt CHAR(32) NOT NULL,
  name {name} NOT NULL,
  precedence BIGINT NOT NULL, -- the negated priority; readers sort last
  seq BIGINT NOT NULL, -- the order of arrival
  alive_until BIGINT NOT NULL,
  permits BIGINT NOT NULL, -- 0 unless the lock is a semaphore
  capacity BIGINT NOT NULL,
  token_count BIGINT NOT NULL, -- how many fencing tokens its lease reserves
  handoff_ttl BIGINT NOT NULL, -- the microseconds in which it must confirm a hand-off
  direct_ttl BIGINT, -- its ttl, if its own client may grant that without a confirmation
  lock_delay BIGINT,
  backlog BIGINT NOT NULL, -- the callers that wait in its client without a row
  channel BIGINT NOT NULL, -- its client, which listens if this is odd
  owner CHAR(32),
  client {text} NOT NULL,
  PRIMARY KEY (attempt, name){waiter_keys}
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
