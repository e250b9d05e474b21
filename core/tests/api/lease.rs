//! The life cycle of a lease in virtual time: renewal, expiry, loss and release.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::common::{Fixture, millis, record_losses, seconds};
use leasehold::{Error, ErrorKind, ForceReleaseOptions, Lease, LostReason, ReleaseStatus, Result};

const TTL: Duration = seconds(30);

fn hold(fixture: &Fixture, name: &str) -> Lease {
    fixture.runtime.run(fixture.client.lock(name).ttl(TTL).acquire()).expect("lock is free")
}

fn force_release(fixture: &Fixture, name: &str) {
    let options = ForceReleaseOptions::because("test");
    fixture
        .runtime
        .run(fixture.other.force_release(name, &options))
        .expect("force release succeeds");
}

/// If a listener captures its own lease, the two form a reference cycle. The release breaks it.
#[test]
fn release_drops_listeners() {
    let fixture = Fixture::new();
    let lease = Arc::new(hold(&fixture, "listener"));
    let captured = Arc::clone(&lease);
    lease.on_lost(move |_| drop(captured));
    fixture.runtime.run(lease.release());
    assert_eq!(Arc::strong_count(&lease), 1);
}

#[test]
fn lease_is_renewed_while_held() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "kept");
    let (token, losses) = (lease.fencing_token().unwrap(), record_losses(&lease));
    for _ in 0..100 {
        fixture.runtime.advance(TTL / 2);
        assert!(lease.is_held() && lease.remaining() > TTL / 3);
    }
    assert_eq!(fixture.holder("kept").and_then(|holder| holder.fencing_token), Some(token));
    assert!(losses.lock().unwrap().is_empty());
    assert_eq!(lease.fencing_token().unwrap(), token, "renewals keep the token");
}

/// `is_held` must detect the expiry itself, because no timer fires while the process is paused.
#[test]
fn first_check_after_pause_reports_loss() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "paused");
    let losses = record_losses(&lease);
    fixture.runtime.pause(TTL);
    assert!(!lease.is_held());
    assert_eq!(lease.remaining(), Duration::ZERO);
    assert_eq!(lease.lost_reason(), Some(LostReason::Expired));
    let error = lease.check(Duration::ZERO).expect_err("lease has expired");
    assert_eq!((error.kind(), error.lost_reason()), (ErrorKind::Lost, Some(LostReason::Expired)));
    fixture.runtime.settle();
    assert_eq!(*losses.lock().unwrap(), [LostReason::Expired], "reported once");
    // The store keeps the lease past the holder's deadline, but a late renewal must not revive it.
    fixture.runtime.advance(TTL);
    assert!(!lease.is_held(), "a loss is permanent");
    assert_eq!(fixture.runtime.run(lease.release()), ReleaseStatus::Lost(LostReason::Expired));
}

#[test]
fn deadline_is_before_expiry_in_store() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "deadline");
    for _ in 0..50 {
        let store_ttl = fixture.holder("deadline").expect("lock is held").store_ttl;
        assert!(lease.remaining() < store_ttl, "{:?} of {store_ttl:?}", lease.remaining());
        fixture.runtime.advance(seconds(7));
    }
}

#[test]
fn non_renewing_lease_reports_expiry_on_time() {
    let fixture = Fixture::new();
    let start = fixture.runtime.now();
    let lock = fixture.client.lock("expiring").ttl(TTL).renew(false);
    let lease = fixture.runtime.run(lock.acquire()).expect("lock is free");
    let losses = record_losses(&lease);
    fixture.runtime.advance(TTL - millis(100));
    assert!(lease.is_held());
    let reason = fixture.runtime.run(lease.lost());
    assert_eq!(reason, LostReason::Expired);
    assert!(fixture.runtime.now().since(start) <= TTL, "reported by the deadline");
    fixture.runtime.settle();
    assert_eq!(*losses.lock().unwrap(), [LostReason::Expired]);
}

#[test]
fn max_hold_ends_lease_and_frees_lock() {
    let fixture = Fixture::new();
    let lock = fixture.client.lock("zombie").ttl(TTL).max_hold(seconds(100));
    let lease = fixture.runtime.run(lock.acquire()).expect("lock is free");
    fixture.runtime.advance(seconds(99));
    assert!(lease.is_held());
    fixture.runtime.advance(seconds(1));
    assert_eq!(lease.lost_reason(), Some(LostReason::MaxHold));
    assert_eq!(fixture.holder("zombie"), None, "the lock is released before its expiry");
}

