//! The KV record of one key, and its transitions.
//!
//! A value's age is derived from the record's remaining ttl, so only the store's clock matters.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::local::Local;
use super::{Cache, CacheEntry, CacheOptions};
use crate::client::{KvClient, UpdateAction};
use crate::recipes::record;
use crate::store::KvEntry;
use crate::sys::fork::ForkLocal;
use crate::{Error, Lease, Name, Result};

pub(in crate::recipes) const RECORD_TAG: &str = "cache";
/// An invalidation leaves a tombstone for longer than a request can be delayed. If it deleted the
/// record, a delayed copy of the request that created a claim could restore that claim.
const TOMBSTONE_TTL: Duration = Duration::from_secs(60);

/// The header of the record, which precedes the value.
#[derive(Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
enum State {
    Invalidated,
    /// The value is stale once the record's ttl is below `stale_ms`. `id` is that of the claim.
    Stored {
        id: String,
        absent: bool,
        stale_ms: u64,
        #[serde(skip_serializing_if = "Option::is_none")]
        function: Option<String>,
    },
    /// A claim extends the record's ttl, so a stale value that it keeps has an expiry of its own:
    /// when the record's ttl is below `expired_ms`.
    Claimed {
        id: String,
        absent: bool,
        expired_ms: Option<u64>,
        #[serde(skip_serializing_if = "Option::is_none")]
        function: Option<String>,
    },
}

/// A record as of the time at which it was read.
pub(super) struct Decoded {
    state: State,
    /// The entry that can be served, and for how long it stays fresh or, if it is stale, usable.
    pub(super) cached: Option<(CacheEntry, Duration)>,
}

impl Decoded {
    fn is_claimed_by(&self, claim: &str) -> bool {
        matches!(&self.state, State::Claimed { id, .. } if id == claim)
    }
}

pub(super) fn decode(name: &Name, found: Option<&KvEntry>) -> Result<Decoded> {
    let (state, bytes) =
        record::read(RECORD_TAG, name, found)?.unwrap_or((State::Invalidated, Vec::new()));
    let remaining = found.and_then(|entry| entry.remaining_ttl).unwrap_or_default();
    let time_until = |threshold| remaining.checked_sub(Duration::from_millis(threshold));
    let entry = |absent: bool, stale, function: &Option<String>| CacheEntry {
        value: (!absent).then_some(bytes),
        stale,
        function: function.clone(),
    };
    let cached = match &state {
        State::Invalidated => None,
        State::Stored { absent, stale_ms, function, .. } => {
            let fresh_for = time_until(*stale_ms);
            Some((entry(*absent, fresh_for.is_none(), function), fresh_for.unwrap_or(remaining)))
        }
        State::Claimed { absent, expired_ms, function, .. } => {
            expired_ms.and_then(time_until).map(|left| (entry(*absent, true, function), left))
        }
    };
    Ok(Decoded { state, cached })
}

