//! Elections, latches and barriers as the parties/ test, but in virtual time: what takes seconds there, and
//! moments that can't be met by chance.

use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::time::Duration;

use crate::common::counting::counted;
use crate::common::{Stage, millis, seconds};
use leasehold::{ClientOptions, ErrorKind, LockOptions, LostReason, ReleaseStatus};

const TTL: Duration = seconds(30);

/// Whoever is told that the others did not come must not have let them in.
#[test]
fn a_barrier_that_fills_at_the_last_moment_is_full_for_all() {
    let stage = Stage::new();
    let [one, other] = [&stage.client, &stage.other].map(|client| client.double_barrier("step", 2));
    let mut first = Box::pin(one.enter(Some(TTL / 10)));
    assert!(stage.world.poll_once(first.as_mut()).is_pending());
    stage.world.pause(TTL / 10);
    let second = stage.world.run(other.enter(None)).expect("both are there");
    let first = stage.world.run(first).expect("the other is inside");
    assert!(first.lease().is_held() && second.lease().is_held());
}

/// Calls go one after the other, and a future may be there and not be polled.
#[test]
fn a_count_that_nobody_looks_at_keeps_no_other_from_counting() {
    let stage = Stage::far();
    let latch = stage.client.count_down_latch("open", 2);
    let mut first = Box::pin(latch.count_down(1));
    assert!(stage.world.poll_once(first.as_mut()).is_pending());
    assert_eq!(stage.world.run(latch.count_down(1)).expect("counted"), 0);
    assert_eq!(stage.world.run(first).expect("counted"), 1);
}

/// To wait for it is not what ends the lead.
#[test]
fn a_resignation_that_nobody_awaits_is_told() {
    let stage = Stage::far();
    let leadership = stage.world.run(stage.client.election("led").campaign().acquire());
    let leadership = leadership.expect("nobody leads");
    let mut observer = stage.other.election("led").observe();
    assert!(stage.world.run(observer.next()).expect("an answer").is_some());
    let mut resign = Box::pin(leadership.resign());
    assert!(stage.world.poll_once(resign.as_mut()).is_pending());
    drop(resign);
    let begun = stage.world.now();
    assert!(stage.world.run(observer.next()).expect("an answer").is_none());
    assert!(stage.world.now().since(begun) < seconds(5), "it was not told");
}

#[test]
fn an_owner_leads_once() {
    let stage = Stage::new();
    let owner = Some(stage.client.new_owner().expect("an owner"));
    let options = LockOptions { owner, ..LockOptions::default() };
    let campaign = stage.client.election("led").campaign().options(options);
    let refused = stage.world.run(campaign.acquire()).expect_err("it has no owners");
    assert_eq!(refused.kind(), ErrorKind::Unsupported, "{refused}");
}

/// Each call waits for the one before: it must not begin to count the silence anew.
#[test]
fn calls_in_a_row_fail_together() {
    let (world, store, client) = counted();
    let latch = client.count_down_latch("open", 100);
    world.run(latch.count_down(1)).expect("counted");
    store.silent.store(true, Ordering::Relaxed);
    let mut calls: Vec<_> = (0..10).map(|_| Box::pin(latch.count_down(1))).collect();
    for call in &mut calls {
        assert!(world.poll_once(call.as_mut()).is_pending());
    }
    let begun = world.now();
    for call in calls {
        let error = world.run(call).expect_err("silent");
        assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
    }
    let took = world.now().since(begun);
    assert!(took < seconds(30), "{took:?}");
    store.silent.store(false, Ordering::Relaxed);
    // Those may have counted or not: each at most once.
    assert!(world.run(latch.count_down(1)).expect("counted") >= 88);
}

/// One that began just before the others gave up has not tried for long.
#[test]
fn a_call_that_came_late_does_not_fail_with_the_others() {
    let (world, store, client) = counted();
    let latch = client.count_down_latch("open", 3);
    world.run(client.ping()).expect("the store is up");
    store.silent.store(true, Ordering::Relaxed);
    let mut first = Box::pin(latch.count_down(1));
    assert!(world.poll_once(first.as_mut()).is_pending());
    world.advance(seconds(14));
    let mut second = Box::pin(latch.count_down(1));
    assert!(world.poll_once(second.as_mut()).is_pending());
    let error = world.run(first).expect_err("silent");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
    store.silent.store(false, Ordering::Relaxed);
    world.run(second).expect("the store is back");
}

