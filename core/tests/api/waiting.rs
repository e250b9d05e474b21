//! Waiting for a lock: timeouts, ordering and hand-off. Most tests run in virtual time.

use std::future::Future;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Barrier};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use crate::common::instrumented::{InstrumentedStore, client_for, instrumented_client};
use crate::common::{Fixture, millis, seconds, with_own_runtime};
use leasehold::raw::BootClock;
use leasehold::raw::limits::HEARTBEAT_INTERVAL;
use leasehold::raw::memory::{MemoryStore, Shared};
use leasehold::{Client, ClientOptions, ErrorKind, LockOptions, LostReason, WaitTimeout, block_on};
use leasehold_testkit::VirtualRuntime;

#[test]
fn wait_times_out_on_time() {
    let fixture = Fixture::new();
    let _held = fixture.runtime.run(fixture.other.lock("wait").acquire()).expect("lock is free");
    for wait in [millis(1), millis(250), millis(999), seconds(1), seconds(77)] {
        let start = fixture.runtime.now();
        let lock = fixture.client.lock("wait").wait(wait);
        let error = fixture.runtime.run(lock.acquire()).expect_err("lock is held");
        assert_eq!(error.kind(), ErrorKind::Timeout, "{error:?}");
        assert!(error.message().contains("\"wait\""), "{error} should name the lock");
        let elapsed = fixture.runtime.now().since(start);
        assert!(elapsed >= wait && elapsed <= wait + millis(50), "{elapsed:?}, not {wait:?}");
        assert_eq!(fixture.inspect("wait").waiter_count, 0, "the waiter is dequeued");
    }
}

#[test]
fn try_acquire_succeeds_only_if_lock_is_free() {
    let fixture = Fixture::new();
    let lease =
        fixture.runtime.run(fixture.client.lock("try").try_acquire()).expect("store responds");
    let lease = lease.expect("lock is free");
    let start = fixture.runtime.now();
    assert!(
        fixture
            .runtime
            .run(fixture.other.lock("try").try_acquire())
            .expect("store responds")
            .is_err()
    );
    assert_eq!(fixture.runtime.now(), start, "try_acquire does not wait");
    assert_eq!(fixture.inspect("try").waiter_count, 0);
    drop(lease);
    fixture.runtime.settle();
    let again =
        fixture.runtime.run(fixture.other.lock("try").try_acquire()).expect("store responds");
    assert!(again.is_ok());
}

#[test]
fn zero_wait_does_not_queue() {
    let fixture = Fixture::new();
    let _held = fixture.runtime.run(fixture.other.lock("none").acquire()).expect("lock is free");
    let none = LockOptions::default().wait(WaitTimeout::NoWait);
    let zero = LockOptions::default().wait(WaitTimeout::After(Duration::ZERO));
    for options in [none, zero] {
        let start = fixture.runtime.now();
        let lock = fixture.client.lock("none").with_options(options);
        let error = fixture.runtime.run(lock.acquire()).expect_err("lock is held");
        assert_eq!(error.kind(), ErrorKind::Timeout, "{error:?}");
        assert_eq!((fixture.runtime.now(), fixture.inspect("none").waiter_count), (start, 0));
    }
    let error = fixture.runtime.run(fixture.client.lock("none").wait(Duration::ZERO).acquire());
    assert_eq!(error.expect_err("lock is held").kind(), ErrorKind::Timeout);
}

/// This test checks the exact timing. `system/faults` covers real connections that are cut.
#[test]
fn lost_notification_costs_at_most_one_heartbeat() {
    let (runtime, shared) = (VirtualRuntime::new(0), Arc::default());
    let [notifying, lossy] =
        [(); 2].map(|()| Arc::new(InstrumentedStore::with_shared(&runtime, &shared)));
    lossy.drop_notifications.store(true, Ordering::Relaxed);
    let [holder, waiter] = [notifying, lossy].map(|store| client_for(&runtime, &store));
    let names: Vec<String> = (0..50).map(|number| format!("push-{number}")).collect();
    for round in 0..20 {
        let held: Vec<_> = names
            .iter()
            .map(|name| runtime.run(holder.lock(name).acquire()).expect("lock is free"))
            .collect();
        let waiting: Vec<_> = names
            .iter()
            .map(|name| {
                let mut acquire = Box::pin(waiter.lock(name).acquire());
                assert!(runtime.poll_once(acquire.as_mut()).is_pending());
                acquire
            })
            .collect();
        // Vary the time of the releases between two heartbeats.
        runtime.advance(millis(round * 50));
        for lease in held {
            runtime.run(lease.release());
        }
        let released = runtime.now();
        for acquire in waiting {
            let lease = runtime.run(acquire).expect("granted");
            let elapsed = runtime.now().since(released);
            assert!(
                elapsed > Duration::ZERO && elapsed <= HEARTBEAT_INTERVAL + millis(50),
                "{elapsed:?}"
            );
            runtime.run(lease.release());
        }
    }
}

