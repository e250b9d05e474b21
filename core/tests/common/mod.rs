//! Shared test support: a virtual-time fixture, and helpers that inspect locks and wait for
//! conditions.
#![allow(dead_code, unreachable_pub, reason = "each test binary uses a subset")]

pub mod clocks;
pub mod hooked;
pub mod instrumented;
pub mod support;

use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::{Duration, Instant};

use leasehold::raw::Runtime;
use leasehold::{
    Client, ClientOptions, HolderInfo, Lease, Lock, LockInfo, LostReason, Result, block_on,
};
use leasehold_testkit::VirtualRuntime;
use leasehold_testkit::contract::sim_redis;
#[allow(unused_imports, reason = "each test binary uses a subset")]
pub use support::eventually;

/// Two clients of one store, in virtual time. Each has its own runtime, like a separate process.
pub struct Fixture {
    pub runtime: VirtualRuntime,
    pub client: Client,
    pub other: Client,
}

impl Fixture {
    /// Uses a new memory store.
    pub fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let (runtime, url) = (VirtualRuntime::new(number), format!("memory://fixture-{number}"));
        let client = || Self::client(&runtime, &url, ClientOptions::default());
        let (client, other) = (client(), client());
        Self { runtime, client, other }
    }

    /// Uses a simulated Redis store, so that each request takes a round trip.
    pub fn simulated_redis() -> Self {
        let runtime = VirtualRuntime::new(0);
        let store = sim_redis(&runtime);
        let client = || {
            let options = with_own_runtime(&runtime, ClientOptions::default());
            Client::from_queue_backend(store(), options).expect("client is created")
        };
        let (client, other) = (client(), client());
        Self { runtime, client, other }
    }

    fn client(runtime: &VirtualRuntime, url: &str, options: ClientOptions) -> Client {
        leasehold::connect_with(url, with_own_runtime(runtime, options)).expect("client is created")
    }

    /// Creates another client of the same memory store.
    pub fn new_client(&self, options: ClientOptions) -> Client {
        let url = self.client.url().expect("client has a URL").to_string();
        Self::client(&self.runtime, &url, options)
    }

    pub fn inspect(&self, name: &str) -> LockInfo {
        self.runtime.settle();
        self.runtime.run(self.other.inspect(name)).expect("inspect succeeds")
    }

    pub fn holder(&self, name: &str) -> Option<HolderInfo> {
        self.inspect(name).holder
    }
}

/// A pending acquire.
pub type AcquireFuture = Pin<Box<dyn Future<Output = Result<Lease>> + Send>>;

/// Starts an acquire of `lock` and asserts that it has to wait.
pub fn start_waiting(fixture: &Fixture, lock: Lock) -> AcquireFuture {
    let mut acquire: AcquireFuture = Box::pin(lock.acquire());
    assert!(is_waiting(fixture, &mut acquire), "the acquire should wait");
    acquire
}

/// Returns whether `acquire` is still pending. It polls several times, because a remote store needs
/// round trips before the acquire request is sent.
pub fn is_waiting(fixture: &Fixture, acquire: &mut AcquireFuture) -> bool {
    fixture.runtime.settle();
    (0..4).all(|_| fixture.runtime.poll_once(acquire.as_mut()).is_pending())
}

/// Asserts that `acquire` completes without time passing, and returns its lease.
pub fn expect_granted(fixture: &Fixture, acquire: &mut AcquireFuture) -> Lease {
    fixture.runtime.settle();
    match fixture.runtime.poll_once(acquire.as_mut()) {
        Poll::Ready(lease) => lease.expect("granted"),
        Poll::Pending => panic!("not granted: {:?}", fixture.inspect("hot")),
    }
}

/// Polls until the lock's state satisfies `done`. A background release sends no notification.
#[allow(clippy::disallowed_methods, reason = "bounded polling in real time")]
pub fn wait_for_state(
    client: &Client,
    name: &str,
    expected: &str,
    done: impl Fn(&LockInfo) -> bool,
) {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let info = block_on(client.inspect(name)).expect("inspect succeeds");
        if done(&info) {
            return;
        }
        assert!(
            Instant::now() < deadline,
            "timed out waiting for lock {name} to be {expected}: {info:?}"
        );
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Adds a new client runtime, in virtual time, to `options`.
pub fn with_own_runtime(runtime: &VirtualRuntime, options: ClientOptions) -> ClientOptions {
    options.runtime(Arc::new(Runtime::new(runtime.env())))
}

/// Returns the reasons that have been passed to an `on_lost` listener of `lease`.
pub fn record_losses(lease: &Lease) -> Arc<Mutex<Vec<LostReason>>> {
    let losses = Arc::<Mutex<Vec<LostReason>>>::default();
    let sink = Arc::clone(&losses);
    lease.on_lost(move |reason| sink.lock().expect("not poisoned").push(reason));
    losses
}

pub fn is_free(info: &LockInfo) -> bool {
    info.holder.is_none() && info.waiter_count == 0
}

pub const fn seconds(number: u64) -> Duration {
    Duration::from_secs(number)
}

pub const fn millis(number: u64) -> Duration {
    Duration::from_millis(number)
}
