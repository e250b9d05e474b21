//! The SQL text, for both vendors.
//!
//! `rows` loads and stores what the state machine works on. `acquire`, `queue`, `renew` and `release`
//! are the shortcuts: each copies one transition, and changes nothing unless its guard shows that the
//! state machine would do the same.
//!
//! Holders and waiters are added and removed only while their lock's row is locked. A renewal or a
//! heartbeat locks only the rows that it changes.

mod acquire;
mod dialect;
mod kv;
mod queue;
mod release;
mod renew;
mod rows;
mod transaction;

use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::Name;
use leasehold_engine::raw::AttemptId;
use leasehold_engine::raw::Env;

use super::script::{Script, Statement, Value, Values};
use super::{SqlUrl, Vendor};

/// How long an unused row is kept. Its last fencing token guards against a backward clock step.
const ROW_RETENTION: Duration = Duration::from_secs(3600);

/// Builds the statements for one database.
pub(crate) struct Statements {
    pub(crate) url: Arc<SqlUrl>,
    pub(crate) locks: String,
    pub(crate) holders: String,
    pub(crate) waiters: String,
    pub(crate) kv: String,
    pub(crate) postgres: bool,
    /// The current time in microseconds.
    pub(crate) clock: &'static str,
    /// A time that is constant within a statement, and not earlier than the request's arrival.
    now: &'static str,
    env: Env,
}

impl Statements {
    pub(crate) fn new(url: Arc<SqlUrl>, env: &Env, test_clock: Option<&'static str>) -> Self {
        let postgres = url.vendor == Vendor::Postgres;
        let (clock, now) = match (test_clock, postgres) {
            (Some(clock), _) => (clock, clock),
            (None, true) => (
                "(extract(epoch FROM clock_timestamp()) * 1000000)::bigint",
                "(extract(epoch FROM statement_timestamp()) * 1000000)::bigint",
            ),
            // Independent of the session's time zone.
            (None, false) => {
                ["TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))"; 2].into()
            }
        };
        Self {
            locks: url.table("locks"),
            holders: url.table("holders"),
            waiters: url.table("waiters"),
            kv: url.table("kv"),
            url,
            postgres,
            clock,
            now,
            env: env.clone(),
        }
    }

    pub(crate) fn tables(&self) -> [&str; 4] {
        [&self.locks, &self.holders, &self.waiters, &self.kv]
    }

    /// Returns a statement that is planned once. Its text must not depend on the number of values.
    pub(crate) fn statement(&self, write: impl FnOnce(&Values) -> String) -> Statement {
        Values::statement(self.postgres, write)
    }

    pub(crate) fn literals(&self) -> Values {
        Values::literals(self.postgres)
    }