#[test]
fn unbounded_wait_lasts_for_hours() {
    let fixture = Fixture::new();
    let held =
        fixture.runtime.run(fixture.other.lock("unbounded").acquire()).expect("lock is free");
    let mut waiting = Box::pin(fixture.client.lock("unbounded").acquire());
    assert!(fixture.runtime.poll_once(waiting.as_mut()).is_pending());
    fixture.runtime.advance(seconds(5 * 3600));
    assert!(fixture.runtime.poll_once(waiting.as_mut()).is_pending());
    assert_eq!(fixture.inspect("unbounded").waiter_count, 1, "heartbeats keep the waiter queued");
    drop(held);
    let start = fixture.runtime.now();
    let lease = fixture.runtime.run(waiting).expect("handed off");
    assert_eq!(fixture.runtime.now(), start, "without waiting for a heartbeat");
    fixture.runtime.advance(seconds(60));
    assert!(lease.is_held(), "the hand-off is confirmed and renewed");
}

#[test]
fn waiters_of_two_clients_are_granted_in_order() {
    let fixture = Fixture::new();
    let mut held =
        fixture.runtime.run(fixture.other.lock("order").acquire()).expect("lock is free");
    let mut waiting = Vec::new();
    for index in 0..20 {
        let client = if index % 2 == 0 { &fixture.client } else { &fixture.other };
        let mut waiter = Box::pin(client.lock("order").acquire());
        assert!(fixture.runtime.poll_once(waiter.as_mut()).is_pending());
        waiting.push(waiter);
    }
    for waiter in waiting {
        let token = held.fencing_token().unwrap();
        drop(held);
        held = fixture.runtime.run(waiter).expect("granted in order");
        assert!(held.fencing_token().unwrap() > token);
    }
}

#[test]
fn waiter_is_granted_when_crashed_holder_expires() {
    let fixture = Fixture::new();
    let ttl = seconds(10);
    let held = fixture.runtime.run(fixture.other.lock("crash").ttl(ttl).renew(false).acquire());
    std::mem::forget(held.expect("lock is free"));
    let store_ttl = fixture.holder("crash").expect("lock is held").store_ttl;
    let start = fixture.runtime.now();
    drop(
        fixture
            .runtime
            .run(fixture.client.lock("crash").acquire())
            .expect("granted after the expiry"),
    );
    let elapsed = fixture.runtime.now().since(start);
    assert!(
        elapsed >= store_ttl && elapsed <= store_ttl + millis(50),
        "{elapsed:?} for {store_ttl:?}"
    );
}

#[test]
fn non_renewing_lease_gets_full_ttl_after_hand_off() {
    let fixture = Fixture::new();
    let held =
        fixture.runtime.run(fixture.other.lock("non-renewing").acquire()).expect("lock is free");
    let lock = fixture.client.lock("non-renewing").ttl(seconds(30)).renew(false);
    let mut waiting = Box::pin(lock.acquire());
    assert!(fixture.runtime.poll_once(waiting.as_mut()).is_pending());
    drop(held);
    let lease = fixture.runtime.run(waiting).expect("handed off");
    assert!(lease.remaining() > seconds(29), "only {:?} remaining", lease.remaining());
    fixture.runtime.advance(seconds(29));
    assert!(lease.is_held());
}

/// The grant arrives with less time left than the usual delay before the first renewal.
#[test]
fn delayed_grant_is_renewed_in_time() {
    let (runtime, store, client) = instrumented_client();
    *store.next_delay.lock().expect("not poisoned") = millis(4500);
    let lease = runtime.run(client.lock("late").ttl(seconds(6)).acquire()).expect("lock is free");
    assert!(lease.remaining() > seconds(5));
    runtime.advance(seconds(20));
    assert!(lease.is_held(), "{:?}", lease.lost_reason());
}

