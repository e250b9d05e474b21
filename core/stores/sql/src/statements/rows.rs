//! Loads and stores the rows on which the state machine runs. The first column of each result row
//! says what it is, and the second is its lock's name.

use std::time::Duration;

use leasehold_engine::raw::queue::rules::{LeaseRecord, WaiterRecord};
use leasehold_engine::raw::{AttemptId, MAX_LISTED};
use leasehold_engine::{Name, Owner};

use super::Statements;
use crate::holder_row;
use crate::script::{Script, Statement, Value, Values};
use crate::waiter_row::{self, FIRST_READER};

pub(super) const IN_ORDER: &str = "ORDER BY precedence, seq";

impl Statements {
    fn select_locks(&self, condition: &str) -> String {
        format!(
            "SELECT 'lock', {}, last_token, state, holder_rows, waiter_rows, last_seq, {} \
             FROM {} WHERE {condition}",
            self.hex_name(),
            holder_row::COLUMNS.join(", "),
            self.by_index(&self.locks, "PRIMARY")
        )
    }

    fn select_holders(&self, condition: &str) -> String {
        format!(
            "SELECT 'holder', {}, permits, capacity, {} FROM {} WHERE {condition}",
            self.hex_name(),
            holder_row::COLUMNS.join(", "),
            self.by_index(&self.holders, "holders_name")
        )
    }

    fn select_waiters(&self, index: &str, condition: &str) -> String {
        format!(
            "SELECT 'waiter', {}, {} FROM {} WHERE {condition}",
            self.hex_name(),
            waiter_row::COLUMNS.join(", "),
            self.by_index(&self.waiters, index)
        )
    }

    /// Starts a transaction, locks and reads the rows of locks and of their holders, runs `reads`, and
    /// reads the clock. The names must be sorted, which avoids deadlocks.
    pub(crate) fn lock_rows(
        &self,
        names: &[&Name],
        reads: &[String],
        ttl: Option<Duration>,
    ) -> Script {
        let condition = self.literals().any("name", names.iter().copied());
        let lock = self.for_update();
        let mut selects = vec![
            self.select_locks(&format!("{condition} ORDER BY name {lock}")),
            // Otherwise a renewal could extend a lease that the state machine has found expired.
            self.select_holders(&format!("{condition} {lock}")),
        ];
        selects.extend_from_slice(reads);
        self.begin(
            ttl,
            [
                self.awaiting_rows(&self.locks, names.iter().copied()),
                self.insert_missing(&self.locks, names),
                Statement::Text(format!("{}; SELECT {}", selects.join("; "), self.clock)),
            ],
        )
    }

    /// Reads the clock and the rows of locks and of their holders, and runs `reads`.
    pub(crate) fn read_rows(&self, names: &[&Name], reads: &[String]) -> String {
        self.read_where(&self.literals().any("name", names.iter().copied()), reads)
    }

    fn read_where(&self, condition: &str, reads: &[String]) -> String {
        let rows = [self.select_locks(condition), self.select_holders(condition)];
        self.on_snapshot(&[&rows, reads].concat())
    }

    /// Reads, in order, the rows of up to `limit` locks that may be in use, with the clock.
    pub(crate) fn list_locks(&self, prefix: &str, after: Option<&Name>, limit: usize) -> String {
        let condition = format!(
            "{} AND (held_until > {} OR holder_rows > 0 OR waiter_rows > 0) ORDER BY name LIMIT {limit}",
            self.name_range(prefix, after),
            self.now
        );
        self.after_clock(&self.select_locks(&condition))
    }

    /// Reads the waiters of `owner`, and their locks.
    pub(crate) fn read_waits(&self, owner: Owner) -> String {
        let owned = format!("owner = {}", self.literals().of(Value::Id(Some(owner.id()))));
        let locks = format!("name IN (SELECT name FROM {} WHERE {owned})", self.waiters);
        self.read_where(&locks, &[self.select_waiters("queue_owner", &owned)])
    }

