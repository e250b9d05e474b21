//! The shortcuts that join and leave a queue, the heartbeat, and the poll for hand-offs.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold_engine::raw::queue::Heartbeat;
use leasehold_engine::raw::queue::rules::WaiterRecord;
use leasehold_engine::raw::{AttemptId, QueueOptions};
use leasehold_engine::{LockMode, Name};

use super::Statements;
use super::dialect::IF_CHANGED;
use super::rows::IN_ORDER;
use crate::columns::micros;
use crate::holder_row::permits_and_capacity;
use crate::script::{Script, Statement, Value, Values};
use crate::waiter_row;

impl Statements {
    /// [Appends](Self::append) waiters, each with its `max_queue`, and returns the
    /// [status](Self::status) of their lock. A crash may lose them, and they then join again.
    pub(crate) fn enqueue(&self, name: &Name, waiters: &[(WaiterRecord, u32)]) -> Script {
        let mut statements = vec![self.awaiting_rows(&self.locks, [name]), self.lock_row(name)];
        for (ahead, (waiter, max_queue)) in (0..).zip(waiters) {
            let append = |values: &_| self.append(values, name, waiter, ahead, *max_queue);
            statements.push(self.statement(append));
        }
        let attempts: Vec<_> = waiters.iter().map(|(waiter, _)| waiter.attempt_id).collect();
        statements.push(self.statement(|values| {
            let locks = format!("{} l", self.locks);
            let lock = format!("l.name = {}", values.of(name));
            let joined = format!(
                "(SELECT COUNT(*) FROM {} WHERE {} AND w.seq - l.last_seq > 0)",
                self.by_index(&format!("{} w", self.waiters), "PRIMARY"),
                self.rows_of(values, name, "attempt", &attempts)
            );
            let sent = values.number(waiters.len() as u64);
            let set = format!("waiter_rows = waiter_rows + {joined}, last_seq = last_seq + {sent}");
            let update = self.update(&locks, &set, &format!("{lock} AND {joined} > 0"));
            self.returning(&update, &self.status(), &format!("{locks} WHERE {lock}"))
        }));
        self.unflushed(statements)
    }

    /// Appends `waiter` to a queue if that is all that the state machine would do: the lock's holders
    /// are live and compatible, and either leave no room for it, or a live waiter is ahead. It then returns
    /// its attempt and its `seq`. `ahead` waiters precede it in the request, and its `alive_until` counts
    /// from time 0.
    fn append(
        &self,
        values: &Values,
        name: &Name,
        waiter: &WaiterRecord,
        ahead: u32,
        max_queue: u32,
    ) -> String {
        let Self { locks, waiters, now, .. } = self;
        let name = values.of(name);
        let attempt = values.of(waiter.attempt_id);
        let ahead = values.number(ahead);
        let [permits, capacity] = permits_and_capacity(waiter.mode).map(|it| values.number(it));
        let column = |(column, value): (&&str, Value)| match *column {
            "seq" => format!("last_seq + {ahead} + 1"),
            "alive_until" => format!("{now} + {}", values.of(value)),
            _ => values.of(value),
        };
        let row = waiter_row::COLUMNS.iter().zip(waiter_row::values(waiter)).map(column);
        let has_no_room = match waiter.mode {
            LockMode::Exclusive => "true".to_owned(),
            LockMode::Shared => "l.holder IS NOT NULL".to_owned(),
            LockMode::Permits { .. } => format!("used + {permits} > {capacity}"),
        };
        let is_behind_head = format!(
            "SELECT alive_until > {now} AND (precedence <= {} OR {has_no_room}) FROM {} \
             WHERE w.name = {name} {IN_ORDER} LIMIT 1",
            values.number(waiter_row::precedence(waiter)),
            self.by_index(&format!("{waiters} w"), "queue_order")
        );
        let insert = format!(
            "INSERT INTO {waiters} (name, {}) SELECT l.name, {} FROM {locks} l, {} WHERE l.name = {name} \
             AND CASE WHEN l.holder IS NULL THEN leases > 0 AND obstacles = 0 AND {permits} <= {capacity} \
             ELSE held_until > {now} AND l.holder <> {attempt} AND {capacity} = 0 END \
             AND COALESCE(({is_behind_head}), {has_no_room}) AND waiter_rows + {ahead} < {} AND {} \
             AND NOT EXISTS (SELECT 1 FROM {waiters} own WHERE own.attempt = {attempt})",
            waiter_row::COLUMNS.join(", "),
            Vec::from_iter(row).join(", "),
            self.holder_totals(&name, &attempt, &capacity),
            values.number(max_queue),
            self.has_no_tombstone(&attempt)
        );
        let row =
            format!("{waiters} WHERE attempt = {attempt} AND name = {name} AND ROW_COUNT() > 0");
        self.returning(&insert, "attempt, seq", &row)
    }

