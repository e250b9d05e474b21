//! Races between a hand-off or release and a heartbeat that is in flight.

use std::pin::Pin;
use std::sync::mpsc;

use futures_util::FutureExt;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::*;
use crate::runtime::{block_on, default_env};
use crate::store::memory::MemoryStore;
use crate::store::queue::QueueStore;
use crate::store::{
    Capabilities, ForceReleaseOptions, ForceReleaseResult, InspectQuery, LockInfo, LockMode,
    QueueOptions, ReleaseResponse, RenewResponse,
};
use crate::sys::BoxFuture;

const TIMEOUT: Duration = Duration::from_secs(20);
const WAITER: AttemptId = AttemptId::from_bytes([2; 16]);

/// A backend without tombstones, whose acquire requests can be held up.
struct Gated {
    inner: MemoryStore,
    gate: Semaphore,
    events: mpsc::Sender<&'static str>,
}

impl QueueBackend for Gated {
    fn capabilities(&self) -> &Capabilities {
        self.inner.capabilities()
    }

    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        Box::pin(async move {
            let _ = self.events.send("sent");
            let _permit = self.gate.acquire().await;
            self.inner.acquire(requests, mode).await
        })
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        self.inner.renew(leases)
    }

    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        _: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        let released = self.inner.release(leases, None);
        let _ = self.events.send("released");
        released
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        self.inner.inspect(query)
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        self.inner.force_release(name, options)
    }

    fn subscribe(&self, listener: Weak<dyn BackendListener>) {
        self.inner.subscribe(listener);
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        self.inner.ping()
    }
}

/// A held lock with one waiter.
struct Fixture {
    holder: QueueStore,
    backend: Arc<Gated>,
    registry: Arc<WaiterRegistry>,
    events: mpsc::Receiver<&'static str>,
}

fn request(attempt_id: AttemptId) -> AcquireRequest {
    let second = Duration::from_secs(1);
    let wait = QueueOptions {
        waiter_ttl: TIMEOUT,
        handoff_ttl: TIMEOUT,
        heartbeat_interval: second,
        max_queue: 1,
        priority: 0,
        token_count: 1,
    };
    AcquireRequest {
        name: Name::new("lock").unwrap(),
        mode: LockMode::Exclusive,
        attempt_id,
        ttl: 30 * second,
        lock_delay: second,
        auto_renew: true,
        wait: (attempt_id == WAITER).then_some(wait),
        owner: None,
        client_info: Arc::default(),
    }
}

fn holder() -> AcquireRequest {
    request(AttemptId::from_bytes([1; 16]))
}

impl Fixture {
    fn new() -> Self {
        let (env, shared, (sender, events)) =
            (default_env().unwrap(), Arc::default(), mpsc::channel());
        let memory = || MemoryStore::new(Arc::clone(&shared), env.clock());
        let backend = Arc::new(Gated { inner: memory(), gate: Semaphore::new(1), events: sender });
        let registry = Arc::new(WaiterRegistry::new(Arc::clone(&backend) as _, &env));
        backend.subscribe(Arc::downgrade(&registry) as _);
        for request in [holder(), request(WAITER)] {
            block_on(backend.inner.acquire(&[request], BatchMode::Independent)).unwrap();
        }
        Self { holder: QueueStore::new(Arc::new(memory()), &env), backend, registry, events }
    }

    /// Registers the waiter, and holds up its first heartbeat until the permit is dropped.
    fn heartbeat_in_flight(
        &self,
    ) -> (SemaphorePermit<'_>, Pin<Box<impl Future<Output = Option<Result<Turn>>>>>) {
        let gate = self.backend.gate.try_acquire().unwrap();
        let waiter = self.registry.register(&request(WAITER));
        self.registry.schedule_heartbeat(WAITER, Duration::ZERO, true);
        self.expect("sent");
        (gate, Box::pin(waiter.turn()))
    }

    fn expect(&self, event: &str) {
        assert_eq!(self.events.recv_timeout(TIMEOUT).unwrap(), event);
    }

    fn release_holder(&self) {
        block_on(crate::store::Store::release(&self.holder, &[LeaseRef::of(&holder())], false))
            .unwrap();
    }
}

/// After a quick release, the heartbeat would acquire the lock again.
#[test]
fn a_hand_off_waits_for_the_heartbeat_in_flight() {
    let fixture = Fixture::new();
    let (gate, mut granted) = fixture.heartbeat_in_flight();
    fixture.release_holder();
    assert!((&mut granted).now_or_never().is_none());
    drop(gate);
    assert!(matches!(block_on(granted), Some(Ok(Turn::Granted(_)))));
}

#[test]
fn a_heartbeat_that_arrives_after_the_release_is_undone() {
    for finds_it_free in [true, false] {
        let fixture = Fixture::new();
        let (gate, granted) = fixture.heartbeat_in_flight();
        drop(granted);
        block_on(fixture.backend.inner.release(&[LeaseRef::of(&request(WAITER))], None)).unwrap();
        if finds_it_free {
            fixture.release_holder();
        }
        drop(gate);
        fixture.expect("released");
        let lock = block_on(fixture.backend.inspect(&InspectQuery::Name(holder().name)))
            .unwrap()
            .remove(0);
        assert_eq!((lock.holder.is_none(), lock.waiter_count), (finds_it_free, 0));
    }
}

/// The server hands the lock off, crashes, and grants it to another client before the heartbeat.
#[test]
fn a_hand_off_that_the_store_has_lost_is_not_a_grant() {
    let fixture = Fixture::new();
    let (gate, granted) = fixture.heartbeat_in_flight();
    fixture.registry.on_grant(HandOffNotice { attempt_id: WAITER, fencing_token: 7 });
    drop(gate);
    fixture.expect("sent");
    fixture.release_holder();
    let turn = block_on(granted).unwrap().unwrap();
    assert!(!matches!(turn, Turn::Granted(Grant { fencing_token: Some(7), .. })));
}

/// The provisional lease could otherwise expire before the next heartbeat.
#[test]
fn a_failed_heartbeat_is_repeated_at_once_after_a_hand_off() {
    let fixture = Fixture::new();
    let (_gate, _granted) = fixture.heartbeat_in_flight();
    fixture.release_holder();
    fixture.registry.on_failure(WAITER, Error::no_response());
    fixture.events.recv_timeout(HEARTBEAT_INTERVAL / 3).unwrap();
}
