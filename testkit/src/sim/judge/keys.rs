//! Reads a lock's holders and waiters from the server's keys, independently of the Lua scripts.

use std::collections::BTreeMap;

use crate::sim::mix::How;
use crate::sim::redis::{Db, Engine, Value};

/// The lock key's value while readers or permits hold it.
const SHARED_MARKER: &[u8] = b"leasehold:shared";

/// One holder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Owned {
    /// The last millisecond of the lease on the server's clock, or `None` if it never ends.
    pub(super) ends: Option<i64>,
    pub(super) how: How,
    /// The fencing token of a reader or permit holder.
    pub(super) fence: Option<u64>,
}

/// Holders by attempt id.
pub(super) type Owners = BTreeMap<Vec<u8>, Owned>;

/// A live waiter.
pub(super) struct Queued {
    pub(super) token: Vec<u8>,
    /// Sorts in queue order.
    pub(super) place: Vec<u8>,
    pub(super) reads: bool,
}

/// A lock's internal keys.
#[derive(Clone, Debug)]
pub(super) struct Keys {
    pub(super) state: Vec<u8>,
    pub(super) holders: Vec<u8>,
    pub(super) queue: Vec<u8>,
}

/// One lock at one instant.
struct Snapshot<'a> {
    db: &'a Db,
    keys: &'a Keys,
    now_ms: i64,
}

impl Snapshot<'_> {
    fn state(&self, field: &[u8]) -> Option<&str> {
        let Value::Hash(state) = &self.db.peek(&self.keys.state, self.now_ms)?.value else {
            return None;
        };
        std::str::from_utf8(state.get(field)?).ok()
    }

    fn field(&self, attempt: &[u8], name: &str) -> Option<&str> {
        self.state(&[attempt, b":", name.as_bytes()].concat())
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

    fn shared_holder(&self, attempt: &[u8]) -> Option<(u64, How)> {
        let how = match self.field(attempt, "mode")? {
            "shared" => How::Reads,
            mode => How::Permits(mode.split_once('/')?.0.parse().ok()?),
        };
        Some((self.field(attempt, "token")?.parse().ok()?, how))
    }
}

/// Returns the holders of lock `name`, and any inconsistency between its keys.
pub(super) fn owners(
    db: &Db,
    name: &[u8],
    keys: Option<&Keys>,
    now_ms: i64,
) -> (Owners, Option<String>) {
    let mut owners = Owners::new();
    let Some(entry) = db.peek(name, now_ms) else { return (owners, None) };
    let ends = entry.expires_ms;
    let exclusive = match &entry.value {
        Value::String(text) if text == SHARED_MARKER => None,
        Value::String(attempt) => Some(attempt.clone()),
        other => Some(other.type_name().into()),
    };
    if let Some(attempt) = exclusive {
        owners.insert(attempt, Owned { ends, how: How::Alone, fence: None });
        return (owners, None);
    }
    let Some(keys) = keys else { return (owners, None) };
    let lock = Snapshot { db, keys, now_ms };
    let (mut broken, mut last, mut sum) = (None, i64::MIN, 0);
    for (expires_at, attempt) in lock.sorted_set(&keys.holders) {
        let Some((token, how)) = lock.shared_holder(attempt) else {
            broken = Some(format!("O8: holder {} has no record", attempt.escape_ascii()));
            continue;
        };
        sum += i64::from(how.permits());
        // A key still exists in the millisecond of its expiry, but a lease does not.
        let till = expires_at as i64 - 1;
        if till >= now_ms {
            last = last.max(till);
            owners.insert(attempt.to_vec(), Owned { ends: Some(till), how, fence: Some(token) });
        }
    }
    let used = lock.state(b"permits").and_then(|text| text.parse().ok());
    if used.unwrap_or(0) != sum {
        broken = Some(format!("O8: {used:?} permits are counted, but the holders have {sum}"));
    }
    // A key cannot be kept for less than a millisecond.
    let late = owners.is_empty() && ends.is_none_or(|ends| ends > now_ms + 1);
    if late || ends.is_some_and(|ends| ends < last) {
        broken = Some(format!("O8: the lock's key lasts until {ends:?}, its holders until {last}"));
    }
    (owners, broken)
}

/// Returns the lock's last fencing token.
pub(super) fn last_fence(db: &Db, keys: &Keys, now_ms: i64) -> Option<u64> {
    Snapshot { db, keys, now_ms }.state(b"last_token")?.parse().ok()
}

/// Returns the live waiters that a hand-off would reach.
pub(super) fn queued(engine: &Engine, keys: &Keys, now_ms: i64) -> Vec<Queued> {
    let lock = Snapshot { db: &engine.db, keys, now_ms };
    let waiters = lock.queue().filter_map(|(token, place)| {
        let subscribers = engine.channels.get(lock.field(&token, "channel")?.as_bytes())?;
        let alive = lock.field(&token, "expires_at")?.parse::<i64>().ok()? > now_ms;
        let reads = lock.field(&token, "mode")? == "shared";
        (alive && !subscribers.is_empty()).then_some(Queued { token, place, reads })
    });
    waiters.collect()
}

/// Returns an attempt's position in the queue, if it waits.
pub(super) fn place(db: &Db, keys: &Keys, attempt: &[u8], now_ms: i64) -> Option<Vec<u8>> {
    let lock = Snapshot { db, keys, now_ms };
    lock.queue().find(|(id, _)| id == attempt).map(|(_, position)| position)
}
