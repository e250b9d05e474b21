//! Reads a lock's holders and waiters from the server's keys, independently of the Lua scripts.

use std::collections::BTreeMap;

use crate::sim::mix::Mode;
use crate::sim::net::AttemptId;
use crate::sim::redis::{Db, Engine, Value};

/// The lock key's value while readers or permits hold it.
const SHARED_MARKER: &[u8] = b"leasehold:shared";

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Holder {
    /// The last millisecond of the lease on the server's clock, or `None` if it never expires.
    pub(super) expires_ms: Option<i64>,
    pub(super) mode: Mode,
    /// The fencing token of a reader or permit holder.
    pub(super) fencing_token: Option<u64>,
}

/// Holders by attempt id.
pub(super) type Holders = BTreeMap<AttemptId, Holder>;

/// A live waiter.
pub(super) struct Waiter {
    pub(super) attempt: AttemptId,
    /// Sorts in queue order.
    pub(super) position: Vec<u8>,
    pub(super) is_reader: bool,
}

/// A lock's internal keys.
#[derive(Clone, Debug)]
pub(super) struct LockKeys {
    pub(super) state: Vec<u8>,
    pub(super) holders: Vec<u8>,
    pub(super) queue: Vec<u8>,
    pub(super) last_token: Vec<u8>,
}

/// One lock at one instant.
struct Snapshot<'a> {
    db: &'a Db,
    keys: &'a LockKeys,
    now_ms: i64,
}

impl Snapshot<'_> {
    fn state(&self, field: &[u8]) -> Option<&str> {
        let Value::Hash(state) = &self.db.peek(&self.keys.state, self.now_ms)?.value else {
            return None;
        };
        std::str::from_utf8(state.get(field)?).ok()
    }

    fn record(&self, attempt: &[u8], kind: &str) -> Option<Vec<&str>> {
        Some(self.state(&[attempt, b":", kind.as_bytes()].concat())?.split(' ').collect())
    }

    fn sorted_set(&self, key: &[u8]) -> Vec<(f64, &[u8])> {
        match self.db.peek(key, self.now_ms).map(|entry| &entry.value) {
            Some(Value::Sorted(set)) => set.0.iter().map(|(score, it)| (*score, &it[..])).collect(),
            _ => Vec::new(),
        }
    }

    /// Returns each waiter's attempt id and position.
    fn queue(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        self.sorted_set(&self.keys.queue).into_iter().filter_map(|(score, entry)| {
            let (sequence, attempt) = std::str::from_utf8(entry).ok()?.split_once(':')?;
            let position = format!("{:012}{sequence}", score as i64 + (1 << 32));
            Some((attempt.into(), position.into()))
        })
    }

    fn shared_holder(&self, attempt: &[u8]) -> Option<(u64, Mode)> {
        let [mode, token, ..] = self.record(attempt, "holder")?[..] else { return None };
        let mode = match mode {
            "shared" => Mode::Shared,
            mode => Mode::Permits(mode.split_once('/')?.0.parse().ok()?),
        };
        Some((token.parse().ok()?, mode))
    }
}

/// Returns the holders of lock `name`, and any inconsistency between its keys.
pub(super) fn holders(
    db: &Db,
    name: &[u8],
    keys: Option<&LockKeys>,
    now_ms: i64,
) -> (Holders, Option<String>) {
    let mut holders = Holders::new();
    let Some(entry) = db.peek(name, now_ms) else { return (holders, None) };
    let expires_ms = entry.expires_ms;
    let exclusive = match &entry.value {
        Value::String(text) if text == SHARED_MARKER => None,
        Value::String(attempt) => Some(attempt.clone()),
        other => Some(other.type_name().into()),
    };
    if let Some(attempt) = exclusive {
        holders.insert(attempt, Holder { expires_ms, mode: Mode::Exclusive, fencing_token: None });
        return (holders, None);
    }
    let Some(keys) = keys else { return (holders, None) };
    let lock = Snapshot { db, keys, now_ms };
    let (mut violation, mut last, mut sum) = (None, i64::MIN, 0);
    for (expires_at, attempt) in lock.sorted_set(&keys.holders) {
        let Some((token, mode)) = lock.shared_holder(attempt) else {
            violation = Some(format!("O8: holder {} has no record", attempt.escape_ascii()));
            continue;
        };
        sum += i64::from(mode.permits());
        // A key still exists in the millisecond of its expiry, but a lease does not.
        let last_ms = expires_at as i64 - 1;
        if last_ms >= now_ms {
            last = last.max(last_ms);
            holders.insert(
                attempt.to_vec(),
                Holder { expires_ms: Some(last_ms), mode, fencing_token: Some(token) },
            );
        }
    }
    let used = lock.state(b"permits").and_then(|text| text.parse().ok());
    if used.unwrap_or(0) != sum {
        violation = Some(format!("O8: {used:?} permits are counted, but the holders have {sum}"));
    }
    // A key cannot be kept for less than a millisecond.
    let outlives_holders =
        holders.is_empty() && expires_ms.is_none_or(|expires_ms| expires_ms > now_ms + 1);
    if outlives_holders || expires_ms.is_some_and(|expires_ms| expires_ms < last) {
        violation = Some(format!(
            "O8: the lock's key expires at {expires_ms:?}, but its last holder at {last}"
        ));
    }
    (holders, violation)
}

/// Returns the last fencing token of the lock's slot.
pub(super) fn last_fencing_token(db: &Db, keys: &LockKeys, now_ms: i64) -> Option<u64> {
    let Value::String(token) = &db.peek(&keys.last_token, now_ms)?.value else { return None };
    std::str::from_utf8(token).ok()?.parse().ok()
}

/// Returns the live waiters that a hand-off would reach.
pub(super) fn waiters(engine: &Engine, keys: &LockKeys, now_ms: i64) -> Vec<Waiter> {
    let lock = Snapshot { db: &engine.db, keys, now_ms };
    let waiters = lock.queue().filter_map(|(attempt, position)| {
        let [expires_at, _, _, _, mode, .., channel] = lock.record(&attempt, "waiter")?[..] else {
            return None;
        };
        let subscribers = engine.channels.get(channel.as_bytes())?;
        let alive = expires_at.parse::<i64>().ok()? > now_ms;
        let is_reader = mode == "shared";
        (alive && !subscribers.is_empty()).then_some(Waiter { attempt, position, is_reader })
    });
    waiters.collect()
}

/// Returns for how many more milliseconds the server counts a waiter as alive.
pub(super) fn waiter_lifetime_ms(db: &Db, keys: &LockKeys, id: &[u8], now_ms: i64) -> Option<u64> {
    let expires_ms: i64 = Snapshot { db, keys, now_ms }.record(id, "waiter")?[0].parse().ok()?;
    (expires_ms - now_ms).try_into().ok()
}

/// Returns an attempt's position in the queue, if it waits.
pub(super) fn position(db: &Db, keys: &LockKeys, attempt: &[u8], now_ms: i64) -> Option<Vec<u8>> {
    let lock = Snapshot { db, keys, now_ms };
    lock.queue().find(|(id, _)| id == attempt).map(|(_, position)| position)
}
