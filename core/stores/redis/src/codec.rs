//! Converts between the store's types and the scripts' arguments and replies.

use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::raw::queue::{AcquireResponse, Heartbeat, HeartbeatResponse, rules};
use leasehold_engine::raw::{
    AcquireRequest, AttemptId, ClientRecord, CurrentHolder, ResizeResponse, TransferRequest,
    issued_token,
};
use leasehold_engine::{
    ClientInfo, HolderInfo, LockInfo, LockMode, Name, Owner, Result, WaiterInfo,
};
use redis::{RedisWrite, ToRedisArgs, Value};

use super::error::{FOREIGN_NOTE, check, unexpected_reply};

/// Tokens follow the server's clock, in microseconds. A smaller number is a flag or a count from a faulty
/// transport, and must not pass for a grant.
const MIN_FENCING_TOKEN: u64 = 1_000_000;

pub(crate) fn encode_client(request: &AcquireRequest) -> String {
    ClientRecord::encode(&request.client_info, request.owner)
}

/// Returns the record of the client that resumes a lease, or an empty string if there is none.
pub(crate) fn encode_resumer(request: &TransferRequest) -> String {
    request.resumer.as_ref().map(|info| ClientRecord::encode(info, None)).unwrap_or_default()
}

/// An argument that is formatted directly into its command.
pub(crate) struct Text<T>(pub(crate) T);

impl<T: Display> ToRedisArgs for Text<T> {
    fn write_redis_args<W: RedisWrite + ?Sized>(&self, out: &mut W) {
        out.write_arg_fmt(&self.0);
    }
}

/// Returns an attempt id as an argument, in hexadecimal.
pub(crate) fn id(id: AttemptId) -> impl ToRedisArgs {
    Text(fmt::from_fn(move |f| write!(f, "{:032x}", u128::from_be_bytes(*id.as_bytes()))))
}

pub(crate) fn decode_client(value: &Value) -> (Arc<ClientInfo>, Option<Owner>) {
    let record: ClientRecord =
        serde_json::from_str(text(value).unwrap_or_default()).unwrap_or_default();
    record.into_parts()
}

/// Returns whole milliseconds, rounded up so that a lease is never shorter than requested.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// Checks for an error reply, and parses anything else.
pub(crate) fn decode<T>(
    operation: &str,
    reply: Value,
    parse: impl FnOnce(&Value) -> Option<T>,
) -> Result<T> {
    let reply = check(reply)?;
    parse(&reply).ok_or_else(|| unexpected_reply(operation, &reply))
}

pub(crate) fn text(value: &Value) -> Option<&str> {
    match value {
        Value::BulkString(bytes) => std::str::from_utf8(bytes).ok(),
        Value::SimpleString(text) => Some(text),
        _ => None,
    }
}

pub(crate) fn int<T: TryFrom<i64>>(value: &Value) -> Option<T> {
    match value {
        Value::Int(number) => T::try_from(*number).ok(),
        _ => None,
    }
}

/// Reads milliseconds. A negative number, which stands for no expiry, gives `None`.
pub(crate) fn duration(value: &Value) -> Option<Duration> {
    int(value).map(Duration::from_millis)
}

pub(crate) fn list(value: &Value) -> Option<&[Value]> {
    match value {
        Value::Array(values) => Some(values),
        _ => None,
    }
}

/// Splits a reply of the form `{status, ...}`.
pub(crate) fn status(value: &Value) -> Option<(&str, &[Value])> {
    let (status, fields) = list(value)?.split_first()?;
    Some((text(status)?, fields))
}

fn mode(value: &Value) -> Option<LockMode> {
    LockMode::decode(text(value)?)
}

