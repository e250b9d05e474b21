//! Converts between a lock's row and the in-memory table on which the state machine runs.
//!
//! The state does not contain absolute times or the exclusive lease's fencing token. The state of an
//! uncontended acquire is therefore known before the database has chosen either.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::statements::{LockColumns, StoredRow, from_micros, to_micros};
use crate::store::LockMode;
use crate::store::client_record::ClientRecord;
use crate::store::memory::{Locks, MemoryLockTable};
use crate::store::queue::rules::{
    CapacityRecord, LeaseRecord, LockTable, TombstoneReason, Transaction, WaiterRecord,
};
use crate::sys::{AttemptId, BootTime, Timestamp};
use crate::{Error, Name, Result};

/// The JSON in the `state` column. Times are microseconds after the row's `time_base`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct State {
    leases: Vec<Lease>,
    waiters: Vec<Waiter>,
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
struct Waiter {
    attempt: Id,
    mode: String,
    priority: i32,
    seq: u64,
    until: i64,
    handoff_ttl: u64,
    token_count: u32,
    channel: u64,
    client: ClientRecord,
}

#[derive(Serialize, Deserialize)]
struct Capacity {
    permits: u32,
    previous: Vec<u32>,
    version: u64,
    until: i64,
}

/// One lock, loaded from its row.
pub(super) struct LockRow {
    pub(super) stored: StoredRow,
    pub(super) records: Locks,
    time_base: u64,
}

/// The locks of one transaction.
pub(super) struct LockRows(pub(super) BTreeMap<Name, LockRow>);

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
        let (name, state, time_base, holder_token) = (name.clone(), None, None, None);
        let stored = StoredRow { name, last_token: 0, state, time_base, holder_token };
        Self { stored, records: Locks::default(), time_base: 0 }
    }

    pub(super) fn load(stored: StoredRow, at: Timestamp) -> Result<Self> {
        let time_base = stored.time_base.filter(|_| stored.state.is_some()).unwrap_or(at.wall_us);
        let mut row = Self { stored, records: Locks::default(), time_base };
        row.decode(at.now).ok_or_else(|| row.stored.corrupt())?;
        Ok(row)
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
        for waiter in state.waiters {
            let (client_info, owner) = waiter.client.into_parts();
            let waiter = WaiterRecord {
                attempt_id: AttemptId::from_bytes(waiter.attempt.0),
                mode: LockMode::decode(&waiter.mode)?,
                priority: waiter.priority,
                seq: waiter.seq,
                alive_until: time(waiter.until),
                handoff_ttl: Duration::from_micros(waiter.handoff_ttl),
                token_count: waiter.token_count,
                channel: waiter.channel,
                owner,
                client_info,
            };
            table.set_waiter(&waiter).ok()?;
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

    /// Returns the columns to write, or `None` if nothing has changed.
    pub(super) fn changes(&mut self, now: BootTime) -> Result<Option<LockColumns>> {
        let name = &self.stored.name;
        let capacity = self.records.rows(name).capacity(now)?;
        let last_token = self.records.rows(name).last_token()?;
        let (leases, waiters) = self.records.live_records(name, BootTime::default());
        let tombstones: Vec<_> = self.records.tombstones().collect();
        let expiries = (leases.iter().map(|it| it.until))
            .chain(waiters.iter().map(|it| it.alive_until))
            .chain(tombstones.iter().map(|it| it.2))
            .chain(capacity.iter().map(|it| it.until));
        let expires_at = expiries.max();
        let exclusive = leases.first().filter(|lease| lease.mode == LockMode::Exclusive);
        let uncontended = waiters.is_empty() && tombstones.is_empty() && capacity.is_none();
        let handoffs = leases.iter().filter(|lease| lease.provisional);
        let handoffs: Vec<_> = handoffs
            .map(|it| super::notify::grant_message(it.attempt_id, it.fencing_token))
            .collect();
        let state = self.encode(&leases, &waiters, &tombstones, capacity);
        let columns = LockColumns {
            state: expires_at.and_then(|_| serde_json::to_string(&state).ok()),
            time_base: self.time_base,
            expires_at: to_micros(expires_at.unwrap_or(now)),
            last_token,
            holder_token: exclusive.map(|lease| lease.fencing_token),
            sole_holder: exclusive.filter(|_| uncontended).map(|lease| lease.attempt_id),
            handoffs: (!handoffs.is_empty()).then(|| handoffs.join("\n")),
            owned_waiters: waiters.iter().any(|waiter| waiter.owner.is_some()),
        };
        let unchanged = columns.state == self.stored.state && last_token == self.stored.last_token;
        Ok((!unchanged).then_some(columns))
    }

    fn encode(
        &self,
        leases: &[&LeaseRecord],
        waiters: &[&WaiterRecord],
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
        let waiter = |waiter: &&WaiterRecord| Waiter {
            attempt: Id(*waiter.attempt_id.as_bytes()),
            mode: waiter.mode.encode(),
            priority: waiter.priority,
            seq: waiter.seq,
            until: offset(waiter.alive_until),
            handoff_ttl: to_micros(BootTime::default() + waiter.handoff_ttl),
            token_count: waiter.token_count,
            channel: waiter.channel,
            client: ClientRecord::new(&waiter.client_info, waiter.owner),
        };
        State {
            leases: leases.iter().map(lease).collect(),
            waiters: waiters.iter().map(waiter).collect(),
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
