//! Reentrancy: an owner can acquire a lock that it already holds.

use std::pin::pin;
use std::sync::{Arc, Mutex, mpsc};
use std::task::{Context, Waker};
use std::time::Duration;

use leasehold::{
    Client, ErrorKind, ForceReleaseOptions, Lease, Lock, LostReason, Owner, ReleaseStatus,
};

use super::{TTL, can_acquire, hold};
use crate::common::{Fixture, millis, record_losses, seconds};

fn owned_lock(client: &Client, owner: Owner) -> Lock {
    client.lock("reentrant").owner(owner)
}

/// All leases share one fencing token, and the lock is released with the last of them.
#[test]
fn owner_can_reenter_lock() {
    let fixture = Fixture::new();
    let owner = fixture.client.new_owner().expect("owner is created");
    let outer = hold(&fixture, owned_lock(&fixture.client, owner));
    let inner = hold(&fixture, owned_lock(&fixture.client, owner));
    let tried = fixture
        .runtime
        .run(owned_lock(&fixture.client, owner).try_acquire())
        .expect("store responds");
    let tried = tried.expect("try_acquire also re-enters");
    assert_eq!(
        [inner.fencing_token().unwrap(), tried.fencing_token().unwrap()],
        [outer.fencing_token().unwrap(); 2]
    );
    assert_eq!(fixture.inspect("reentrant").holder_count, 1, "the store has a single lease");
    let losses = record_losses(&inner);
    assert_eq!(fixture.runtime.run(inner.release()), ReleaseStatus::Released);
    assert_eq!(fixture.runtime.run(inner.release()), ReleaseStatus::AlreadyReleased);
    assert!(!inner.is_held() && outer.is_held());
    drop(tried);
    fixture.runtime.advance(10 * TTL);
    assert!(outer.is_held(), "still renewed");
    assert!(!can_acquire(&fixture, fixture.other.lock("reentrant")));
    fixture.runtime.run(outer.release());
    assert!(can_acquire(&fixture, fixture.other.lock("reentrant")));
    assert!(losses.lock().unwrap().is_empty() && inner.lost_reason().is_none());
}

/// An owner may hold a lock for days and re-enter it many times, so listeners must not accumulate.
#[test]
fn inner_release_drops_its_listeners() {
    let fixture = Fixture::new();
    let owner = fixture.client.new_owner().expect("owner is created");
    let outer = hold(&fixture, owned_lock(&fixture.client, owner));
    let listener = Arc::new(());
    for _ in 0..100 {
        let inner = hold(&fixture, owned_lock(&fixture.client, owner));
        let retained = Arc::clone(&listener);
        inner.on_lost(move |_| drop(retained));
        fixture.runtime.run(inner.release());
        assert_eq!(Arc::strong_count(&listener), 1);
    }
    let inner = hold(&fixture, owned_lock(&fixture.client, owner));
    let retained = Arc::clone(&listener);
    inner.on_lost(move |_| drop(retained));
    drop(inner);
    assert_eq!(Arc::strong_count(&listener), 1);
    assert!(outer.is_held());
}

#[test]
fn upgraded_lease_can_be_reentered() {
    let fixture = Fixture::new();
    let owner = fixture.client.new_owner().expect("owner is created");
    let lock = fixture.client.rwlock("reentrant");
    for outer in [lock.read().owner(owner), lock.write().owner(owner)] {
        let outer = hold(&fixture, outer);
        fixture.runtime.run(outer.downgrade()).expect("downgraded");
        fixture.runtime.run(outer.upgrade()).expect("sole reader can upgrade");
        fixture.runtime.run(outer.upgrade()).expect("upgrade is idempotent");
        let inner = hold(&fixture, lock.write().owner(owner));
        assert_eq!(inner.fencing_token().unwrap(), outer.fencing_token().unwrap());
        fixture.runtime.run(outer.release());
        assert!(
            inner.is_held() && !can_acquire(&fixture, fixture.other.rwlock("reentrant").read())
        );
        fixture.runtime.run(inner.release());
        assert!(can_acquire(&fixture, fixture.other.rwlock("reentrant").write()));
    }
}

#[test]
fn outer_lease_can_be_released_first() {
    let fixture = Fixture::new();
    let owner = fixture.client.new_owner().expect("owner is created");
    let outer = hold(&fixture, owned_lock(&fixture.client, owner));
    let inner = hold(&fixture, owned_lock(&fixture.client, owner));
    drop(outer);
    fixture.runtime.advance(3 * TTL);
    assert!(inner.is_held());
    drop(inner);
    assert!(can_acquire(&fixture, fixture.other.lock("reentrant")));
    let next = hold(&fixture, owned_lock(&fixture.client, owner));
    assert!(next.is_held(), "a new lease is granted");
}

#[test]
fn nested_leases_are_lost_together() {
    let fixture = Fixture::new();
    let owner = fixture.client.new_owner().expect("owner is created");
    let leases = [0; 3].map(|_| hold(&fixture, owned_lock(&fixture.client, owner)));
    let losses = leases.each_ref().map(record_losses);
    fixture.runtime.run(leases[0].release());
    let options = ForceReleaseOptions::because("test");
    fixture
        .runtime
        .run(fixture.other.force_release("reentrant", &options))
        .expect("force release succeeds");
    fixture.runtime.advance(TTL / 2);
    assert_eq!(leases[0].lost_reason(), None, "it was released before the loss");
    assert!(losses[0].lock().unwrap().is_empty());
    for index in [1, 2] {
        assert_eq!(leases[index].lost_reason(), Some(LostReason::Revoked));
        assert_eq!(*losses[index].lock().unwrap(), [LostReason::Revoked]);
    }
    let next = hold(&fixture, owned_lock(&fixture.client, owner));
    assert!(
        next.fencing_token().unwrap() > leases[1].fencing_token().unwrap(),
        "a lost lease is not re-entered"
    );
}

