//! Converts between a lock's rows and the in-memory table on which the state machine runs.

use std::collections::{BTreeMap, HashMap, HashSet};

use leasehold_engine::raw::memory::{Locks, MemoryLockTable};
use leasehold_engine::raw::queue::rules::{
    CapacityRecord, LeaseRecord, LockTable, TombstoneReason, Transaction, WaiterRecord,
};
use leasehold_engine::raw::{AttemptId, BootTime, Timestamp};
use leasehold_engine::{Error, LockInfo, LockMode, Name, Result};
use serde::{Deserialize, Serialize};

use super::channel::Channel;
use super::columns::{
    corrupt_row, from_micros, number, parse_name, take_clock, to_micros, unexpected_row,
};
use super::driver::Row;
use super::script::{Statement, Value};
use super::statements::Statements;
use super::{holder_row, waiter_row};

/// The `state` column is a sequence of these as JSON, so that a shortcut can append one.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Record {
    Tombstone(Id, TombstoneReason, u64),
    Resize(Capacity),
}

#[derive(Serialize, Deserialize)]
struct Id(#[serde(with = "hex")] [u8; 16]);

#[derive(Serialize, Deserialize)]
struct Capacity {
    permits: u32,
    previous: Vec<u32>,
    version: u64,
    until: u64,
}

/// The columns of a lock's own row.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct LockColumns {
    pub(super) last_token: u64,
    pub(super) state: Option<String>,
    pub(super) holder_rows: u64,
    pub(super) waiter_rows: u64,
    pub(super) last_seq: u64,
    pub(super) exclusive: Option<LeaseRecord>,
}

/// One lock, loaded from its row and those of its holders and of some of its waiters.
pub(super) struct LockRow {
    name: Name,
    pub(super) stored: LockColumns,
    pub(super) records: Locks,
    /// The readers or permit holders as they were read.
    loaded_holders: Vec<LeaseRecord>,
    /// The waiters as they were read, in queue order.
    loaded_waiters: Vec<WaiterRecord>,
    /// The number of live waiters with their backlogs, if it was read.
    waiter_count: u64,
}

/// The locks of one transaction.
#[derive(Default)]
pub(super) struct LockRows(pub(super) BTreeMap<Name, LockRow>);

impl LockRows {
    /// Parses rows of locks, then any rows of their holders, their waiters and their counts, and last the
    /// clock. Only the waiters of `own` can be granted directly.
    pub(super) fn parse(mut rows: Vec<Row>, own: Channel) -> Result<(Self, Timestamp)> {
        let at = take_clock(&mut rows)?;
        let mut locks = BTreeMap::new();
        for row in &rows {
            let [Some(kind), Some(name), columns @ ..] = &row[..] else {
                return Err(unexpected_row());
            };
            let name = parse_name(name).ok_or_else(unexpected_row)?;
            let corrupt = || corrupt_row(&name);
            if kind == "lock" {
                let stored = LockColumns::parse(columns).ok_or_else(corrupt)?;
                locks.insert(name.clone(), LockRow::load(&name, stored, at.now)?);
            } else if let Some(lock) = locks.get_mut(&name) {
                lock.add(kind, columns, own, at.now).ok_or_else(corrupt)?;
            }
        }
        for lock in locks.values_mut() {
            lock.loaded_waiters = lock.waiters().into_iter().cloned().collect();
        }
        Ok((Self(locks), at))
    }
}

impl Transaction for LockRows {
    type Error = Error;
    type LockTable<'a> = MemoryLockTable<'a>;

    fn rows<'a>(&'a mut self, name: &'a Name) -> MemoryLockTable<'a> {
        self.0
            .get_mut(name)
            .expect("the transaction has loaded each of its locks")
            .records
            .rows(name)
    }
}

impl LockColumns {
    fn parse(columns: &[Option<String>]) -> Option<Self> {
        let [last_token, state, holder_rows, waiter_rows, last_seq, lease @ ..] = columns else {
            return None;
        };
        let exclusive = match lease.first()? {
            Some(_) => Some(holder_row::parse(LockMode::Exclusive, lease)?),
            None => None,
        };
        Some(Self {
            last_token: number(last_token)?,
            state: state.clone(),
            holder_rows: number(holder_rows)?,
            waiter_rows: number(waiter_rows)?,
            last_seq: number(last_seq)?,
            exclusive,
        })
    }
}

