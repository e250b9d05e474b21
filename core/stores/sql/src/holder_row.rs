//! Converts between a lease and its columns. An exclusive lease is in its lock's row. A reader or a
//! permit holder has a row of its own, so that its renewals do not wait for the others'.

use leasehold_engine::LockMode;
use leasehold_engine::raw::ClientRecord;
use leasehold_engine::raw::queue::rules::LeaseRecord;

use super::columns::{attempt, from_micros, number, to_micros};
use super::script::Value;

/// The columns of a lease, in both tables.
pub(super) const COLUMNS: [&str; 6] =
    ["holder", "holder_token", "held_until", "deadline", "provisional", "client"];

/// Returns the values of [`COLUMNS`].
pub(super) fn values(lease: Option<&LeaseRecord>) -> [Value; 6] {
    let number = |get: fn(&LeaseRecord) -> u64| Value::Number(lease.map(|it| get(it).into()));
    [
        lease.map_or(Value::Id(None), |it| it.attempt_id.into()),
        number(|it| it.fencing_token),
        number(|it| to_micros(it.until)),
        number(|it| to_micros(it.holder_deadline)),
        number(|it| it.provisional.into()),
        Value::Text(lease.map(|it| ClientRecord::encode(&it.client_info, it.owner))),
    ]
}

/// Parses the values of [`COLUMNS`].
pub(super) fn parse(mode: LockMode, columns: &[Option<String>]) -> Option<LeaseRecord> {
    let [holder, token, until, deadline, provisional, client] = columns else { return None };
    let client: ClientRecord = serde_json::from_str(client.as_ref()?).ok()?;
    let (client_info, owner) = client.into_parts();
    Some(LeaseRecord {
        attempt_id: attempt(holder)?,
        mode,
        fencing_token: number(token)?,
        until: from_micros(number(until)?),
        holder_deadline: from_micros(number(deadline)?),
        provisional: number(provisional)? > 0,
        owner,
        client_info,
    })
}

/// Returns the columns `permits` and `capacity`, which are 0 unless the lock is a semaphore.
pub(super) fn permits_and_capacity(mode: LockMode) -> [u32; 2] {
    match mode {
        LockMode::Permits { count, capacity } => [count, capacity],
        LockMode::Exclusive | LockMode::Shared => [0, 0],
    }
}

/// Parses the columns `permits` and `capacity`. The mode is `other` if the lock is not a semaphore.
pub(super) fn parse_mode(
    permits: &Option<String>,
    capacity: &Option<String>,
    other: LockMode,
) -> Option<LockMode> {
    Some(match (number(permits)?.try_into().ok()?, number(capacity)?.try_into().ok()?) {
        (_, 0) => other,
        (count, capacity) => LockMode::Permits { count, capacity },
    })
}
