//! A memory store whose requests pass through hooks, which count, delay or fail them.

use std::ops::Deref;
use std::sync::{Arc, Weak};
use std::time::Duration;

use leasehold::raw::memory::{MemoryStore, Shared};
use leasehold::raw::queue::{
    AcquireResponse, BackendListener, Heartbeat, HeartbeatResponse, QueueBackend,
};
use leasehold::raw::{
    AcquireRequest, BatchMode, InspectQuery, KvEntry, KvStore, LeaseRef, ReleaseResponse,
    RenewResponse, ResizeRequest, ResizeResponse, TransferRequest, WaitForGraph, WatchResponse,
};
use leasehold::{
    BoxFuture, Capabilities, ForceReleaseOptions, ForceReleaseResult, LockInfo, Name, Result,
};
use leasehold_testkit::VirtualRuntime;

pub type Response<'a, T> = BoxFuture<'a, Result<T>>;

#[derive(Clone, Copy)]
pub enum Request<'a> {
    Acquire(&'a [AcquireRequest], BatchMode),
    Heartbeat,
    Renew(&'a [LeaseRef]),
    Release,
    /// A `get`, `list` or `watch`.
    KvRead,
    KvWrite,
    /// The name of any other method.
    Other(&'static str),
}

pub trait Hooks: Send + Sync {
    /// Handles a request. Calling `send` passes it on to `store`.
    fn handle<'a, T: Send + 'a>(
        &'a self,
        store: &'a MemoryStore,
        request: Request<'a>,
        send: impl FnOnce() -> Response<'a, T> + Send + 'a,
    ) -> Response<'a, T>;

    /// Returns what the backend declares, in place of the memory store's capabilities.
    fn capabilities(&self) -> Option<&Capabilities> {
        None
    }

    /// Returns whether hand-offs grant the full ttl. By default they are provisional.
    fn sees_delivery(&self) -> bool {
        false
    }

    /// Called after each successful write of a key-value entry.
    fn on_kv_write(&self) {}

    /// Called when a client subscribes. Returns whether it receives notifications.
    fn on_subscribe(&self) -> bool {
        true
    }
}

/// Dereferences to its hooks.
pub struct Hooked<H> {
    store: MemoryStore,
    hooks: H,
}

impl<H: Hooks> Hooked<H> {
    pub fn with_hooks(runtime: &VirtualRuntime, shared: &Arc<Shared>, hooks: H) -> Self {
        Self { store: MemoryStore::new(Arc::clone(shared), runtime.env().clock()), hooks }
    }

    fn send<'a, T: Send + 'a>(
        &'a self,
        request: Request<'a>,
        send: impl FnOnce() -> Response<'a, T> + Send + 'a,
    ) -> Response<'a, T> {
        self.hooks.handle(&self.store, request, send)
    }
}

impl<H> Deref for Hooked<H> {
    type Target = H;

    fn deref(&self) -> &H {
        &self.hooks
    }
}

impl<H: Hooks> QueueBackend for Hooked<H> {
    fn capabilities(&self) -> &Capabilities {
        self.hooks.capabilities().unwrap_or_else(|| self.store.capabilities())
    }

    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> Response<'a, Vec<AcquireResponse>> {
        self.send(Request::Acquire(requests, mode), move || self.store.acquire(requests, mode))
    }

    fn heartbeat<'a>(
        &'a self,
        heartbeats: &'a [Heartbeat],
    ) -> Response<'a, Vec<leasehold::Result<HeartbeatResponse>>> {
        self.send(Request::Heartbeat, move || self.store.heartbeat(heartbeats))
    }

    fn sees_delivery(&self) -> bool {
        self.hooks.sees_delivery()
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> Response<'a, Vec<RenewResponse>> {
        self.send(Request::Renew(leases), move || self.store.renew(leases))
    }

    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> Response<'a, Vec<ReleaseResponse>> {
        self.send(Request::Release, move || self.store.release(leases, tombstone_ttl))
    }

    fn transfer<'a>(&'a self, request: &'a TransferRequest) -> Response<'a, Option<u64>> {
        self.send(Request::Other("transfer"), move || self.store.transfer(request))
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> Response<'a, Vec<LockInfo>> {
        self.send(Request::Other("inspect"), move || self.store.inspect(query))
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> Response<'a, ForceReleaseResult> {
        self.send(Request::Other("force_release"), move || self.store.force_release(name, options))
    }

    fn resize<'a>(
        &'a self,
        name: &'a Name,
        request: &'a ResizeRequest,
    ) -> Response<'a, ResizeResponse> {
        self.send(Request::Other("resize"), move || self.store.resize(name, request))
    }

    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        self.store.wait_graph()
    }

    fn kv(&self) -> Option<&dyn KvStore> {
        Some(self)
    }

    fn subscribe(&self, listener: Weak<dyn BackendListener>) {
        if self.hooks.on_subscribe() {
            self.store.subscribe(listener);
        }
    }

    fn ping(&self) -> Response<'_, ()> {
        self.send(Request::Other("ping"), move || self.store.ping())
    }
}

impl<H: Hooks> KvStore for Hooked<H> {
    fn get<'a>(&'a self, name: &'a Name) -> Response<'a, Option<KvEntry>> {
        self.send(Request::KvRead, move || self.store.get(name))
    }

    fn list<'a>(&'a self, prefix: &'a str) -> Response<'a, Vec<(Name, KvEntry)>> {
        self.send(Request::KvRead, move || self.store.list(prefix))
    }

    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        value: &'a [u8],
        ttl: Option<Duration>,
    ) -> Response<'a, (bool, Option<KvEntry>)> {
        let write = async move {
            let (written, entry) = self.store.compare_and_set(name, version, value, ttl).await?;
            if written {
                self.hooks.on_kv_write();
            }
            Ok((written, entry))
        };
        self.send(Request::KvWrite, move || Box::pin(write))
    }

    fn watch<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        watch_ttl: Duration,
    ) -> Response<'a, WatchResponse> {
        self.send(Request::KvRead, move || self.store.watch(name, version, watch_ttl))
    }
}
