//! The SQL text for the table of waiters.
//!
//! Waiters are added and removed only while their lock's row is locked. A heartbeat changes only the
//! waiters' own rows.

use std::slice::from_ref;
use std::time::Duration;

use leasehold_engine::raw::queue::Heartbeat;
use leasehold_engine::raw::queue::rules::WaiterRecord;
use leasehold_engine::raw::{AttemptId, MAX_LISTED};
use leasehold_engine::{Name, Owner};

use super::statements::{Statements, Table, to_micros};
use super::waiter_row::{self, COLUMNS, READER_OFFSET, precedence};

const INSERTED: &str =
    "name, attempt, precedence, seq, alive_until, handoff_ttl, backlog, channel, owner, state";
const IN_ORDER: &str = "ORDER BY precedence, seq";

fn attempt_in(attempts: impl IntoIterator<Item = AttemptId>) -> String {
    let ids: Vec<_> = attempts.into_iter().map(|id| format!("'{}'", id.to_hex())).collect();
    format!("attempt IN ({})", ids.join(", "))
}

fn micros(duration: Duration) -> u128 {
    duration.as_nanos().div_ceil(1000)
}

impl Statements {
    fn select_waiters(&self, condition: &str) -> String {
        format!("SELECT {}, {COLUMNS} FROM {} WHERE {condition}", self.hex_name(), self.waiters)
    }

    /// Reads the waiters of `attempts`, and the first `limit` readers and `limit` other waiters.
    pub(super) fn read_head(&self, name: &Name, limit: usize, attempts: &[AttemptId]) -> String {
        let lock = format!("name = {}", self.name(name));
        let boundary = READER_OFFSET / 2;
        let first =
            |order| format!("{lock} AND precedence {order} {boundary} {IN_ORDER} LIMIT {limit}");
        let own = (!attempts.is_empty())
            .then(|| format!("{lock} AND {}", attempt_in(attempts.iter().copied())));
        let conditions = [first("<"), first(">")].into_iter().chain(own);
        let selects: Vec<_> =
            conditions.map(|it| format!("({})", self.select_waiters(&it))).collect();
        selects.join(" UNION ALL ")
    }

    /// Reads the first live waiters, as many as a snapshot lists.
    pub(super) fn read_listed(&self, name: &Name) -> String {
        self.select_waiters(&format!("{} {IN_ORDER} LIMIT {MAX_LISTED}", self.is_live(name)))
    }

    /// Reads a lock's name, the number of its live waiters, and the sum of their backlogs.
    pub(super) fn count_waiters(&self, name: &Name) -> String {
        format!(
            "SELECT '{}', COUNT(*), COALESCE(SUM(backlog), 0) FROM {} WHERE {}",
            hex::encode(name.as_str()),
            self.waiters,
            self.is_live(name)
        )
    }

    fn is_live(&self, name: &Name) -> String {
        format!("name = {} AND alive_until > {}", self.name(name), self.statement_time)
    }

    /// Reads the waiters of `owner`, and their locks.
    pub(super) fn read_waits(&self, owner: Owner) -> String {
        let owned = format!("owner = '{:032x}'", owner.id());
        let locks = format!("name IN (SELECT name FROM {} WHERE {owned})", self.waiters);
        self.read_consistently(&locks, &[self.select_waiters(&owned)])
    }

    /// Returns the values of [`INSERTED`], with the given expressions for `seq` and `alive_until`.
    fn values(&self, name: &Name, waiter: &WaiterRecord, seq: &str, alive_until: &str) -> String {
        let WaiterRecord { attempt_id, handoff_ttl, backlog, channel, .. } = waiter;
        let owner = waiter.owner.map_or("NULL".to_owned(), |it| format!("'{:032x}'", it.id()));
        format!(
            "{}, '{}', {}, {seq}, {alive_until}, {}, {backlog}, {channel}, {owner}, {}",
            self.name(name),
            attempt_id.to_hex(),
            precedence(waiter),
            micros(*handoff_ttl),
            self.text(Some(&waiter_row::encode_state(waiter)))
        )
    }

    pub(super) fn insert_waiters(&self, name: &Name, waiters: &[&WaiterRecord]) -> String {
        let row = |it: &&WaiterRecord| {
            let seq = it.seq.to_string();
            let alive_until = to_micros(it.alive_until).to_string();
            format!("({})", self.values(name, it, &seq, &alive_until))
        };
        let rows: Vec<_> = waiters.iter().map(row).collect();
        format!("INSERT INTO {} ({INSERTED}) VALUES {}", self.waiters, rows.join(", "))
    }

    pub(super) fn delete_waiters(&self, name: &Name, attempts: Vec<AttemptId>) -> String {
        format!(
            "DELETE FROM {} WHERE name = {} AND {}",
            self.waiters,
            self.name(name),
            attempt_in(attempts)
        )
    }

