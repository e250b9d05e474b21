//! Leases and attempts that end while their requests are in flight, in virtual time.
//!
//! Renewals must stop when a lease ends. A lease that the store may have granted or extended must
//! be released, or it would block the lock for a whole ttl.

mod acquire;
mod release;
mod shutdown;

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use leasehold::raw::memory::MemoryStore;
use leasehold::raw::queue::QueueBackend;
use leasehold::raw::{Env, InspectQuery, Runtime};
use leasehold::{Client, ClientOptions, Error, ErrorKind, ForceReleaseOptions, Name};
use leasehold_testkit::VirtualRuntime;

use crate::common::hooked::{Hooked, Hooks, Request, Response};
use crate::common::millis;

/// A memory store that counts renewals and injects faults into individual request types.
type FaultyStore = Hooked<Faults>;

struct Faults {
    renewals: AtomicUsize,
    /// Acquires and renewals are executed, but their responses never arrive.
    drop_responses: AtomicBool,
    /// Renewals fail with a transient error.
    fail_renewals: AtomicBool,
    /// Releases fail with a transient error.
    fail_releases: AtomicBool,
    /// Releases are not executed and never complete.
    hang_releases: AtomicBool,
    /// Acquires and heartbeats are rejected, as if the server were out of memory.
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

impl Hooks for Faults {
    fn handle<'a, T: Send + 'a>(
        &'a self,
        store: &'a MemoryStore,
        request: Request<'a>,
        send: impl FnOnce() -> Response<'a, T> + Send + 'a,
    ) -> Response<'a, T> {
        let is_set = |flag: &AtomicBool| flag.load(Ordering::Relaxed);
        let fail = |kind, message| Box::pin(std::future::ready(Err(Error::new(kind, message))));
        let respond = async move |response| {
            if is_set(&self.drop_responses) {
                std::future::pending::<()>().await;
            }
            response
        };
        match request {
            Request::Acquire(..) | Request::Heartbeat if is_set(&self.reject_acquires) => {
                fail(ErrorKind::StoreFailed, "out of memory")
            }
            Request::Acquire(requests, mode) => Box::pin(async move {
                if self.duplicate_next_acquire.swap(false, Ordering::Relaxed) {
                    store.acquire(requests, mode).await?;
                    let options = ForceReleaseOptions::because("a test");
                    store.force_release(&requests[requests.len() - 1].name, &options).await?;
                }
                let response = respond(send().await).await;
                let delay = self.next_delay_ms.swap(0, Ordering::Relaxed);
                self.env.sleep_until(self.env.now() + millis(delay)).await;
                response
            }),
            Request::Renew(_) if is_set(&self.fail_renewals) => {
                fail(ErrorKind::StoreUnavailable, "the network is down")
            }
            Request::Renew(leases) => {
                self.renewals.fetch_add(leases.len(), Ordering::Relaxed);
                Box::pin(async move { respond(send().await).await })
            }
            Request::Release if is_set(&self.hang_releases) => Box::pin(std::future::pending()),
            Request::Release if is_set(&self.fail_releases) => {
                fail(ErrorKind::StoreUnavailable, "the network is down")
            }
            Request::Release if is_set(&self.reject_releases) => {
                fail(ErrorKind::StoreFailed, "permission denied")
            }
            _ => send(),
        }
    }

    fn on_subscribe(&self) -> bool {
        if let Some(on_subscribe) = self.on_subscribe.lock().unwrap().take() {
            on_subscribe();
        }
        true
    }
}

/// Returns a virtual runtime, a faulty store, a client of that store, and the client's runtime.
fn faulty_client() -> (VirtualRuntime, Arc<FaultyStore>, Client, Arc<Runtime>) {
    let runtime = VirtualRuntime::new(0);
    let faults = Faults {
        renewals: AtomicUsize::new(0),
        drop_responses: AtomicBool::new(false),
        fail_renewals: AtomicBool::new(false),
        fail_releases: AtomicBool::new(false),
        hang_releases: AtomicBool::new(false),
        reject_acquires: AtomicBool::new(false),
        reject_releases: AtomicBool::new(false),
        duplicate_next_acquire: AtomicBool::new(false),
        next_delay_ms: AtomicU64::new(0),
        on_subscribe: Mutex::default(),
        env: runtime.env(),
    };
    let store = Arc::new(FaultyStore::with_hooks(&runtime, &Arc::default(), faults));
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