/// Encodes a claim that will be written with `ttl`, and that keeps the `stale` entry.
fn encode_claim(id: &str, stale: Option<(CacheEntry, Duration)>, ttl: Duration) -> Result<Vec<u8>> {
    let expired_ms = stale.as_ref().map(|(_, left)| millis(ttl.saturating_sub(*left)));
    let (value, function) =
        stale.map(|(entry, _)| (entry.value, entry.function)).unwrap_or_default();
    let state = State::Claimed { id: id.to_owned(), absent: value.is_none(), expired_ms, function };
    record::write(RECORD_TAG, &state, &value.unwrap_or_default())
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// One key of a cache.
#[derive(Clone)]
pub(super) struct Slot {
    pub(super) kv: KvClient,
    /// The name of both the record and the lock.
    pub(super) name: Name,
    pub(super) options: CacheOptions,
    pub(super) local: Arc<Local>,
    /// The function whose results the handle caches, if that is named.
    pub(super) function: Option<Arc<str>>,
}

impl Slot {
    /// Returns the entry, unless another function has loaded it.
    pub(super) async fn get(&self) -> Result<Option<CacheEntry>> {
        let Some(entry) = self.read().await? else { return Ok(None) };
        match (self.function.as_deref(), entry.function.as_deref()) {
            (Some(function), Some(other)) if function != other => {
                tracing::warn!(
                    name = %self.name,
                    function,
                    other,
                    "a cache entry is from another function, so it is loaded again; unless the \
                     function has changed, give the two different keys"
                );
                self.fail_fast(self.discard(entry.value.as_deref())).await.map(|()| None)
            }
            _ => Ok(Some(entry)),
        }
    }

    async fn read(&self) -> Result<Option<CacheEntry>> {
        let sent = self.kv.runtime.env.now();
        let epoch = self.local.epoch();
        if let Some(entry) = self.local.get(&self.name, sent) {
            return Ok(Some(entry));
        }
        let found = match self.fail_fast(self.kv.get(&self.name)).await {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(None),
            Err(error) => return self.tolerate(error).await.map(|()| None),
        };
        let Some((entry, left)) = decode(&self.name, Some(&found))?.cached else { return Ok(None) };
        if !entry.stale {
            let until = sent + left.min(self.options.local_ttl);
            self.local.insert(self, epoch, &entry, found.version, until);
        }
        Ok(Some(entry))
    }

    /// Runs `work`, but fails as soon as the store is known to be unavailable.
    pub(super) async fn fail_fast<T>(
        &self,
        work: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        self.kv.fail_fast(&self.name, Box::pin(work)).await
    }

    /// Returns `error`, unless the cache fails open and can go on without its store.
    pub(super) async fn tolerate(&self, error: Error) -> Result<()> {
        if self.options.fail_open && self.kv.is_outage(&error).await { Ok(()) } else { Err(error) }
    }

    /// Returns whether the record still has the claim `id`.
    pub(super) async fn has_claim(&self, id: &str) -> Result<bool> {
        let found = self.fail_fast(self.kv.get(&self.name)).await?;
        Ok(decode(&self.name, found.as_ref())?.is_claimed_by(id))
    }

    /// Repeating the write after a lost response has the same result as a delayed request.
    pub(super) async fn set(&self, value: Option<&[u8]>) -> Result<()> {
        let (bytes, ttl) = self.encode_value("", value)?;
        self.overwrite(|_| Ok(UpdateAction::Write(bytes.clone(), Some(ttl), ()))).await
    }

    pub(super) async fn invalidate(&self) -> Result<()> {
        let tombstone = record::write(RECORD_TAG, &State::Invalidated, &[])?;
        self.overwrite(|found| {
            Ok(if found.is_none_or(|entry| entry.value == tombstone) {
                UpdateAction::Done(())
            } else {
                UpdateAction::Write(tombstone.clone(), Some(TOMBSTONE_TTL), ())
            })
        })
        .await
    }

    /// Invalidates the key if it still has `value`.
    pub(super) async fn discard(&self, value: Option<&[u8]>) -> Result<()> {
        let tombstone = record::write(RECORD_TAG, &State::Invalidated, &[])?;
        self.overwrite(|found| {
            Ok(match decode(&self.name, found)?.cached {
                Some((entry, _)) if entry.value.as_deref() == value => {
                    UpdateAction::Write(tombstone.clone(), Some(TOMBSTONE_TTL), ())
                }
                _ => UpdateAction::Done(()),
            })
        })
        .await
    }

    /// Writes the claim `id`, and keeps the record alive while `lease` is held. A writer's claim
    /// removes the value. A loader's claim keeps a stale value, and returns false for a fresh one.
    pub(super) async fn claim(&self, id: &str, lease: &Lease, for_write: bool) -> Result<bool> {
        let claim = |found: Option<&KvEntry>| {
            let current = decode(&self.name, found)?;
            if current.is_claimed_by(id) {
                return Ok(UpdateAction::Done(true));
            }
            let kept = current.cached.filter(|_| !for_write);
            if kept.as_ref().is_some_and(|(entry, _)| !entry.stale) {
                return Ok(UpdateAction::Done(false));
            }
            // A former holder must not displace the claim of its successor.
            lease.check(Duration::ZERO)?;
            let ttl = record::ttl(lease.state().ttl(), found);
            Ok(UpdateAction::Write(encode_claim(id, kept, ttl)?, Some(ttl), true))
        };
        let claimed = if for_write {
            self.overwrite(claim).await?
        } else {
            self.kv.update(&self.name, claim).await?
        };
        if claimed {
            let id = id.to_owned();
            let name = self.name.clone();
            let state = Arc::clone(lease.state());
            record::keep_alive(lease, move |found| {
                let current = decode(&name, found)?;
                let ttl = record::ttl(state.ttl(), found);
                let is_intact = current.is_claimed_by(&id);
                is_intact.then(|| encode_claim(&id, current.cached, ttl)).transpose()
            });
        }
        Ok(claimed)
    }

    /// Replaces the claim `id` with `value`. Returns false if the claim is gone.
    pub(super) async fn store(&self, id: &str, value: Option<&[u8]>) -> Result<bool> {
        let (bytes, ttl) = self.encode_value(id, value)?;
        let store = |found: Option<&KvEntry>| {
            Ok(match decode(&self.name, found)?.state {
                State::Claimed { id: claim, .. } if claim == id => {
                    UpdateAction::Write(bytes.clone(), Some(ttl), true)
                }
                // An earlier try may have succeeded, although its response was lost.
                State::Stored { id: claim, .. } => UpdateAction::Done(claim == id),
                _ => UpdateAction::Done(false),
            })
        };
        self.fail_fast(self.kv.update(&self.name, store)).await
    }

    /// Runs an update that may replace a fresh value, which the local tier must then not serve.
    async fn overwrite<T>(
        &self,
        next: impl FnMut(Option<&KvEntry>) -> Result<UpdateAction<T>>,
    ) -> Result<T> {
        /// Also evicts the entry if the update is cancelled, because it may have taken effect.
        struct Evict<'a>(&'a Slot);
        impl Drop for Evict<'_> {
            fn drop(&mut self) {
                self.0.local.remove(&self.0.name);
            }
        }
        let _evict = ForkLocal::new(Evict(self));
        self.kv.update(&self.name, next).await
    }

    /// Returns the record for `value`, and its ttl.
    fn encode_value(&self, id: &str, value: Option<&[u8]>) -> Result<(Vec<u8>, Duration)> {
        let absent = value.is_none();
        let bytes = value.unwrap_or_default();
        if bytes.len() > Cache::MAX_VALUE {
            return Err(Error::invalid_input(format!(
                "the value for {} has {} bytes: at most {} are allowed; compress it, or cache a \
                 reference to it",
                self.name,
                bytes.len(),
                Cache::MAX_VALUE
            )));
        }
        let CacheOptions { ttl, absent_ttl, stale_while_revalidate: stale, .. } = self.options;
        let ttl = absent_ttl.filter(|_| absent).unwrap_or(ttl);
        if ttl.is_zero() {
            return Ok((record::write(RECORD_TAG, &State::Invalidated, &[])?, TOMBSTONE_TTL));
        }
        let function = self.function.as_deref().map(str::to_owned);
        let state = State::Stored { id: id.to_owned(), absent, stale_ms: millis(stale), function };
        Ok((record::write(RECORD_TAG, &state, bytes)?, ttl + stale))
    }
}