    /// Appends `waiter` to a queue if that is all that the state machine would do: the lock's holders
    /// are live and compatible, and either exclude everyone, or a live waiter is ahead. It then returns
    /// a row with the attempt. The waiter's `alive_until` counts from time 0.
    fn append(&self, name: &Name, waiter: &WaiterRecord, max_queue: u32) -> String {
        let Self { locks, waiters, statement_time: now, .. } = self;
        let key = self.name(name);
        let id = waiter.attempt_id.to_hex();
        let capacity = waiter.mode.capacity().unwrap_or(0);
        let queue = format!("FROM {waiters} w WHERE w.name = {key}");
        let alive_until = format!("{now} + {}", to_micros(waiter.alive_until));
        let values = self.values(name, waiter, "l.last_seq + 1", &alive_until);
        let insert = format!(
            "INSERT INTO {waiters} ({INSERTED}) SELECT {values} FROM {locks} l \
             WHERE l.name = {key} AND l.held_capacity = {capacity} AND l.held_until > {now} \
             AND l.state NOT LIKE '%{id}%' AND NOT EXISTS (SELECT 1 {queue} AND w.attempt = '{id}') \
             AND COALESCE((SELECT w.alive_until > {now} AND (l.holder_token IS NOT NULL OR w.precedence <= {}) \
             {queue} {IN_ORDER} LIMIT 1), l.holder_token IS NOT NULL) \
             AND (SELECT COUNT(*) {queue}) < {max_queue}",
            precedence(waiter)
        );
        let set = "last_seq = last_seq + 1, has_waiters = 1, sole_holder = NULL";
        let is_new = format!("last_seq < (SELECT w.seq {queue} AND w.attempt = '{id}')");
        format!("{insert}; {}", self.update_if(name, set, &is_new, &format!("'{id}'")))
    }

    /// [Appends](Self::append) waiters, each with its `max_queue`, and reads the
    /// [status](Self::read_status). It is one round trip, so the lock's row is locked only while the
    /// server works.
    pub(super) fn enqueue(&self, name: &Name, waiters: &[(WaiterRecord, u32)]) -> String {
        let appends =
            waiters.iter().map(|(waiter, max_queue)| self.append(name, waiter, *max_queue));
        let statements: Vec<_> = appends.chain([self.read_status(from_ref(name))]).collect();
        format!("{}; {}", self.lock_only(name), self.commit(&statements))
    }

    /// Removes a waiter in one round trip, and then returns a row. It does so only while the lock has
    /// an exclusive holder, because others could otherwise be granted in its place.
    pub(super) fn dequeue(&self, name: &Name, attempt: AttemptId) -> String {
        let Self { locks, statement_time: now, .. } = self;
        let key = self.name(name);
        let delete = format!(
            "{} AND EXISTS (SELECT 1 FROM {locks} l WHERE l.name = {key} AND l.holder_token IS NOT NULL \
             AND l.held_until > {now})",
            self.delete_waiters(name, vec![attempt])
        );
        let delete = if self.postgres {
            format!("{delete} RETURNING 1")
        } else {
            format!("{delete}; SELECT 1 FROM DUAL WHERE ROW_COUNT() = 1")
        };
        format!("{}; {}", self.lock_only(name), self.commit(&[delete]))
    }

    /// Starts a transaction that locks a lock's row, and returns nothing.
    fn lock_only(&self, name: &Name) -> String {
        let begin = self.begin();
        let insert = self.insert_missing(Table::Locks, from_ref(name));
        if !self.postgres {
            // The insert has locked the row.
            return format!("{begin}; {insert}");
        }
        let row = format!(
            "SELECT 1 FROM {} WHERE name = {} FOR NO KEY UPDATE",
            self.locks,
            self.name(name)
        );
        format!("{begin}; {insert}; SELECT 1 FROM ({row}) locked HAVING COUNT(*) > 1")
    }

    /// Refreshes waiters, returns a row with the attempt of each that exists, and reads the
    /// [status](Self::read_status) of their locks.
    pub(super) fn heartbeat(&self, heartbeats: &[Heartbeat], channel: u64) -> String {
        let Self { waiters, statement_time: now, .. } = self;
        let options = || heartbeats.iter().flat_map(Heartbeat::options);
        let own = attempt_in(options().map(|(id, _)| id));
        let waiter_ttl = micros(options().map(|it| it.1.waiter_ttl).max().unwrap_or_default());
        let handoff_ttl = micros(options().map(|it| it.1.handoff_ttl).max().unwrap_or_default());
        let backlogs = options().filter(|(_, wait)| wait.backlog > 0);
        let backlogs: String = backlogs
            .map(|(id, it)| format!(" WHEN '{}' THEN {}", id.to_hex(), it.backlog))
            .collect();
        // A locked row is about to be removed. Waiting for it could deadlock with a hand-off, which
        // MySQL would resolve at once, but PostgreSQL only after a second.
        let unlocked = if self.postgres {
            format!(
                "attempt IN (SELECT attempt FROM {waiters} WHERE {own} FOR NO KEY UPDATE SKIP LOCKED)"
            )
        } else {
            own.clone()
        };
        let refresh = format!(
            "UPDATE {waiters} SET alive_until = {now} + {waiter_ttl}, handoff_ttl = {handoff_ttl}, \
             channel = {channel}, backlog = CASE attempt WHEN '' THEN 0{backlogs} ELSE 0 END WHERE {unlocked}"
        );
        let names: Vec<_> = heartbeats.iter().map(|it| it.name.clone()).collect();
        let reads =
            [format!("SELECT attempt FROM {waiters} WHERE {own}"), self.read_status(&names)];
        format!("{}; {}; {}", self.begin(), self.commit(&[refresh]), reads.join("; "))
    }

    /// Reads for each lock its name, the microseconds until it may become free, its exclusive
    /// holder's token, its first waiter, and its first live waiter.
    fn read_status(&self, names: &[Name]) -> String {
        let Self { locks, waiters, statement_time: now, .. } = self;
        let first = |condition| {
            format!(
                "(SELECT attempt FROM {waiters} w WHERE w.name = l.name{condition} {IN_ORDER} LIMIT 1)"
            )
        };
        format!(
            "SELECT {}, held_until - {now}, holder_token, {}, {} FROM {locks} l WHERE {}",
            self.hex_name(),
            first(String::new()),
            first(format!(" AND alive_until > {now}")),
            self.name_in(names)
        )
    }
}
