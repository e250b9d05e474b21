//! The right to load or write one key.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use super::flight::Leader;
use super::slot::Slot;
use crate::{Error, ErrorKind, Lease, LostReason, ReleaseStatus, Result};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Purpose {
    Load,
    Refresh,
    Write,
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
    /// Whether a writer may have changed the source without caching the value. If it also lost its
    /// lease, a loader may have cached the previous value, so the key must be invalidated.
    dirty: AtomicBool,
    /// Present if the client's other callers may wait for this load.
    leader: Option<Leader>,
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
            dirty: AtomicBool::new(false),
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
        guard.dirty.store(true, Ordering::SeqCst);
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
        if self.purpose == Purpose::Write && value.is_none() {
            // The release invalidates the key.
            return Ok(false);
        }
        let leader = self.leader.as_ref().filter(|leader| leader.close());
        // `None` if the cache goes on without its store.
        let stored = match self.lease.state().is_degraded() {
            true => Ok(None),
            false => match self.slot.store(&self.claim, value).await {
                Err(error) if self.purpose != Purpose::Write => {
                    self.slot.tolerate(error).map(|()| None)
                }
                result => result.map(Some),
            },
        };
        if let Some(leader) = leader {
            let result = stored.clone().map(|_| value.map(<[u8]>::to_vec));
            // An error is no outdated value, so every follower gets it.
            leader.finish(result, matches!(stored, Ok(Some(true)) | Err(_)));
        }
        let stored = stored?.unwrap_or(false);
        self.dirty.fetch_and(!stored, Ordering::SeqCst);
        Ok(stored)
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
            let (name, error) = (self.slot.name.clone(), error.to_owned());
            let log =
                move || tracing::warn!(%name, %error, "could not refresh a stale cache entry");
            self.slot.kv.runtime.env.log(log);
        }
    }

    /// Releases the key's lock. If a writer has not stored a value, the key is invalidated first.
    /// This method is idempotent.
    pub async fn release(&self) -> ReleaseStatus {
        if let Some(leader) = self.leader.as_ref().filter(|_| !self.is_forked()) {
            if let Some(error) = self.failure.get().filter(|_| leader.close()) {
                let is_degraded = self.lease.state().is_degraded();
                let is_intact =
                    !is_degraded && self.slot.has_claim(&self.claim).await.unwrap_or(false);
                leader.finish(Err(error.clone()), is_intact);
            }
            leader.leave();
        }
        if self.needs_invalidation() {
            // Try only briefly. Dropping the guard tries again in the background.
            let kv = self.slot.kv.until(self.slot.kv.runtime.env.now());
            let slot = Slot { kv, ..self.slot.clone() };
            let failed = slot.invalidate().await.is_err();
            self.dirty.store(failed, Ordering::SeqCst);
        }
        self.lease.release().await
    }

    fn needs_invalidation(&self) -> bool {
        self.dirty.load(Ordering::SeqCst) && !self.is_forked()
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
                    tracing::debug!(name = %slot.name, %error, "could not invalidate the key");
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
