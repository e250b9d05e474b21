//! `Batcher` in virtual time: how many requests it sends, and that callers do not affect each
//! other.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::common::instrumented::{InstrumentedStore, instrumented_client};
use crate::common::{millis, seconds};
use leasehold::recipes::Batcher;
use leasehold::{Client, ErrorKind, Lease, Lock, Result};
use leasehold_testkit::VirtualRuntime;

const FLUSH_INTERVAL: Duration = millis(5);

struct Fixture {
    runtime: VirtualRuntime,
    store: Arc<InstrumentedStore>,
    client: Client,
    batcher: Batcher,
}

type TryAcquireFuture = Pin<Box<dyn Future<Output = Result<Option<Lease>>>>>;

impl Fixture {
    fn new(size: usize) -> Self {
        let (runtime, store, client) = instrumented_client();
        let batcher = Batcher::new(&client, size, FLUSH_INTERVAL).expect("batcher is created");
        Self { runtime, store, client, batcher }
    }

    /// Starts one `try_acquire` per lock, and returns the pending calls.
    fn callers(&self, locks: impl IntoIterator<Item = Lock>) -> Vec<TryAcquireFuture> {
        let callers = locks.into_iter().map(|lock| {
            let batcher = self.batcher.clone();
            let mut caller: TryAcquireFuture =
                Box::pin(async move { batcher.try_acquire(lock).await.map(Result::ok) });
            assert!(self.runtime.poll_once(caller.as_mut()).is_pending());
            caller
        });
        callers.collect()
    }

    fn locks(&self, count: usize) -> Vec<Lock> {
        (0..count).map(|number| self.client.lock(format!("lock {number}"))).collect()
    }

    fn is_free(&self, name: &str) -> bool {
        self.runtime.settle();
        self.runtime.run(self.client.inspect(name)).expect("inspect succeeds").holder.is_none()
    }
}

#[test]
fn full_batch_is_sent_immediately() {
    let fixture = Fixture::new(50);
    let callers = fixture.callers(fixture.locks(100));
    fixture.runtime.settle();
    assert_eq!(fixture.store.take_batch_sizes(), [50, 50], "before any time has passed");
    let leases: Vec<Lease> = callers
        .into_iter()
        .map(|it| fixture.runtime.run(it).expect("request succeeds").expect("lock is free"))
        .collect();
    assert!(leases.iter().all(Lease::is_held));
    fixture.runtime.advance(2 * FLUSH_INTERVAL);
    assert_eq!(fixture.store.take_batch_sizes(), [0_usize; 0], "no request is sent twice");
}

#[test]
fn partial_batch_is_sent_after_flush_interval() {
    let fixture = Fixture::new(50);
    let mut callers = fixture.callers(fixture.locks(2));
    fixture.runtime.advance(FLUSH_INTERVAL - millis(1));
    callers.extend(fixture.callers([fixture.client.lock("late")]));
    assert_eq!(fixture.store.take_batch_sizes(), [0_usize; 0], "the interval has not elapsed");
    fixture.runtime.advance(millis(1));
    assert_eq!(fixture.store.take_batch_sizes(), [3], "the interval starts with the first caller");
    for caller in callers {
        assert!(fixture.runtime.run(caller).expect("request succeeds").is_some());
    }
    let next = fixture.callers([fixture.client.lock("next")]);
    fixture.runtime.advance(FLUSH_INTERVAL);
    assert_eq!(fixture.store.take_batch_sizes(), [1]);
    drop(next);
}

/// If several callers request one lock, the first gets it. A caller that waits joins the lock's
/// queue, and the rest of the batch completes.
#[test]
fn waiter_does_not_delay_batch() {
    let fixture = Fixture::new(4);
    let batcher = fixture.batcher.clone();
    let lock = |name: &str| fixture.client.lock(name);
    let mut first = fixture.callers([lock("one"), lock("one"), lock("other")]);
    let with_wait = lock("one").wait(seconds(60));
    let mut waiter = Box::pin(async move { batcher.acquire(with_wait).await });
    assert!(fixture.runtime.poll_once(waiter.as_mut()).is_pending());
    fixture.runtime.settle();
    assert_eq!(fixture.store.take_batch_sizes(), [4]);
    let other =
        fixture.runtime.run(first.remove(2)).expect("request succeeds").expect("lock is free");
    assert!(fixture.runtime.run(first.remove(1)).expect("request succeeds").is_none());
    let one =
        fixture.runtime.run(first.remove(0)).expect("request succeeds").expect("lock is free");
    assert!(fixture.runtime.poll_once(waiter.as_mut()).is_pending(), "the waiter is queued");
    fixture.runtime.settle();
    fixture.runtime.run(one.release());
    assert!(fixture.runtime.run(waiter).expect("granted").is_held());
    assert!(other.is_held());
    let batcher = fixture.batcher.clone();
    let _held = fixture.runtime.run(lock("short").acquire()).expect("lock is free");
    let short = lock("short").wait(millis(300));
    let start = fixture.runtime.now();
    let error =
        fixture.runtime.run(async move { batcher.acquire(short).await }).expect_err("lock is held");
    assert_eq!(error.kind(), ErrorKind::Timeout);
    let waited = fixture.runtime.now().since(start);
    assert!(waited >= millis(300) && waited < millis(301), "waited {waited:?} in total");
}

