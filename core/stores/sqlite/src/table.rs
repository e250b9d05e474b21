//! Implements the state machine's storage traits with SQL statements in an open transaction.

use leasehold_engine::raw::queue::rules::{
    CapacityRecord, HolderTotals, LeaseRecord, LockTable, QueueHead, TombstoneReason, Transaction,
    WaiterRecord,
};
use leasehold_engine::raw::{AttemptId, BootTime, MAX_LISTED, QueueOptions, WaitEdge};
use leasehold_engine::{Error, LockMode, Name, Owner};
use rusqlite::{Connection, OptionalExtension, Row, params};

use super::columns::{
    capacity_key, client_info_to_json, from_sql_time, lease_from_row, mode_columns, nanos,
    owner_bytes, rank, to_sql_time, waiter_from_row,
};
use super::notify::Notifier;

/// An error from the state machine or from SQLite.
#[derive(Debug)]
pub(super) enum SqlError {
    Rules(Error),
    Sqlite(rusqlite::Error),
}

impl From<Error> for SqlError {
    fn from(error: Error) -> Self {
        Self::Rules(error)
    }
}

impl From<rusqlite::Error> for SqlError {
    fn from(error: rusqlite::Error) -> Self {
        Self::Sqlite(error)
    }
}

type Result<T> = std::result::Result<T, SqlError>;

/// Access to all locks of one database, within one transaction. Without a notifier, every hand-off
/// is provisional.
pub(super) struct SqliteTransaction<'c>(pub(super) &'c Connection, pub(super) Option<&'c Notifier>);

impl<'c> Transaction for SqliteTransaction<'c> {
    type Error = SqlError;
    type LockTable<'a>
        = SqliteLockTable<'a>
    where
        Self: 'a;

    fn rows<'a>(&'a mut self, name: &'a Name) -> SqliteLockTable<'a> {
        SqliteLockTable { connection: self.0, notifier: self.1, name }
    }
}

impl SqliteTransaction<'_> {
    /// Returns, in order, up to `limit` matching names that are held or waited for at `now`.
    pub(super) fn names(
        &self,
        prefix: &str,
        after: Option<&Name>,
        limit: u32,
        now: BootTime,
    ) -> Result<Vec<Name>> {
        let after = after.map_or(&b""[..], |name| name.as_str().as_bytes());
        let mut statement = self.0.prepare_cached(
            "SELECT name FROM lease
              WHERE name >= ?1 AND substr(name, 1, ?2) = ?1 AND name > ?3 AND until > ?4
             UNION
             SELECT name FROM waiter
              WHERE name >= ?1 AND substr(name, 1, ?2) = ?1 AND name > ?3 AND alive_until > ?4
             ORDER BY name LIMIT ?5",
        )?;
        let found = statement.query_map(
            params![prefix.as_bytes(), prefix.len() as i64, after, to_sql_time(now), limit],
            |row| row.get::<_, Vec<u8>>(0),
        )?;
        found.map(|name| Ok(Name::new(String::from_utf8_lossy(&name?))?)).collect()
    }

    /// Returns up to `limit` live waiters of `name` in queue order, and their total number.
    pub(super) fn queue(
        &self,
        name: &Name,
        limit: usize,
        now: BootTime,
    ) -> Result<(Vec<WaiterRecord>, u64)> {
        let bytes = name.as_str().as_bytes();
        let mut statement = self.0.prepare_cached(
            "SELECT attempt_id, kind, count, capacity, rank, seq, alive_until, handoff_ttl, channel, owner,
                    client_info, backlog, ttl, lock_delay
               FROM waiter WHERE name = ?1 AND alive_until > ?2
              ORDER BY is_reader, rank, seq LIMIT ?3",
        )?;
        let found =
            statement.query_map(params![bytes, to_sql_time(now), limit as i64], waiter_from_row)?;
        let waiters = found.collect::<rusqlite::Result<Vec<_>>>()?;
        let count: i64 = self
            .0
            .prepare_cached("SELECT ifnull(sum(1 + backlog), 0) FROM waiter WHERE name = ?1 AND alive_until > ?2")?
            .query_row(params![bytes, to_sql_time(now)], |row| row.get(0))?;
        Ok((waiters, count.unsigned_abs()))
    }

    /// Returns a wait-for edge for each live waiter of `owner`.
    pub(super) fn wait_edges(&self, owner: Owner, now: BootTime) -> Result<Vec<WaitEdge>> {
        let mut statement = self.0.prepare_cached(
            "SELECT attempt_id, kind, count, capacity, rank, seq, alive_until, handoff_ttl, channel, owner,
                    client_info, backlog, ttl, lock_delay, name
               FROM waiter WHERE owner = ?1 AND alive_until > ?2",
        )?;
        let found = statement
            .query_map(params![owner_bytes(Some(owner)), to_sql_time(now)], |row| {
                Ok((waiter_from_row(row)?, row.get::<_, Vec<u8>>(14)?))
            })?;
        let waiters = found.collect::<rusqlite::Result<Vec<_>>>()?;
        let edges = waiters.into_iter().map(|(waiter, name)| {
            let name = Name::new(String::from_utf8_lossy(&name))?;
            let (leases, _) = self.leases(&name, MAX_LISTED, now)?;
            Ok(WaitEdge::of(&name, &waiter, &leases, now))
        });
        edges.collect()
    }

    /// Returns up to `limit` live leases of `name`, and their total number.
    pub(super) fn leases(
        &self,
        name: &Name,
        limit: usize,
        now: BootTime,
    ) -> Result<(Vec<LeaseRecord>, u64)> {
        let bytes = name.as_str().as_bytes();
        let mut statement = self.0.prepare_cached(
            "SELECT attempt_id, kind, count, capacity, fencing_token, until, deadline, provisional, owner, client_info
               FROM lease WHERE name = ?1 AND until > ?2 ORDER BY attempt_id LIMIT ?3",
        )?;
        let found =
            statement.query_map(params![bytes, to_sql_time(now), limit as i64], lease_from_row)?;
        let leases = found.collect::<rusqlite::Result<Vec<_>>>()?;
        let count: i64 = self
            .0
            .prepare_cached("SELECT count(*) FROM lease WHERE name = ?1 AND until > ?2")?
            .query_row(params![bytes, to_sql_time(now)], |row| row.get(0))?;
        Ok((leases, count.unsigned_abs()))
    }
}

