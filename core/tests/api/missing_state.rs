//! A missing record of a latch, barrier or election is never taken for a result, and the records of
//! crashed participants expire. In virtual time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold::store::{ForceReleaseOptions, KvEntry, KvStore};
use leasehold::{ErrorKind, Name};
use leasehold_testkit::VirtualRuntime;

use crate::common::counting::{Counting, counted, over};
use crate::common::seconds;

const TTL: Duration = seconds(10);

fn record(world: &VirtualRuntime, store: &Counting, name: &str) -> Option<KvEntry> {
    world.run(store.get(&Name::new(name).expect("a name"))).expect("a response")
}

/// Deletes a record, as a store does that loses its data.
fn lose(world: &VirtualRuntime, store: &Counting, name: &str) {
    let version = record(world, store, name).expect("a record").version;
    let name = Name::new(name).expect("a name");
    let deleted = world.run(store.compare_and_set(&name, version, b"", Some(Duration::ZERO)));
    assert!(deleted.expect("a response").0);
}

/// Polls `call` until it has done everything that it can without waiting.
fn start<T>(world: &VirtualRuntime, call: &mut (impl Future<Output = T> + Unpin)) {
    for _ in 0..20 {
        assert!(world.poll_once(std::pin::Pin::new(&mut *call)).is_pending());
        world.advance(Duration::from_millis(5));
    }
}

#[test]
fn a_lost_latch_does_not_open() {
    for pause in [Duration::ZERO, seconds(56), seconds(7200)] {
        for recreated in [false, true] {
            let (world, store, client) = counted();
            world.run(client.count_down_latch("ready", 5).count_down(1)).expect("counted");
            let latch = client.count_down_latch("ready", 5);
            let mut wait = Box::pin(latch.wait(Some(seconds(10_000))));
            start(&world, &mut wait);
            lose(&world, &store, "ready");
            world.pause(pause);
            if recreated {
                world.run(client.count_down_latch("ready", 5).count_down(5)).expect("a new latch");
            }
            assert_eq!(world.run(wait).expect_err("unknown").kind(), ErrorKind::StateLost);
        }
    }
}

#[test]
fn a_latch_object_notices_a_loss_between_calls() {
    let (world, store, client) = counted();
    let latch = client.count_down_latch("ready", 5);
    world.run(latch.count_down(1)).expect("counted");
    lose(&world, &store, "ready");
    assert_eq!(world.run(latch.count_down(1)).expect_err("lost").kind(), ErrorKind::StateLost);
    assert_eq!(world.run(latch.count_down(1)).expect("a new latch"), 4);
    lose(&world, &store, "ready");
    assert_eq!(world.run(latch.count()).expect_err("lost").kind(), ErrorKind::StateLost);
}

#[test]
fn a_latch_object_can_be_reused_after_the_retention() {
    let (world, _, client) = counted();
    let [first, second] =
        [(); 2].map(|()| client.count_down_latch("daily", 2).retention(seconds(60)));
    for _ in 0..2 {
        assert_eq!(world.run(first.count_down(1)).expect("counted"), 1);
        assert_eq!(world.run(second.count_down(1)).expect("counted"), 0);
        world.advance(seconds(61));
    }
}

#[test]
fn a_lost_barrier_lets_no_member_leave() {
    for recreated in [false, true] {
        let (world, store, client) = counted();
        let barrier = client.double_barrier("step", 2);
        let both = async { tokio::join!(barrier.enter(None), barrier.enter(None)) };
        let (first, second) = world.run(both);
        let (first, _still_inside) = (first.expect("full"), second.expect("full"));
        let mut leave = Box::pin(first.leave(None));
        start(&world, &mut leave);
        lose(&world, &store, "step");
        let mut newcomer = Box::pin(barrier.enter(None));
        if recreated {
            start(&world, &mut newcomer);
        }
        assert_eq!(world.run(leave).expect_err("unknown").kind(), ErrorKind::StateLost);
    }
}

#[test]
fn a_member_that_waits_to_enter_notices_a_lost_barrier() {
    let (world, store, client) = counted();
    let barrier = client.double_barrier("step", 2);
    let mut enter = Box::pin(barrier.enter(Some(seconds(60))));
    start(&world, &mut enter);
    lose(&world, &store, "step");
    assert_eq!(world.run(enter).expect_err("unknown").kind(), ErrorKind::StateLost);
}

#[test]
fn an_observer_does_not_take_a_lost_record_for_a_resignation() {
    let (world, store, client) = counted();
    let election = client.election("primary");
    let _leadership = world.run(election.campaign().ttl(TTL).value("a").acquire()).expect("free");
    let mut observer = election.observe();
    assert!(world.run(observer.next()).expect("a response").is_some());

    // The lock is still held, so the leader is known, and it restores its record.
    lose(&world, &store, "primary");
    let mut next = Box::pin(observer.next());
    start(&world, &mut next);
    world.advance(TTL);
    start(&world, &mut next);
    assert_eq!(world.run(election.leader()).expect("a response").expect("restored").value, b"a");

    lose(&world, &store, "primary");
    world
        .run(client.force_release("primary", &ForceReleaseOptions::because("data loss")))
        .expect("a response");
    assert_eq!(world.run(next).expect_err("unknown").kind(), ErrorKind::StateLost);
    assert_eq!(world.run(observer.next()).expect("it continues"), None);
}

#[test]
fn records_last_as_long_as_a_participant_and_then_expire() {
    let (world, shared) = (VirtualRuntime::new(0), Arc::default());
    let [store, admin] = [(); 2].map(|()| Arc::new(Counting::with(&world, &shared)));
    let client = over(&world, &store);
    let _leader = world.run(client.election("led").campaign().ttl(TTL).acquire()).expect("free");
    let _member = world.run(client.double_barrier("step", 1).ttl(TTL).enter(None)).expect("alone");
    let exist = || ["led", "step"].map(|name| record(&world, &admin, name).is_some());
    for _ in 0..60 {
        world.advance(TTL);
        assert_eq!(exist(), [true; 2]);
    }
    // To the store, a participant that is never heard from again has crashed.
    store.silent.store(true, Ordering::Relaxed);
    world.advance(3 * TTL + seconds(61));
    assert_eq!(exist(), [false; 2]);
}