impl LockRow {
    pub(super) fn load(name: &Name, stored: LockColumns, now: BootTime) -> Result<Self> {
        let mut records = Locks::default();
        records.last_seq = stored.last_seq;
        let mut table = records.rows(name);
        table.set_last_token(stored.last_token)?;
        stored.exclusive.iter().try_for_each(|lease| table.set_lease(lease))?;
        let state = serde_json::Deserializer::from_str(stored.state.as_deref().unwrap_or_default());
        for record in state.into_iter() {
            match record.map_err(|_| corrupt_row(name))? {
                Record::Tombstone(_, _, until) if from_micros(until) <= now => {}
                Record::Tombstone(Id(id), reason, until) => {
                    table.put_tombstone(
                        &AttemptId::from_bytes(id),
                        reason,
                        now,
                        from_micros(until),
                    )?;
                }
                Record::Resize(Capacity { permits, previous, version, until }) => {
                    let until = from_micros(until);
                    table
                        .set_capacity(&CapacityRecord { permits, previous, version, until }, now)?;
                }
            }
        }
        Ok(Self {
            name: name.clone(),
            stored,
            records,
            loaded_holders: Vec::new(),
            loaded_waiters: Vec::new(),
            waiter_count: 0,
        })
    }

    /// Adds a row of another table. A count follows the waiters that were read.
    fn add(
        &mut self,
        kind: &str,
        columns: &[Option<String>],
        own: Channel,
        now: BootTime,
    ) -> Option<()> {
        match (kind, columns) {
            ("holder", [permits, capacity, lease @ ..]) => {
                let mode = holder_row::parse_mode(permits, capacity, LockMode::Shared)?;
                let lease = holder_row::parse(mode, lease)?;
                self.records.rows(&self.name).set_lease(&lease).ok()?;
                self.loaded_holders.push(lease);
            }
            ("waiter", _) => {
                let mut waiter = waiter_row::parse(columns)?;
                waiter.direct_handoff.take_if(|_| !own.is_at(waiter.channel));
                self.records.rows(&self.name).set_waiter(&waiter).ok()?;
            }
            ("count", [live, backlog]) => {
                let loaded = self.records.live_records(&self.name, now).1.len() as u64;
                self.records.unloaded_waiters = number(live)?.saturating_sub(loaded);
                self.waiter_count = number(live)? + number(backlog)?;
            }
            _ => return None,
        }
        Some(())
    }

    pub(super) fn snapshot(&self, now: BootTime) -> LockInfo {
        let mut info = self.records.snapshot(&self.name, now);
        info.waiter_count = self.waiter_count.max(info.waiter_count);
        info
    }

    fn leases(&self) -> Vec<&LeaseRecord> {
        self.records.live_records(&self.name, BootTime::default()).0
    }

    fn waiters(&self) -> Vec<&WaiterRecord> {
        self.records.live_records(&self.name, BootTime::default()).1
    }

    /// Returns the first `limit` readers and the first `limit` other waiters that were read, if there
    /// may be more of their kind.
    fn partial_heads(&self, limit: usize) -> Vec<Vec<&WaiterRecord>> {
        let (readers, others): (Vec<_>, Vec<_>) =
            self.loaded_waiters.iter().partition(|it| it.mode == LockMode::Shared);
        [readers, others].iter().filter_map(|class| Some(class.get(..limit)?.to_vec())).collect()
    }

    /// Returns whether an operation may have gone past the part of the queue that was read, which is
    /// the first `limit` readers and the first `limit` other waiters.
    pub(super) fn needs_more_waiters(&self, limit: usize) -> bool {
        if limit == 0 {
            return self.stored.waiter_rows > 0;
        }
        let remaining: HashSet<_> = self.waiters().iter().map(|it| it.attempt_id).collect();
        let is_used_up =
            |head: &Vec<&WaiterRecord>| !head.iter().any(|it| remaining.contains(&it.attempt_id));
        self.partial_heads(limit).iter().any(is_used_up)
    }

