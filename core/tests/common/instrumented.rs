//! A memory store that records requests and can simulate outages and delays.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use leasehold::internal::{MemoryStore, Shared};
use leasehold::raw::queue::{AcquireResponse, BackendListener, QueueBackend};
use leasehold::raw::{
    AcquireRequest, BatchMode, Env, InspectQuery, KvEntry, KvStore, LeaseRef, ReleaseResponse,
    RenewResponse, WatchResponse,
};
use leasehold::{
    BoxFuture, Capabilities, Client, ClientOptions, Error, ErrorKind, ForceReleaseOptions,
    ForceReleaseResult, LockInfo, Name, Result,
};
use leasehold_testkit::VirtualRuntime;

/// The simulated latency of a KV request.
const KV_LATENCY: Duration = Duration::from_millis(1);

pub struct InstrumentedStore {
    env: Env,
    store: MemoryStore,
    batch_sizes: Mutex<Vec<usize>>,
    /// Acquire, renew and KV requests fail immediately.
    pub unavailable: AtomicBool,
    /// Acquire, renew and KV requests never complete.
    pub unresponsive: AtomicBool,
    /// Delays the response to the next acquire or renew request.
    pub next_delay: Mutex<Duration>,
    /// The number of successful KV writes.
    pub kv_writes: AtomicUsize,
    /// Clients that subscribe while this is set receive no notifications.
    pub drop_notifications: AtomicBool,
}

impl InstrumentedStore {
    pub fn new(runtime: &VirtualRuntime) -> Self {
        Self::with_shared(runtime, &Arc::default())
    }

    /// Creates a store that shares its data with other stores.
    pub fn with_shared(runtime: &VirtualRuntime, shared: &Arc<Shared>) -> Self {
        let store = MemoryStore::new(Arc::clone(shared), runtime.env().clock());
        Self {
            env: runtime.env(),
            store,
            batch_sizes: Mutex::default(),
            unavailable: AtomicBool::new(false),
            unresponsive: AtomicBool::new(false),
            next_delay: Mutex::default(),
            kv_writes: AtomicUsize::new(0),
            drop_notifications: AtomicBool::new(false),
        }
    }

    /// Returns the batch size of each acquire call since this method was last called.
    pub fn take_batch_sizes(&self) -> Vec<usize> {
        std::mem::take(&mut self.batch_sizes.lock().expect("not poisoned"))
    }

    fn inner_kv(&self) -> &dyn KvStore {
        self.store.kv().expect("memory store supports KV")
    }

    /// Executes `request` unless there is an outage, and delays its response by `delay`.
    fn respond<'a, T: Send + 'a>(
        &'a self,
        delay: Duration,
        request: BoxFuture<'a, Result<T>>,
    ) -> BoxFuture<'a, Result<T>> {
        Box::pin(async move {
            if self.unavailable.load(Ordering::Relaxed) {
                return Err(Error::new(ErrorKind::StoreUnavailable, "the network is down"));
            }
            if self.unresponsive.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
            let response = request.await;
            if !delay.is_zero() {
                self.env.sleep_until(self.env.now() + delay).await;
            }
            response
        })
    }
}

impl KvStore for InstrumentedStore {
    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<KvEntry>>> {
        self.respond(KV_LATENCY, self.inner_kv().get(name))
    }
    fn list<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, Result<Vec<(Name, KvEntry)>>> {
        self.respond(KV_LATENCY, self.inner_kv().list(prefix))
    }
    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        value: &'a [u8],
        ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<(bool, Option<KvEntry>)>> {
        self.respond(
            KV_LATENCY,
            Box::pin(async move {
                let result = self.inner_kv().compare_and_set(name, version, value, ttl).await?;
                self.kv_writes.fetch_add(usize::from(result.0), Ordering::Relaxed);
                Ok(result)
            }),
        )
    }
    fn watch<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        watch_ttl: Duration,
    ) -> BoxFuture<'a, Result<WatchResponse>> {
        self.respond(KV_LATENCY, self.inner_kv().watch(name, version, watch_ttl))
    }
}

/// Creates a virtual runtime, an instrumented store and a client of that store.
pub fn instrumented_client() -> (VirtualRuntime, Arc<InstrumentedStore>, Client) {
    let runtime = VirtualRuntime::new(0);
    let store = Arc::new(InstrumentedStore::new(&runtime));
    let client = client_for(&runtime, &store);
    (runtime, store, client)
}

/// Creates a client of `store` with its own runtime.
pub fn client_for(runtime: &VirtualRuntime, store: &Arc<InstrumentedStore>) -> Client {
    let options = super::with_own_runtime(runtime, ClientOptions::default());
    Client::from_queue_backend(Arc::clone(store) as _, options).expect("client is created")
}

impl QueueBackend for InstrumentedStore {
    fn capabilities(&self) -> &Capabilities {
        self.store.capabilities()
    }
    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        batch_mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        self.batch_sizes.lock().expect("not poisoned").push(requests.len());
        let delay = std::mem::take(&mut *self.next_delay.lock().expect("not poisoned"));
        self.respond(delay, self.store.acquire(requests, batch_mode))
    }
    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        let delay = std::mem::take(&mut *self.next_delay.lock().expect("not poisoned"));
        self.respond(delay, self.store.renew(leases))
    }
    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        self.store.release(leases, tombstone_ttl)
    }
    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        self.store.inspect(query)
    }
    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        self.store.force_release(name, options)
    }
    fn kv(&self) -> Option<&dyn KvStore> {
        Some(self)
    }
    fn subscribe(&self, listener: Weak<dyn BackendListener>) {
        if !self.drop_notifications.load(Ordering::Relaxed) {
            self.store.subscribe(listener);
        }
    }
    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        self.store.ping()
    }
}
