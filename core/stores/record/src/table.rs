//! Converts between a lock's record and the in-memory table on which the engine's rules run.

use leasehold_engine::raw::memory::Locks;
use leasehold_engine::raw::queue::rules::{
    CapacityRecord, LeaseRecord, LockTable, TombstoneReason, Transaction,
};
use leasehold_engine::raw::{AttemptId, BootTime, ClientRecord};
use leasehold_engine::{LockMode, Name, Result};

use crate::clock::{from_micros, to_micros};
use crate::record::{Capacity, Lease, Record, Revocation};

/// The most revocations that a record keeps. An older one's holder is told that its lease has expired.
const MAX_REVOCATIONS: usize = 64;

pub(crate) fn load(record: &Record, name: &Name, now: BootTime) -> Result<Locks> {
    let attempt = |hex: &str| AttemptId::from_hex(hex).ok_or_else(|| record.damaged());
    let mut locks = Locks::default();
    let mut table = locks.rows(name);
    table.set_last_token(record.last_token)?;
    for lease in &record.leases {
        let (client_info, owner) = lease.client.clone().into_parts();
        table.set_lease(&LeaseRecord {
            attempt_id: attempt(&lease.attempt)?,
            mode: LockMode::decode(&lease.mode).ok_or_else(|| record.damaged())?,
            fencing_token: lease.token,
            until: from_micros(lease.until),
            holder_deadline: from_micros(lease.deadline),
            provisional: false,
            owner,
            client_info,
        })?;
    }
    for Revocation { attempt: hex, until } in &record.revoked {
        table.put_tombstone(&attempt(hex)?, TombstoneReason::Revoked, now, from_micros(*until))?;
    }
    if let Some(Capacity { permits, previous, version, until }) = record.capacity.clone() {
        let until = from_micros(until);
        table.set_capacity(&CapacityRecord { permits, previous, version, until }, now)?;
    }
    Ok(locks)
}

/// Writes what has not expired by `now` to `record`.
///
/// The other tombstones are left out. They would reject a delayed request, which here fails its condition.
pub(crate) fn save(
    locks: &mut Locks,
    record: &mut Record,
    name: &Name,
    now: BootTime,
) -> Result<()> {
    let renewal_of = |attempt: String| {
        let previous = record.leases.iter().find(|lease| lease.attempt == attempt);
        previous.map(|lease| lease.renewal).unwrap_or_default()
    };
    let stored = |lease: &LeaseRecord| Lease {
        attempt: lease.attempt_id.to_hex(),
        mode: lease.mode.encode(),
        token: lease.fencing_token,
        until: to_micros(lease.until),
        deadline: to_micros(lease.holder_deadline),
        renewal: renewal_of(lease.attempt_id.to_hex()),
        client: ClientRecord::new(&lease.client_info, lease.owner),
    };
    record.leases = locks.live_records(name, now).0.into_iter().map(stored).collect();
    record.revoked = locks
        .tombstones()
        .filter(|(_, reason, until)| *reason == TombstoneReason::Revoked && *until > now)
        .map(|(attempt, _, until)| Revocation {
            attempt: attempt.to_hex(),
            until: to_micros(until),
        })
        .collect();
    record.revoked.drain(..record.revoked.len().saturating_sub(MAX_REVOCATIONS));
    let mut table = locks.rows(name);
    record.last_token = table.last_token()?;
    record.capacity = table.capacity(now)?.map(|capacity| Capacity {
        permits: capacity.permits,
        previous: capacity.previous,
        version: capacity.version,
        until: to_micros(capacity.until),
    });
    Ok(())
}