/// The [`LockTable`] of one lock.
pub(super) struct SqliteLockTable<'a> {
    connection: &'a Connection,
    notifier: Option<&'a Notifier>,
    name: &'a Name,
}

impl SqliteLockTable<'_> {
    fn key(&self) -> &[u8] {
        self.name.as_str().as_bytes()
    }
}

impl LockTable for SqliteLockTable<'_> {
    type Error = SqlError;

    fn name(&self) -> &Name {
        self.name
    }

    fn holder(&mut self) -> Result<Option<LeaseRecord>> {
        let mut statement = self.connection.prepare_cached(
            "SELECT attempt_id, kind, count, capacity, fencing_token, until, deadline, provisional, owner, client_info
               FROM lease WHERE name = ?1 ORDER BY attempt_id LIMIT 1",
        )?;
        Ok(statement.query_row([self.key()], lease_from_row).optional()?)
    }

    fn lease(&mut self, attempt_id: &AttemptId) -> Result<Option<LeaseRecord>> {
        let mut statement = self.connection.prepare_cached(
            "SELECT attempt_id, kind, count, capacity, fencing_token, until, deadline, provisional, owner, client_info
               FROM lease WHERE name = ?1 AND attempt_id = ?2",
        )?;
        Ok(statement
            .query_row(params![self.key(), attempt_id.as_bytes()], lease_from_row)
            .optional()?)
    }

    fn totals(&mut self) -> Result<HolderTotals> {
        let mut statement = self.connection.prepare_cached(
            "SELECT count(*), ifnull(sum(count), 0), ifnull(min(until), ?2), ifnull(max(until), 0)
               FROM lease WHERE name = ?1",
        )?;
        Ok(statement.query_row(params![self.key(), to_sql_time(BootTime::NEVER)], |row| {
            Ok(HolderTotals {
                leases: row.get::<_, i64>(0)?.unsigned_abs(),
                permits: row.get::<_, i64>(1)?.unsigned_abs(),
                first_end: from_sql_time(row.get(2)?),
                last_end: from_sql_time(row.get(3)?),
            })
        })?)
    }

    fn set_lease(&mut self, lease: &LeaseRecord) -> Result<()> {
        let (mode, count, capacity) = mode_columns(lease.mode);
        self.connection
            .prepare_cached(
                "REPLACE INTO lease (name, attempt_id, kind, count, capacity, fencing_token, until, deadline,
                                      provisional, owner, client_info)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11)",
            )?
            .execute(params![
                self.key(),
                lease.attempt_id.as_bytes(),
                mode,
                count,
                capacity,
                lease.fencing_token as i64,
                to_sql_time(lease.until),
                to_sql_time(lease.holder_deadline),
                lease.provisional,
                owner_bytes(lease.owner),
                client_info_to_json(&lease.client_info),
            ])?;
        Ok(())
    }

    fn remove_lease(&mut self, attempt_id: &AttemptId) -> Result<()> {
        self.connection
            .prepare_cached("DELETE FROM lease WHERE name = ?1 AND attempt_id = ?2")?
            .execute(params![self.key(), attempt_id.as_bytes()])?;
        Ok(())
    }

    fn take_expired(&mut self, now: BootTime) -> Result<Vec<(AttemptId, BootTime)>> {
        let mut statement = self.connection.prepare_cached(
            "DELETE FROM lease WHERE name = ?1 AND until <= ?2 RETURNING attempt_id, until",
        )?;
        let found = statement.query_map(params![self.key(), to_sql_time(now)], |row| {
            Ok((AttemptId::from_bytes(row.get(0)?), from_sql_time(row.get(1)?)))
        })?;
        Ok(found.collect::<rusqlite::Result<Vec<_>>>()?)
    }

    fn extend(
        &mut self,
        attempt_id: &AttemptId,
        until: BootTime,
        holder_deadline: BootTime,
        now: BootTime,
    ) -> Result<bool> {
        let changed = self
            .connection
            .prepare_cached(
                "UPDATE lease SET until = max(until, ?3), deadline = max(deadline, ?4), provisional = 0
                  WHERE name = ?1 AND attempt_id = ?2 AND until > ?5",
            )?
            .execute(params![
                self.key(),
                attempt_id.as_bytes(),
                to_sql_time(until),
                to_sql_time(holder_deadline),
                to_sql_time(now)
            ])?;
        Ok(changed > 0)
    }

    fn head(&mut self) -> Result<Option<QueueHead>> {
        let mut statement = self.connection.prepare_cached(
            "SELECT attempt_id, kind, count, capacity, rank, seq, alive_until, handoff_ttl, channel, owner,
                    client_info, backlog, ttl, lock_delay, EXISTS (SELECT 1 FROM waiter WHERE name = ?1 AND is_reader = 1)
               FROM waiter WHERE name = ?1 ORDER BY is_reader, rank, seq LIMIT 1",
        )?;
        let head =
            |row: &Row<'_>| Ok(QueueHead { waiter: waiter_from_row(row)?, readers: row.get(14)? });
        Ok(statement.query_row([self.key()], head).optional()?)
    }

    fn readers(&mut self) -> Result<Vec<WaiterRecord>> {
        let mut statement = self.connection.prepare_cached(
            "SELECT attempt_id, kind, count, capacity, rank, seq, alive_until, handoff_ttl, channel, owner,
                    client_info, backlog, ttl, lock_delay
               FROM waiter WHERE name = ?1 AND is_reader = 1 ORDER BY rank, seq",
        )?;
        let found = statement.query_map([self.key()], waiter_from_row)?;
        Ok(found.collect::<rusqlite::Result<Vec<_>>>()?)
    }

    fn waiter(&mut self, attempt_id: &AttemptId) -> Result<Option<WaiterRecord>> {
        let mut statement = self.connection.prepare_cached(
            "SELECT attempt_id, kind, count, capacity, rank, seq, alive_until, handoff_ttl, channel, owner,
                    client_info, backlog, ttl, lock_delay
               FROM waiter WHERE attempt_id = ?1 AND name = ?2",
        )?;
        Ok(statement
            .query_row(params![attempt_id.as_bytes(), self.key()], waiter_from_row)
            .optional()?)
    }

    fn set_waiter(&mut self, waiter: &WaiterRecord) -> Result<()> {
        let (mode, mut count, capacity) = mode_columns(waiter.mode);
        if waiter.mode == LockMode::Exclusive {
            count = waiter.token_count;
        }
        self.connection
            .prepare_cached(
                "REPLACE INTO waiter (name, is_reader, rank, seq, attempt_id, kind, count, capacity,
                                       alive_until, handoff_ttl, channel, owner, client_info, backlog,
                                       ttl, lock_delay)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14, ?15, ?16)",
            )?
            .execute(params![
                self.key(),
                waiter.mode == LockMode::Shared,
                rank(waiter.priority),
                waiter.seq as i64,
                waiter.attempt_id.as_bytes(),
                mode,
                count,
                capacity,
                to_sql_time(waiter.alive_until),
                nanos(waiter.handoff_ttl),
                waiter.channel as i64,
                owner_bytes(waiter.owner),
                client_info_to_json(&waiter.client_info),
                waiter.backlog,
                waiter.direct_handoff.map(|(ttl, _)| nanos(ttl)),
                waiter.direct_handoff.map(|(_, lock_delay)| nanos(lock_delay)),
            ])?;
        Ok(())
    }

    fn refresh_waiter(
        &mut self,
        attempt_id: &AttemptId,
        alive_until: BootTime,
        wait: &QueueOptions,
    ) -> Result<bool> {
        let changed = self
            .connection
            .prepare_cached(
                "UPDATE waiter SET alive_until = ?3, handoff_ttl = ?4, backlog = ?5
                  WHERE attempt_id = ?1 AND name = ?2",
            )?
            .execute(params![
                attempt_id.as_bytes(),
                self.key(),
                to_sql_time(alive_until),
                nanos(wait.handoff_ttl),
                wait.backlog
            ])?;
        Ok(changed > 0)
    }

    fn is_reachable(&mut self, channel: u64) -> bool {
        self.notifier.is_some_and(|notifier| notifier.is_reachable(channel))
    }

    fn remove_waiter(&mut self, attempt_id: &AttemptId) -> Result<bool> {
        let removed = self
            .connection
            .prepare_cached("DELETE FROM waiter WHERE attempt_id = ?1 AND name = ?2")?
            .execute(params![attempt_id.as_bytes(), self.key()])?;
        Ok(removed > 0)
    }

    /// `seq` increases by one per arrival, so its range is an upper bound on the queue's length.
    /// Rows are counted only if that bound reaches the limit, or if priorities differ.
    fn is_queue_full(&mut self, limit: u64, now: BootTime) -> Result<bool> {
        let first_row = |filter: &str, order: &str| -> Result<Option<(bool, i64, i64)>> {
            let sql = format!(
                "SELECT is_reader, rank, seq FROM waiter WHERE name = ?1{filter} ORDER BY {order} LIMIT 1"
            );
            let mut statement = self.connection.prepare_cached(&sql)?;
            let columns = |row: &Row<'_>| Ok((row.get(0)?, row.get(1)?, row.get(2)?));
            Ok(statement.query_row([self.key()], columns).optional()?)
        };
        let ascending = "is_reader, rank, seq";
        let descending = "is_reader DESC, rank DESC, seq DESC";
        let (Some(first), Some(last)) = (first_row("", ascending)?, first_row("", descending)?)
        else {
            return Ok(limit == 0);
        };
        let span = |first: (bool, i64, i64), last: (bool, i64, i64)| {
            (first.1 == last.1).then(|| (last.2 - first.2 + 1).unsigned_abs())
        };
        let bound = if first.0 == last.0 {
            span(first, last)
        } else {
            let writers =
                first_row(" AND is_reader = 0", descending)?.and_then(|last| span(first, last));
            let readers =
                first_row(" AND is_reader = 1", ascending)?.and_then(|first| span(first, last));
            writers.zip(readers).map(|(writers, readers)| writers + readers)
        };
        if bound.is_some_and(|bound| bound < limit) {
            return Ok(false);
        }
        let live: i64 = self
            .connection
            .prepare_cached(
                "SELECT count(*) FROM
                   (SELECT 1 FROM waiter WHERE name = ?1 AND alive_until > ?2 LIMIT ?3)",
            )?
            .query_row(params![self.key(), to_sql_time(now), limit as i64], |row| row.get(0))?;
        Ok(live.unsigned_abs() >= limit)
    }

    fn next_seq(&mut self, mode: LockMode, priority: i32) -> Result<u64> {
        let mut statement = self.connection.prepare_cached(
            "SELECT seq FROM waiter WHERE name = ?1 AND is_reader = ?2 AND rank = ?3
              ORDER BY seq DESC LIMIT 1",
        )?;
        let last: Option<i64> = statement
            .query_row(params![self.key(), mode == LockMode::Shared, rank(priority)], |row| {
                row.get(0)
            })
            .optional()?;
        Ok(last.unwrap_or_default().unsigned_abs() + 1)
    }

    fn capacity(&mut self, now: BootTime) -> Result<Option<CapacityRecord>> {
        let mut statement = self
            .connection
            .prepare_cached("SELECT value, version, until FROM kv WHERE name = ?1")?;
        let key = capacity_key(self.name);
        let found = statement.query_row([&key], |row| {
            let numbers = row.get::<_, String>(0)?;
            let mut numbers = numbers.split(' ').map(|number| number.parse().unwrap_or_default());
            Ok(CapacityRecord {
                permits: numbers.next().unwrap_or_default(),
                previous: numbers.collect(),
                version: row.get::<_, i64>(1)?.unsigned_abs(),
                until: from_sql_time(row.get(2)?),
            })
        });
        let found = found.optional()?;
        if found.as_ref().is_some_and(|record| record.until <= now) {
            // Delete it now, because a reboot would give it a new expiry.
            self.connection.prepare_cached("DELETE FROM kv WHERE name = ?1")?.execute([&key])?;
            return Ok(None);
        }
        Ok(found)
    }

    fn set_capacity(&mut self, capacity: &CapacityRecord, now: BootTime) -> Result<()> {
        self.connection
            .prepare_cached("DELETE FROM kv WHERE until <= ?1")?
            .execute([to_sql_time(now)])?;
        let numbers = std::iter::once(&capacity.permits).chain(&capacity.previous);
        let numbers: Vec<String> = numbers.map(u32::to_string).collect();
        let version = capacity.version as i64;
        let until = to_sql_time(capacity.until);
        self.connection
            .prepare_cached("INSERT OR REPLACE INTO kv VALUES (?1, ?2, ?3, ?4)")?
            .execute(params![capacity_key(self.name), version, until, numbers.join(" ")])?;
        Ok(())
    }

    fn update_capacity(&mut self, from: u32, to: u32) -> Result<()> {
        let change = params![self.key(), from, to];
        for statement in [
            "UPDATE lease SET capacity = ?3 WHERE name = ?1 AND kind = 2 AND capacity = ?2",
            "DELETE FROM waiter WHERE name = ?1 AND kind = 2 AND capacity = ?2 AND count > ?3",
            "UPDATE waiter SET capacity = ?3 WHERE name = ?1 AND kind = 2 AND capacity = ?2",
        ] {
            self.connection.prepare_cached(statement)?.execute(change)?;
        }
        Ok(())
    }

    fn tombstone(
        &mut self,
        attempt_id: &AttemptId,
        now: BootTime,
    ) -> Result<Option<TombstoneReason>> {
        let mut statement = self
            .connection
            .prepare_cached("SELECT kind FROM tombstone WHERE attempt_id = ?1 AND until > ?2")?;
        let reason: Option<i64> = statement
            .query_row(params![attempt_id.as_bytes(), to_sql_time(now)], |row| row.get(0))
            .optional()?;
        Ok(reason.map(|reason| match reason {
            1 => TombstoneReason::Revoked,
            2 => TombstoneReason::Expired,
            _ => TombstoneReason::Cancelled,
        }))
    }

    fn put_tombstone(
        &mut self,
        attempt_id: &AttemptId,
        tombstone: TombstoneReason,
        now: BootTime,
        until: BootTime,
    ) -> Result<()> {
        self.connection
            .prepare_cached("DELETE FROM tombstone WHERE until <= ?1")?
            .execute([to_sql_time(now)])?;
        let reason = match tombstone {
            TombstoneReason::Cancelled => 0,
            TombstoneReason::Revoked => 1,
            TombstoneReason::Expired => 2,
        };
        self.connection
            .prepare_cached(
                "INSERT INTO tombstone (attempt_id, kind, until) VALUES (?1, ?2, ?3)
                 ON CONFLICT (attempt_id) DO UPDATE SET until = max(until, excluded.until)",
            )?
            .execute(params![attempt_id.as_bytes(), reason, to_sql_time(until)])?;
        Ok(())
    }

    fn last_token(&mut self) -> Result<u64> {
        let fencing_token: i64 = self
            .connection
            .prepare_cached("SELECT fencing_token FROM lease WHERE name = x''")?
            .query_row([], |row| row.get(0))?;
        Ok(fencing_token.unsigned_abs())
    }

    fn set_last_token(&mut self, fencing_token: u64) -> Result<()> {
        self.connection
            .prepare_cached("UPDATE lease SET fencing_token = ?1 WHERE name = x''")?
            .execute([fencing_token as i64])?;
        Ok(())
    }
}