    /// Reads the waiters of `attempts`, and the first `limit` readers and `limit` other waiters.
    pub(crate) fn read_head(&self, name: &Name, limit: usize, attempts: &[AttemptId]) -> String {
        let values = self.literals();
        let lock = values.any("name", [name]);
        let first = |order| {
            let class = format!("precedence {order} {FIRST_READER}");
            self.select_waiters(
                "queue_order",
                &format!("{lock} AND {class} {IN_ORDER} LIMIT {limit}"),
            )
        };
        let own = (!attempts.is_empty()).then(|| {
            let own = self.rows_of(&values, name, "attempt", attempts);
            self.select_waiters("PRIMARY", &own)
        });
        let selects = [first("<"), first(">=")].into_iter().chain(own);
        Vec::from_iter(selects.map(|select| format!("({select})"))).join(" UNION ALL ")
    }

    /// Reads the first live waiters, as many as a snapshot lists.
    pub(crate) fn read_listed(&self, name: &Name) -> String {
        let Self { now, .. } = self;
        let lock = self.literals().any("name", [name]);
        let first = format!("{lock} AND alive_until > {now} {IN_ORDER} LIMIT {MAX_LISTED}");
        self.select_waiters("queue_order", &first)
    }

    /// Reads the number of a lock's live waiters, and the sum of their backlogs.
    pub(crate) fn count_waiters(&self, name: &Name) -> String {
        format!(
            "SELECT 'count', '{}', COUNT(*), COALESCE(SUM(backlog), 0) FROM {} \
             WHERE {} AND alive_until > {}",
            hex::encode(name.as_str()),
            self.by_index(&self.waiters, "queue_order"),
            self.literals().any("name", [name]),
            self.now
        )
    }

    pub(crate) fn write_lock(&self, name: &Name, columns: Vec<(&str, Value)>) -> Statement {
        self.statement(|values| {
            let assign = |(column, value)| format!("{column} = {}", values.of(value));
            let set: Vec<_> = columns.into_iter().map(assign).collect();
            self.update(&self.locks, &set.join(", "), &values.any("name", [name]))
        })
    }

    pub(crate) fn insert_holders(&self, name: &Name, leases: &[&LeaseRecord]) -> Statement {
        let columns = [&["permits", "capacity"], &holder_row::COLUMNS[..]].concat();
        let row = |lease: &&LeaseRecord| {
            let mode = holder_row::permits_and_capacity(lease.mode).map(Value::number);
            mode.into_iter().chain(holder_row::values(Some(lease))).collect()
        };
        self.insert(&self.holders, name, &columns, leases.iter().map(row))
    }

    pub(crate) fn insert_waiters(&self, name: &Name, waiters: &[&WaiterRecord]) -> Statement {
        let rows = waiters.iter().map(|waiter| waiter_row::values(waiter).into());
        self.insert(&self.waiters, name, &waiter_row::COLUMNS, rows)
    }

    fn insert(
        &self,
        table: &str,
        name: &Name,
        columns: &[&str],
        rows: impl Iterator<Item = Vec<Value>>,
    ) -> Statement {
        let values = self.literals();
        let row = |row: Vec<Value>| {
            let row: Vec<_> = row.into_iter().map(|value| values.of(value)).collect();
            format!("({}, {})", values.of(name), row.join(", "))
        };
        let columns = columns.join(", ");
        let rows = Vec::from_iter(rows.map(row)).join(", ");
        Statement::Text(format!("INSERT INTO {table} (name, {columns}) VALUES {rows}"))
    }

    pub(crate) fn delete_holders(&self, name: &Name, attempts: &[AttemptId]) -> Statement {
        self.delete(&self.holders, &self.rows_of(&self.literals(), name, "holder", attempts))
    }

    pub(crate) fn delete_waiters(&self, name: &Name, attempts: &[AttemptId]) -> Statement {
        self.delete(&self.waiters, &self.rows_of(&self.literals(), name, "attempt", attempts))
    }

    /// Returns the condition for the holders or waiters of a lock whose column `key` is one of `attempts`.
    pub(super) fn rows_of(
        &self,
        values: &Values,
        name: &Name,
        key: &str,
        attempts: &[AttemptId],
    ) -> String {
        let attempts = values.any(key, attempts.iter().copied());
        format!("{attempts} AND {}", values.any(&self.unindexed("name"), [name]))
    }

    fn delete(&self, table: &str, condition: &str) -> Statement {
        // Only MySQL's form for several tables accepts an index.
        let target = if self.postgres { "" } else { table };
        let source = self.by_index(table, "PRIMARY");
        Statement::Text(format!("DELETE {target} FROM {source} WHERE {condition}"))
    }
}
