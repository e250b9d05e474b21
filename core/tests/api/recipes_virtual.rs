//! Elections, latches and barriers in virtual time. These tests cover long timeouts and precise
//! interleavings that the system tests cannot.

use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::time::Duration;

use crate::common::instrumented::instrumented_client;
use crate::common::{Fixture, millis, seconds};
use leasehold::{ClientOptions, ErrorKind, LockOptions, LostReason, ReleaseStatus};

const TTL: Duration = seconds(30);

/// A member that reports a timeout must not have been counted by the others.
#[test]
fn barrier_that_fills_at_timeout_admits_all() {
    let fixture = Fixture::new();
    let [one, other] =
        [&fixture.client, &fixture.other].map(|client| client.double_barrier("step", 2));
    let mut first = Box::pin(one.enter(Some(TTL / 10)));
    assert!(fixture.runtime.poll_once(first.as_mut()).is_pending());
    fixture.runtime.pause(TTL / 10);
    let second = fixture.runtime.run(other.enter(None)).expect("barrier is full");
    let first = fixture.runtime.run(first).expect("the other member has entered");
    assert!(first.lease().is_held() && second.lease().is_held());
}

/// Calls on one latch are serialized, but a caller may stop polling its future.
#[test]
fn unpolled_count_down_does_not_block_others() {
    let fixture = Fixture::simulated_redis();
    let latch = fixture.client.count_down_latch("open", 2);
    let mut first = Box::pin(latch.count_down(1));
    assert!(fixture.runtime.poll_once(first.as_mut()).is_pending());
    assert_eq!(fixture.runtime.run(latch.count_down(1)).expect("count_down succeeds"), 0);
    assert_eq!(fixture.runtime.run(first).expect("count_down succeeds"), 1);
}

#[test]
fn dropped_resign_still_notifies_observers() {
    let fixture = Fixture::simulated_redis();
    let leadership = fixture.runtime.run(fixture.client.election("election").campaign().acquire());
    let leadership = leadership.expect("there is no leader");
    let mut observer = fixture.other.election("election").observe();
    assert!(fixture.runtime.run(observer.recv()).expect("store responds").is_some());
    let mut resign = Box::pin(leadership.resign());
    assert!(fixture.runtime.poll_once(resign.as_mut()).is_pending());
    drop(resign);
    let start = fixture.runtime.now();
    assert!(fixture.runtime.run(observer.recv()).expect("store responds").is_none());
    assert!(fixture.runtime.now().since(start) < seconds(5), "the observer was not notified");
}

#[test]
fn campaign_with_owner_is_unsupported() {
    let fixture = Fixture::new();
    let owner = fixture.client.new_owner().expect("owner is created");
    let options = LockOptions::default().owner(owner);
    let campaign = fixture.client.election("election").campaign().with_options(options);
    let error = fixture.runtime.run(campaign.acquire()).expect_err("owners are unsupported");
    assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}");
}

/// Each call waits for the previous one, and must not restart the outage timer.
#[test]
fn queued_calls_share_one_outage_timeout() {
    let (runtime, store, client) = instrumented_client();
    let latch = client.count_down_latch("open", 100);
    runtime.run(latch.count_down(1)).expect("count_down succeeds");
    store.unresponsive.store(true, Ordering::Relaxed);
    let mut calls: Vec<_> = (0..10).map(|_| Box::pin(latch.count_down(1))).collect();
    for call in &mut calls {
        assert!(runtime.poll_once(call.as_mut()).is_pending());
    }
    let start = runtime.now();
    for call in calls {
        let error = runtime.run(call).expect_err("store is unresponsive");
        assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
    }
    let elapsed = runtime.now().since(start);
    assert!(elapsed < seconds(30), "{elapsed:?}");
    store.unresponsive.store(false, Ordering::Relaxed);
    // Each failed call was applied at most once.
    assert!(runtime.run(latch.count_down(1)).expect("count_down succeeds") >= 88);
}

/// A call that starts just before earlier calls time out gets its own time to retry.
#[test]
fn recent_call_does_not_fail_with_earlier_calls() {
    let (runtime, store, client) = instrumented_client();
    let latch = client.count_down_latch("open", 3);
    runtime.run(client.ping()).expect("the store is up");
    store.unresponsive.store(true, Ordering::Relaxed);
    let mut first = Box::pin(latch.count_down(1));
    assert!(runtime.poll_once(first.as_mut()).is_pending());
    runtime.advance(seconds(14));
    let mut second = Box::pin(latch.count_down(1));
    assert!(runtime.poll_once(second.as_mut()).is_pending());
    let error = runtime.run(first).expect_err("store is unresponsive");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
    store.unresponsive.store(false, Ordering::Relaxed);
    runtime.run(second).expect("the store is back");
}

/// The failed write is retried in the background, because the other members are waiting for it.
#[test]
fn leave_during_outage_is_recorded_later() {
    let (runtime, store, client) = instrumented_client();
    let (barrier, env) = (client.double_barrier("step", 2).ttl(TTL), runtime.env());
    let both = async { tokio::join!(barrier.enter(None), barrier.enter(None)) };
    let (first, second) = runtime.run(both);
    let (first, second) = (first.expect("barrier is full"), second.expect("barrier is full"));
    let (sender, receiver) = mpsc::channel();
    env.spawn(Box::pin(async move {
        second.leave(None).await.expect("the other member has left");
        sender.send(()).expect("receiver exists");
    }));
    runtime.advance(seconds(1));
    store.unresponsive.store(true, Ordering::Relaxed);
    let error = runtime.run(first.leave(Some(millis(100)))).expect_err("store is unresponsive");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
    store.unresponsive.store(false, Ordering::Relaxed);
    runtime.advance(seconds(10));
    receiver.try_recv().expect("left before the permit expired");
}

