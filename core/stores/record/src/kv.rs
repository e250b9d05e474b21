//! Key-value entries. Each is a record of its own, and its version is chosen like a fencing token.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use leasehold_engine::raw::queue::rules::next_token;
use leasehold_engine::raw::{KvEntry, KvStore, WatchResponse};
use leasehold_engine::{BoxFuture, Error, Name, Result};

use crate::clock::{from_micros, to_micros};
use crate::commit::{Action, Draft, Earlier, Records};
use crate::record::Entry;
use crate::{Key, Kind, Traffic};

/// What is reported for an entry that has outlived its ttl by less than the clock's margin. A watcher
/// reads again after that time.
const MIN_REMAINING_TTL: Duration = Duration::from_millis(250);

impl KvStore for Records {
    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<KvEntry>>> {
        Box::pin(async move { live_entry(&self.view(&Key::entry(name)).await?) })
    }

    fn list<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, Result<Vec<(Name, KvEntry)>>> {
        Box::pin(async move {
            let entries = self.scan(Kind::Entry, prefix, |_, draft| live_entry(draft)).await?;
            Ok(entries.into_iter().collect())
        })
    }

    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        value: &'a [u8],
        ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<(bool, Option<KvEntry>)>> {
        Box::pin(async move {
            KvEntry::validate(name, value)?;
            let mut written = None;
            let change = |draft: &mut Draft| {
                let current = live_entry(draft)?;
                let is_expected = current.as_ref().map_or(0, |entry| entry.version) == version;
                match draft.earlier {
                    Earlier::Applied => Ok((true, written.clone())),
                    // The unanswered write may have been applied, and then overwritten.
                    Earlier::Unknown if !is_expected => Err(Error::no_response()),
                    _ if !is_expected => Ok((false, current)),
                    _ => {
                        written = set(draft, value, ttl)?;
                        Ok((true, written.clone()))
                    }
                }
            };
            self.commit(&Key::entry(name), Traffic::Requests, None, change).await
        })
    }

    /// The store notifies nothing, so the caller reads again at its next heartbeat.
    fn watch<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        _duration: Duration,
    ) -> BoxFuture<'a, Result<WatchResponse>> {
        Box::pin(async move {
            let entry = self.get(name).await?;
            if entry.as_ref().map_or(0, |entry| entry.version) != version {
                return Ok(WatchResponse::Changed(entry));
            }
            Ok(WatchResponse::Unchanged { remaining_ttl: entry.and_then(|it| it.remaining_ttl) })
        })
    }
}

/// Sets the entry, or removes it if `ttl` is zero. The record stays, so that versions keep increasing.
fn set(draft: &mut Draft, value: &[u8], ttl: Option<Duration>) -> Result<Option<KvEntry>> {
    let is_removal = ttl == Some(Duration::ZERO);
    if is_removal && draft.record.entry.is_none() {
        return Ok(None);
    }
    let deadline = ttl.map(|ttl| draft.at.now + ttl);
    let version = next_token(draft.record.last_token, draft.at.wall_us)?;
    draft.record.last_token = version;
    draft.record.entry = (!is_removal).then(|| Entry {
        value: BASE64_STANDARD.encode(value),
        until: deadline.map(|deadline| to_micros(deadline + draft.margin)),
        deadline: deadline.map(|deadline| deadline.as_nanos() / 1000),
    });
    draft.require(Action::Write);
    Ok((!is_removal).then(|| KvEntry { value: value.to_vec(), version, remaining_ttl: ttl }))
}

fn live_entry(draft: &Draft) -> Result<Option<KvEntry>> {
    let Draft { record, at, .. } = draft;
    let is_live = |entry: &&Entry| entry.until.is_none_or(|until| from_micros(until) > at.now);
    let Some(entry) = record.entry.as_ref().filter(is_live) else { return Ok(None) };
    let remaining = |deadline| from_micros(deadline).since(at.now).max(MIN_REMAINING_TTL);
    Ok(Some(KvEntry {
        value: BASE64_STANDARD.decode(&entry.value).map_err(|_| record.damaged())?,
        version: record.last_token,
        remaining_ttl: entry.deadline.map(remaining),
    }))
}