/// The store extends the lease to an hour, but the holder has already lost it and will not release
/// it.
#[test]
fn lease_is_released_if_extend_response_arrives_after_deadline() {
    let (runtime, store, client) = instrumented_client();
    let lock = || client.lock("long").ttl(seconds(10)).renew(false);
    let lease = runtime.run(lock().acquire()).expect("lock is free");
    runtime.advance(seconds(9));
    *store.next_delay.lock().expect("not poisoned") = seconds(2);
    runtime.run(lease.extend(seconds(3600))).expect_err("response arrives too late");
    runtime.advance(seconds(5));
    assert_eq!(lease.lost_reason(), Some(LostReason::Expired));
    let next = runtime.run(lock().try_acquire()).expect("store responds");
    assert!(next.is_ok(), "the lease was orphaned");
}

/// The lock-delay gives the holder time to react to the expiry.
#[test]
fn extended_lease_keeps_lock_delay() {
    let (runtime, _store, client) = instrumented_client();
    let lock = || client.lock("long").ttl(seconds(10)).renew(false);
    let lease = runtime.run(lock().acquire()).expect("lock is free");
    runtime.run(lease.extend(seconds(60))).expect("store responds");
    runtime.advance(seconds(60));
    assert_eq!(lease.lost_reason(), Some(LostReason::Expired));
    assert!(
        runtime.run(lock().try_acquire()).expect("store responds").is_err(),
        "the lock was released during the lock-delay"
    );
}

/// The connection breaks during a suspend of one hour. That hour must not count as an outage.
#[test]
fn wait_survives_system_suspend() {
    let (runtime, store, client) = instrumented_client();
    let held =
        runtime.run(client.lock("suspended").ttl(seconds(7200)).acquire()).expect("lock is free");
    let mut waiting = Box::pin(client.lock("suspended").acquire());
    assert!(runtime.poll_once(waiting.as_mut()).is_pending());
    runtime.advance(seconds(5));
    store.unavailable.store(true, Ordering::Relaxed);
    // Long enough for one request to fail.
    runtime.advance(seconds(2));
    runtime.pause(seconds(3600));
    runtime.advance(seconds(2));
    store.unavailable.store(false, Ordering::Relaxed);
    assert!(runtime.poll_once(waiting.as_mut()).is_pending());
    drop(held);
    assert!(runtime.run(waiting).expect("wait continues").is_held());
}

