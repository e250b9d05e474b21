//! A lease is released for as long as the store may still keep it.

use std::sync::atomic::Ordering;
use std::task::Poll;

use leasehold::{ErrorKind, LostReason, ReleaseStatus};

use super::{faulty_client, has_holder};
use crate::common::{millis, seconds};

#[test]
fn renewal_stops_after_release() {
    let (runtime, store, client, _) = faulty_client();
    let renewals = || store.renewals.load(Ordering::Relaxed);
    let acquire = |name: &str| {
        runtime.run(client.lock(name).ttl(seconds(3)).acquire()).expect("lock is free")
    };

    let (kept, released) = (acquire("kept"), acquire("released"));
    runtime.advance(seconds(30));
    let both = renewals();
    assert!(both >= 2 * 9, "{both} renewals of two leases in ten ttls");
    assert_eq!(runtime.run(released.release()), ReleaseStatus::Released);
    runtime.advance(seconds(30));
    let one = renewals() - both;
    assert!((9..=both * 2 / 3).contains(&one), "{one} renewals of the remaining lease");
    assert_eq!(runtime.run(kept.release()), ReleaseStatus::Released);
    let before = renewals();
    runtime.advance(seconds(60));
    assert_eq!(renewals(), before, "a released lease was renewed");
}

/// A renewal whose response is lost makes the store keep the lease longer than the holder knows.
#[test]
fn release_retries_cover_unacknowledged_renewal() {
    let (runtime, store, client, _) = faulty_client();
    let lease = runtime.run(client.lock("a").ttl(seconds(30)).acquire()).expect("lock is free");
    store.drop_responses.store(true, Ordering::Relaxed);
    // The renewal is sent after a third of the ttl, and the store then keeps the lease until about
    // 43 s.
    while store.renewals.load(Ordering::Relaxed) == 0 {
        runtime.advance(seconds(1));
    }
    store.fail_releases.store(true, Ordering::Relaxed);
    drop(lease);
    // Advance past the deadline that the holder knew.
    runtime.advance(seconds(25));
    let holder = || runtime.run(client.inspect("a")).expect("inspect succeeds").holder;
    assert!(holder().is_some(), "the renewal was executed");
    store.fail_releases.store(false, Ordering::Relaxed);
    runtime.advance(seconds(3));
    assert!(holder().is_none(), "the release retries stopped too early");
}

/// After a long extension and then a short one, the store keeps the lease for the long one.
#[test]
fn release_retries_cover_longest_extension() {
    let (runtime, store, client, _) = faulty_client();
    let lease = runtime
        .run(client.lock("a").ttl(seconds(10)).renew(false).acquire())
        .expect("lock is free");
    for ttl in [120, 10] {
        runtime.run(lease.extend(seconds(ttl))).expect("lock is held");
    }
    store.fail_releases.store(true, Ordering::Relaxed);
    drop(lease);
    runtime.advance(seconds(60));
    assert!(has_holder(&runtime, &store, "a"), "the store keeps the lease for two minutes");
    store.fail_releases.store(false, Ordering::Relaxed);
    runtime.advance(seconds(10));
    assert!(!has_holder(&runtime, &store, "a"), "the release retries stopped too early");
}

#[test]
fn max_hold_release_retries_cover_longest_extension() {
    let (runtime, store, client, _) = faulty_client();
    let lock = client.lock("a").ttl(seconds(10)).max_hold(seconds(20));
    let lease = runtime.run(lock.acquire()).expect("lock is free");
    for ttl in [120, 10] {
        runtime.run(lease.extend(seconds(ttl))).expect("lock is held");
    }
    store.fail_releases.store(true, Ordering::Relaxed);
    runtime.advance(seconds(60));
    assert_eq!(lease.lost_reason(), Some(LostReason::MaxHold));
    assert!(has_holder(&runtime, &store, "a"), "the store keeps the lease for two minutes");
    store.fail_releases.store(false, Ordering::Relaxed);
    runtime.advance(seconds(10));
    assert!(!has_holder(&runtime, &store, "a"), "the release retries stopped too early");
}