/// The former leader cannot update its record during the outage, and `close` must not wait for
/// that.
#[test]
fn leadership_lost_in_outage_does_not_delay_close() {
    let (runtime, store, client) = instrumented_client();
    let campaign = client.election("election").campaign().ttl(seconds(1));
    let campaign = campaign.with_options(LockOptions::default().renew(false).ttl(seconds(1)));
    let leadership = runtime.run(campaign.acquire()).expect("there is no leader");
    store.unresponsive.store(true, Ordering::Relaxed);
    runtime.advance(seconds(2));
    assert!(!leadership.is_leader());
    let start = runtime.now();
    assert!(runtime.run(client.close(seconds(10))), "no release is pending");
    assert_eq!(runtime.now(), start);
}

/// Other clients must not have to wait for the ttl.
#[test]
fn close_notifies_observers_and_barrier_members() {
    let fixture = Fixture::simulated_redis();
    let leadership =
        fixture.runtime.run(fixture.client.election("election").campaign().ttl(TTL).acquire());
    let leadership = leadership.expect("there is no leader");
    let mut observer = fixture.other.election("election").observe();
    assert!(fixture.runtime.run(observer.recv()).expect("store responds").is_some());
    let [one, other] =
        [&fixture.client, &fixture.other].map(|client| client.double_barrier("step", 2));
    let both = async { tokio::join!(one.enter(None), other.enter(None)) };
    let (first, second) = fixture.runtime.run(both);
    let (first, second) = (first.expect("barrier is full"), second.expect("barrier is full"));

    let start = fixture.runtime.now();
    fixture.runtime.run(fixture.client.close(seconds(1)));
    assert_eq!(fixture.runtime.run(first.release()), ReleaseStatus::Lost(LostReason::Shutdown));
    assert!(fixture.runtime.run(observer.recv()).expect("store responds").is_none());
    fixture.runtime.run(second.leave(None)).expect("the other member has left");
    let elapsed = fixture.runtime.now().since(start);
    assert!(elapsed < seconds(3), "seen after {elapsed:?}, the ttl is {TTL:?}");
    assert_eq!(leadership.lease().lost_reason(), Some(LostReason::Shutdown));
}

/// Applications usually drop the leadership and then close the client.
#[test]
fn close_waits_for_resignation_of_dropped_leader() {
    let (runtime, store, client) = instrumented_client();
    let leadership =
        runtime.run(client.election("election").campaign().acquire()).expect("lock is free");
    let before = store.kv_writes.load(Ordering::Relaxed);
    drop(leadership);
    assert!(runtime.run(client.close(seconds(10))));
    assert_eq!(store.kv_writes.load(Ordering::Relaxed), before + 1);
}

/// Every write wakes all waiting members.
#[test]
fn each_member_writes_once_on_entering() {
    const PARTIES: u32 = 20;
    let (runtime, store, client) = instrumented_client();
    let barrier = client.double_barrier("step", PARTIES + 1);
    let mut members: Vec<_> = (0..PARTIES).map(|_| Box::pin(barrier.enter(None))).collect();
    for (index, member) in members.iter_mut().enumerate() {
        for _ in 0..10 {
            assert!(runtime.poll_once(member.as_mut()).is_pending());
            runtime.advance(millis(1));
        }
        assert_eq!(store.kv_writes.load(Ordering::Relaxed), index + 1);
    }
    runtime.advance(seconds(5));
    assert_eq!(store.kv_writes.load(Ordering::Relaxed), PARTIES as usize);
}

#[test]
fn barrier_ignores_default_lock_options() {
    let fixture = Fixture::new();
    let defaults = LockOptions::default().fair(false).max_hold(seconds(1)).renew(false);
    let client = fixture.new_client(ClientOptions::default().defaults(defaults));
    let barrier = client.double_barrier("step", 2);
    let mut first = Box::pin(barrier.enter(None));
    assert!(fixture.runtime.poll_once(first.as_mut()).is_pending());
    fixture.runtime.advance(3 * TTL);
    drop(
        fixture
            .runtime
            .run(fixture.other.double_barrier("step", 2).enter(None))
            .expect("barrier is full"),
    );
    drop(fixture.runtime.run(first).expect("barrier is full"));
}

/// The caller never had the lease, so its wait must cover the outage.
#[test]
fn campaign_and_registration_start_over_if_the_lease_lapses_before_the_first_write() {
    for is_campaign in [true, false] {
        let (runtime, _, client) = instrumented_client();
        let mut is_held = Box::pin(async {
            if is_campaign {
                return client
                    .election("a")
                    .campaign()
                    .ttl(seconds(2))
                    .await
                    .map(|won| won.is_leader());
            }
            let registration = client.service("a").register().ttl(seconds(2)).await;
            registration.map(|registration| registration.lease().is_held())
        });
        while client.stats().expect("the client is open").total.acquires == 0 {
            runtime.advance(millis(1));
            assert!(runtime.poll_once(is_held.as_mut()).is_pending());
        }
        runtime.pause(seconds(5));
        assert!(runtime.run(is_held).expect("it starts over"));
    }
}