/// Parses a response of `acquire.lua`. `poll_interval` gets whether the waiter is first
/// and whether the holder is foreign, and may shorten the time until the next heartbeat.
pub(super) fn acquire_response(
    request: &AcquireRequest,
    reply: &Value,
    poll_interval: impl Fn(bool, bool) -> Duration,
) -> Option<AcquireResponse> {
    if let Some(fencing_token) = int(reply).filter(|token| *token >= MIN_FENCING_TOKEN) {
        let granted_ttl = request.ttl + request.lock_delay;
        return Some(AcquireResponse::Granted { fencing_token, granted_ttl });
    }
    Some(match status(reply)? {
        ("queued", [is_head, expires_in, foreign]) => {
            let interval = request.wait?.heartbeat_interval;
            let (is_head, retry_after) =
                position([is_head, expires_in, foreign], interval, poll_interval);
            AcquireResponse::Queued { is_head, retry_after }
        }
        ("busy", [expires_in, client]) => {
            let client_info = (!text(client)?.is_empty()).then(|| decode_client(client).0);
            let holder = CurrentHolder { expires_in: duration(expires_in), client_info };
            AcquireResponse::Busy { holder: Some(holder) }
        }
        ("blocked", []) => AcquireResponse::Busy { holder: None },
        ("queue_full", []) => AcquireResponse::QueueFull { limit: request.wait?.max_queue },
        ("cancelled", []) => AcquireResponse::Cancelled,
        ("mode_conflict", [current]) => AcquireResponse::ModeConflict { current: mode(current)? },
        ("deadlock", [others]) => {
            AcquireResponse::Deadlock { cycle: rules::upgrade_cycle(&request.name, int(others)?) }
        }
        _ => return None,
    })
}

/// Parses the reply of `heartbeat.lua`. See [`acquire_response`] for `poll_interval`.
pub(super) fn heartbeat_response(
    heartbeat: &Heartbeat,
    reply: &Value,
    poll_interval: impl Fn(bool, bool) -> Duration,
) -> Option<HeartbeatResponse> {
    let [left, is_head, expires_in, foreign] = list(reply)? else { return None };
    let repeat = list(left)?.iter().map(|hex| AttemptId::from_hex(text(hex)?));
    let (is_head, retry_after) =
        position([is_head, expires_in, foreign], heartbeat.interval(), poll_interval);
    Some(HeartbeatResponse { repeat: repeat.collect::<Option<_>>()?, is_head, retry_after })
}

/// Returns whether a waiter is first, and the time until its next heartbeat.
fn position(
    [is_head, expires_in, foreign]: [&Value; 3],
    interval: Duration,
    poll_interval: impl Fn(bool, bool) -> Duration,
) -> (bool, Duration) {
    let is_head = *is_head == Value::Int(1);
    let foreign = *foreign == Value::Int(1);
    let delay = rules::retry_delay(is_head, duration(expires_in), interval);
    (is_head, delay.min(poll_interval(is_head, foreign)))
}

pub(super) fn resize_response(reply: &Value) -> Option<ResizeResponse> {
    match status(reply)? {
        ("changed", [version]) => Some(ResizeResponse::Changed { version: int(version)? }),
        ("unchanged", [current, version]) => {
            Some(ResizeResponse::Unchanged { current: mode(current), version: int(version)? })
        }
        _ => None,
    }
}

/// Parses the reply of `inspect.lua`. Also returns the priority of the first listed waiter.
pub(super) fn lock_info(name: &Name, reply: &Value) -> Option<(LockInfo, i32)> {
    let [holder_count, holders, waiter_count, waiters, foreign_ttl] = list(reply)? else {
        return None;
    };
    let (holder_count, holders) = match foreign_ttl {
        Value::Int(-2) => {
            (int(holder_count)?, list(holders)?.iter().map(holder).collect::<Option<_>>()?)
        }
        ttl => (1, vec![HolderInfo::foreign(duration(ttl), FOREIGN_NOTE)]),
    };
    let waiters: Vec<_> = list(waiters)?.iter().map(waiter).collect::<Option<_>>()?;
    let priority = waiters.first().map_or(0, |(_, priority)| *priority);
    let waiters = waiters.into_iter().map(|(waiter, _)| waiter).collect();
    Some((LockInfo::new(name, (holders, holder_count), (waiters, int(waiter_count)?)), priority))
}

fn holder(value: &Value) -> Option<HolderInfo> {
    let [held_as, token, store_ttl, lock_delay, provisional, client] = list(value)? else {
        return None;
    };
    let (client_info, owner) = decode_client(client);
    let store_ttl = duration(store_ttl)?;
    let mut holder = HolderInfo::default();
    holder.mode = mode(held_as)?;
    holder.fencing_token = issued_token(int(token)?);
    holder.remaining_ttl = store_ttl.saturating_sub(duration(lock_delay)?);
    holder.store_ttl = store_ttl;
    holder.provisional = *provisional == Value::Int(1);
    holder.owner = owner;
    holder.client_info = client_info;
    Some(holder)
}

fn waiter(value: &Value) -> Option<(WaiterInfo, i32)> {
    let [wants, ttl, priority, client] = list(value)? else { return None };
    let client_info = decode_client(client).0;
    Some((WaiterInfo::new(mode(wants)?, duration(ttl)?, client_info), int(priority)?))
}
