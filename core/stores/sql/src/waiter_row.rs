//! Converts between a waiter's row and its record.

use std::time::Duration;

use leasehold_engine::LockMode;
use leasehold_engine::raw::ClientRecord;
use leasehold_engine::raw::queue::rules::WaiterRecord;

use super::columns::{attempt, from_micros, micros, number, to_micros};
use super::holder_row::{parse_mode, permits_and_capacity};
use super::script::Value;

/// The columns of a waiter, except its lock's name.
pub(super) const COLUMNS: [&str; 14] = [
    "attempt",
    "precedence",
    "seq",
    "alive_until",
    "permits",
    "capacity",
    "token_count",
    "handoff_ttl",
    "direct_ttl",
    "lock_delay",
    "backlog",
    "channel",
    "owner",
    "client",
];

/// Is added to a reader's [`precedence`], so that readers sort after all other waiters.
const READER_OFFSET: i64 = 1 << 33;
/// Only readers have at least this [`precedence`].
pub(super) const FIRST_READER: i64 = READER_OFFSET / 2;

/// Returns the value by which waiters are ordered before their `seq`, lowest first.
pub(super) fn precedence(waiter: &WaiterRecord) -> i64 {
    let offset = if waiter.mode == LockMode::Shared { READER_OFFSET } else { 0 };
    offset - i64::from(waiter.priority)
}

/// Returns the values of [`COLUMNS`].
pub(super) fn values(waiter: &WaiterRecord) -> [Value; 14] {
    let [permits, capacity] = permits_and_capacity(waiter.mode);
    let (direct_ttl, lock_delay) = waiter.direct_handoff.unzip();
    [
        waiter.attempt_id.into(),
        Value::number(precedence(waiter)),
        Value::number(waiter.seq),
        Value::number(to_micros(waiter.alive_until)),
        Value::number(permits),
        Value::number(capacity),
        Value::number(waiter.token_count),
        Value::number(micros(waiter.handoff_ttl)),
        Value::Number(direct_ttl.map(|ttl| micros(ttl).into())),
        Value::Number(lock_delay.map(|delay| micros(delay).into())),
        Value::number(waiter.backlog),
        Value::number(waiter.channel),
        Value::Id(waiter.owner.map(|owner| owner.id())),
        ClientRecord::encode(&waiter.client_info, waiter.owner).into(),
    ]
}

/// Parses the values of [`COLUMNS`].
pub(super) fn parse(columns: &[Option<String>]) -> Option<WaiterRecord> {
    let [id, precedence, seq, alive_until, permits, capacity, token_count, rest @ ..] = columns
    else {
        return None;
    };
    let [handoff_ttl, direct_ttl, lock_delay, backlog, channel, _owner, client] = rest else {
        return None;
    };
    let duration = |column| number(column).map(Duration::from_micros);
    let (mode, negated_priority) = match precedence.as_ref()?.parse::<i64>().ok()? {
        precedence @ FIRST_READER.. => (LockMode::Shared, precedence - READER_OFFSET),
        precedence => (LockMode::Exclusive, precedence),
    };
    let client: ClientRecord = serde_json::from_str(client.as_ref()?).ok()?;
    let (client_info, owner) = client.into_parts();
    Some(WaiterRecord {
        attempt_id: attempt(id)?,
        mode: parse_mode(permits, capacity, mode)?,
        priority: negated_priority.checked_neg()?.try_into().ok()?,
        seq: number(seq)?,
        alive_until: from_micros(number(alive_until)?),
        handoff_ttl: duration(handoff_ttl)?,
        direct_handoff: duration(direct_ttl).zip(duration(lock_delay)),
        backlog: number(backlog)?.try_into().ok()?,
        token_count: number(token_count)?.try_into().ok()?,
        channel: number(channel)?,
        owner,
        client_info,
    })
}
