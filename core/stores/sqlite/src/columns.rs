//! Converts between the state machine's records and the columns that store them.

use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::raw::queue::rules::{LeaseRecord, WaiterRecord};
use leasehold_engine::raw::{AttemptId, BootTime};
use leasehold_engine::{ClientInfo, LockMode, Name, Owner};
use rusqlite::Row;

pub(super) fn lease_from_row(row: &Row<'_>) -> rusqlite::Result<LeaseRecord> {
    Ok(LeaseRecord {
        attempt_id: AttemptId::from_bytes(row.get(0)?),
        mode: mode_from_row(row)?,
        fencing_token: row.get::<_, i64>(4)?.unsigned_abs(),
        until: from_sql_time(row.get(5)?),
        holder_deadline: from_sql_time(row.get(6)?),
        provisional: row.get(7)?,
        owner: owner_from_bytes(row.get(8)?),
        client_info: client_info_from_json(&row.get::<_, String>(9)?),
    })
}

pub(super) fn waiter_from_row(row: &Row<'_>) -> rusqlite::Result<WaiterRecord> {
    let mode = mode_from_row(row)?;
    let token_count = if mode == LockMode::Exclusive { row.get(2)? } else { 1 };
    let duration = |index| -> rusqlite::Result<_> {
        Ok(row.get::<_, Option<i64>>(index)?.map(|it| Duration::from_nanos(it.unsigned_abs())))
    };
    Ok(WaiterRecord {
        attempt_id: AttemptId::from_bytes(row.get(0)?),
        mode,
        token_count,
        priority: i32::try_from(-row.get::<_, i64>(4)?).unwrap_or_default(),
        seq: row.get::<_, i64>(5)?.unsigned_abs(),
        alive_until: from_sql_time(row.get(6)?),
        handoff_ttl: duration(7)?.unwrap_or_default(),
        direct_handoff: duration(12)?.zip(duration(13)?),
        backlog: row.get(11)?,
        channel: row.get::<_, i64>(8)?.unsigned_abs(),
        owner: owner_from_bytes(row.get(9)?),
        client_info: client_info_from_json(&row.get::<_, String>(10)?),
    })
}

/// Reads the mode from columns 1 to 3 of a lease or waiter row.
fn mode_from_row(row: &Row<'_>) -> rusqlite::Result<LockMode> {
    Ok(match row.get::<_, i64>(1)? {
        0 => LockMode::Exclusive,
        1 => LockMode::Shared,
        _ => LockMode::Permits { count: row.get(2)?, capacity: row.get(3)? },
    })
}

pub(super) fn mode_columns(mode: LockMode) -> (i64, u32, u32) {
    match mode {
        LockMode::Exclusive => (0, 0, 0),
        LockMode::Shared => (1, 0, 0),
        LockMode::Permits { count, capacity } => (2, count, capacity),
    }
}

/// Returns the key of a semaphore's capacity record in the key-value table.
///
/// The 0xFF prefix is not valid UTF-8, so the key cannot collide with a name. Unlike key-value
/// entries, capacity records survive a reboot.
pub(super) fn capacity_key(name: &Name) -> Vec<u8> {
    [&[0xFF], name.as_str().as_bytes()].concat()
}

pub(super) fn rank(priority: i32) -> i64 {
    -i64::from(priority)
}

pub(super) fn to_sql_time(at: BootTime) -> i64 {
    i64::try_from(at.as_nanos()).unwrap_or(i64::MAX)
}

pub(super) fn from_sql_time(nanos: i64) -> BootTime {
    BootTime::from_nanos(nanos.unsigned_abs())
}

pub(super) fn nanos(span: Duration) -> i64 {
    i64::try_from(span.as_nanos()).unwrap_or(i64::MAX)
}

pub(super) fn owner_bytes(owner: Option<Owner>) -> Option<[u8; 16]> {
    owner.map(|owner| owner.id().to_be_bytes())
}

fn owner_from_bytes(bytes: Option<[u8; 16]>) -> Option<Owner> {
    bytes.map(|bytes| Owner::from_id(u128::from_be_bytes(bytes)))
}

pub(super) fn client_info_to_json(client_info: &ClientInfo) -> String {
    serde_json::to_string(client_info).unwrap_or_default()
}

/// Parses client info. It is only diagnostic, so invalid JSON gives the default value.
fn client_info_from_json(text: &str) -> Arc<ClientInfo> {
    Arc::new(serde_json::from_str(text).unwrap_or_default())
}
