//! Converts between a waiter's row and its record.

use std::time::Duration;

use leasehold_engine::raw::queue::rules::WaiterRecord;
use leasehold_engine::raw::{AttemptId, ClientRecord};
use leasehold_engine::{LockMode, Name};
use serde::{Deserialize, Serialize};

use super::driver::Row;
use super::statements::{from_micros, number, parse_name};

/// The columns that [`parse`] expects after the name.
pub(super) const COLUMNS: &str = "attempt, seq, alive_until, handoff_ttl, backlog, channel, state";
/// The number of columns with the name, which tells a waiter's row from a lock's.
pub(super) const WIDTH: usize = 8;
/// Is added to a reader's [`precedence`], so that readers sort after all other waiters.
pub(super) const READER_OFFSET: i64 = 1 << 33;

/// The JSON in the `state` column: what a heartbeat does not change.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct State {
    mode: String,
    priority: i32,
    token_count: u32,
    client: ClientRecord,
}

/// Returns the value by which waiters are ordered before their `seq`, lowest first.
pub(super) fn precedence(waiter: &WaiterRecord) -> i64 {
    let offset = if waiter.mode == LockMode::Shared { READER_OFFSET } else { 0 };
    offset - i64::from(waiter.priority)
}

pub(super) fn encode_state(waiter: &WaiterRecord) -> String {
    let &WaiterRecord { priority, token_count, .. } = waiter;
    let client = ClientRecord::new(&waiter.client_info, waiter.owner);
    let state = State { mode: waiter.mode.encode(), priority, token_count, client };
    serde_json::to_string(&state).unwrap_or_default()
}

pub(super) fn parse(row: Row) -> Option<(Name, WaiterRecord)> {
    let columns: [_; WIDTH] = row.try_into().ok()?;
    let [name, attempt, seq, alive_until, handoff_ttl, backlog, channel, state] = columns;
    let State { mode, priority, token_count, client } = serde_json::from_str(&state?).ok()?;
    let (client_info, owner) = client.into_parts();
    let waiter = WaiterRecord {
        attempt_id: AttemptId::from_hex(&attempt?)?,
        mode: LockMode::decode(&mode)?,
        priority,
        seq: number(&seq)?,
        alive_until: from_micros(number(&alive_until)?),
        handoff_ttl: Duration::from_micros(number(&handoff_ttl)?),
        direct_handoff: None,
        backlog: number(&backlog)?.try_into().ok()?,
        token_count,
        channel: number(&channel)?,
        owner,
        client_info,
    };
    Some((parse_name(&name?)?, waiter))
}