/// Both threads may create a store listener. The one that the client keeps must be subscribed.
#[test]
#[allow(clippy::disallowed_methods, reason = "real threads")]
fn client_first_used_by_two_threads_receives_notifications() {
    for _ in 0..300 {
        let store = MemoryStore::new(Arc::new(Shared::default()), Arc::new(BootClock));
        let client = Client::from_queue_backend(Arc::new(store), ClientOptions::default())
            .expect("client is created");
        let first = Barrier::new(2);
        std::thread::scope(|scope| {
            let acquire = || {
                first.wait();
                drop(client.lock("hot").wait(seconds(20)).acquire_blocking().expect("granted"));
            };
            scope.spawn(acquire);
            scope.spawn(acquire);
        });
        let hand_off = || {
            let held = client.lock("hot").acquire_blocking().expect("lock is free");
            let mut next = Box::pin(client.lock("hot").acquire());
            assert!(next.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            let start = Instant::now();
            drop(held);
            drop(block_on(next).expect("granted"));
            start.elapsed()
        };
        // Without notifications, every hand-off would take until the next heartbeat. A busy machine
        // is only slow occasionally.
        assert!((0..3).any(|_| hand_off() < HEARTBEAT_INTERVAL / 2), "the waiter was not notified");
    }
}

/// By the time the process resumes, the lock has been handed off to the next waiter.
#[test]
fn waiter_requeues_if_provisional_lease_expired_during_pause() {
    let fixture = Fixture::new();
    let held =
        fixture.runtime.run(fixture.other.lock("suspended").acquire()).expect("lock is free");
    let mut waiting = Box::pin(fixture.client.lock("suspended").acquire());
    assert!(fixture.runtime.poll_once(waiting.as_mut()).is_pending());
    let mut second = Box::pin(fixture.other.lock("suspended").acquire());
    assert!(fixture.runtime.poll_once(second.as_mut()).is_pending());
    drop(held);
    fixture.runtime.settle();
    fixture.runtime.pause(seconds(2));
    let next = fixture.runtime.run(second).expect("provisional lease has expired");
    assert!(fixture.runtime.poll_once(waiting.as_mut()).is_pending(), "two holders");
    assert!(next.is_held());
    let token = next.fencing_token().unwrap();
    drop(next);
    let lease = fixture.runtime.run(waiting).expect("granted after requeuing");
    assert!(lease.fencing_token().unwrap() > token);
}

#[test]
fn full_queue_rejects_waiter() {
    let fixture = Fixture::new();
    let _held = fixture.runtime.run(fixture.other.lock("full").acquire()).expect("lock is free");
    let options = LockOptions::default().max_queue(1);
    let mut first = Box::pin(fixture.client.lock("full").with_options(options.clone()).acquire());
    assert!(fixture.runtime.poll_once(first.as_mut()).is_pending());
    let second = fixture.client.lock("full").with_options(options).acquire();
    let error = fixture.runtime.run(second).expect_err("queue is full");
    assert_eq!(error.kind(), ErrorKind::QueueFull, "{error:?}");
    assert_eq!(fixture.inspect("full").waiter_count, 1);
}

#[test]
fn higher_priority_is_granted_first() {
    let fixture = Fixture::new();
    let held = fixture.runtime.run(fixture.other.lock("priority").acquire()).expect("lock is free");
    let with_priority = |priority| LockOptions::default().priority(priority);
    let mut low =
        Box::pin(fixture.client.lock("priority").with_options(with_priority(-1)).acquire());
    let mut high =
        Box::pin(fixture.client.lock("priority").with_options(with_priority(1)).acquire());
    assert!(fixture.runtime.poll_once(low.as_mut()).is_pending());
    assert!(fixture.runtime.poll_once(high.as_mut()).is_pending());
    drop(held);
    let lease = fixture.runtime.run(high).expect("first");
    assert!(fixture.runtime.poll_once(low.as_mut()).is_pending());
    drop(lease);
    drop(fixture.runtime.run(low).expect("second"));
}

#[test]
fn wall_clock_steps_do_not_affect_leases_or_waits() {
    let fixture = Fixture::new();
    let held = fixture.runtime.run(fixture.other.lock("step").acquire()).expect("lock is free");
    let start = fixture.runtime.now();
    let mut waiting = Box::pin(fixture.client.lock("step").wait(seconds(20)).acquire());
    assert!(fixture.runtime.poll_once(waiting.as_mut()).is_pending());
    for step in [3600, -7200, 86_400, -200_000] {
        fixture.runtime.step_wall(step);
        fixture.runtime.advance(seconds(4));
        assert!(held.is_held());
        assert!(fixture.runtime.poll_once(waiting.as_mut()).is_pending());
    }
    fixture.runtime.run(waiting).expect_err("lock is held");
    let elapsed = fixture.runtime.now().since(start);
    assert!(elapsed >= seconds(20) && elapsed <= seconds(20) + millis(50), "{elapsed:?}");
}

/// A provisional lease lasts only 1.5 s, so it is confirmed before the caller gets it.
#[test]
fn lease_obtained_by_waiting_starts_with_the_full_ttl() {
    let (runtime, store, client) = instrumented_client();
    let holder = runtime.run(client.lock("hand-off").acquire()).expect("lock is free");
    let at_once = holder.remaining();
    let mut waiting = Box::pin(client.lock("hand-off").acquire());
    assert!(runtime.poll_once(waiting.as_mut()).is_pending(), "the lock is held");
    runtime.run(holder.release());
    let lease = runtime.run(waiting).expect("handed off");
    assert_eq!(lease.remaining(), at_once);
    *store.next_delay.lock().expect("not poisoned") = seconds(3600);
    runtime.advance(seconds(40));
    assert!(lease.is_held(), "{:?}", lease.lost_reason());
}

/// Records of expired leases are removed even if their names are never requested again.
#[test]
fn expired_names_are_removed() {
    let runtime = VirtualRuntime::new(0);
    let store = Arc::new(MemoryStore::new(Arc::default(), runtime.env().clock()));
    let options = with_own_runtime(&runtime, ClientOptions::default());
    let client =
        Client::from_queue_backend(Arc::clone(&store) as _, options).expect("client is created");
    for job in 0..1000 {
        let lock = client.lock(format!("job-{job}")).ttl(seconds(1)).renew(false);
        let lease = runtime.run(lock.acquire()).expect("lock is free");
        runtime.advance(seconds(2));
        assert!(!lease.is_held());
    }
    let (names, _, tombstones) = store.record_counts();
    assert!(names < 150 && tombstones < 150, "{names} names and {tombstones} tombstones remain");
}
