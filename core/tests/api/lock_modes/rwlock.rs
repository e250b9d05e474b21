//! Read-write locks: sharing, fairness, upgrade and downgrade.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use leasehold::{ErrorKind, ForceReleaseOptions, LockMode, LostReason};

use super::{TTL, can_acquire, hold, spawn_lock_loop};
use crate::common::instrumented::instrumented_client;
use crate::common::{Fixture, millis, seconds};

#[test]
fn readers_share_and_writers_exclude() {
    let fixture = Fixture::new();
    let prices = fixture.client.rwlock("prices");
    let (one, other) = (hold(&fixture, prices.read()), hold(&fixture, prices.read()));
    assert_eq!((one.mode(), one.epoch()), (LockMode::Shared, other.epoch()));
    assert!(!can_acquire(&fixture, fixture.other.rwlock("prices").write()));
    assert!(!can_acquire(&fixture, fixture.other.lock("prices")), "a plain lock is a write lock");
    assert!(can_acquire(&fixture, fixture.other.rwlock("prices").read()));
    drop(one);
    assert!(!can_acquire(&fixture, fixture.other.rwlock("prices").write()));
    drop(other);
    fixture.runtime.settle();
    let writer = hold(&fixture, fixture.other.rwlock("prices").write());
    assert_eq!((writer.mode(), writer.epoch()), (LockMode::Exclusive, None));
    assert!(!can_acquire(&fixture, prices.read()));
}

/// Overlapping readers hold the lock continuously.
#[test]
fn writer_waits_for_at_most_one_read_phase() {
    let fixture = Fixture::new();
    let stop = Arc::default();
    let hold_time = millis(900);
    for offset in 0..4 {
        let lock = fixture.client.rwlock("stream").read().ttl(TTL);
        spawn_lock_loop(&fixture, lock, hold_time, &stop);
        fixture.runtime.advance(millis(200) * u32::from(offset > 0));
    }
    fixture.runtime.advance(seconds(20));
    for _ in 0..20 {
        assert!(fixture.inspect("stream").holder_count > 0, "readers hold the lock continuously");
        let start = fixture.runtime.now();
        let lock = fixture.other.rwlock("stream").write().ttl(TTL);
        let writer = fixture.runtime.run(lock.acquire()).expect("granted");
        let waited = fixture.runtime.now().since(start);
        assert!(waited <= hold_time + millis(50), "{waited:?} for a phase of {hold_time:?}");
        fixture.runtime.run(writer.release());
        fixture.runtime.advance(millis(350));
    }
    stop.store(true, Ordering::Release);
    fixture.runtime.advance(seconds(10));
}

/// Writers are always queued.
#[test]
fn reader_waits_for_at_most_one_writer() {
    let fixture = Fixture::new();
    let stop = Arc::default();
    let hold_time = millis(900);
    let writers: Vec<_> = (0..3)
        .map(|_| {
            spawn_lock_loop(
                &fixture,
                fixture.client.rwlock("busy").write().ttl(TTL),
                hold_time,
                &stop,
            )
        })
        .collect();
    fixture.runtime.advance(seconds(5));
    for _ in 0..20 {
        assert_eq!(fixture.inspect("busy").waiter_count, 2, "writers are always queued");
        let start = fixture.runtime.now();
        let lock = fixture.other.rwlock("busy").read().ttl(TTL);
        let reader = fixture.runtime.run(lock.acquire()).expect("granted");
        let waited = fixture.runtime.now().since(start);
        assert!(waited <= hold_time + millis(50), "{waited:?} for a writer of {hold_time:?}");
        fixture.runtime.run(reader.release());
        fixture.runtime.advance(millis(350));
    }
    let counts: Vec<u32> = writers.iter().map(|count| count.load(Ordering::Acquire)).collect();
    assert!(
        counts.iter().all(|count| count.abs_diff(counts[0]) <= 1),
        "writers should alternate: {counts:?}"
    );
    stop.store(true, Ordering::Release);
    fixture.runtime.advance(seconds(10));
}

#[test]
fn readers_expire_independently() {
    let fixture = Fixture::new();
    let retained = hold(&fixture, fixture.client.rwlock("readers").read());
    let non_renewing = fixture.other.rwlock("readers").read().ttl(seconds(10)).renew(false);
    let expiring = fixture.runtime.run(non_renewing.acquire()).expect("shared");
    assert_eq!(fixture.inspect("readers").holder_count, 2);
    fixture.runtime.advance(seconds(12));
    assert_eq!(expiring.lost_reason(), Some(LostReason::Expired));
    assert!(retained.is_held());
    assert_eq!(fixture.inspect("readers").holder_count, 1);
}

