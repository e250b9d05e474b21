//! The right to load or write one key.
//!
//! A guard holds the key's lock, and has written a *claim* into the key's record. Its value is cached
//! only if the claim is still there, so a load that raced with an invalidation is discarded.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use super::flight::Leader;
use super::slot::Slot;
use crate::{Error, ErrorKind, Lease, LostReason, ReleaseStatus, Result};

/// Why a guard was granted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Purpose {
    /// The key has no value, and the caller waits for one.
    Load,
    /// The key's value is stale, and callers use it meanwhile.
    Refresh,
    /// The caller changes the data that the key caches.
    Write,
}

/// What became of a value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stored {
    Cached,
    /// The key was invalidated, written or taken over since the claim, so the value may be outdated.
    ClaimLost,
    /// The store is unavailable, and the cache goes on without it.
    Skipped,
}

/// The right to produce the value of one key of a [`Cache`](crate::recipes::Cache).
///
/// Call [`run`](Self::run), or [`store`](Self::store) and then [`release`](Self::release). If the
/// guard is released or dropped without a value, the next waiter loads the key.
#[must_use = "dropping the guard abandons the load"]
pub struct CacheGuard {
    lease: Lease,
    slot: Slot,
    claim: String,
    purpose: Purpose,
    /// Set from a writer's claim until its value is cached. If the writer loses its lease meanwhile, a
    /// loader may cache the previous value, so the key must be invalidated when the guard ends.
    has_uncached_write: AtomicBool,
    /// Present if the client's other callers, the followers, may wait for this load.
    leader: Option<Leader>,
    /// The error that the followers get when the guard is released.
    failure: OnceLock<Error>,
}

impl CacheGuard {
    pub(super) fn new(slot: Slot, lease: Lease, purpose: Purpose) -> Self {
        lease.set_callback("loader or writer");
        let claim = slot.kv.runtime.env.attempt_id().to_hex();
        Self {
            lease,
            slot,
            claim,
            purpose,
            has_uncached_write: AtomicBool::new(false),
            leader: None,
            failure: OnceLock::new(),
        }
    }

    /// Makes this load's result that of the leader's followers.
    pub(super) fn led_by(mut self, leader: Leader) -> Self {
        leader.start(&self.lease);
        self.leader = Some(leader);
        self
    }

    /// Claims the key for a loader. Returns `None` if it has a fresh value.
    pub(super) async fn claim(slot: Slot, lease: Lease, purpose: Purpose) -> Result<Option<Self>> {
        let guard = Self::new(slot, lease, purpose);
        if guard.slot.claim(&guard.claim, &guard.lease, false).await? {
            return Ok(Some(guard));
        }
        guard.release().await;
        Ok(None)
    }

    pub(super) async fn claim_for_write(slot: Slot, lease: Lease) -> Result<Self> {
        let guard = Self::new(slot, lease, Purpose::Write);
        guard.slot.claim(&guard.claim, &guard.lease, true).await?;
        guard.has_uncached_write.store(true, Ordering::SeqCst);
        Ok(guard)
    }

    /// Returns the lease of the key's lock.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Runs `body`, stores and returns its value, and releases the guard.
    ///
    /// # Errors
    /// The errors of `body` and [`store`](Self::store), or [`Lost`](crate::ErrorKind::Lost) if the
    /// lease is lost, which cancels `body`.
    pub async fn run<E: From<Error> + fmt::Display>(
        self,
        body: impl Future<Output = Result<Option<Vec<u8>>, E>>,
    ) -> Result<Option<Vec<u8>>, E> {
        let produce = async {
            let lost = |reason| Error::lost(self.lease.name(), reason);
            let value = self.lease.while_held(self.lease.scope(body)).await.map_err(lost)??;
            self.store(value.as_deref()).await?;
            Ok::<_, E>(value)
        };
        let result = produce.await.inspect_err(|error| self.fail(&error.to_string()));
        self.release().await;
        result
    }

    /// Caches `value`, where `None` means absent. Returns false, and changes nothing, if the key was
    /// invalidated, written or taken over by another loader since this guard was granted.
    ///
    /// A writer's `None` is not cached, because most functions that save a row return nothing.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if the value exceeds 60 KiB, or any store
    /// error.
    pub async fn store(&self, value: Option<&[u8]>) -> Result<bool> {
        if self.is_forked() {
            return Err(Error::lost(self.lease.name(), LostReason::Forked));
        }
        let stored = match self.purpose {
            Purpose::Load | Purpose::Refresh => self.store_loaded(value).await?,
            // The release invalidates the key instead.
            Purpose::Write if value.is_none() => return Ok(false),
            Purpose::Write => self.store_written(value).await?,
        };
        Ok(stored == Stored::Cached)
    }

