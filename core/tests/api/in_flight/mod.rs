//! Leases and attempts that end while their requests are in flight, in virtual time.
//!
//! Renewals must stop when a lease ends. A lease that the store may have granted or extended must
//! be released, or it would block the lock for a whole ttl.

mod acquire;
mod release;
mod shutdown;

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use crate::common::millis;
use leasehold::internal::{MemoryStore, Shared};
use leasehold::raw::queue::{AcquireResponse, BackendListener, QueueBackend};
use leasehold::raw::{
    AcquireRequest, BatchMode, Env, InspectQuery, LeaseRef, ReleaseResponse, RenewResponse,
    Runtime, WaitForGraph,
};
use leasehold::{
    BoxFuture, Capabilities, Client, ClientOptions, Error, ErrorKind, ForceReleaseOptions,
    ForceReleaseResult, LockInfo, Name, Result,
};
use leasehold_testkit::VirtualRuntime;

/// A memory store that counts renewals and injects faults into individual request types.
struct FaultyStore {
    store: MemoryStore,
    renewals: AtomicUsize,
    /// Acquires and renewals are executed, but their responses never arrive.
    drop_responses: AtomicBool,
    /// Releases fail with a transient error.
    fail_releases: AtomicBool,
    /// Releases are not executed and never complete.
    hang_releases: AtomicBool,
    /// Acquires are rejected, as if the server were out of memory.
    reject_acquires: AtomicBool,
    /// Releases are rejected, as if the user lacked permission.
    reject_releases: AtomicBool,
    /// The next acquire is executed twice, and its last lock is force-released in between.
    duplicate_next_acquire: AtomicBool,
    /// Delays the next acquire response by this many milliseconds.
    next_delay_ms: AtomicU64,
    /// Runs when the client subscribes, which it does on first use.
    on_subscribe: Mutex<Option<Box<dyn FnOnce() + Send>>>,
    env: Env,
}

impl QueueBackend for FaultyStore {
    fn capabilities(&self) -> &Capabilities {
        self.store.capabilities()
    }
    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        batch_mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        Box::pin(async move {
            if self.reject_acquires.load(Ordering::Relaxed) {
                return Err(Error::new(ErrorKind::StoreFailed, "out of memory"));
            }
            if self.duplicate_next_acquire.swap(false, Ordering::Relaxed) {
                self.store.acquire(requests, batch_mode).await?;
                let options = ForceReleaseOptions::because("a test");
                self.store.force_release(&requests[requests.len() - 1].name, &options).await?;
            }
            let responses = self.store.acquire(requests, batch_mode).await;
            if self.drop_responses.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
            let delay = self.next_delay_ms.swap(0, Ordering::Relaxed);
            self.env.sleep_until(self.env.now() + millis(delay)).await;
            responses
        })
    }
    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        self.renewals.fetch_add(leases.len(), Ordering::Relaxed);
        Box::pin(async move {
            let responses = self.store.renew(leases).await;
            if self.drop_responses.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
            responses
        })
    }
    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        if self.hang_releases.load(Ordering::Relaxed) {
            return Box::pin(std::future::pending());
        }
        if self.fail_releases.load(Ordering::Relaxed) {
            let error = Error::new(ErrorKind::StoreUnavailable, "the network is down");
            return Box::pin(std::future::ready(Err(error)));
        }
        if self.reject_releases.load(Ordering::Relaxed) {
            let error = Error::new(ErrorKind::StoreFailed, "permission denied");
            return Box::pin(std::future::ready(Err(error)));
        }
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
    fn subscribe(&self, listener: Weak<dyn BackendListener>) {
        if let Some(on_subscribe) = self.on_subscribe.lock().unwrap().take() {
            on_subscribe();
        }
        self.store.subscribe(listener);
    }
    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        self.store.ping()
    }
    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        self.store.wait_graph()
    }
}

/// Returns a virtual runtime, a faulty store, a client of that store, and the client's runtime.
fn faulty_client() -> (VirtualRuntime, Arc<FaultyStore>, Client, Arc<Runtime>) {
    let runtime = VirtualRuntime::new(0);
    let store = Arc::new(FaultyStore {
        store: MemoryStore::new(Arc::new(Shared::default()), runtime.env().clock()),
        renewals: AtomicUsize::new(0),
        drop_responses: AtomicBool::new(false),
        fail_releases: AtomicBool::new(false),
        hang_releases: AtomicBool::new(false),
        reject_acquires: AtomicBool::new(false),
        reject_releases: AtomicBool::new(false),
        duplicate_next_acquire: AtomicBool::new(false),
        next_delay_ms: AtomicU64::new(0),
        on_subscribe: Mutex::default(),
        env: runtime.env(),
    });
    let client_runtime = Arc::new(Runtime::new(runtime.env()));
    let options = ClientOptions::default().runtime(Arc::clone(&client_runtime));
    let client = Client::from_queue_backend(Arc::clone(&store) as Arc<dyn QueueBackend>, options)
        .expect("client is created");
    (runtime, store, client, client_runtime)
}

fn has_holder(runtime: &VirtualRuntime, store: &FaultyStore, name: &str) -> bool {
    let query = InspectQuery::Name(Name::new(name).expect("valid name"));
    runtime.run(store.inspect(&query)).expect("inspect succeeds")[0].holder.is_some()
}
