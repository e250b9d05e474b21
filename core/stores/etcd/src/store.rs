//! The [`Store`] implementation for etcd.

use std::sync::{Arc, Mutex, OnceLock, Weak};

use futures_util::future::{join_all, try_join_all};
use leasehold_engine::raw::session::{Admission, Attempts, try_each};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{
    AcquireRequest, Availability, BatchMode, BootTime, Env, Grant, InspectQuery, KvStore, LeaseRef,
    Listing, Page, ReleaseResponse, RenewResponse, Store, StoreListener, TransferRequest,
    TryAcquire, Wait, WaitForGraph,
};
use leasehold_engine::{
    BoxFuture, Capabilities, Finding, ForceReleaseOptions, ForceReleaseResult, LockInfo, Name,
    Result,
};

use super::EtcdUrl;
use super::attempts::{Attempt, KeyIds};
use super::connection::Pool;
use super::keys::KeyLayout;
use super::kv::KvWatches;
use super::session::{SharedSessions, revoke};

/// etcd allows 128 operations in a transaction by default, and a lock needs two.
pub(super) const MAX_LOCKS_PER_TXN: usize = 64;

/// One client's access to the locks of an etcd cluster.
pub(crate) struct EtcdStore {
    pub(super) env: Env,
    pub(super) keys: KeyLayout,
    pub(super) requests: Arc<Pool>,
    pub(super) renewals: Pool,
    pub(super) sessions: SharedSessions,
    /// Held while keys are moved to another session.
    pub(super) moves: tokio::sync::Mutex<()>,
    pub(super) attempts: Attempts<Attempt>,
    pub(super) key_ids: Mutex<KeyIds>,
    pub(super) admission: Admission,
    pub(super) listing: Listing,
    pub(super) kv_watches: Arc<KvWatches>,
    pub(super) listener: OnceLock<Weak<dyn StoreListener>>,
    pub(super) availability: Availability,
    pub(super) capabilities: Capabilities,
}

impl EtcdStore {
    /// Creates a store that connects on first use.
    pub(crate) fn new(url: &EtcdUrl, env: &Env) -> Self {
        let mut capabilities = Capabilities::of_session_store("etcd");
        capabilities.transfer = true;
        capabilities.ttl_increase = true;
        capabilities.max_atomic_batch = MAX_LOCKS_PER_TXN;
        let requests = Pool::for_requests(url, env);
        Self {
            env: env.clone(),
            keys: KeyLayout {
                prefix: url.prefix.clone(),
                client_id: u128::from_be_bytes(*env.attempt_id().as_bytes()) as u64,
            },
            renewals: requests.for_renewals(),
            requests: Arc::new(requests),
            sessions: SharedSessions::default(),
            moves: tokio::sync::Mutex::default(),
            attempts: Attempts::default(),
            key_ids: Mutex::default(),
            admission: Admission::default(),
            listing: Listing::default(),
            kv_watches: Arc::default(),
            listener: OnceLock::new(),
            availability: Availability::new(env.clone()),
            capabilities,
        }
    }

    pub(super) fn listener(&self) -> Option<Arc<dyn StoreListener>> {
        self.listener.get()?.upgrade()
    }
}

impl Store for EtcdStore {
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
            match mode {
                BatchMode::Atomic => {
                    self.admission.run(&self.env, Box::pin(self.try_acquire_all(requests))).await
                }
                BatchMode::Convert => {
                    try_join_all(requests.iter().map(|it| self.downgrade(it))).await
                }
                BatchMode::Independent => {
                    try_each(requests.iter().map(|it| self.try_acquire_one(it)).collect()).await
                }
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
        Box::pin(self.delete_keys(leases))
    }

    fn transfer<'a>(
        &'a self,
        request: &'a TransferRequest,
    ) -> BoxFuture<'a, Result<Option<Grant>>> {
        Box::pin(self.transfer_key(request))
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        match query {
            InspectQuery::Name(name) => Box::pin(async { Ok(vec![self.lock_info(name).await?]) }),
            InspectQuery::Prefix { prefix, after, limit } => {
                Box::pin(self.list(Page { prefix, after: after.as_ref(), limit: *limit as usize }))
            }
        }
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        Box::pin(self.delete_holders(name, options))
    }

    fn holder_key(&self, lease: &LeaseRef) -> Option<String> {
        self.attempts.get(lease.attempt_id).map(|attempt| attempt.key)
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

    /// A linearizable read, which needs a quorum and permission for the prefix.
    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async { self.requests.txn(&self.keys.quorum_read()).await.map(drop) })
    }

    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.run_checks(findings))
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let sessions = std::mem::take(&mut *lock(&self.sessions));
            // A lease that was left to expire must keep its session.
            if self.attempts.is_empty() {
                let ids = sessions.values().filter_map(|task| Some(task.peek()?.as_ref().ok()?.id));
                join_all(ids.map(|id| revoke(Arc::clone(&self.requests), id))).await;
            }
            self.requests.close();
            self.renewals.close();
        })
    }
}
