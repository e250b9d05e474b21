//! The SQL text, for both vendors.
//!
//! Values are written into the text, because several statements with parameters cannot share a round
//! trip. They are only numbers and hexadecimal literals, so nothing needs escaping.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::raw::{AttemptId, BootTime, Timestamp};
use leasehold_engine::{Error, ErrorKind, Name, Result};

use super::driver::Row;
use super::{SqlUrl, Vendor};

/// How long an unused row is kept. Its last fencing token guards against a backward clock step.
const ROW_RETENTION: Duration = Duration::from_secs(3600);
pub(super) const TIME_ZERO: Timestamp = Timestamp { now: BootTime::from_nanos(0), wall_us: 0 };

/// The columns that [`StoredRow::parse`] expects after the name, in each table.
const LOCK_COLUMNS: &str = "last_token, state, time_base, holder_token, has_waiters, last_seq";
const KV_COLUMNS: &str = "last_token, state, NULL, NULL, 0, 0";

#[derive(Clone, Copy)]
pub(super) enum Table {
    Locks,
    Kv,
}

/// Builds the statements for one database.
pub(super) struct Statements {
    pub(super) url: Arc<SqlUrl>,
    pub(super) locks: String,
    pub(super) waiters: String,
    kv: String,
    pub(super) postgres: bool,
    /// The current time in microseconds.
    pub(super) clock: &'static str,
    /// A time that is constant within a statement, and not earlier than the statement's arrival.
    pub(super) statement_time: &'static str,
}

/// The row of a lock or of a key-value entry.
pub(super) struct StoredRow {
    pub(super) name: Name,
    pub(super) last_token: u64,
    pub(super) state: Option<String>,
    pub(super) time_base: Option<u64>,
    pub(super) holder_token: Option<u64>,
    pub(super) has_waiters: bool,
    pub(super) last_seq: u64,
}

/// The columns that are written for a lock.
pub(super) struct LockColumns {
    pub(super) state: Option<String>,
    pub(super) time_base: u64,
    pub(super) expires_at: u64,
    pub(super) last_token: u64,
    pub(super) holder_token: Option<u64>,
    pub(super) sole_holder: Option<AttemptId>,
    pub(super) handoffs: Option<String>,
    /// The `held_capacity` and the `held_until`.
    pub(super) held: Option<(u32, u64)>,
    pub(super) has_waiters: bool,
    pub(super) last_seq: u64,
}

impl Statements {
    pub(super) fn new(url: Arc<SqlUrl>, test_clock: Option<&'static str>) -> Self {
        let postgres = url.vendor == Vendor::Postgres;
        let (clock, statement_time) = match (test_clock, postgres) {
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
            waiters: url.table("waiters"),
            kv: url.table("kv"),
            url,
            postgres,
            clock,
            statement_time,
        }
    }

