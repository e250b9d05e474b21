//! Converts between a lock's rows and the in-memory table on which the state machine runs.
//!
//! The state does not contain absolute times or the exclusive lease's fencing token. The state of an
//! uncontended acquire is therefore known before the database has chosen either.

use std::collections::{BTreeMap, HashMap, HashSet};

use leasehold_engine::raw::memory::{Locks, MemoryLockTable};
use leasehold_engine::raw::queue::rules::{
    CapacityRecord, LeaseRecord, LockTable, TombstoneReason, Transaction, WaiterRecord,
};
use leasehold_engine::raw::{AttemptId, BootTime, ClientRecord, Timestamp};
use leasehold_engine::{Error, LockInfo, LockMode, Name, Result};
use serde::{Deserialize, Serialize};

use super::driver::Row;
use super::notify::messages_for_pollers;
use super::statements::{
    LockColumns, Statements, StoredRow, from_micros, number, parse_name, to_micros, unexpected_row,
};
use super::waiter_row;

/// The JSON in the `state` column. Times are microseconds after the row's `time_base`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct State {
    leases: Vec<Lease>,
    tombstones: Vec<(Id, TombstoneReason, i64)>,
    capacity: Option<Capacity>,
}

#[derive(Serialize, Deserialize)]
struct Id(#[serde(with = "hex")] [u8; 16]);

#[derive(Serialize, Deserialize)]
struct Lease {
    attempt: Id,
    mode: String,
    /// `None` for an exclusive lease, whose token is the row's `holder_token`.
    token: Option<u64>,
    until: i64,
    deadline: i64,
    provisional: bool,
    client: ClientRecord,
}

#[derive(Serialize, Deserialize)]
struct Capacity {
    permits: u32,
    previous: Vec<u32>,
    version: u64,
    until: i64,
}

/// One lock, loaded from its row and those of some of its waiters.
pub(super) struct LockRow {
    pub(super) stored: StoredRow,
    pub(super) records: Locks,
    time_base: u64,
    /// The waiters as they were read, in queue order.
    loaded: Vec<WaiterRecord>,
    /// The number of live waiters with their backlogs, if it was read.
    waiter_count: u64,
}

/// The locks of one transaction.
#[derive(Default)]
pub(super) struct LockRows(pub(super) BTreeMap<Name, LockRow>);

impl LockRows {
    /// Parses rows of locks, then any rows of their waiters and of counts, and last the clock.
    pub(super) fn parse(rows: Vec<Row>) -> Result<(Self, Timestamp)> {
        let (waiters, rows): (Vec<_>, Vec<_>) =
            rows.into_iter().partition(|row| row.len() == waiter_row::WIDTH);
        let (counts, rows): (Vec<_>, Vec<_>) = rows.into_iter().partition(|row| row.len() == 3);
        let (rows, at) = StoredRow::parse_all(rows)?;
        let rows = rows.into_iter().map(|row| Ok((row.name.clone(), LockRow::load(row, at)?)));
        let mut locks: BTreeMap<_, _> = rows.collect::<Result<_>>()?;
        for row in waiters {
            let (name, waiter) = waiter_row::parse(row).ok_or_else(unexpected_row)?;
            locks
                .get_mut(&name)
                .map(|lock| lock.records.rows(&name).set_waiter(&waiter))
                .transpose()?;
        }
        for (name, lock) in &mut locks {
            lock.loaded = lock
                .records
                .live_records(name, BootTime::default())
                .1
                .into_iter()
                .cloned()
                .collect();
        }
        for row in counts {
            let count =
                || Some((parse_name(row[0].as_ref()?)?, number(&row[1])?, number(&row[2])?));
            let (name, live, backlog) = count().ok_or_else(unexpected_row)?;
            let Some(lock) = locks.get_mut(&name) else { continue };
            let loaded = lock.records.live_records(&name, at.now).1.len() as u64;
            lock.records.unloaded_waiters = live.saturating_sub(loaded);
            lock.waiter_count = live + backlog;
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

impl LockRow {
    /// Returns a lock that has never been used, at time 0.
    pub(super) fn unused(name: &Name) -> Self {
        let name = name.clone();
        let state = None;
        let time_base = None;
        let holder_token = None;
        let stored = StoredRow {
            name,
            last_token: 0,
            state,
            time_base,
            holder_token,
            has_waiters: false,
            last_seq: 0,
        };
        Self::empty(stored, 0)
    }

    fn empty(stored: StoredRow, time_base: u64) -> Self {
        let mut records = Locks::default();
        records.last_seq = stored.last_seq;
        Self { stored, records, time_base, loaded: Vec::new(), waiter_count: 0 }
    }

    pub(super) fn load(stored: StoredRow, at: Timestamp) -> Result<Self> {
        let time_base = stored.time_base.filter(|_| stored.state.is_some()).unwrap_or(at.wall_us);
        let mut row = Self::empty(stored, time_base);
        row.decode(at.now).ok_or_else(|| row.stored.corrupt())?;
        Ok(row)
    }

    pub(super) fn snapshot(&self, now: BootTime) -> LockInfo {
        let mut info = self.records.snapshot(&self.stored.name, now);
        info.waiter_count = self.waiter_count.max(info.waiter_count);
        info
    }

    fn waiters(&self) -> Vec<&WaiterRecord> {
        self.records.live_records(&self.stored.name, BootTime::default()).1
    }

    /// Returns whether an operation may have gone past the part of the queue that was read, which is
    /// the first `limit` readers and the first `limit` other waiters.
    pub(super) fn needs_more_waiters(&self, limit: usize) -> bool {
        if limit == 0 {
            return self.stored.has_waiters;
        }
        let remaining: HashSet<_> = self.waiters().iter().map(|it| it.attempt_id).collect();
        let (readers, others): (Vec<_>, Vec<_>) =
            self.loaded.iter().partition(|it| it.mode == LockMode::Shared);
        [readers, others]
            .iter()
            .filter_map(|class| class.get(..limit))
            .any(|head| !head.iter().any(|waiter| remaining.contains(&waiter.attempt_id)))
    }

    /// Returns the statements that write the changes.
    pub(super) fn writes(
        &mut self,
        sql: &Statements,
        now: BootTime,
        queue_was_read: bool,
    ) -> Result<Vec<String>> {
        let columns = self.changes(now, queue_was_read)?;
        let name = &self.stored.name;
        let waiters = self.waiters();
        let before: HashMap<_, _> = self.loaded.iter().map(|it| (it.attempt_id, it)).collect();
        let (kept, added): (Vec<_>, Vec<_>) =
            waiters.into_iter().partition(|it| before.get(&it.attempt_id) == Some(it));
        let kept: HashSet<_> = kept.iter().map(|it| it.attempt_id).collect();
        let removed: Vec<_> =
            self.loaded.iter().map(|it| it.attempt_id).filter(|id| !kept.contains(id)).collect();
        // The lock's row comes first. If a holder's check blocks it, no heartbeat has to wait too.
        let mut writes = Vec::from_iter(columns.map(|columns| sql.write_lock(name, &columns)));
        writes.extend((!removed.is_empty()).then(|| sql.delete_waiters(name, removed)));
        writes.extend((!added.is_empty()).then(|| sql.insert_waiters(name, &added)));
        Ok(writes)
    }

    fn decode(&mut self, now: BootTime) -> Option<()> {
        let state: State =
            serde_json::from_str(self.stored.state.as_deref().unwrap_or("{}")).ok()?;
        let time = |offset| from_micros(self.time_base.saturating_add_signed(offset));
        let mut table = self.records.rows(&self.stored.name);
        table.set_last_token(self.stored.last_token).ok()?;
        for lease in state.leases {
            let (client_info, owner) = lease.client.into_parts();
            let lease = LeaseRecord {
                attempt_id: AttemptId::from_bytes(lease.attempt.0),
                mode: LockMode::decode(&lease.mode)?,
                fencing_token: lease.token.or(self.stored.holder_token)?,
                until: time(lease.until),
                holder_deadline: time(lease.deadline),
                provisional: lease.provisional,
                owner,
                client_info,
            };
            table.set_lease(&lease).ok()?;
        }
        for (id, reason, until) in state.tombstones.into_iter().filter(|it| time(it.2) > now) {
            table.put_tombstone(&AttemptId::from_bytes(id.0), reason, now, time(until)).ok()?;
        }
        if let Some(Capacity { permits, previous, version, until }) = state.capacity {
            let record = CapacityRecord { permits, previous, version, until: time(until) };
            table.set_capacity(&record, now).ok()?;
        }
        Some(())
    }

    /// Returns the columns of the lock's own row, or `None` if nothing has changed.
    pub(super) fn changes(
        &mut self,
        now: BootTime,
        queue_was_read: bool,
    ) -> Result<Option<LockColumns>> {
        let name = &self.stored.name;
        let capacity = self.records.rows(name).capacity(now)?;
        let last_token = self.records.rows(name).last_token()?;
        let totals = self.records.rows(name).totals()?;
        let (leases, waiters) = self.records.live_records(name, BootTime::default());
        // An operation can add a waiter without reading the queue.
        let has_waiters = !waiters.is_empty() || (!queue_was_read && self.stored.has_waiters);
        let tombstones: Vec<_> = self.records.tombstones().collect();
        let expiries = (leases.iter().map(|it| it.until))
            .chain(tombstones.iter().map(|it| it.2))
            .chain(capacity.iter().map(|it| it.until));
        let expires_at = expiries.max();
        let exclusive = leases.first().filter(|lease| lease.mode == LockMode::Exclusive);
        let uncontended = !has_waiters && tombstones.is_empty() && capacity.is_none();
        let held = leases.first().map(|lease| match lease.mode.capacity() {
            Some(capacity) => (capacity, to_micros(totals.first_end)),
            None => (0, to_micros(totals.last_end)),
        });
        let state = self.encode(&leases, &tombstones, capacity);
        let columns = LockColumns {
            state: expires_at.and_then(|_| serde_json::to_string(&state).ok()),
            time_base: self.time_base,
            expires_at: to_micros(expires_at.unwrap_or(now)),
            last_token,
            holder_token: exclusive.map(|lease| lease.fencing_token),
            sole_holder: exclusive.filter(|_| uncontended).map(|lease| lease.attempt_id),
            handoffs: messages_for_pollers(&leases, &waiters),
            held,
            has_waiters,
            last_seq: self.records.last_seq,
        };
        let StoredRow { state, last_token, has_waiters, last_seq, .. } = &self.stored;
        let before = (state, *last_token, *has_waiters, *last_seq);
        let after = (&columns.state, columns.last_token, columns.has_waiters, columns.last_seq);
        Ok((before != after).then_some(columns))
    }

    fn encode(
        &self,
        leases: &[&LeaseRecord],
        tombstones: &[(AttemptId, TombstoneReason, BootTime)],
        capacity: Option<CapacityRecord>,
    ) -> State {
        let offset = |time| to_micros(time).wrapping_sub(self.time_base).cast_signed();
        let lease = |lease: &&LeaseRecord| Lease {
            attempt: Id(*lease.attempt_id.as_bytes()),
            mode: lease.mode.encode(),
            token: (lease.mode != LockMode::Exclusive).then_some(lease.fencing_token),
            until: offset(lease.until),
            deadline: offset(lease.holder_deadline),
            provisional: lease.provisional,
            client: ClientRecord::new(&lease.client_info, lease.owner),
        };
        State {
            leases: leases.iter().map(lease).collect(),
            tombstones: tombstones
                .iter()
                .map(|&(id, reason, until)| (Id(*id.as_bytes()), reason, offset(until)))
                .collect(),
            capacity: capacity.map(|CapacityRecord { permits, previous, version, until }| {
                Capacity { permits, previous, version, until: offset(until) }
            }),
        }
    }
}