#[test]
fn touch_restarts_max_hold() {
    let fixture = Fixture::new();
    let lock = fixture.client.lock("alive").ttl(TTL).max_hold(seconds(100));
    let lease = fixture.runtime.run(lock.acquire()).expect("lock is free");
    for _ in 0..20 {
        fixture.runtime.advance(seconds(60));
        assert!(lease.is_held());
        lease.touch();
    }
    fixture.runtime.advance(seconds(101));
    assert_eq!(lease.lost_reason(), Some(LostReason::MaxHold));
    lease.touch();
    assert!(!lease.is_held(), "touch does not revive a lost lease");
}

#[test]
fn extend_moves_deadline() {
    let fixture = Fixture::new();
    let lock = fixture.client.lock("longer").ttl(TTL).renew(false);
    let lease = fixture.runtime.run(lock.acquire()).expect("lock is free");
    fixture.runtime.advance(seconds(20));
    fixture.runtime.run(lease.extend(seconds(300))).expect("extended");
    assert!(lease.remaining() > seconds(290));
    fixture.runtime.advance(seconds(290));
    assert!(lease.is_held());
    fixture.runtime.advance(seconds(10));
    assert_eq!(lease.lost_reason(), Some(LostReason::Expired), "extend does not enable renewal");
    let error = fixture.runtime.run(lease.extend(TTL)).expect_err("lease has expired");
    assert_eq!(error.kind(), ErrorKind::Lost);
}

#[test]
fn cancelled_extend_does_not_change_ttl() {
    let fixture = Fixture::simulated_redis();
    let lease = hold(&fixture, "extended");
    let mut extending = Box::pin(lease.extend(TTL * 100));
    assert!(fixture.runtime.poll_once(extending.as_mut()).is_pending());
    drop(extending);
    fixture.runtime.advance(TTL * 101);
    assert!(lease.is_held() && lease.remaining() <= TTL, "{:?}", lease.remaining());
}

/// Calling a listener could deadlock, because the caller may hold a mutex that the listener needs.
#[test]
fn validity_check_does_not_call_listeners() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "checked");
    let losses = record_losses(&lease);
    fixture.runtime.pause(TTL);
    {
        let guard = losses.lock().unwrap();
        assert!(!lease.is_held() && lease.remaining().is_zero());
        assert!(lease.check(Duration::ZERO).is_err() && guard.is_empty());
    }
    // The listener is still called if the lease is dropped first.
    drop(lease);
    fixture.runtime.settle();
    assert_eq!(*losses.lock().unwrap(), [LostReason::Expired]);
}

/// After a system suspend, the drop may be the first operation to detect the expiry.
#[test]
fn dropping_expired_lease_notifies_listeners() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "suspended");
    let losses = record_losses(&lease);
    fixture.runtime.pause(TTL);
    drop(lease);
    fixture.runtime.settle();
    assert_eq!(*losses.lock().unwrap(), [LostReason::Expired]);
}

#[test]
fn extend_with_invalid_ttl_has_no_effect() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "bounds");
    for ttl in [Duration::ZERO, millis(1), seconds(1 << 40), Duration::MAX] {
        let error = fixture.runtime.run(lease.extend(ttl)).expect_err("out of bounds");
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{ttl:?}: {error:?}");
    }
    assert!(lease.is_held() && lease.remaining() <= TTL);
}

#[test]
fn extend_after_force_release_reports_revocation() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "revoked");
    force_release(&fixture, "revoked");
    let error = fixture.runtime.run(lease.extend(TTL)).expect_err("revoked");
    assert_eq!(error.lost_reason(), Some(LostReason::Revoked));
    assert!(!lease.is_held());
}

#[test]
fn force_release_of_long_lease_is_reported_as_revoked() {
    let fixture = Fixture::new();
    let lock = fixture.client.lock("long").ttl(seconds(3600));
    let lease = fixture.runtime.run(lock.acquire()).expect("lock is free");
    force_release(&fixture, "long");
    assert_eq!(fixture.runtime.run(lease.lost()), LostReason::Revoked);
}