    /// Returns the statements that write the changes. `limit` is as in
    /// [`needs_more_waiters`](Self::needs_more_waiters).
    pub(super) fn writes(
        &mut self,
        sql: &Statements,
        now: BootTime,
        limit: usize,
    ) -> Result<Vec<Statement>> {
        let mut writes = self.write_own_row(sql, now, limit)?;
        let name = &self.name;
        let mut holders = self.leases();
        holders.retain(|lease| lease.mode != LockMode::Exclusive);
        let (removed, added) = difference(&self.loaded_holders, holders, |it| it.attempt_id);
        writes.extend((!removed.is_empty()).then(|| sql.delete_holders(name, &removed)));
        writes.extend((!added.is_empty()).then(|| sql.insert_holders(name, &added)));
        let (removed, added) = difference(&self.loaded_waiters, self.waiters(), |it| it.attempt_id);
        writes.extend((!removed.is_empty()).then(|| sql.delete_waiters(name, &removed)));
        writes.extend((!added.is_empty()).then(|| sql.insert_waiters(name, &added)));
        Ok(writes)
    }

    fn write_own_row(
        &mut self,
        sql: &Statements,
        now: BootTime,
        limit: usize,
    ) -> Result<Vec<Statement>> {
        let row = self.columns(now, limit)?;
        if row == self.stored {
            return Ok(Vec::new());
        }
        let capacity = self.records.rows(&self.name).capacity(now)?;
        let tombstones = self.records.tombstones().map(|(_, _, until)| until);
        let expires_at = tombstones.chain(capacity.iter().map(|it| it.until)).fold(now, Ord::max);
        let mut columns = vec![
            ("last_token", Value::number(row.last_token)),
            ("expires_at", Value::number(to_micros(expires_at))),
            ("state", Value::Text(row.state)),
            ("resized_to", Value::Number(capacity.map(|it| it.permits.into()))),
            ("holder_rows", Value::number(row.holder_rows)),
            ("waiter_rows", Value::number(row.waiter_rows)),
            ("last_seq", Value::number(row.last_seq)),
        ];
        columns.extend(
            holder_row::COLUMNS.into_iter().zip(holder_row::values(row.exclusive.as_ref())),
        );
        let token = |lease: &Option<LeaseRecord>| lease.as_ref().map(|it| it.fencing_token);
        let ends_lease =
            token(&self.stored.exclusive).is_some_and(|it| Some(it) != token(&row.exclusive));
        let check = ends_lease.then(|| sql.awaiting_holder(&self.name));
        Ok(check.into_iter().chain([sql.write_lock(&self.name, columns)]).collect())
    }

    /// Returns the current columns of the lock's own row.
    pub(super) fn columns(&mut self, now: BootTime, limit: usize) -> Result<LockColumns> {
        let last_token = self.records.rows(&self.name).last_token()?;
        let capacity = self.records.rows(&self.name).capacity(now)?;
        let tombstone = |(id, reason, until): (AttemptId, _, _)| {
            Record::Tombstone(Id(*id.as_bytes()), reason, to_micros(until))
        };
        let resize = capacity.map(|CapacityRecord { permits, previous, version, until }| {
            Record::Resize(Capacity { permits, previous, version, until: to_micros(until) })
        });
        let records = self.records.tombstones().map(tombstone).chain(resize);
        let state: String = records.filter_map(|it| serde_json::to_string(&it).ok()).collect();
        // Reading the whole queue corrects a count that a sweep has left too high.
        let unread_waiters = if self.partial_heads(limit).is_empty() {
            0
        } else {
            self.stored.waiter_rows.saturating_sub(self.loaded_waiters.len() as u64)
        };
        let (exclusive, shared): (Vec<_>, Vec<_>) =
            self.leases().into_iter().partition(|lease| lease.mode == LockMode::Exclusive);
        Ok(LockColumns {
            last_token,
            state: Some(state).filter(|state| !state.is_empty()),
            holder_rows: shared.len() as u64,
            waiter_rows: unread_waiters + self.waiters().len() as u64,
            last_seq: self.records.last_seq,
            exclusive: exclusive.first().map(|lease| (*lease).clone()),
        })
    }
}

/// Returns the attempts whose rows must be deleted, and the records that must be inserted. A record that
/// has changed is in both.
fn difference<'a, T: PartialEq>(
    before: &[T],
    after: Vec<&'a T>,
    id: impl Fn(&T) -> AttemptId,
) -> (Vec<AttemptId>, Vec<&'a T>) {
    let mut removed: HashMap<_, _> = before.iter().map(|record| (id(record), record)).collect();
    let mut added = Vec::new();
    for record in after {
        if removed.get(&id(record)) == Some(&record) {
            removed.remove(&id(record));
        } else {
            added.push(record);
        }
    }
    (removed.into_keys().collect(), added)
}