/// Listeners may be called by whichever operation detects the loss, including an acquire by the
/// same owner.
#[test]
#[allow(clippy::disallowed_methods, reason = "a separate thread, in case it deadlocks")]
fn listener_can_reacquire_lost_lock() {
    let (done, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        let fixture = Fixture::new();
        let owner = fixture.client.new_owner().expect("owner is created");
        let lost = hold(&fixture, owned_lock(&fixture.client, owner));
        let (client, sender) = (fixture.client.clone(), done.clone());
        lost.on_lost(move |_| {
            let acquire = pin!(owned_lock(&client, owner).try_acquire());
            let polled = acquire.poll(&mut Context::from_waker(Waker::noop()));
            sender.send(format!("{polled:?}")).expect("receiver exists");
        });
        fixture.runtime.pause(TTL);
        let next = hold(&fixture, owned_lock(&fixture.client, owner));
        assert!(next.is_held() && next.fencing_token().unwrap() > lost.fencing_token().unwrap());
        done.send("reacquired".to_owned()).expect("receiver exists");
    });
    let timeout = Duration::from_secs(30);
    println!("in the listener: {}", receiver.recv_timeout(timeout).expect("no deadlock"));
    assert_eq!(receiver.recv_timeout(timeout).as_deref(), Ok("reacquired"));
}

#[test]
fn only_same_owner_and_client_can_reenter() {
    let fixture = Fixture::new();
    let owner = fixture.client.new_owner().expect("owner is created");
    let _held = hold(&fixture, owned_lock(&fixture.client, owner));
    let another = fixture.client.new_owner().expect("owner is created");
    assert!(!can_acquire(&fixture, owned_lock(&fixture.client, another)), "another owner");
    assert!(!can_acquire(&fixture, fixture.client.lock("reentrant")), "no owner");
    assert!(
        !can_acquire(&fixture, owned_lock(&fixture.other, owner)),
        "same owner id on another client"
    );
    assert!(can_acquire(&fixture, fixture.client.lock("else").owner(owner)), "another lock");
}

/// Only one acquire sends a request. The others re-enter when it is granted.
#[test]
fn concurrent_acquires_of_one_owner_share_grant() {
    let fixture = Fixture::new();
    let owner = fixture.client.new_owner().expect("owner is created");
    let holder = hold(&fixture, fixture.other.lock("reentrant"));
    let leases = Arc::<Mutex<Vec<Lease>>>::default();
    for _ in 0..5 {
        let (sink, lock) = (Arc::clone(&leases), owned_lock(&fixture.client, owner));
        fixture.runtime.env().spawn(Box::pin(async move {
            let lease = lock.acquire().await.expect("granted");
            sink.lock().unwrap().push(lease);
        }));
    }
    fixture.runtime.settle();
    assert_eq!(fixture.inspect("reentrant").waiter_count, 1);
    let tried = fixture
        .runtime
        .run(owned_lock(&fixture.client, owner).try_acquire())
        .expect("store responds");
    assert!(tried.is_err(), "try_acquire does not wait");
    let start = fixture.runtime.now();
    let error = fixture.runtime.run(owned_lock(&fixture.client, owner).wait(seconds(2)).acquire());
    assert_eq!(error.expect_err("lock is held").kind(), ErrorKind::Timeout);
    assert!(fixture.runtime.now().since(start) <= seconds(2) + millis(50));
    fixture.runtime.run(holder.release());
    fixture.runtime.settle();
    let mut leases = leases.lock().unwrap();
    assert_eq!(leases.len(), 5);
    assert!(leases.iter().all(|lease| lease.is_held()
        && lease.fencing_token().unwrap() == leases[0].fencing_token().unwrap()));
    leases.clear();
    drop(leases);
    assert!(can_acquire(&fixture, fixture.other.lock("reentrant")));
}

#[test]
fn second_acquire_takes_over_if_first_is_cancelled() {
    let fixture = Fixture::new();
    let owner = fixture.client.new_owner().expect("owner is created");
    let holder = hold(&fixture, fixture.other.lock("reentrant"));
    let mut first = Box::pin(owned_lock(&fixture.client, owner).acquire());
    let mut second = Box::pin(owned_lock(&fixture.client, owner).acquire());
    assert!(fixture.runtime.poll_once(first.as_mut()).is_pending());
    assert!(fixture.runtime.poll_once(second.as_mut()).is_pending());
    drop(first);
    fixture.runtime.run(holder.release());
    let lease = fixture.runtime.run(second).expect("granted");
    assert!(lease.is_held());
}

#[test]
fn reentered_lock_cannot_be_downgraded() {
    let fixture = Fixture::new();
    let owner = fixture.client.new_owner().expect("owner is created");
    let outer = hold(&fixture, owned_lock(&fixture.client, owner));
    let inner = hold(&fixture, owned_lock(&fixture.client, owner));
    let error = fixture.runtime.run(inner.downgrade()).expect_err("outer lease is exclusive");
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
    drop(inner);
    fixture.runtime.run(outer.downgrade()).expect("downgraded");
    let tried = fixture
        .runtime
        .run(owned_lock(&fixture.client, owner).try_acquire())
        .expect("store responds");
    assert!(tried.is_err(), "a write must not re-enter a read lease");
}
