//! Semaphores: permit counting, fairness and resizing.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use leasehold::{Client, ErrorKind};

use super::{TTL, can_acquire, hold, spawn_lock_loop};
use crate::common::{Fixture, millis, seconds, start_waiting};

#[test]
fn permits_are_granted_up_to_capacity() {
    let fixture = Fixture::new();
    let (local, remote) =
        (fixture.client.semaphore("slots", 10), fixture.other.semaphore("slots", 10));
    let (light, heavy) = (hold(&fixture, local.permits(3)), hold(&fixture, remote.permits(7)));
    assert_ne!(light.fencing_token().unwrap(), heavy.fencing_token().unwrap());
    assert!(!can_acquire(&fixture, local.permits(1)));
    drop(light);
    assert!(!can_acquire(&fixture, local.permits(4)));
    assert!(can_acquire(&fixture, local.permits(3)));
}

#[test]
fn small_requests_do_not_starve_large_one() {
    let fixture = Fixture::new();
    let stop = Arc::default();
    let hold_time = millis(900);
    for offset in 0..3 {
        let lock = fixture.client.semaphore("large", 3).permits(1).ttl(TTL);
        spawn_lock_loop(&fixture, lock, hold_time, &stop);
        fixture.runtime.advance(millis(300) * u32::from(offset < 2));
    }
    fixture.runtime.advance(seconds(10));
    for _ in 0..20 {
        let start = fixture.runtime.now();
        let lock = fixture.other.semaphore("large", 3).permits(3).ttl(TTL);
        let lease = fixture.runtime.run(lock.acquire()).expect("granted");
        let waited = fixture.runtime.now().since(start);
        assert!(waited <= hold_time + millis(50), "{waited:?} behind holds of {hold_time:?}");
        fixture.runtime.run(lease.release());
        fixture.runtime.advance(millis(350));
    }
    stop.store(true, Ordering::Release);
    fixture.runtime.advance(seconds(10));
}

/// Clients that still use the old capacity keep working, including those that are waiting.
#[test]
fn growing_semaphore_grants_waiter() {
    let fixture = Fixture::new();
    let (old, new) = (fixture.client.semaphore("grows", 2), fixture.other.semaphore("grows", 3));
    let _held = hold(&fixture, old.permits(2));
    let mut waiter = Box::pin(old.permits(1).ttl(TTL).acquire());
    assert!(fixture.runtime.poll_once(waiter.as_mut()).is_pending());
    fixture.runtime.settle();
    let version =
        fixture.runtime.run(fixture.other.semaphore("grows", 2).resize(3)).expect("resized");
    let granted = fixture.runtime.run(waiter).expect("granted by the resize");
    assert!(version > 0 && granted.is_held());
    // An identical resize from another caller has already been applied.
    assert_eq!(fixture.runtime.run(old.resize(3)).expect("resize is idempotent"), version);
    assert!(!can_acquire(&fixture, new.permits(1)));
    drop(granted);
    assert!(can_acquire(&fixture, new.permits(1)) && can_acquire(&fixture, old.permits(1)));
}

#[test]
fn resize_errors_name_the_conflict() {
    let fixture = Fixture::new();
    let _held = hold(&fixture, fixture.client.semaphore("named", 4).permits(2));
    let semaphore = fixture.client.semaphore("named", 4);
    let mut waiter = Box::pin(semaphore.permits(4).ttl(TTL).acquire());
    assert!(fixture.runtime.poll_once(waiter.as_mut()).is_pending());
    fixture.runtime.settle();
    let assert_rejected = |error: leasehold::Error, expected: &str| {
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
        assert!(error.message().contains(expected), "{error:?}");
    };
    let with_capacity = |permits| fixture.other.semaphore("named", permits);
    assert_rejected(
        fixture.runtime.run(with_capacity(5).resize(6)).expect_err("capacity is 4"),
        "a semaphore of 4",
    );
    assert_rejected(
        fixture.runtime.run(with_capacity(4).resize(0)).expect_err("zero capacity"),
        "0 permits",
    );
    let first = fixture.runtime.run(with_capacity(4).resize(3)).expect("resized");
    assert_rejected(
        fixture.runtime.run(waiter).expect_err("count exceeds the capacity"),
        "a semaphore of 3",
    );
    assert_rejected(
        fixture.runtime.run(with_capacity(5).permits(1).acquire()).expect_err("capacity is 3"),
        "a semaphore of 3",
    );
    // A handle that has not seen the earlier resize needs a second request.
    assert!(fixture.runtime.run(with_capacity(3).resize(2)).expect("resized") > first);
    let _lock = hold(&fixture, fixture.client.lock("other"));
    let other = fixture.other.semaphore("other", 1);
    assert_rejected(
        fixture.runtime.run(other.resize(2)).expect_err("not a semaphore"),
        "an exclusive lock",
    );
}

/// A waiter is not notified when it becomes the head of the queue.
#[test]
fn expired_permits_reach_every_waiter_promptly() {
    for fixture in [Fixture::new(), Fixture::simulated_redis()] {
        let (runtime, ttl) = (&fixture.runtime, millis(1800));
        let permit = |client: &Client| client.semaphore("slots", 3).permits(1);
        let mut holders = Vec::new();
        for _ in 0..3 {
            let expiry = runtime.now() + ttl + leasehold::raw::limits::lock_delay(ttl);
            let lease = runtime.run(permit(&fixture.client).ttl(ttl).renew(false).acquire());
            holders.push((lease.expect("lock is free"), expiry));
            runtime.advance(millis(50));
        }
        let waiters = [(); 3].map(|()| start_waiting(&fixture, permit(&fixture.other)));
        let mut granted = Vec::new();
        for (waiter, (_, expiry)) in waiters.into_iter().zip(&holders) {
            granted.push(runtime.run(waiter).expect("granted"));
            let late = runtime.now().since(*expiry);
            assert!(late <= millis(200), "waiter {} was {late:?} late", granted.len());
        }
    }
}