#[test]
fn force_release_is_detected_at_next_renewal() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "revoked");
    let losses = record_losses(&lease);
    force_release(&fixture, "revoked");
    // The renewal is due after a third of the ttl, with up to 10 % jitter.
    fixture.runtime.advance(TTL.mul_f64(0.37));
    assert_eq!(lease.lost_reason(), Some(LostReason::Revoked));
    assert_eq!(*losses.lock().unwrap(), [LostReason::Revoked]);
}

#[test]
fn listeners_are_called_once_and_late_ones_immediately() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "listeners");
    let counts: Vec<_> = (0..3).map(|_| Arc::<AtomicUsize>::default()).collect();
    for count in &counts {
        let count = Arc::clone(count);
        lease.on_lost(move |_| {
            count.fetch_add(1, Ordering::Relaxed);
        });
    }
    fixture.runtime.pause(TTL);
    fixture.runtime.advance(TTL);
    let late = record_losses(&lease);
    assert_eq!(
        *late.lock().unwrap(),
        [LostReason::Expired],
        "a late listener is called immediately"
    );
    drop(lease);
    fixture.runtime.advance(TTL);
    assert!(counts.iter().all(|count| count.load(Ordering::Relaxed) == 1));
}

#[test]
fn panicking_listener_does_not_affect_others() {
    let fixture = Fixture::new();
    let renewed = hold(&fixture, "kept");
    let lock = fixture.client.lock("expiring").ttl(TTL).renew(false);
    let expiring = fixture.runtime.run(lock.acquire()).expect("lock is free");
    expiring.on_lost(|_| panic!("intentional panic"));
    let losses = record_losses(&expiring);
    fixture.runtime.advance(TTL * 3);
    assert_eq!(*losses.lock().unwrap(), [LostReason::Expired]);
    assert!(renewed.is_held(), "renewal stopped");
}

#[test]
fn released_lease_is_never_reported_lost() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "clean");
    let losses = record_losses(&lease);
    assert_eq!(fixture.runtime.run(lease.release()), ReleaseStatus::Released);
    assert!(!lease.is_held());
    fixture.runtime.advance(10 * TTL);
    assert_eq!(lease.lost_reason(), None);
    assert!(losses.lock().unwrap().is_empty());
    assert_eq!(fixture.runtime.run(lease.release()), ReleaseStatus::AlreadyReleased);
    let error = lease.check(Duration::ZERO).expect_err("released");
    assert_eq!(error.kind(), ErrorKind::Lost);
}

#[test]
fn second_release_does_not_affect_next_holder() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "successor");
    fixture.runtime.run(lease.release());
    let next =
        fixture.runtime.run(fixture.other.lock("successor").acquire()).expect("lock is free");
    assert_eq!(fixture.runtime.run(lease.release()), ReleaseStatus::AlreadyReleased);
    drop(lease);
    fixture.runtime.advance(seconds(5));
    assert!(next.is_held());
    assert_eq!(
        fixture.holder("successor").and_then(|holder| holder.fencing_token),
        Some(next.fencing_token().unwrap())
    );
}

#[test]
fn dropped_lease_is_released() {
    let fixture = Fixture::new();
    drop(hold(&fixture, "dropped"));
    assert_eq!(fixture.holder("dropped"), None);
}

#[test]
fn check_requires_remaining_time() {
    let fixture = Fixture::new();
    let lock = fixture.client.lock("check").ttl(TTL).renew(false);
    let lease = fixture.runtime.run(lock.acquire()).expect("lock is free");
    lease.check(TTL / 2).expect("enough time remains");
    fixture.runtime.advance(TTL / 2);
    let error = lease.check(TTL / 2).expect_err("too little time remains");
    assert_eq!(error.kind(), ErrorKind::Lost);
    assert!(lease.is_held(), "a failed check does not end the lease");
    lease.check(Duration::ZERO).expect("lock is held");
}

#[test]
fn with_lock_returns_value_and_releases() {
    let fixture = Fixture::new();
    let value = fixture.runtime.run(fixture.client.lock("run").with_lock(async |lease| {
        assert!(lease.is_held());
        7
    }));
    assert_eq!(value.expect("lock is free"), 7);
    assert_eq!(fixture.holder("run"), None);
    // An error from the body is returned unchanged.
    let failed: Result<Result<(), &str>> =
        fixture.runtime.run(fixture.client.lock("run").with_lock(async |_| Err("body error")));
    assert_eq!(failed.expect("lock is free"), Err("body error"));
    assert_eq!(fixture.holder("run"), None);
}