    /// Returns a row if the server accepts no writes. MySQL's variables differ between products and
    /// versions. Aurora's readers set only `innodb_read_only`.
    pub(super) fn if_read_only(&self) -> &'static str {
        if self.postgres {
            "SELECT 1 WHERE current_setting('transaction_read_only') = 'on'"
        } else {
            "SHOW VARIABLES WHERE Value NOT IN ('0', 'OFF') AND Variable_name IN ('read_only', \
             'innodb_read_only', 'innodb_force_recovery', 'transaction_read_only', 'tx_read_only')"
        }
    }

    /// Commits a write that changes no table, but that the synchronous replicas must confirm.
    pub(super) fn test_commit(&self, unique: AttemptId) -> String {
        let writes = if self.postgres {
            vec!["SELECT pg_logical_emit_message(true, 'leasehold', '')".to_owned()]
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
            vec![
                format!("INSERT INTO {table} {row}"),
                format!("DELETE FROM {table} WHERE name = {name}"),
            ]
        };
        format!("{}; {}", self.begin(), self.commit(&writes))
    }

    pub(super) fn create_tables(&self) -> String {
        // In PostgreSQL, concurrent `CREATE TABLE IF NOT EXISTS` statements can fail.
        let serialize = "SELECT pg_advisory_xact_lock(hashtext('leasehold schema'));\n";
        format!("{}{}", if self.postgres { serialize } else { "" }, self.url.create_tables_sql())
    }

    /// Returns one row, and fails unless all tables can be read.
    pub(super) fn ping(&self) -> String {
        format!("SELECT count(*) FROM {}, {}, {} WHERE 1 = 0", self.locks, self.waiters, self.kv)
    }

    /// Starts a transaction. The server ends it if the client is silent for a second, so that a
    /// paused or partitioned client cannot keep a row locked. The driver needs to see the warning
    /// about a commit that was not replicated.
    pub(super) fn begin(&self) -> &'static str {
        if self.postgres {
            "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL lock_timeout = '2s'; \
             SET LOCAL idle_in_transaction_session_timeout = '1s'; \
             SET LOCAL client_min_messages = warning"
        } else {
            "SET SESSION wait_timeout = 1; START TRANSACTION"
        }
    }

    /// Ends a transaction with `writes`. Without any, a rollback saves the flush to disk.
    pub(super) fn end(&self, writes: &[String]) -> String {
        if writes.is_empty() { self.end_with(&[], "ROLLBACK") } else { self.commit(writes) }
    }

    /// Commits `writes`. On PostgreSQL, a transaction that has only locked rows also waits for the
    /// synchronous standby, which then has everything that the transaction has read.
    pub(super) fn commit(&self, writes: &[String]) -> String {
        self.end_with(writes, "COMMIT")
    }

    fn end_with(&self, writes: &[String], end: &str) -> String {
        let writes: String = writes.iter().flat_map(|write| [write, "; "]).collect();
        let reset = if self.postgres { "" } else { "; SET SESSION wait_timeout = DEFAULT" };
        format!("{writes}{end}{reset}")
    }

    /// Starts a transaction, locks and reads the rows of `names`, and then runs `reads` and reads the
    /// clock. The names must be sorted, which avoids deadlocks.
    pub(super) fn lock_rows(&self, table: Table, names: &[Name], reads: &[String]) -> String {
        // Unlike FOR UPDATE, this does not wait for a holder's check (docs/sql.md). On MySQL, the
        // insert has locked the rows.
        let lock = if self.postgres { " ORDER BY name FOR NO KEY UPDATE" } else { "" };
        let select = self.select(table, &format!("{}{lock}", self.name_in(names)), reads);
        // The rows may not fit into the socket's buffer. A backend that is blocked on sending them is
        // not idle, and `statement_timeout` does not interrupt it either.
        let limit = if self.postgres { "; SET LOCAL tcp_user_timeout = '2s'" } else { "" };
        format!("{}{limit}; {}; {select}", self.begin(), self.insert_missing(table, names))
    }

    /// A new row's last token is the current time, which exceeds the tokens of any deleted row.
    pub(super) fn insert_missing(&self, table: Table, names: &[Name]) -> String {
        let table = self.table(table);
        let now = self.statement_time;
        let rows: Vec<_> =
            names.iter().map(|name| format!("({}, {now}, 0)", self.name(name))).collect();
        let ignore = if self.postgres {
            "ON CONFLICT DO NOTHING"
        } else {
            "ON DUPLICATE KEY UPDATE name = name"
        };
        format!(
            "INSERT INTO {table} (name, last_token, expires_at) VALUES {} {ignore}",
            rows.join(", ")
        )
    }

    /// Reads the rows that match `condition`, and then runs `reads` and reads the clock.
    fn select(&self, table: Table, condition: &str, reads: &[String]) -> String {
        let columns = if matches!(table, Table::Locks) { LOCK_COLUMNS } else { KV_COLUMNS };
        let name = self.hex_name();
        let table = self.table(table);
        let clock = self.clock;
        let reads: String = reads.iter().flat_map(|read| [read, "; "]).collect();
        format!("SELECT {name}, {columns} FROM {table} WHERE {condition}; {reads}SELECT {clock}")
    }

    pub(super) fn hex_name(&self) -> &'static str {
        if self.postgres { "encode(name, 'hex')" } else { "HEX(name)" }
    }

    pub(super) fn read_rows(&self, table: Table, names: &[Name]) -> String {
        self.select(table, &self.name_in(names), &[])
    }

    /// Reads the locks that match `condition` and runs `reads`, all on one snapshot.
    pub(super) fn read_consistently(&self, condition: &str, reads: &[String]) -> String {
        let begin = if self.postgres {
            "BEGIN ISOLATION LEVEL REPEATABLE READ"
        } else {
            "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; START TRANSACTION"
        };
        format!("{begin}; {}; ROLLBACK", self.select(Table::Locks, condition, reads))
    }

    /// Reads, in order, up to `limit` rows that may be in use.
    pub(super) fn list_rows(
        &self,
        table: Table,
        prefix: &str,
        after: Option<&Name>,
        limit: usize,
    ) -> String {
        let start = self.bytes(prefix.as_bytes());
        let after = self.bytes(after.map_or("", Name::as_str).as_bytes());
        // UTF-8 never contains the byte 0xFF.
        let end = self.bytes(&[prefix.as_bytes(), &[0xFF]].concat());
        let now = self.statement_time;
        let range = format!("name >= {start} AND name > {after} AND name < {end}");
        let awaited = if matches!(table, Table::Locks) { " OR has_waiters = 1" } else { "" };
        let condition =
            format!("{range} AND (expires_at > {now}{awaited}) ORDER BY name LIMIT {limit}");
        self.select(table, &condition, &[])
    }

    /// Reads the rows of entries, without their values.
    pub(super) fn read_versions(&self, names: &[Name]) -> String {
        self.read_rows(Table::Kv, names).replacen(
            KV_COLUMNS,
            "last_token, NULL, NULL, NULL, 0, 0",
            1,
        )
    }

    pub(super) fn read_handoffs(&self, names: &[Name]) -> String {
        format!("SELECT handoffs FROM {} WHERE {}", self.locks, self.name_in(names))
    }

    pub(super) fn write_lock(&self, name: &Name, row: &LockColumns) -> String {
        let LockColumns { time_base, expires_at, last_token, last_seq, .. } = row;
        let holder_token = nullable(row.holder_token);
        let held_until = nullable(row.held.map(|it| it.1));
        format!(
            "UPDATE {} SET {}, holder_token = {holder_token}, last_token = {last_token}, \
             time_base = {time_base}, expires_at = {expires_at}, held_until = {held_until}, \
             last_seq = {last_seq} WHERE name = {}",
            self.locks,
            self.set_state(row),
            self.name(name)
        )
    }

    /// Grants a lock if it is unused, and then returns a row with the fencing token. `row` is the
    /// result of the same grant at time 0.
    pub(super) fn acquire_unused(&self, name: &Name, row: &LockColumns) -> String {
        let set = format!("{}, {}", self.set_state(row), self.start_lease(row.expires_at));
        let insert = self.insert_missing(Table::Locks, std::slice::from_ref(name));
        let update = self.update_if(name, &set, &self.is_unused(), "last_token");
        format!("{}; {}", self.begin(), self.end(&[insert, update]))
    }

    /// Releases a live lease if the lock has no other records, and then returns a row.
    pub(super) fn release_sole_holder(&self, name: &Name, attempt_id: AttemptId) -> String {
        let now = self.statement_time;
        let condition = format!("sole_holder = '{}' AND expires_at > {now}", attempt_id.to_hex());
        let update = self.update_if(name, &self.end_lease(), &condition, "1");
        format!("{}; {}", self.begin(), self.end(&[update]))
    }

    pub(super) fn is_unused(&self) -> String {
        let max = leasehold_engine::raw::queue::rules::MAX_FENCING_TOKEN;
        format!("state IS NULL AND has_waiters = 0 AND {} <= {max}", self.next_token())
    }

    fn next_token(&self) -> String {
        format!("GREATEST(last_token + 1, {})", self.statement_time)
    }

    /// Returns the assignments that give a new exclusive lease its token and its times.
    pub(super) fn start_lease(&self, ttl_micros: impl Display) -> String {
        let token = self.next_token();
        let now = self.statement_time;
        format!(
            "holder_token = {token}, last_token = {token}, time_base = {now}, \
             expires_at = {now} + {ttl_micros}, held_until = {now} + {ttl_micros}"
        )
    }

    /// Returns the assignments that make a lock unused.
    pub(super) fn end_lease(&self) -> String {
        format!(
            "state = NULL, sole_holder = NULL, handoffs = NULL, holder_token = NULL, \
             held_until = NULL, expires_at = {}",
            self.statement_time
        )
    }

    /// Updates a lock's row if it meets `condition`, and then returns a row with `result`.
    pub(super) fn update_if(
        &self,
        name: &Name,
        set: &str,
        condition: &str,
        result: &str,
    ) -> String {
        let locks = &self.locks;
        let name = self.name(name);
        let update = format!("UPDATE {locks} SET {set} WHERE name = {name} AND {condition}");
        if self.postgres {
            format!("{update} RETURNING {result}")
        } else {
            format!(
                "{update}; SELECT {result} FROM {locks} WHERE name = {name} AND ROW_COUNT() = 1"
            )
        }
    }

    fn set_state(&self, row: &LockColumns) -> String {
        format!(
            "state = {}, handoffs = {}, sole_holder = {}, held_capacity = {}, has_waiters = {}",
            self.text(row.state.as_deref()),
            self.text(row.handoffs.as_deref()),
            row.sole_holder.map_or("NULL".to_owned(), |id| format!("'{}'", id.to_hex())),
            nullable(row.held.map(|it| it.0.into())),
            u8::from(row.has_waiters)
        )
    }

    pub(super) fn write_kv(
        &self,
        name: &Name,
        last_token: u64,
        expires_at: u64,
        state: &str,
    ) -> String {
        let kv = &self.kv;
        let name = self.name(name);
        let state = self.text(Some(state));
        format!(
            "UPDATE {kv} SET last_token = {last_token}, expires_at = {expires_at}, state = {state} WHERE name = {name}"
        )
    }

    pub(super) fn notify(&self, channel: u64, payload: &str) -> String {
        format!("SELECT pg_notify('leasehold_{channel:x}', {})", self.text(Some(payload)))
    }

    pub(super) fn listen(channel: u64) -> String {
        format!("LISTEN leasehold_{channel:x}")
    }

    /// Deletes some of the rows that have long been unused.
    pub(super) fn sweep(&self) -> String {
        let cutoff = format!("{} - {}", self.statement_time, ROW_RETENTION.as_micros());
        let unused = format!("expires_at < {cutoff} AND last_token < {cutoff}");
        let dead = format!("alive_until < {cutoff}");
        let tables = [
            (&self.waiters, "attempt", &dead),
            (&self.locks, "name", &unused),
            (&self.kv, "name", &unused),
        ];
        let delete = |(table, key, condition)| {
            let keys = format!(
                "SELECT {key} FROM {table} WHERE {condition} LIMIT 10000 FOR UPDATE SKIP LOCKED"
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

    fn table(&self, table: Table) -> &str {
        match table {
            Table::Locks => &self.locks,
            Table::Kv => &self.kv,
        }
    }

    pub(super) fn name_in(&self, names: &[Name]) -> String {
        format!(
            "name IN ({})",
            names.iter().map(|name| self.name(name)).collect::<Vec<_>>().join(", ")
        )
    }

    pub(super) fn name(&self, name: &Name) -> String {
        self.bytes(name.as_str().as_bytes())
    }

    fn bytes(&self, bytes: &[u8]) -> String {
        if self.postgres {
            format!("decode('{}', 'hex')", hex::encode(bytes))
        } else {
            format!("x'{}'", hex::encode(bytes))
        }
    }

    pub(super) fn text(&self, text: Option<&str>) -> String {
        match text.map(|text| self.bytes(text.as_bytes())) {
            Some(bytes) if self.postgres => format!("convert_from({bytes}, 'UTF8')"),
            bytes => bytes.unwrap_or_else(|| "NULL".to_owned()),
        }
    }
}

impl StoredRow {
    /// Parses the result of a statement that reads rows and then the clock. It is empty if the tables
    /// do not exist.
    pub(super) fn parse_all(mut rows: Vec<Row>) -> Result<(Vec<Self>, Timestamp)> {
        if rows.is_empty() {
            return Ok((Vec::new(), TIME_ZERO));
        }
        let wall_us = rows.pop().and_then(|row| number(row.first()?)).ok_or_else(unexpected_row)?;
        let rows = rows.into_iter().map(|row| Self::parse(row).ok_or_else(unexpected_row));
        Ok((rows.collect::<Result<_>>()?, Timestamp { now: from_micros(wall_us), wall_us }))
    }

    fn parse(row: Row) -> Option<Self> {
        let [name, last_token, state, time_base, holder_token, has_waiters, last_seq] =
            row.try_into().ok()?;
        Some(Self {
            name: parse_name(&name?)?,
            last_token: number(&last_token)?,
            state,
            time_base: number(&time_base),
            holder_token: number(&holder_token),
            has_waiters: number(&has_waiters)? > 0,
            last_seq: number(&last_seq)?,
        })
    }

    /// Returns the error for a state that cannot be parsed. Such a row is never overwritten.
    pub(super) fn corrupt(&self) -> Error {
        let message = format!(
            "the database row for {} was not written by this version of leasehold",
            self.name
        );
        Error::new(ErrorKind::StoreFailed, message)
    }
}

fn nullable(number: Option<u64>) -> String {
    number.map_or("NULL".to_owned(), |number| number.to_string())
}

/// Parses a name from hexadecimal.
pub(super) fn parse_name(text: &str) -> Option<Name> {
    Name::new(String::from_utf8(hex::decode(text).ok()?).ok()?).ok()
}

pub(super) fn number(column: &Option<String>) -> Option<u64> {
    column.as_ref()?.parse().ok()
}

pub(super) fn unexpected_row() -> Error {
    Error::new(
        ErrorKind::StoreFailed,
        "the database returned an unexpected row: check the table's definition",
    )
}

pub(super) fn from_micros(micros: u64) -> BootTime {
    BootTime::from_nanos(micros.saturating_mul(1000))
}

/// Rounds up, so that no lease is shortened.
pub(super) fn to_micros(time: BootTime) -> u64 {
    time.as_nanos().div_ceil(1000)
}
