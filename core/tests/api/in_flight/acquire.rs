//! Acquire requests that are rejected, duplicated or delayed.

use std::sync::atomic::Ordering;

use leasehold::{ErrorKind, ReleaseStatus};

use super::{faulty_client, has_holder};
use crate::common::millis;

/// Otherwise the lock would be handed off to the failed waiter, and blocked until the hand-off
/// expires.
#[test]
fn waiter_is_dequeued_if_heartbeat_is_rejected() {
    let (runtime, store, client, _) = faulty_client();
    let lease = runtime.run(client.lock("a").acquire()).expect("lock is free");
    let mut waiter =
        Box::pin(client.lock("a").owner(client.new_owner().expect("owner is created")).acquire());
    assert!(runtime.poll_once(waiter.as_mut()).is_pending());
    store.reject_acquires.store(true, Ordering::Relaxed);
    let error = runtime.run(waiter).expect_err("heartbeat is rejected");
    assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error}");
    runtime.settle();
    assert_eq!(runtime.run(lease.release()), ReleaseStatus::Released);
    assert!(!has_holder(&runtime, &store, "a"), "the lease was orphaned");
}

/// A proxy resends a request, and one lock granted by the first copy is force-released in between.
/// The caller did not cancel, so the client releases the other locks and retries.
#[test]
fn duplicated_atomic_batch_is_retried() {
    let (runtime, store, client, _) = faulty_client();
    store.duplicate_next_acquire.store(true, Ordering::Relaxed);
    let leases = runtime.run(client.multi_lock(["a", "b"].map(|name| client.lock(name))).acquire());
    let leases = leases.expect("granted on retry");
    assert!(leases.is_held());
    assert_eq!(runtime.run(leases.release()), [ReleaseStatus::Released; 2]);
    assert!(
        !["a", "b"].iter().any(|name| has_holder(&runtime, &store, name)),
        "a lease was orphaned"
    );
}

#[test]
fn duplicated_independent_batch_is_retried() {
    let (runtime, store, client, _) = faulty_client();
    store.duplicate_next_acquire.store(true, Ordering::Relaxed);
    let each = client.multi_lock(["a", "b"].map(|name| client.lock(name))).try_acquire_each();
    for (name, lease) in ["a", "b"].iter().zip(runtime.run(each).expect("request succeeds")) {
        let lease = lease.expect("attempt is not cancelled").expect("granted on retry");
        assert!(lease.is_held(), "{name}");
        assert_eq!(runtime.run(lease.release()), ReleaseStatus::Released, "{name}");
    }
    assert!(
        !["a", "b"].iter().any(|name| has_holder(&runtime, &store, name)),
        "a lease was orphaned"
    );
}

/// The response arrives after the deadline. The store still lists the owner as the holder, but that
/// lease expires without any action by the owner.
#[test]
fn expired_grant_causes_no_false_deadlock() {
    let (runtime, store, client, _) = faulty_client();
    let lock =
        client.lock("own").ttl(millis(200)).owner(client.new_owner().expect("owner is created"));
    store.next_delay_ms.store(250, Ordering::Relaxed);
    store.fail_releases.store(true, Ordering::Relaxed);
    store.fail_renewals.store(true, Ordering::Relaxed);
    let lease = runtime.run(lock.acquire()).expect("granted after the expiry");
    assert!(lease.is_held());
}

/// The lock was free, so it must not be reported as busy.
#[test]
fn expired_grant_after_wait_expires_is_an_outage() {
    let (runtime, store, client, _) = faulty_client();
    store.next_delay_ms.store(2000, Ordering::Relaxed);
    let lock = client.lock("own").ttl(millis(200)).wait(millis(300));
    let error = runtime.run(lock.acquire()).expect_err("lease and wait have both expired");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
}