    /// Ends attempts that do not hold their lock, each with a tombstone if there is a `tombstone_ttl`. It
    /// does so only while the lock has an exclusive holder, because others could otherwise be granted in
    /// their place.
    ///
    /// It returns a row with the attempt of each waiter that it has removed. A tombstone adds a row of the
    /// attempt and `NULL`.
    pub(crate) fn dequeue(
        &self,
        name: &Name,
        attempts: &[AttemptId],
        tombstone_ttl: Option<Duration>,
    ) -> Script {
        let mut statements = vec![self.awaiting_rows(&self.locks, [name]), self.lock_row(name)];
        for &attempt in attempts {
            statements.extend(match tombstone_ttl {
                Some(ttl) => self.cancel(name, attempt, ttl),
                None => self.remove_waiter(name, attempt),
            });
        }
        self.transaction(statements)
    }

    fn remove_waiter(&self, name: &Name, attempt: AttemptId) -> [Statement; 2] {
        let Self { locks, waiters, now, .. } = self;
        let count = self.statement(|values| {
            let condition = format!(
                "name = {} AND held_until > {now} \
                 AND EXISTS (SELECT 1 FROM {waiters} w WHERE {})",
                values.of(name),
                self.rows_of(values, name, "attempt", &[attempt])
            );
            self.update(locks, "waiter_rows = waiter_rows - 1", &condition)
        });
        let delete = self.statement(|values| {
            // MySQL's clock moves between statements, and PostgreSQL has no `ROW_COUNT`.
            let is_counted = if self.postgres {
                self.lock_meets(&values.of(name), &format!("held_until > {now}"))
            } else {
                "ROW_COUNT() > 0".to_owned()
            };
            self.delete_waiter(values, name, attempt, &is_counted)
        });
        [count, delete]
    }

