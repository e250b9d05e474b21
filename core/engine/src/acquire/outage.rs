//! Applies a lock's `on_unavailable` policy.
//!
//! A degraded lease comes from a memory store that is private to the client, so queueing, expiry
//! and release work as usual. It never overlaps one of the client's real leases of the same name:
//! * a degraded acquire first waits until those have ended;
//! * a real grant closes the circuit breaker, which ends all degraded leases, before its caller
//!   gets it.

use std::sync::{Arc, Weak};

use super::{Acquirer, Attempt, LockSpec};
use crate::lease::ClientContext;
use crate::options::{DEFAULT_DEADLOCK_SEARCH_DEPTH, WaitTimeout};
use crate::runtime::{run_unless, timeout_at};
use crate::store::memory::MemoryStore;
use crate::store::queue::QueueStore;
use crate::sys::{BootTime, BoxFuture};
use crate::watchdog::LeaseState;
use crate::{Error, ErrorKind, Lease, Name, OnUnavailable, Result};

impl Attempt {
    /// Like [`request_lease`](Self::request_lease), subject to the lock's outage policy.
    pub(super) async fn request_with_outage_policy(
        &self,
        spec: &LockSpec,
        deadline: BootTime,
        token_count: u32,
    ) -> Result<Option<Arc<LeaseState>>> {
        let acquire = || self.request_lease(spec, deadline, token_count);
        match spec.options.on_unavailable {
            OnUnavailable::Wait => acquire().await,
            OnUnavailable::Local => Box::pin(self.acquire_or_degrade(spec, deadline)).await,
            policy => self.fail_fast(policy, &spec.name, Box::pin(acquire())).await,
        }
    }

    /// Runs `work`. Unless `policy` is to wait, it fails as soon as the circuit breaker is open.
    pub(crate) async fn fail_fast<T>(
        &self,
        policy: OnUnavailable,
        name: &Name,
        work: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        match policy {
            OnUnavailable::Wait => work.await,
            _ => self
                .breaker
                .until_open(&self.shutdown, work)
                .await
                .unwrap_or_else(|outage| Err(outage.error(name))),
        }
    }

    async fn acquire_or_degrade(
        &self,
        spec: &LockSpec,
        deadline: BootTime,
    ) -> Result<Option<Arc<LeaseState>>> {
        // A mistyped URL must not disable the lock for the life of the process.
        let may_degrade = || self.store.availability().was_reached();
        loop {
            let acquire = Box::pin(self.request_lease(spec, deadline, 1));
            let outage = match self.breaker.until_open(&self.shutdown, acquire).await {
                Err(outage) if may_degrade() => outage,
                Err(outage) => return Err(outage.error(&spec.name)),
                // A call that does not wait gives up before the probes have a result.
                Ok(Err(error)) if error.kind() == ErrorKind::StoreUnavailable && may_degrade() => {
                    let confirmed = self.breaker.confirmed_outage();
                    timeout_at(&self.runtime.env, deadline, confirmed)
                        .await
                        .flatten()
                        .ok_or(error)?
                }
                Ok(result) => return result,
            };
            let local = run_unless(outage.ended(), self.acquire_locally(spec, deadline));
            let Ok(result) = local.await else { continue };
            let Some(state) = result? else { return Ok(None) };
            state.set_degraded();
            if outage.admit(&state) {
                let name = spec.name.clone();
                self.runtime.env.log(move || {
                    tracing::warn!(%name, "granted a degraded lease, which does not exclude other processes");
                });
                return Ok(Some(state));
            }
            // The store has just returned. Dropping a handle releases the local lock.
            drop(Lease::new(state, self));
        }
    }

    /// Acquires the lock in the client's private store, after its real leases have ended.
    async fn acquire_locally(
        &self,
        spec: &LockSpec,
        deadline: BootTime,
    ) -> Result<Option<Arc<LeaseState>>> {
        let name = &spec.name;
        let is_rival =
            |it: &LeaseState| it.lease_ref().name == *name && Arc::ptr_eq(it.store(), &self.store);
        let local = self.local();
        for rival in self.runtime.watchdog.leases(is_rival) {
            if spec.options.wait == WaitTimeout::NoWait && rival.is_held() {
                return Ok(None);
            }
            if timeout_at(&self.runtime.env, deadline, rival.finished()).await.is_none() {
                return Err(local.wait_expired(name));
            }
        }
        local.await_cleanup(name, deadline).await;
        // The precondition concerns the store that is unavailable.
        let spec = LockSpec { precondition: None, ..spec.clone() };
        local.request_lease(&spec, deadline, 1).await
    }

    /// Returns an attempt on the client's private store.
    pub(crate) fn local(&self) -> Self {
        Self::new(Arc::clone(self.acquirer.local.get_or_init(|| self.open_local())))
    }

    fn open_local(&self) -> Arc<Acquirer> {
        let runtime = Arc::clone(&self.runtime);
        let language = self.process.language.clone();
        let backend = Arc::new(MemoryStore::new(Arc::default(), runtime.env.clock()));
        let store = Arc::new(QueueStore::new(backend, &runtime.env));
        let retry = self.retry_policy;
        let monitor = Arc::clone(&self.monitor);
        let context = Arc::new(ClientContext::new(runtime, store, None, language, retry, monitor));
        let listener: Weak<ClientContext> = Arc::downgrade(&context);
        context.store.subscribe(listener);
        Arc::new(Acquirer::new(context, DEFAULT_DEADLOCK_SEARCH_DEPTH))
    }
}

/// Returns the error for a use of `on_unavailable=local` that is not supported.
pub(crate) fn local_unsupported(name: &Name, reason: &str) -> Error {
    Error::new(ErrorKind::Unsupported, format!("on_unavailable=local on lock {name} {reason}"))
}
