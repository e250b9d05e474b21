//! The [`Store`] implementation for ZooKeeper.

use std::sync::{Arc, OnceLock, Weak};

use futures_util::future::{join_all, try_join_all};
use leasehold_engine::raw::session::{Admission, Attempts, try_each};
use leasehold_engine::raw::{
    AcquireRequest, Availability, BatchMode, BootTime, Env, Grant, InspectQuery, KvStore, LeaseRef,
    Listing, ReleaseResponse, RenewResponse, Store, StoreListener, TransferRequest, TryAcquire,
    Wait, WaitForGraph, isolate_failures,
};
use leasehold_engine::{
    BoxFuture, Capabilities, Error, ErrorKind, Finding, ForceReleaseOptions, ForceReleaseResult,
    LockInfo, Name, Result,
};

use super::ZooKeeperUrl;
use super::attempts::Attempt;
use super::connection::ensure_reactor_usable;
use super::kv::KvState;
use super::sessions::Sessions;
use super::sweep::Sweeper;

/// One client's access to the locks of a ZooKeeper ensemble.
pub(crate) struct ZooKeeperStore {
    pub(super) env: Env,
    pub(super) url: Arc<ZooKeeperUrl>,
    pub(super) sessions: Sessions,
    pub(super) attempts: Arc<Attempts<Attempt>>,
    pub(super) kv: KvState,
    pub(super) sweeper: Sweeper,
    pub(super) admission: Admission,
    pub(super) listing: Listing,
    pub(super) listener: OnceLock<Weak<dyn StoreListener>>,
    pub(super) availability: Availability,
    pub(super) capabilities: Capabilities,
}

impl ZooKeeperStore {
    /// Creates a store that connects on first use.
    pub(crate) fn new(url: &ZooKeeperUrl, env: &Env) -> Result<Arc<Self>> {
        ensure_reactor_usable()?;
        if url.tls.is_some() && !cfg!(feature = "tls") {
            let message = "this build has no TLS for ZooKeeper: enable the feature `zookeeper-tls`";
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        let mut capabilities = Capabilities::of_session_store("zookeeper");
        capabilities.readable_clock = true;
        // An ephemeral node cannot move to another session.
        capabilities.transfer = false;
        // A node stays in the session that it was created in, whose timeout is fixed.
        capabilities.ttl_increase = false;
        // A transaction cannot depend on the other children of a lock.
        capabilities.max_atomic_batch = 1;
        Ok(Arc::new_cyclic(|store| Self {
            env: env.clone(),
            url: Arc::new(url.clone()),
            sessions: Sessions::new(),
            attempts: Arc::default(),
            kv: KvState::default(),
            sweeper: Sweeper::new(Weak::clone(store)),
            admission: Admission::default(),
            listing: Listing::default(),
            listener: OnceLock::new(),
            availability: Availability::new(env.clone()),
            capabilities,
        }))
    }
}

impl Store for ZooKeeperStore {
    fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    fn try_acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<TryAcquire>>> {
        Box::pin(async move {
            self.capabilities.ensure_supported(requests)?;
            match (mode, requests) {
                (BatchMode::Convert, _) => {
                    try_join_all(requests.iter().map(|it| self.downgrade(it))).await
                }
                (BatchMode::Atomic, [first, _, ..]) => {
                    Err(self.capabilities.unsupported("atomic batches", &first.name))
                }
                _ => try_each(requests.iter().map(|it| self.try_acquire_one(it)).collect()).await,
            }
        })
    }

    fn acquire<'a>(
        &'a self,
        request: &'a AcquireRequest,
        wait: &'a Arc<Wait>,
    ) -> BoxFuture<'a, Result<Grant>> {
        Box::pin(self.acquire_waiting(request, wait))
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        Box::pin(self.renew_all(leases))
    }

    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        in_doubt: bool,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        if in_doubt {
            leases.iter().for_each(|lease| self.attempts.end(lease.attempt_id, self.env.now()));
        }
        let deletes = join_all(leases.iter().map(|lease| self.delete(lease)));
        Box::pin(async {
            isolate_failures(&self.env, leases, deletes.await, ReleaseResponse::Failed)
        })
    }

    fn transfer<'a>(
        &'a self,
        request: &'a TransferRequest,
    ) -> BoxFuture<'a, Result<Option<Grant>>> {
        let error = self.capabilities.unsupported("transferring a lease", &request.to.name);
        Box::pin(std::future::ready(Err(error)))
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        Box::pin(self.snapshots(query))
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        Box::pin(self.delete_holders(name, options))
    }

    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        Some(self)
    }

    fn kv(&self) -> Option<&dyn KvStore> {
        Some(self)
    }

    fn subscribe(&self, listener: Weak<dyn StoreListener>) {
        let _ = self.listener.set(listener);
    }

    fn availability(&self) -> &Availability {
        &self.availability
    }

    fn last_response_at(&self) -> BootTime {
        self.admission.last_response_at()
    }

    /// Needs a quorum, and permission to read the URL's path.
    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async { self.connection().await?.barrier().await })
    }

    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.run_checks(findings))
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        let sessions = self.sessions.close();
        // A lease that was left to expire keeps its session, until that has been unused for its timeout.
        if self.attempts.is_empty() {
            sessions.iter().for_each(|session| session.close());
        }
        Box::pin(std::future::ready(()))
    }
}
