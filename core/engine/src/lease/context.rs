//! The state that all leases and attempts of one client share within one process.

use std::any::{Any, TypeId};
use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::SetOnce;

use super::Closing;
use super::reentrancy::ReentrancyTable;
use crate::observability::Monitor;
use crate::options::REQUEST_TIMEOUT;
use crate::owner::ProcessInfo;
use crate::runtime::timeout_at;
use crate::store::{Grant, KvWatchers, Retry, Store, StoreListener, TransferRequest};
use crate::sys::{AttemptId, BootTime, lock};
use crate::watchdog::{AttemptTracker, CircuitBreaker, Runtime, Verifier};
use crate::{Error, LostReason, Name, Result, RetryPolicy};

/// One client's store and bookkeeping. A forked child creates its own.
pub(crate) struct ClientContext {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) store: Arc<dyn Store>,
    /// The store's URL, if other clients with that URL have the same locks.
    pub(crate) store_url: Option<Arc<str>>,
    pub(crate) process: ProcessInfo,
    pub(crate) attempts: Arc<AttemptTracker>,
    pub(crate) reentrancy: ReentrancyTable,
    pub(crate) kv_watchers: KvWatchers,
    pub(crate) retry_policy: RetryPolicy,
    pub(crate) breaker: Arc<CircuitBreaker>,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) closing: SetOnce<Closing>,
    has_worked: AtomicBool,
    verifier: Arc<Verifier>,
    extensions: Mutex<HashMap<TypeId, Arc<dyn Any + Send + Sync>>>,
}

impl ClientContext {
    pub(crate) fn new(
        runtime: Arc<Runtime>,
        store: Arc<dyn Store>,
        store_url: Option<Arc<str>>,
        language: String,
        retry_policy: RetryPolicy,
        monitor: Arc<Monitor>,
    ) -> Self {
        let breaker = CircuitBreaker::new(Arc::clone(&runtime), Arc::clone(&store), retry_policy);
        let (host, pid) = runtime.env.process();
        Self {
            process: ProcessInfo { host, pid, language },
            attempts: runtime.add_client(&store),
            reentrancy: ReentrancyTable::default(),
            kv_watchers: KvWatchers::default(),
            retry_policy,
            breaker: Arc::new(breaker),
            monitor,
            closing: SetOnce::new(),
            has_worked: AtomicBool::new(false),
            verifier: Verifier::new(&runtime, &store),
            extensions: Mutex::default(),
            runtime,
            store,
            store_url,
        }
    }

    /// Returns this client's one value of type `T`, for state that the layers above share between
    /// their handles.
    pub(crate) fn extension<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut extensions = lock(&self.extensions);
        let value = extensions.entry(TypeId::of::<T>()).or_insert_with(|| Arc::new(T::default()));
        Arc::clone(value).downcast().expect("each value is stored under its own type")
    }

    /// Returns whether this client has held or awaited a lock, or has started a job.
    pub(crate) fn has_worked(&self) -> bool {
        self.has_worked.load(Ordering::Relaxed)
    }

    pub(crate) fn set_has_worked(&self) {
        self.has_worked.store(true, Ordering::Relaxed);
    }

    /// Returns the retry state for a call that waits until `deadline`, or does not wait.
    pub(crate) fn retry(&self, deadline: Option<BootTime>) -> Retry {
        Retry::new(&self.runtime.env, &self.retry_policy, deadline)
    }

    /// Awaits the request of a call that has no limit of its own.
    pub(crate) async fn request<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let floor = REQUEST_TIMEOUT + self.store.availability().time_to_wake();
        self.store.request(floor, request).await
    }

    /// Moves a lease to another attempt, and retries outages until `deadline`.
    pub(crate) async fn transfer(
        &self,
        request: &TransferRequest,
        deadline: BootTime,
    ) -> Result<Option<Grant>> {
        let mut retry = self.retry(Some(deadline));
        loop {
            let response = self.store.request(REQUEST_TIMEOUT, self.store.transfer(request));
            let response = timeout_at(&self.runtime.env, deadline, response).await;
            match response.unwrap_or_else(|| Err(Error::no_response())) {
                Err(error) => {
                    retry.backoff(self.store.availability(), &request.to.name, error).await?
                }
                response => return response,
            }
        }
    }

    /// Returns the error for an expired wait for lock `name`.
    pub(crate) fn wait_expired(&self, name: &Name) -> Error {
        self.store.availability().wait_expired(name, format!("timed out waiting for lock {name}"))
    }

    /// Waits, at most until `deadline`, for this client's background releases of lock `name`.
    ///
    /// A cancelled attempt is removed from the store in the background. Until then it can be
    /// granted the lock, and a later call would find the lock busy because of it.
    pub(crate) async fn await_cleanup(&self, name: &Name, deadline: BootTime) {
        self.runtime.reaper.flush(&self.store, name, deadline).await;
    }
}

impl StoreListener for ClientContext {
    fn on_lease_lost(&self, attempts: &[AttemptId], reason: LostReason) {
        let attempts: HashSet<_> = attempts.iter().collect();
        let watchdog = &self.runtime.watchdog;
        for lease in watchdog.leases(|lease| attempts.contains(&lease.lease_ref().attempt_id)) {
            watchdog.lost_in_store(&lease, reason);
        }
    }

    fn on_kv_change(&self, name: &Name) {
        self.kv_watchers.notify(name);
    }

    fn on_disconnect(&self) {
        self.kv_watchers.notify_all();
    }

    fn on_failover(&self) {
        self.verifier.request();
    }
}