#[test]
fn dropped_caller_holds_nothing() {
    let fixture = Fixture::new(50);
    // A caller dropped before the flush is left out of the batch. If it is dropped after the
    // response, its lease is released.
    let mut callers = fixture.callers(fixture.locks(3));
    drop(callers.remove(1));
    fixture.runtime.advance(FLUSH_INTERVAL);
    assert_eq!(fixture.store.take_batch_sizes(), [2]);
    drop(callers.remove(1));
    assert!(fixture.is_free("lock 1") && fixture.is_free("lock 2") && !fixture.is_free("lock 0"));
    // Dropping the first caller does not cancel the others.
    let mut callers = fixture.callers([fixture.client.lock("a"), fixture.client.lock("b")]);
    drop(callers.remove(0));
    fixture.runtime.advance(FLUSH_INTERVAL);
    assert!(fixture.runtime.run(callers.remove(0)).expect("request succeeds").is_some());
    // A batch with no remaining callers is not sent.
    drop(fixture.callers([fixture.client.lock("c")]));
    fixture.store.take_batch_sizes();
    fixture.runtime.advance(FLUSH_INTERVAL);
    assert_eq!(fixture.store.take_batch_sizes(), [0_usize; 0]);
}

#[test]
fn error_affects_only_its_own_request() {
    let fixture = Fixture::new(3);
    let _held = fixture.runtime.run(fixture.client.semaphore("slots", 2).permits(1).acquire());
    let wrong_capacity = fixture.client.semaphore("slots", 3).permits(1);
    let mut callers =
        fixture.callers([fixture.client.lock("a"), wrong_capacity, fixture.client.lock("b")]);
    let mut next_result = || fixture.runtime.run(callers.remove(0));
    assert!(next_result().expect("request succeeds").is_some());
    assert_eq!(next_result().expect_err("capacity mismatch").kind(), ErrorKind::InvalidInput);
    assert!(next_result().expect("request succeeds").is_some());
    // The store rejects a count above the capacity before it executes any request of the batch.
    let too_many = fixture.client.semaphore("few", 1).permits(2);
    let mut callers =
        fixture.callers([fixture.client.lock("c"), too_many, fixture.client.lock("d")]);
    let mut next_result = || fixture.runtime.run(callers.remove(0));
    assert!(next_result().expect("request succeeds").is_some());
    assert_eq!(next_result().expect_err("too many").kind(), ErrorKind::InvalidInput);
    assert!(next_result().expect("request succeeds").is_some());
    // These are rejected before anything is sent.
    let other_client = leasehold::connect("memory://").expect("client is created");
    for lock in [other_client.lock("a"), fixture.client.lock("")] {
        let batcher = fixture.batcher.clone();
        let error = fixture.runtime.run(async move { batcher.try_acquire(lock).await });
        assert_eq!(error.expect_err("rejected").kind(), ErrorKind::InvalidInput);
    }
    for size in [0, 1001] {
        let error = Batcher::new(&fixture.client, size, FLUSH_INTERVAL).expect_err("rejected");
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
    }
    // A store error is returned to every caller.
    fixture.store.unavailable.store(true, Ordering::Relaxed);
    fixture.store.take_batch_sizes();
    for caller in fixture.callers(fixture.locks(3)) {
        let error = fixture.runtime.run(caller).expect_err("the network is down");
        assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
    }
    assert_eq!(fixture.store.take_batch_sizes(), [3, 3], "the batch is retried once");
}

#[test]
fn close_fails_pending_batch() {
    let fixture = Fixture::new(50);
    let callers = fixture.callers(fixture.locks(2));
    assert!(fixture.runtime.run(fixture.client.close(seconds(1))));
    fixture.runtime.advance(FLUSH_INTERVAL);
    for caller in callers {
        assert_eq!(
            fixture.runtime.run(caller).expect_err("client is closed").kind(),
            ErrorKind::ShutDown
        );
    }
    assert_eq!(fixture.store.take_batch_sizes(), [0_usize; 0], "nothing is sent after close");
}

#[test]
fn wait_timeout_applies_if_store_is_unresponsive() {
    let fixture = Fixture::new(50);
    fixture.store.unresponsive.store(true, Ordering::Relaxed);
    let (start, batcher) = (fixture.runtime.env().now(), fixture.batcher.clone());
    let lock = fixture.client.lock("a").wait(millis(300));
    let error = fixture
        .runtime
        .run(async move { batcher.acquire(lock).await })
        .expect_err("store is unresponsive");
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error}");
    assert_eq!(fixture.runtime.env().now().since(start), FLUSH_INTERVAL + millis(300));
}
