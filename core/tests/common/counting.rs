//! A store in memory that counts what it is asked, and may be out of reach.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use leasehold::Runtime;
use leasehold::store::memory::{MemoryStore, Shared};
use leasehold::store::queue::{AcquireResponse, BackendListener, QueueBackend};
use leasehold::store::{
    AcquireRequest, BatchMode, Capabilities, ForceReleaseOptions, ForceReleaseResult, InspectQuery,
    KvEntry, KvStore, LeaseRef, LockInfo, ReleaseResponse, RenewResponse, WatchResponse,
};
use leasehold::sys::{BoxFuture, Env};
use leasehold::{Client, ClientOptions, Error, ErrorKind, Name, Result};
use leasehold_testkit::VirtualRuntime;

/// What an answer about a cell takes, as a server's.
const MOMENT: Duration = Duration::from_millis(1);

/// A store that notes how many asks each request has.
pub struct Counting {
    sys: Env,
    store: MemoryStore,
    requests: Mutex<Vec<usize>>,
    /// Whether it is out of reach.
    pub away: AtomicBool,
    /// Whether nothing is heard of it, neither of asks nor of cells.
    pub silent: AtomicBool,
    /// How much later the next answer to an ask or a renewal comes.
    pub late: Mutex<Duration>,
    /// How many writes to cells succeeded.
    pub written: AtomicUsize,
    /// Whether each of its pushes is lost to a client that it is given to from now on.
    pub mute: AtomicBool,
}

impl Counting {
    pub fn new(world: &VirtualRuntime) -> Self {
        Self::with(world, &Arc::default())
    }

    /// One whose locks others share.
    pub fn with(world: &VirtualRuntime, shared: &Arc<Shared>) -> Self {
        let store = MemoryStore::new(Arc::clone(shared), world.env().clock());
        Self {
            sys: world.env(),
            store,
            requests: Mutex::default(),
            away: AtomicBool::new(false),
            silent: AtomicBool::new(false),
            late: Mutex::default(),
            written: AtomicUsize::new(0),
            mute: AtomicBool::new(false),
        }
    }

    pub fn take(&self) -> Vec<usize> {
        std::mem::take(&mut self.requests.lock().expect("never poisoned"))
    }

    fn kept(&self) -> &dyn KvStore {
        self.store.kv().expect("it has cells")
    }

    /// An answer that takes so long.
    fn heard<'a, T: Send + 'a>(
        &'a self,
        span: Duration,
        answer: BoxFuture<'a, Result<T>>,
    ) -> BoxFuture<'a, Result<T>> {
        Box::pin(async move {
            if self.away.load(Ordering::Relaxed) {
                return Err(Error::new(ErrorKind::StoreUnavailable, "the network is down"));
            }
            if self.silent.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
            let found = answer.await;
            if !span.is_zero() {
                self.sys.sleep_until(self.sys.now() + span).await;
            }
            found
        })
    }
}

impl KvStore for Counting {
    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<KvEntry>>> {
        self.heard(MOMENT, self.kept().get(name))
    }
    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        value: &'a [u8],
        keep: Option<Duration>,
    ) -> BoxFuture<'a, Result<(bool, Option<KvEntry>)>> {
        self.heard(
            MOMENT,
            Box::pin(async move {
                let done = self.kept().compare_and_set(name, version, value, keep).await?;
                self.written.fetch_add(usize::from(done.0), Ordering::Relaxed);
                Ok(done)
            }),
        )
    }
    fn watch<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        alive_for: Duration,
    ) -> BoxFuture<'a, Result<WatchResponse>> {
        self.heard(MOMENT, self.kept().watch(name, version, alive_for))
    }
}

/// A client of such a store, with a runtime of its own.
pub fn counted() -> (VirtualRuntime, Arc<Counting>, Client) {
    let world = VirtualRuntime::new(0);
    let store = Arc::new(Counting::new(&world));
    let client = over(&world, &store);
    (world, store, client)
}

/// A client of this store, with a runtime of its own.
pub fn over(world: &VirtualRuntime, store: &Arc<Counting>) -> Client {
    let runtime = Some(Arc::new(Runtime::new(world.env())));
    let options = ClientOptions { runtime, ..ClientOptions::default() };
    Client::from_queue_backend(Arc::clone(store) as _, options).expect("a client")
}

impl QueueBackend for Counting {
    fn capabilities(&self) -> &Capabilities {
        self.store.capabilities()
    }
    fn acquire<'a>(
        &'a self,
        asks: &'a [AcquireRequest],
        how: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        self.requests.lock().expect("never poisoned").push(asks.len());
        let late = std::mem::take(&mut *self.late.lock().expect("never poisoned"));
        self.heard(late, self.store.acquire(asks, how))
    }
    fn renew<'a>(&'a self, holds: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        let late = std::mem::take(&mut *self.late.lock().expect("never poisoned"));
        self.heard(late, self.store.renew(holds))
    }
    fn release<'a>(
        &'a self,
        holds: &'a [LeaseRef],
        cancel: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        self.store.release(holds, cancel)
    }
    fn inspect<'a>(&'a self, what: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        self.store.inspect(what)
    }
    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        why: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        self.store.force_release(name, why)
    }
    fn kv(&self) -> Option<&dyn KvStore> {
        Some(self)
    }
    fn subscribe(&self, to: Weak<dyn BackendListener>) {
        if !self.mute.load(Ordering::Relaxed) {
            self.store.subscribe(to);
        }
    }
    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        self.store.ping()
    }
}
