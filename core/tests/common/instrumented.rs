//! A memory store that records requests and can simulate outages and delays.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::raw::Env;
use leasehold::raw::memory::{MemoryStore, Shared};
use leasehold::{Client, ClientOptions, Error, ErrorKind};
use leasehold_testkit::VirtualRuntime;

use super::hooked::{Hooked, Hooks, Request, Response};

/// The simulated latency of a KV request.
const KV_LATENCY: Duration = Duration::from_millis(1);

pub type InstrumentedStore = Hooked<Instruments>;

pub struct Instruments {
    env: Env,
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
        let instruments = Instruments {
            env: runtime.env(),
            batch_sizes: Mutex::default(),
            unavailable: AtomicBool::new(false),
            unresponsive: AtomicBool::new(false),
            next_delay: Mutex::default(),
            kv_writes: AtomicUsize::new(0),
            drop_notifications: AtomicBool::new(false),
        };
        Self::with_hooks(runtime, shared, instruments)
    }

    /// Returns the batch size of each acquire call since this method was last called.
    pub fn take_batch_sizes(&self) -> Vec<usize> {
        std::mem::take(&mut self.batch_sizes.lock().expect("not poisoned"))
    }
}

impl Hooks for Instruments {
    fn handle<'a, T: Send + 'a>(
        &'a self,
        _: &'a MemoryStore,
        request: Request<'a>,
        send: impl FnOnce() -> Response<'a, T> + Send + 'a,
    ) -> Response<'a, T> {
        let next_delay = || std::mem::take(&mut *self.next_delay.lock().expect("not poisoned"));
        let delay = match request {
            Request::Acquire(requests, _) => {
                self.batch_sizes.lock().expect("not poisoned").push(requests.len());
                next_delay()
            }
            Request::Heartbeat | Request::Renew(_) => next_delay(),
            Request::KvRead | Request::KvWrite => KV_LATENCY,
            Request::Release | Request::Other(_) => return send(),
        };
        let response = send();
        Box::pin(async move {
            if self.unavailable.load(Ordering::Relaxed) {
                return Err(Error::new(ErrorKind::StoreUnavailable, "the network is down"));
            }
            if self.unresponsive.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
            let response = response.await;
            if !delay.is_zero() {
                self.env.sleep_until(self.env.now() + delay).await;
            }
            response
        })
    }

    fn on_kv_write(&self) {
        self.kv_writes.fetch_add(1, Ordering::Relaxed);
    }

    fn on_subscribe(&self) -> bool {
        !self.drop_notifications.load(Ordering::Relaxed)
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