/// The lease is lost because no renewal response arrives, but the store has executed the renewals.
#[test]
fn lost_lease_is_released_after_unacknowledged_renewal() {
    let (runtime, store, client, _) = faulty_client();
    let lease = runtime.run(client.lock("a").ttl(seconds(10)).acquire()).expect("lock is free");
    store.drop_responses.store(true, Ordering::Relaxed);
    assert_eq!(runtime.run(lease.lost()), LostReason::StoreUnreachable);
    assert!(store.renewals.load(Ordering::Relaxed) > 0);
    runtime.advance(millis(100));
    assert!(!has_holder(&runtime, &store, "a"), "the lease was orphaned");
}

#[test]
fn expired_lease_is_released_after_unacknowledged_extend() {
    let (runtime, store, client, _) = faulty_client();
    let lease = runtime
        .run(client.lock("a").ttl(seconds(10)).renew(false).acquire())
        .expect("lock is free");
    runtime.advance(seconds(8));
    store.drop_responses.store(true, Ordering::Relaxed);
    let error = runtime.run(lease.extend(seconds(10))).expect_err("no response");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
    assert_eq!(runtime.run(lease.lost()), LostReason::Expired);
    runtime.advance(millis(100));
    assert!(!has_holder(&runtime, &store, "a"), "the lease was orphaned");
}

#[test]
fn expired_lease_is_released_after_unacknowledged_downgrade() {
    let (runtime, store, client, _) = faulty_client();
    let writer = client.rwlock("a").write().ttl(seconds(10)).renew(false);
    let lease = runtime.run(writer.acquire()).expect("lock is free");
    runtime.advance(seconds(4));
    store.drop_responses.store(true, Ordering::Relaxed);
    let error = runtime.run(lease.downgrade()).expect_err("no response");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
    assert_eq!(runtime.run(lease.lost()), LostReason::Expired);
    runtime.advance(millis(600));
    assert!(!has_holder(&runtime, &store, "a"), "the lease was orphaned");
}

/// The unacknowledged downgrade makes this a release with a tombstone.
#[test]
fn rejected_release_is_retried() {
    let (runtime, store, client, _) = faulty_client();
    let lease =
        runtime.run(client.rwlock("a").write().ttl(seconds(60)).acquire()).expect("lock is free");
    store.drop_responses.store(true, Ordering::Relaxed);
    runtime.run(lease.downgrade()).expect_err("no response");
    store.reject_releases.store(true, Ordering::Relaxed);
    assert_eq!(runtime.run(lease.release()), ReleaseStatus::Pending);
    runtime.advance(seconds(3));
    store.reject_releases.store(false, Ordering::Relaxed);
    runtime.advance(seconds(3));
    assert!(!has_holder(&runtime, &store, "a"), "the lease was orphaned");
}

/// One lease needs a tombstone and the other does not, so there are two requests. On an
/// unresponsive store, they must take no longer than one.
#[test]
fn multi_lease_releases_are_sent_concurrently() {
    let (runtime, store, client, _) = faulty_client();
    let locks = ["a", "b"].map(|name| client.rwlock(name).write());
    let leases = runtime.run(client.multi_lock(locks).acquire()).expect("lock is free");
    store.drop_responses.store(true, Ordering::Relaxed);
    let mut downgrade = Box::pin(leases[0].downgrade());
    assert!(runtime.poll_once(downgrade.as_mut()).is_pending());
    drop(downgrade);
    store.hang_releases.store(true, Ordering::Relaxed);
    let mut release = Box::pin(leases.release());
    assert!(runtime.poll_once(release.as_mut()).is_pending());
    runtime.advance(seconds(1));
    let Poll::Ready(statuses) = runtime.poll_once(release.as_mut()) else {
        panic!("the release takes longer than for a single lease");
    };
    assert_eq!(statuses, [ReleaseStatus::Pending; 2]);
    store.hang_releases.store(false, Ordering::Relaxed);
    runtime.advance(seconds(8));
    assert!(
        !["a", "b"].iter().any(|name| has_holder(&runtime, &store, name)),
        "the reaper should retry the releases"
    );
}
