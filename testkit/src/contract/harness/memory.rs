//! The memory store in virtual time.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use leasehold::raw::memory::{MemoryStore, Shared};
use leasehold::raw::queue::{BackendListener, QueueBackend};

use crate::VirtualRuntime;
use crate::contract::{ClientId, RecordingListener, StoreHarness};
use crate::suite::Need;

/// Two clients of one memory store.
pub struct MemoryHarness {
    runtime: VirtualRuntime,
    first: Client,
    second: Client,
}

struct Client {
    store: Option<MemoryStore>,
    listener: Arc<RecordingListener>,
}

impl MemoryHarness {
    /// Creates an empty store.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let runtime = VirtualRuntime::new(seed);
        let shared = Arc::<Shared>::default();
        let client = || {
            let listener = Arc::<RecordingListener>::default();
            let store = MemoryStore::new(Arc::clone(&shared), runtime.env().clock());
            let subscriber: Arc<dyn BackendListener> = Arc::clone(&listener) as _;
            store.subscribe(Arc::downgrade(&subscriber));
            Client { store: Some(store), listener }
        };
        let (first, second) = (client(), client());
        Self { runtime, first, second }
    }

    fn client(&self, id: ClientId) -> &Client {
        match id {
            ClientId::First => &self.first,
            ClientId::Second => &self.second,
        }
    }
}

impl StoreHarness for MemoryHarness {
    fn store(&self, id: ClientId) -> &dyn QueueBackend {
        self.client(id).store.as_ref().expect("the client has not crashed")
    }

    fn listener(&self, id: ClientId) -> &RecordingListener {
        &self.client(id).listener
    }

    fn drive(&self, future: Pin<&mut dyn Future<Output = ()>>) {
        self.runtime.block_on(future);
    }

    fn advance(&self, duration: Duration) {
        self.runtime.advance(duration);
    }

    fn offers(&self) -> &[Need] {
        &[Need::Clock, Need::WallClock, Need::StoredWatches]
    }

    fn step_wall(&self, seconds: i64) {
        self.runtime.step_wall(seconds);
    }

    fn set_wall_us(&self, wall_us: u64) {
        self.runtime.set_wall_us(wall_us);
    }

    fn crash(&mut self, id: ClientId) {
        match id {
            ClientId::First => self.first.store = None,
            ClientId::Second => self.second.store = None,
        }
    }

    fn reopen(&mut self) -> bool {
        false
    }

    fn record_count(&self) -> Option<usize> {
        let store = self.first.store.as_ref()?;
        let ((locks, waiters, tombstones), (entries, watchers)) =
            (store.record_counts(), store.kv_counts());
        Some(locks + waiters + tombstones + entries + watchers)
    }
}