    /// Caches a loader's value, and passes it to the followers.
    async fn store_loaded(&self, value: Option<&[u8]>) -> Result<Stored> {
        let leader = self.stop_admitting_followers();
        let stored = match self.replace_claim(value).await {
            Err(error) => self.slot.tolerate(error).await.map(|()| Stored::Skipped),
            stored => stored,
        };
        if let Some(leader) = leader {
            match &stored {
                Ok(stored) => {
                    let is_current = *stored == Stored::Cached;
                    leader.finish(Ok(value.map(<[u8]>::to_vec)), is_current);
                }
                // The store's error cannot be outdated, so every follower gets it.
                Err(error) => leader.finish(Err(error.clone()), true),
            }
        }
        stored
    }

    /// Caches a writer's value. An outage is an error, because the key may still have the old value.
    async fn store_written(&self, value: Option<&[u8]>) -> Result<Stored> {
        let stored = self.replace_claim(value).await?;
        if stored == Stored::Cached {
            self.has_uncached_write.store(false, Ordering::SeqCst);
        }
        Ok(stored)
    }

    async fn replace_claim(&self, value: Option<&[u8]>) -> Result<Stored> {
        if self.lease.state().is_degraded() {
            return Ok(Stored::Skipped);
        }
        let had_claim = self.slot.store(&self.claim, value).await?;
        Ok(if had_claim { Stored::Cached } else { Stored::ClaimLost })
    }

    /// Returns the leader if it has followers. No more can join, so a check of the claim that is made
    /// after this call is recent enough for all of them.
    fn stop_admitting_followers(&self) -> Option<&Leader> {
        let leader = self.leader.as_ref()?;
        leader.close();
        leader.has_followers().then_some(leader)
    }

    /// Reports that no value could be produced. Do not call it if the caller was only cancelled.
    ///
    /// Errors are not cached. On [`release`](Self::release), this client's callers that wait for the
    /// load get [`LoadFailed`](ErrorKind::LoadFailed). The error of a refresh is logged as a warning,
    /// because no caller receives it.
    pub fn fail(&self, error: &str) {
        if self.lease.is_held() {
            let message = format!(
                "another call's load of {} failed: {}",
                self.slot.name,
                error.escape_debug()
            );
            let _ = self.failure.set(Error::new(ErrorKind::LoadFailed, message));
        }
        if self.purpose == Purpose::Refresh && !self.is_forked() {
            let name = self.slot.name.clone();
            let error = error.to_owned();
            let log =
                move || tracing::warn!(%name, %error, "could not refresh a stale cache entry");
            self.slot.kv.runtime.env.log(log);
        }
    }

    /// Releases the key's lock. If a writer has not stored a value, the key is invalidated first.
    /// This method is idempotent.
    pub async fn release(&self) -> ReleaseStatus {
        if !self.is_forked() {
            self.pass_on_failure().await;
        }
        if let Some(leader) = &self.leader {
            leader.leave();
        }
        if self.needs_invalidation() {
            self.try_to_invalidate().await;
        }
        self.lease.release().await
    }

    /// Gives the followers the error of a load that has [failed](Self::fail).
    async fn pass_on_failure(&self) {
        let Some(error) = self.failure.get() else { return };
        let Some(leader) = self.stop_admitting_followers() else { return };
        let is_current = !self.lease.state().is_degraded()
            && self.slot.has_claim(&self.claim).await.unwrap_or(false);
        leader.finish(Err(error.clone()), is_current);
    }

    /// Tries only briefly. Dropping the guard tries again in the background.
    async fn try_to_invalidate(&self) {
        let kv = self.slot.kv.until(self.slot.kv.runtime.env.now());
        let slot = Slot { kv, ..self.slot.clone() };
        if slot.invalidate().await.is_ok() {
            self.has_uncached_write.store(false, Ordering::SeqCst);
        }
    }

    fn needs_invalidation(&self) -> bool {
        self.has_uncached_write.load(Ordering::SeqCst) && !self.is_forked()
    }

    fn is_forked(&self) -> bool {
        self.lease.lost_reason() == Some(LostReason::Forked)
    }
}

impl Drop for CacheGuard {
    fn drop(&mut self) {
        if self.needs_invalidation() {
            let slot = self.slot.clone();
            self.slot.kv.runtime.env.spawn(Box::pin(async move {
                if let Err(error) = slot.invalidate().await {
                    let name = slot.name;
                    slot.kv.runtime.env.log_debug(move || {
                        tracing::debug!(%name, %error, "could not invalidate the key");
                    });
                }
            }));
        }
    }
}

impl fmt::Debug for CacheGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CacheGuard")
            .field("lease", &self.lease)
            .field("purpose", &self.purpose)
            .finish_non_exhaustive()
    }
}