    fn cancel(&self, name: &Name, attempt: AttemptId, ttl: Duration) -> [Statement; 2] {
        let Self { locks, waiters, now, .. } = self;
        let tombstone = self.statement(|values| {
            let own = self.rows_of(values, name, "attempt", &[attempt]);
            let attempt = values.of(attempt);
            let until = format!("{now} + {}", values.number(micros(ttl)));
            let record = format!(r#"'{{"tombstone":["', {attempt}, '","cancelled",', {until}, ']}}'"#);
            let set = format!(
                "state = CONCAT(COALESCE(state, ''), {record}), expires_at = GREATEST(expires_at, {until}), \
                 waiter_rows = waiter_rows - (SELECT COUNT(*) FROM {waiters} w WHERE {own})"
            );
            let condition = format!(
                "name = {} AND held_until > {now} AND holder <> {attempt} AND {}",
                values.of(name),
                self.has_no_tombstone(&attempt)
            );
            let update = self.update(locks, &set, &condition);
            self.returning(&update, &format!("{attempt}, NULL"), IF_CHANGED)
        });
        let delete = self.statement(|values| {
            let has_tombstone = format!("POSITION({} IN state) > 0", values.of(attempt));
            let is_cancelled = self.lock_meets(&values.of(name), &has_tombstone);
            self.delete_waiter(values, name, attempt, &is_cancelled)
        });
        [tombstone, delete]
    }

    fn lock_meets(&self, name: &str, condition: &str) -> String {
        format!("EXISTS (SELECT 1 FROM {} l WHERE l.name = {name} AND {condition})", self.locks)
    }

    fn delete_waiter(
        &self,
        values: &Values,
        name: &Name,
        attempt: AttemptId,
        condition: &str,
    ) -> String {
        let own = self.rows_of(values, name, "attempt", &[attempt]);
        let delete = format!("DELETE FROM {} WHERE {own} AND {condition}", self.waiters);
        self.returning(&delete, &values.of(attempt), IF_CHANGED)
    }

    /// Refreshes waiters, returns the attempt and `seq` of each that exists, and reads the [status](Self::status)
    /// of their locks. It skips a locked row, which is about to be removed.
    pub(crate) fn heartbeat(&self, heartbeats: &[Heartbeat], channel: u64) -> Script {
        let Self { locks, waiters, now, .. } = self;
        let options = || heartbeats.iter().flat_map(Heartbeat::options);
        let own = |values: &Values| values.any("attempt", options().map(|(id, _)| id));
        let refresh = self.statement(|values| {
            let longest = |duration: fn(&QueueOptions) -> _| {
                values.number(options().map(|it| micros(duration(it.1))).max().unwrap_or_default())
            };
            let backlogs = options().filter(|(_, wait)| wait.backlog > 0);
            let backlogs = backlogs.map(|(id, wait)| (id.into(), Value::number(wait.backlog)));
            // The lookup takes linear time, and most waiters have no backlog.
            let backlogs = backlogs.chain([(Value::Id(Some(0)), Value::number(0))]);
            let set = format!(
                "alive_until = {now} + {}, handoff_ttl = {}, channel = {}, backlog = COALESCE({}, 0)",
                longest(|wait| wait.waiter_ttl),
                longest(|wait| wait.handoff_ttl),
                values.number(channel),
                values.lookup("attempt", backlogs)
            );
            self.update_unless_locked((waiters, "attempt"), &set, &own(values), self.for_update())
        });
        let existing = self.statement(|values| {
            format!("SELECT attempt, seq FROM {waiters} WHERE {}", own(values))
        });
        let status = self.statement(|values| {
            let names = values.any("name", heartbeats.iter().map(|it| &it.name));
            format!("SELECT {} FROM {locks} l WHERE {names}", self.status())
        });
        self.autocommit([self.no_rows_awaited(), refresh, existing, status])
    }

    /// Returns these columns of the lock `l`: its name, the microseconds until it may become free, its
    /// exclusive holder's token, its first waiter, and its first live waiter.
    fn status(&self) -> String {
        let now = self.now;
        let waiters = self.by_index(&format!("{} w", self.waiters), "queue_order");
        let first = |condition: &str| {
            format!(
                "(SELECT attempt FROM {waiters} WHERE w.name = l.name{condition} {IN_ORDER} LIMIT 1)"
            )
        };
        // A semaphore has room when its first lease ends, and a read lock when its last does.
        let shared_until = format!(
            "SELECT CASE WHEN MAX(h.capacity) > 0 THEN MIN(h.held_until) ELSE MAX(h.held_until) END \
             FROM {} h WHERE h.name = l.name",
            self.holders
        );
        format!(
            "{}, COALESCE(l.held_until, ({shared_until})) - {now}, l.holder_token, {}, {}",
            self.hex_name(),
            first(""),
            first(&format!(" AND alive_until > {now}"))
        )
    }

    /// Reads for each of `locks` its name, the number of waiters that have left its queue, and its
    /// provisional exclusive holder with its token. Then reads the provisional holders of `shared` with their tokens.
    pub(crate) fn poll(&self, locks: &BTreeSet<Name>, shared: &BTreeSet<Name>) -> String {
        let values = self.literals();
        let mut text = format!(
            "SELECT {}, last_seq - waiter_rows, CASE WHEN provisional = 1 THEN holder END, holder_token \
             FROM {} WHERE {}",
            self.hex_name(),
            self.locks,
            values.any("name", locks)
        );
        if !shared.is_empty() {
            text += &format!(
                "; SELECT holder, holder_token FROM {} WHERE {} AND provisional = 1",
                self.holders,
                values.any("name", shared)
            );
        }
        text
    }
}
