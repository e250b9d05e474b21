//! The SQL text for ShedLock's table. Times are in UTC without a zone, as with `usingDbTime()`.
//!
//! Each change is a transaction in one round trip. It locks the row, updates it, and reads it back.

use std::time::Duration;

use leasehold_engine::Name;
use leasehold_engine::raw::{AcquireRequest, AttemptId, LeaseRef, TransferRequest};

use super::row::{MARKER, ShedLockRow, locked_by};
use crate::script::{Script, Statement};
use crate::statements::Statements;

pub(super) struct ShedLockStatements<'a> {
    pub(super) sql: &'a Statements,
    pub(super) table: &'a str,
}

impl ShedLockStatements<'_> {
    /// Takes the lock if it is free, and has not been taken since a read returned `seen`. The table has no
    /// tombstones, so only that rejects a late copy. A repeated request extends its own lease.
    pub(super) fn acquire(&self, request: &AcquireRequest, seen: Option<&ShedLockRow>) -> Script {
        let table = self.table;
        let now = self.now();
        let name = self.text(request.name.as_str());
        // Both forms lock an existing row.
        let on_conflict = if self.sql.postgres {
            "ON CONFLICT (name) DO UPDATE SET locked_by = '' WHERE false"
        } else {
            "ON DUPLICATE KEY UPDATE name = name"
        };
        let insert = format!(
            "INSERT INTO {table} (name, lock_until, locked_at, locked_by) \
             VALUES ({name}, {now}, {now}, '') {on_conflict}"
        );
        let set = format!(
            "lock_until = GREATEST(lock_until, {}), locked_at = {now}, locked_by = {}",
            self.after(request.ttl + request.lock_delay),
            self.text(&locked_by(&request.client_info, request.attempt_id))
        );
        let is_unchanged = match seen {
            Some(row) => self.is_unchanged(row),
            None => "locked_by = ''".to_owned(),
        };
        let is_own = written_by(request.attempt_id);
        let condition = format!("(lock_until <= {now} AND {is_unchanged}) OR {is_own}");
        self.transaction(insert, &request.name, &set, &condition)
    }

    pub(super) fn renew(&self, lease: &LeaseRef) -> Script {
        // A ttl of zero only checks the lease.
        if lease.ttl.is_zero() {
            return self.read(&lease.name).into();
        }
        let until = self.after(lease.ttl + lease.lock_delay);
        let set = format!("lock_until = GREATEST(lock_until, {until})");
        self.update_held(&lease.name, &set, &written_by(lease.attempt_id))
    }

    pub(super) fn release(&self, lease: &LeaseRef) -> Script {
        self.free(&lease.name, &written_by(lease.attempt_id))
    }

    /// Frees the lock unless it has been taken since `seen`, so that a late copy spares the next holder.
    pub(super) fn force_release(&self, name: &Name, seen: &ShedLockRow, foreign: bool) -> Script {
        let may_free =
            if foreign { "true".to_owned() } else { format!("locked_by LIKE '%{MARKER}%'") };
        self.free(name, &format!("{may_free} AND {}", self.is_unchanged(seen)))
    }

    /// Moves a lease, which may shorten it. A repeated request can only extend it.
    pub(super) fn transfer(&self, request: &TransferRequest) -> Script {
        let TransferRequest { from, to, resumer } = request;
        let holder = match resumer {
            Some(client) => self.text(&locked_by(client, to.attempt_id)),
            None => {
                format!("REPLACE(locked_by, '{}', '{}')", from.to_hex(), to.attempt_id.to_hex())
            }
        };
        let until = self.after(to.ttl + to.lock_delay);
        let repeated = written_by(to.attempt_id);
        // MySQL assigns from left to right, so `locked_by` must come last.
        let set = format!(
            "lock_until = CASE WHEN {repeated} THEN GREATEST(lock_until, {until}) ELSE {until} END, \
             locked_by = {holder}"
        );
        self.update_held(&to.name, &set, &format!("{} OR {repeated}", written_by(*from)))
    }

    pub(super) fn read(&self, name: &Name) -> String {
        self.select(&format!("name = {}", self.text(name.as_str())))
    }

    pub(super) fn read_held(&self) -> String {
        self.select(&format!("lock_until > {}", self.now()))
    }

    /// Also erases the attempt id. Otherwise a renewal that read the clock before the release could
    /// revive the lease.
    fn free(&self, name: &Name, condition: &str) -> Script {
        let set = format!(
            "lock_until = {}, locked_by = REPLACE(locked_by, '{MARKER}', ' released:')",
            self.now()
        );
        self.update_held(name, &set, condition)
    }

    /// Updates the row if the lock is held. Returns the row before and after, if it exists.
    fn update_held(&self, name: &Name, set: &str, condition: &str) -> Script {
        let condition = format!("lock_until > {} AND ({condition})", self.now());
        self.transaction(format!("{} FOR UPDATE", self.read(name)), name, set, &condition)
    }

    fn transaction(&self, lock_row: String, name: &Name, set: &str, condition: &str) -> Script {
        let table = self.table;
        let key = self.text(name.as_str());
        let update = format!("UPDATE {table} SET {set} WHERE name = {key} AND ({condition})");
        let limit = self.sql.awaiting(table, |_| format!("name = {key}"));
        let statements = [lock_row, update, self.read(name)].map(Statement::Text);
        self.sql.transaction([limit].into_iter().chain(statements))
    }

    fn select(&self, condition: &str) -> String {
        format!(
            "SELECT name, locked_by, GREATEST({}, 0), {} FROM {} WHERE {condition}",
            self.micros(self.now(), "lock_until"),
            self.locked_at_us(),
            self.table
        )
    }

    /// Returns the condition that the lock has not been taken since `seen` was read.
    fn is_unchanged(&self, seen: &ShedLockRow) -> String {
        format!("{} = {}", self.locked_at_us(), seen.locked_at_us)
    }

    fn locked_at_us(&self) -> String {
        format!("COALESCE({}, 0)", self.micros("TIMESTAMP '1970-01-01 00:00:00'", "locked_at"))
    }

    fn micros(&self, from: &str, to: &str) -> String {
        if self.sql.postgres {
            format!("(extract(epoch FROM {to} - {from}) * 1000000)::bigint")
        } else {
            format!("TIMESTAMPDIFF(MICROSECOND, {from}, {to})")
        }
    }

    /// The time, rounded down to the columns' precision, so that a released lock is free at once.
    fn now(&self) -> &'static str {
        if self.sql.postgres {
            "date_trunc('milliseconds', timezone('utc', statement_timestamp()))"
        } else {
            "UTC_TIMESTAMP(3)"
        }
    }

    /// Returns a time that is at least `duration` from now, despite the rounding.
    fn after(&self, duration: Duration) -> String {
        let now = self.now();
        let millis = duration.as_nanos().div_ceil(1_000_000) + 1;
        if self.sql.postgres {
            format!("{now} + interval '1 millisecond' * {millis}")
        } else {
            format!("TIMESTAMPADD(MICROSECOND, {millis}000, {now})")
        }
    }

    /// Returns a literal that is compared by the column's collation, like ShedLock's parameters.
    fn text(&self, text: &str) -> String {
        let charset = if self.sql.postgres { "" } else { "_utf8mb4 " };
        format!("{charset}{}", self.sql.literals().of(text.to_owned()))
    }
}

fn written_by(attempt: AttemptId) -> String {
    format!("locked_by LIKE '%{MARKER}{}'", attempt.to_hex())
}