/// What could not be said in time is said later: the others wait for nothing else.
#[test]
fn who_leaves_while_the_store_is_silent_is_seen_to_go() {
    let (world, store, client) = counted();
    let (barrier, sys) = (client.double_barrier("step", 2).ttl(TTL), world.env());
    let both = async { tokio::join!(barrier.enter(None), barrier.enter(None)) };
    let (first, second) = world.run(both);
    let (first, second) = (first.expect("both came"), second.expect("both came"));
    let (told, hears) = mpsc::channel();
    sys.spawn(Box::pin(async move {
        second.leave(None).await.expect("the other is gone");
        told.send(()).expect("it is heard");
    }));
    world.advance(seconds(1));
    store.silent.store(true, Ordering::Relaxed);
    let error = world.run(first.leave(Some(millis(100)))).expect_err("silent");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
    store.silent.store(false, Ordering::Relaxed);
    world.advance(seconds(10));
    hears.try_recv().expect("before the end of the permit");
}

/// Who lost the lead to a store that is gone can't say so there, and the end must not wait for it.
#[test]
fn a_lead_that_was_lost_to_a_dead_store_delays_no_end() {
    let (world, store, client) = counted();
    let campaign = client.election("led").campaign().ttl(seconds(1));
    let campaign =
        campaign.options(LockOptions { renew: false, ttl: seconds(1), ..LockOptions::default() });
    let leadership = world.run(campaign.acquire()).expect("nobody leads");
    store.silent.store(true, Ordering::Relaxed);
    world.advance(seconds(2));
    assert!(!leadership.is_leader());
    let begun = world.now();
    assert!(world.run(client.close(seconds(10))), "nothing is left to be given back");
    assert_eq!(world.now(), begun);
}

/// The end of a client, or of its process, gives its locks back at once: that must be seen at once, too.
#[test]
fn who_is_shut_down_is_seen_to_go() {
    let stage = Stage::far();
    let leadership = stage.world.run(stage.client.election("led").campaign().ttl(TTL).acquire());
    let leadership = leadership.expect("nobody leads");
    let mut observer = stage.other.election("led").observe();
    assert!(stage.world.run(observer.next()).expect("an answer").is_some());
    let [one, other] = [&stage.client, &stage.other].map(|client| client.double_barrier("step", 2));
    let both = async { tokio::join!(one.enter(None), other.enter(None)) };
    let (first, second) = stage.world.run(both);
    let (first, second) = (first.expect("both came"), second.expect("both came"));

    let begun = stage.world.now();
    assert!(stage.world.run(stage.client.close(seconds(10))), "all was given back");
    assert!(stage.world.run(observer.next()).expect("an answer").is_none());
    stage.world.run(second.leave(None)).expect("the other is gone");
    let took = stage.world.now().since(begun);
    assert!(took < seconds(2), "seen after {took:?}, the ttl is {TTL:?}");
    assert_eq!(leadership.lease().lost_reason(), Some(LostReason::Shutdown));
    assert_eq!(stage.world.run(first.release()), ReleaseStatus::Lost(LostReason::Shutdown));
}

/// To drop it and then end the client is the usual end of a program.
#[test]
fn the_end_waits_until_a_dropped_leader_has_said_so() {
    let (world, store, client) = counted();
    let leadership = world.run(client.election("led").campaign().acquire()).expect("free");
    let before = store.written.load(Ordering::Relaxed);
    drop(leadership);
    assert!(world.run(client.close(seconds(10))));
    assert_eq!(store.written.load(Ordering::Relaxed), before + 1);
}

/// Each write wakes all who gather.
#[test]
fn each_member_writes_once_when_it_comes() {
    const PARTIES: u32 = 20;
    let (world, store, client) = counted();
    let barrier = client.double_barrier("step", PARTIES + 1);
    let mut members: Vec<_> = (0..PARTIES).map(|_| Box::pin(barrier.enter(None))).collect();
    for (come, member) in members.iter_mut().enumerate() {
        for _ in 0..10 {
            assert!(world.poll_once(member.as_mut()).is_pending());
            world.advance(millis(1));
        }
        assert_eq!(store.written.load(Ordering::Relaxed), come + 1);
    }
    world.advance(seconds(5));
    assert_eq!(store.written.load(Ordering::Relaxed), PARTIES as usize);
}

/// What a client's locks are to be like says nothing of its barriers.
#[test]
fn a_barrier_heeds_no_default_that_is_for_locks() {
    let stage = Stage::new();
    let defaults = LockOptions {
        fair: false,
        max_hold: Some(seconds(1)),
        renew: false,
        ..LockOptions::default()
    };
    let client = stage.with(ClientOptions { defaults, ..ClientOptions::default() });
    let barrier = client.double_barrier("step", 2);
    let mut first = Box::pin(barrier.enter(None));
    assert!(stage.world.poll_once(first.as_mut()).is_pending());
    stage.world.advance(3 * TTL);
    drop(
        stage.world.run(stage.other.double_barrier("step", 2).enter(None)).expect("both are there"),
    );
    drop(stage.world.run(first).expect("both are there"));
}