#[test]
fn downgrade_turns_token_into_epoch_and_upgrade_needs_sole_reader() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, fixture.client.rwlock("down").write());
    let token = lease.fencing_token().unwrap();
    fixture.runtime.run(lease.downgrade()).expect("downgraded");
    assert_eq!((lease.mode(), lease.epoch()), (LockMode::Shared, Some(token)));
    assert_eq!(lease.fencing_token().expect_err("a reader").kind(), ErrorKind::Unsupported);
    let other = hold(&fixture, fixture.other.rwlock("down").read());
    assert_eq!(other.epoch(), Some(token), "the epoch is the writer's token");
    fixture.runtime.run(lease.downgrade()).expect("downgrade is idempotent");
    fixture.runtime.advance(10 * TTL);
    assert!(lease.is_held() && other.is_held(), "both read leases are renewed");
    let error = fixture.runtime.run(lease.upgrade()).expect_err("another reader exists");
    assert!(error.kind() == ErrorKind::Deadlock && error.cycle().len() == 2, "{error:?}");
    assert!(lease.is_held(), "the read lease is kept");
    fixture.runtime.run(other.release());
    fixture.runtime.run(lease.upgrade()).expect("sole reader can upgrade");
    assert!(lease.mode() == LockMode::Exclusive && lease.fencing_token().unwrap() > token);
    assert!(!can_acquire(&fixture, fixture.other.rwlock("down").read()));
    fixture.runtime.run(lease.release());
    assert!(can_acquire(&fixture, fixture.other.rwlock("down").write()));
}

#[test]
fn lost_lease_or_permit_cannot_change_mode() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, fixture.client.rwlock("revoked").write());
    let options = ForceReleaseOptions::because("test");
    fixture
        .runtime
        .run(fixture.other.force_release("revoked", &options))
        .expect("force release succeeds");
    let error = fixture.runtime.run(lease.downgrade()).expect_err("lease is revoked");
    assert_eq!(error.lost_reason(), Some(LostReason::Revoked), "{error:?}");
    assert!(!lease.is_held());
    assert!(
        can_acquire(&fixture, fixture.other.rwlock("revoked").write()),
        "the failed downgrade holds nothing"
    );
    let permits = hold(&fixture, fixture.client.semaphore("permits", 2).permits(1));
    let error = fixture.runtime.run(permits.upgrade()).expect_err("permits cannot be upgraded");
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
    assert!(permits.is_held());
}

/// The mode depends on whether the request was sent before the future was dropped.
#[test]
fn cancelled_downgrade_leaves_lease_held() {
    for polls in 0..2 {
        let fixture = Fixture::new();
        let lease = hold(&fixture, fixture.client.rwlock("cancelled").write());
        let mut conversion = Box::pin(lease.downgrade());
        for _ in 0..polls {
            let _ = fixture.runtime.poll_once(conversion.as_mut());
        }
        drop(conversion);
        fixture.runtime.advance(3 * TTL);
        assert!(lease.is_held());
        let expected = if polls == 0 { LockMode::Exclusive } else { LockMode::Shared };
        assert_eq!(lease.mode(), expected);
        fixture.runtime.run(lease.release());
        assert_eq!(fixture.inspect("cancelled").holder_count, 0);
    }
}

#[test]
fn downgrade_succeeds_after_unacknowledged_upgrade() {
    let (runtime, store, client) = instrumented_client();
    let lock = client.rwlock("unacknowledged");
    let lease = runtime.run(lock.read().acquire()).expect("lock is free");
    *store.next_delay.lock().expect("not poisoned") = seconds(20);
    let mut conversion = Box::pin(lease.upgrade());
    assert!(runtime.poll_once(conversion.as_mut()).is_pending());
    let error = runtime.run(lease.downgrade()).expect_err("conversion is in flight");
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
    let error = runtime.run(conversion).expect_err("response is delayed");
    assert_eq!((error.kind(), lease.mode()), (ErrorKind::StoreUnavailable, LockMode::Shared));
    assert!(
        runtime.run(lock.read().try_acquire()).expect("store responds").is_err(),
        "the upgrade was executed"
    );
    runtime.run(lease.downgrade()).expect("the read lease is kept");
    assert!(lease.is_held() && lease.epoch().is_some());
    let other =
        runtime.run(lock.read().try_acquire()).expect("store responds").expect("readers share");
    assert_eq!(other.epoch(), lease.epoch());
}
