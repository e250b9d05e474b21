//! A missing record of a latch, barrier or election is never taken for a result, and the records of
//! crashed participants expire. In virtual time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold::raw::{KvEntry, KvStore};
use leasehold::{ErrorKind, ForceReleaseOptions, Name};
use leasehold_testkit::VirtualRuntime;

use crate::common::instrumented::{InstrumentedStore, client_for, instrumented_client};
use crate::common::seconds;

const TTL: Duration = seconds(10);

fn record(runtime: &VirtualRuntime, store: &InstrumentedStore, name: &str) -> Option<KvEntry> {
    runtime.run(store.get(&Name::new(name).expect("valid name"))).expect("store responds")
}

/// Deletes a record, as a store does that loses its data.
fn lose(runtime: &VirtualRuntime, store: &InstrumentedStore, name: &str) {
    let version = record(runtime, store, name).expect("record exists").version;
    let name = Name::new(name).expect("valid name");
    let deleted = runtime.run(store.compare_and_set(&name, version, b"", Some(Duration::ZERO)));
    assert!(deleted.expect("store responds").0);
}

/// Polls `call` until it has done everything that it can without waiting.
fn start<T>(runtime: &VirtualRuntime, call: &mut (impl Future<Output = T> + Unpin)) {
    for _ in 0..20 {
        assert!(runtime.poll_once(std::pin::Pin::new(&mut *call)).is_pending());
        runtime.advance(Duration::from_millis(5));
    }
}

#[test]
fn a_lost_latch_does_not_open() {
    for pause in [Duration::ZERO, seconds(56), seconds(7200)] {
        for recreated in [false, true] {
            let (runtime, store, client) = instrumented_client();
            runtime
                .run(client.count_down_latch("ready", 5).count_down(1))
                .expect("count_down succeeds");
            let latch = client.count_down_latch("ready", 5);
            let mut wait = Box::pin(latch.wait(Some(seconds(10_000))));
            start(&runtime, &mut wait);
            lose(&runtime, &store, "ready");
            runtime.pause(pause);
            if recreated {
                runtime
                    .run(client.count_down_latch("ready", 5).count_down(5))
                    .expect("a new latch");
            }
            assert_eq!(runtime.run(wait).expect_err("state is lost").kind(), ErrorKind::StateLost);
        }
    }
}

#[test]
fn a_latch_object_notices_a_loss_between_calls() {
    let (runtime, store, client) = instrumented_client();
    let latch = client.count_down_latch("ready", 5);
    runtime.run(latch.count_down(1)).expect("count_down succeeds");
    lose(&runtime, &store, "ready");
    assert_eq!(runtime.run(latch.count_down(1)).expect_err("lost").kind(), ErrorKind::StateLost);
    assert_eq!(runtime.run(latch.count_down(1)).expect("a new latch"), 4);
    lose(&runtime, &store, "ready");
    assert_eq!(runtime.run(latch.count()).expect_err("lost").kind(), ErrorKind::StateLost);
}

#[test]
fn a_latch_object_can_be_reused_after_the_retention() {
    let (runtime, _, client) = instrumented_client();
    let [first, second] =
        [(); 2].map(|()| client.count_down_latch("daily", 2).retention(seconds(60)));
    for _ in 0..2 {
        assert_eq!(runtime.run(first.count_down(1)).expect("count_down succeeds"), 1);
        assert_eq!(runtime.run(second.count_down(1)).expect("count_down succeeds"), 0);
        runtime.advance(seconds(61));
    }
}

#[test]
fn a_lost_barrier_lets_no_member_leave() {
    for recreated in [false, true] {
        let (runtime, store, client) = instrumented_client();
        let barrier = client.double_barrier("step", 2);
        let both = async { tokio::join!(barrier.enter(None), barrier.enter(None)) };
        let (first, second) = runtime.run(both);
        let (first, _still_inside) =
            (first.expect("barrier is full"), second.expect("barrier is full"));
        let mut leave = Box::pin(first.leave(None));
        start(&runtime, &mut leave);
        lose(&runtime, &store, "step");
        let mut newcomer = Box::pin(barrier.enter(None));
        if recreated {
            start(&runtime, &mut newcomer);
        }
        assert_eq!(runtime.run(leave).expect_err("state is lost").kind(), ErrorKind::StateLost);
    }
}

#[test]
fn a_member_that_waits_to_enter_notices_a_lost_barrier() {
    let (runtime, store, client) = instrumented_client();
    let barrier = client.double_barrier("step", 2);
    let mut enter = Box::pin(barrier.enter(Some(seconds(60))));
    start(&runtime, &mut enter);
    lose(&runtime, &store, "step");
    assert_eq!(runtime.run(enter).expect_err("state is lost").kind(), ErrorKind::StateLost);
}

#[test]
fn an_observer_does_not_take_a_lost_record_for_a_resignation() {
    let (runtime, store, client) = instrumented_client();
    let election = client.election("primary");
    let _leadership =
        runtime.run(election.campaign().ttl(TTL).value("a").acquire()).expect("lock is free");
    let mut observer = election.observe();
    assert!(runtime.run(observer.recv()).expect("store responds").is_some());

    // The lock is still held, so the leader is known, and it restores its record.
    lose(&runtime, &store, "primary");
    let mut next = Box::pin(observer.recv());
    start(&runtime, &mut next);
    runtime.advance(TTL);
    start(&runtime, &mut next);
    assert_eq!(
        runtime.run(election.leader()).expect("store responds").expect("restored").value,
        b"a"
    );

    lose(&runtime, &store, "primary");
    runtime
        .run(client.force_release("primary", &ForceReleaseOptions::because("data loss")))
        .expect("store responds");
    assert_eq!(runtime.run(next).expect_err("state is lost").kind(), ErrorKind::StateLost);
    assert_eq!(runtime.run(observer.recv()).expect("it continues"), None);
}

#[test]
fn records_last_as_long_as_a_participant_and_then_expire() {
    let (runtime, shared) = (VirtualRuntime::new(0), Arc::default());
    let [store, admin] =
        [(); 2].map(|()| Arc::new(InstrumentedStore::with_shared(&runtime, &shared)));
    let client = client_for(&runtime, &store);
    let _leader = runtime
        .run(client.election("election").campaign().ttl(TTL).acquire())
        .expect("lock is free");
    let _member = runtime
        .run(client.double_barrier("step", 1).ttl(TTL).enter(None))
        .expect("barrier is full");
    let exist = || ["election", "step"].map(|name| record(&runtime, &admin, name).is_some());
    for _ in 0..60 {
        runtime.advance(TTL);
        assert_eq!(exist(), [true; 2]);
    }
    // The store cannot distinguish an unreachable participant from a crashed one.
    store.unresponsive.store(true, Ordering::Relaxed);
    runtime.advance(3 * TTL + seconds(61));
    assert_eq!(exist(), [false; 2]);
}