    /// Returns a row if the server accepts no writes. MySQL's variables differ between products and
    /// versions. Aurora's readers set only `innodb_read_only`.
    pub(crate) fn if_read_only(&self) -> &'static str {
        if self.postgres {
            "SELECT 1 WHERE current_setting('transaction_read_only') = 'on'"
        } else {
            "SHOW VARIABLES WHERE Value NOT IN ('0', 'OFF') AND Variable_name IN ('read_only', \
             'innodb_read_only', 'innodb_force_recovery', 'transaction_read_only', 'tx_read_only')"
        }
    }

    /// Makes `reads` fail on a read-only server, whose rows may be stale. MySQL's driver does that for every
    /// request.
    pub(crate) fn on_primary(&self, reads: String) -> String {
        if !self.postgres {
            return reads;
        }
        format!(
            "{reads}; SELECT WHERE \
             (CASE current_setting('transaction_read_only') WHEN 'on' THEN 'read_only' END)::boolean"
        )
    }

    /// Starts a transaction that changes no table, but whose commit the synchronous replicas must confirm.
    pub(crate) fn test_write(&self, unique: AttemptId) -> Script {
        let write = if self.postgres {
            "SELECT pg_logical_emit_message(true, 'leasehold', '')".to_owned()
        } else {
            let table = &self.locks;
            let name = format!("'{}'", unique.to_hex());
            let row = if self.url.shedlock_table.is_some() {
                format!(
                    "(name, lock_until, locked_at, locked_by) VALUES ({name}, NOW(), NOW(), '')"
                )
            } else {
                format!("(name, last_token, expires_at) VALUES ({name}, 0, 0)")
            };
            format!("INSERT INTO {table} {row}; DELETE FROM {table} WHERE name = {name}")
        };
        self.begin(None, [self.no_rows_awaited(), Statement::Text(write)])
    }

    pub(crate) fn create_tables(&self) -> String {
        // In PostgreSQL, concurrent `CREATE TABLE IF NOT EXISTS` statements can fail.
        let serialize = "SELECT pg_advisory_xact_lock(hashtext('leasehold schema'));\n";
        format!("{}{}", if self.postgres { serialize } else { "" }, self.url.create_tables_sql())
    }

    /// Returns one row, and fails unless all of `tables` can be read. It hardly waits for a locked table.
    pub(crate) fn ping(&self, tables: &[&str]) -> String {
        let select = if self.postgres {
            "SET LOCAL lock_timeout = '50ms'; SELECT"
        } else {
            // MariaDB reads the first comment, and MySQL the second.
            "/*M! SET STATEMENT lock_wait_timeout = 0 FOR */ SELECT /*+ MAX_EXECUTION_TIME(50) */"
        };
        format!("{select} count(*) FROM {} WHERE 1 = 0", tables.join(", "))
    }

    pub(crate) fn notify(&self, channel: u64, payload: &str) -> String {
        let payload = self.literals().of(payload.to_owned());
        format!("SELECT pg_notify('leasehold_{channel:x}', {payload})")
    }

    pub(crate) fn listen(channel: u64) -> String {
        format!("LISTEN leasehold_{channel:x}")
    }

    /// Deletes some of the rows that have long been unused. A lock's counts of rows can then be too
    /// high, which only sends its next request to the state machine.
    pub(crate) fn sweep(&self) -> String {
        let Self { locks, holders, waiters, kv, now, .. } = self;
        let cutoff = format!("{now} - {}", ROW_RETENTION.as_micros());
        let unused = format!("expires_at < {cutoff} AND last_token < {cutoff}");
        let unheld = format!(
            "COALESCE(held_until, 0) < {cutoff} \
             AND NOT EXISTS (SELECT 1 FROM {holders} h WHERE h.name = old.name)"
        );
        let tables = [
            (waiters, "attempt", format!("alive_until < {cutoff}")),
            (holders, "holder", format!("held_until < {cutoff}")),
            (locks, "name", format!("{unused} AND {unheld}")),
            (kv, "name", unused),
        ];
        let delete = |(table, key, condition)| {
            let keys = format!(
                "SELECT {key} FROM {table} old WHERE {condition} LIMIT 10000 FOR UPDATE SKIP LOCKED"
            );
            if self.postgres {
                format!("DELETE FROM {table} WHERE {key} IN ({keys})")
            } else {
                format!(
                    "DELETE t FROM ({keys}) unused STRAIGHT_JOIN {table} t ON t.{key} = unused.{key}"
                )
            }
        };
        tables.map(delete).join("; ")
    }

    /// Returns the condition for the names that start with `prefix`, and sort after `after`.
    fn name_range(&self, prefix: &str, after: Option<&Name>) -> String {
        let bytes = |bytes: &[u8]| self.literals().of(Value::Bytes(bytes.into()));
        let start = bytes(prefix.as_bytes());
        let after = bytes(after.map_or("", Name::as_str).as_bytes());
        // UTF-8 never contains the byte 0xFF.
        let end = bytes(&[prefix.as_bytes(), &[0xFF]].concat());
        format!("name >= {start} AND name > {after} AND name < {end}")
    }
}