/// The body was paused or blocked until after the deadline, so another client may have held the
/// lock.
#[test]
fn with_lock_fails_if_body_outlasts_lease() {
    let fixture = Fixture::new();
    let lock = fixture.client.lock("late").ttl(TTL);
    let error = fixture
        .runtime
        .run(lock.with_lock(async |_| fixture.runtime.pause(TTL)))
        .expect_err("lost");
    assert_eq!(error.lost_reason(), Some(LostReason::Expired), "{error}");
    let locks = ["a", "b"].map(|name| fixture.client.lock(name).ttl(TTL));
    let multi = fixture.client.multi_lock(locks).with_lock(async |_| fixture.runtime.pause(TTL));
    assert_eq!(
        fixture.runtime.run(multi).expect_err("lost").lost_reason(),
        Some(LostReason::Expired)
    );
}

#[test]
fn with_lock_cancels_body_on_loss() {
    struct Dropped(Arc<AtomicUsize>);
    impl Drop for Dropped {
        fn drop(&mut self) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
    let fixture = Fixture::new();
    let dropped = Arc::<AtomicUsize>::default();
    let guard = Dropped(Arc::clone(&dropped));
    let lock = fixture.client.lock("body").ttl(TTL).max_hold(seconds(50));
    let error: Error = fixture
        .runtime
        .run(lock.with_lock(async move |_| {
            let _guard = guard;
            std::future::pending::<()>().await;
        }))
        .expect_err("lost");
    assert_eq!((error.kind(), error.lost_reason()), (ErrorKind::Lost, Some(LostReason::MaxHold)));
    assert_eq!(dropped.load(Ordering::Relaxed), 1);
    assert_eq!(fixture.holder("body"), None);
}

#[test]
fn close_notifies_holders_fails_waiters_and_frees_locks() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "held");
    let losses = record_losses(&lease);
    let foreign =
        fixture.runtime.run(fixture.other.lock("foreign").acquire()).expect("lock is free");
    let waiting = fixture.client.lock("foreign").acquire();
    let waiter_error = Arc::<Mutex<Option<ErrorKind>>>::default();
    let kind = Arc::clone(&waiter_error);
    fixture.runtime.env().spawn(Box::pin(async move {
        let error = waiting.await.expect_err("shut down");
        *kind.lock().unwrap() = Some(error.kind());
    }));
    fixture.runtime.settle();
    assert_eq!(fixture.inspect("foreign").waiter_count, 1);
    assert!(!fixture.runtime.run(fixture.client.close(seconds(5))), "a lease is still in use");
    fixture.runtime.settle();
    assert_eq!(lease.lost_reason(), Some(LostReason::Shutdown));
    assert_eq!(*losses.lock().unwrap(), [LostReason::Shutdown]);
    assert_eq!(*waiter_error.lock().unwrap(), Some(ErrorKind::ShutDown));
    drop(lease);
    assert_eq!(fixture.inspect("foreign").waiter_count, 0);
    assert!(foreign.is_held(), "other clients are unaffected");
    let late = fixture.runtime.run(fixture.client.lock("late").acquire()).expect_err("closed");
    assert_eq!(late.kind(), ErrorKind::ShutDown);
    assert!(fixture.runtime.run(fixture.client.close(seconds(5))), "close is idempotent");
}

#[test]
fn extend_never_shortens_the_deadline() {
    let fixture = Fixture::new();
    let lock = fixture.client.lock("a").ttl(seconds(60)).renew(false);
    let lease = fixture.runtime.run(lock.acquire()).expect("lock is free");
    fixture.runtime.run(lease.extend(seconds(1))).expect("renewed");
    fixture.runtime.advance(seconds(59));
    assert!(lease.is_held() && fixture.holder("a").is_some());
}

/// The deadline counts from the time at which a renewal is sent, not from its response. The next
/// renewal must be scheduled from the same time.
#[test]
fn slow_renewal_does_not_delay_the_next_one() {
    let (runtime, store, client) = crate::common::instrumented::instrumented_client();
    let lease = runtime.block_on(client.lock("slow").ttl(TTL).acquire()).unwrap();
    *store.next_delay.lock().unwrap() = seconds(4);
    runtime.advance(millis(21_500));
    assert!(lease.remaining() > seconds(24), "{:?}", lease.remaining());
}
