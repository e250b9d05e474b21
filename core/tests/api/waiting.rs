//! How long is waited, and for what, in virtual time.

use std::future::Future;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Barrier};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use crate::common::counting::{Counting, counted, over};
use crate::common::{Stage, millis, seconds};
use leasehold::Runtime;
use leasehold::options::HEARTBEAT_INTERVAL;
use leasehold::store::queue::QueueBackend;

use leasehold::store::memory::{MemoryStore, Shared};
use leasehold::sys::BootClock;
use leasehold::{Client, ClientOptions, ErrorKind, LockOptions, LostReason, WaitTimeout, block_on};
use leasehold_testkit::VirtualRuntime;

#[test]
fn a_wait_ends_when_it_was_said_to() {
    let stage = Stage::new();
    let _held = stage.world.run(stage.other.lock("wait").acquire()).expect("free");
    for wait in [millis(1), millis(250), millis(999), seconds(1), seconds(77)] {
        let start = stage.world.now();
        let lock = stage.client.lock("wait").wait(wait);
        let error = stage.world.run(lock.acquire()).expect_err("held");
        assert_eq!(error.kind(), ErrorKind::Timeout, "{error:?}");
        assert!(error.message().contains("\"wait\""), "{error} should name the lock");
        let took = stage.world.now().since(start);
        assert!(took >= wait && took <= wait + millis(50), "{took:?}, not {wait:?}");
        assert_eq!(stage.view("wait").waiter_count, 0, "its place is given up");
    }
}

#[test]
fn a_try_takes_what_is_free_and_nothing_else() {
    let stage = Stage::new();
    let lease = stage.world.run(stage.client.lock("try").try_acquire()).expect("an answer");
    let lease = lease.expect("free");
    let start = stage.world.now();
    assert!(stage.world.run(stage.other.lock("try").try_acquire()).expect("an answer").is_none());
    assert_eq!(stage.world.now(), start, "at once");
    assert_eq!(stage.view("try").waiter_count, 0);
    drop(lease);
    stage.world.settle();
    let again = stage.world.run(stage.other.lock("try").try_acquire()).expect("an answer");
    assert!(again.is_some());
}

#[test]
fn no_patience_takes_no_place() {
    let stage = Stage::new();
    let _held = stage.world.run(stage.other.lock("none").acquire()).expect("free");
    let none = LockOptions { wait: WaitTimeout::NoWait, ..LockOptions::default() };
    let zero = LockOptions { wait: WaitTimeout::After(Duration::ZERO), ..LockOptions::default() };
    for options in [none, zero] {
        let start = stage.world.now();
        let lock = stage.client.lock("none").options(options);
        let error = stage.world.run(lock.acquire()).expect_err("held");
        assert_eq!(error.kind(), ErrorKind::Timeout, "{error:?}");
        assert_eq!((stage.world.now(), stage.view("none").waiter_count), (start, 0));
    }
    let error = stage.world.run(stage.client.lock("none").wait(Duration::ZERO).acquire());
    assert_eq!(error.expect_err("held").kind(), ErrorKind::Timeout);
}

/// Hazard 41. To the moment here; with real connections that are cut in core/tests/system/faults/pushes.rs.
#[test]
fn a_push_that_is_lost_costs_a_heartbeat_at_most() {
    let (world, shared) = (VirtualRuntime::new(0), Arc::default());
    let [speaks, mute] = [(); 2].map(|()| Arc::new(Counting::with(&world, &shared)));
    mute.mute.store(true, Ordering::Relaxed);
    let [holder, waiter] = [speaks, mute].map(|store| over(&world, &store));
    let names: Vec<String> = (0..50).map(|number| format!("push-{number}")).collect();
    for round in 0..20 {
        let held: Vec<_> = names
            .iter()
            .map(|name| world.run(holder.lock(name).acquire()).expect("free"))
            .collect();
        let waiting: Vec<_> = names
            .iter()
            .map(|name| {
                let mut one = Box::pin(waiter.lock(name).acquire());
                assert!(world.poll_once(one.as_mut()).is_pending());
                one
            })
            .collect();
        // The releases fall anywhere between two heartbeats.
        world.advance(millis(round * 50));
        for lease in held {
            world.run(lease.release());
        }
        let released = world.now();
        for one in waiting {
            let lease = world.run(one).expect("granted");
            let took = world.now().since(released);
            assert!(took > Duration::ZERO && took <= HEARTBEAT_INTERVAL + millis(50), "{took:?}");
            world.run(lease.release());
        }
    }
}

#[test]
fn patience_without_end_waits_for_hours() {
    let stage = Stage::new();
    let held = stage.world.run(stage.other.lock("ever").acquire()).expect("free");
    let mut waiting = Box::pin(stage.client.lock("ever").acquire());
    assert!(stage.world.poll_once(waiting.as_mut()).is_pending());
    stage.world.advance(seconds(5 * 3600));
    assert!(stage.world.poll_once(waiting.as_mut()).is_pending());
    assert_eq!(stage.view("ever").waiter_count, 1, "its heartbeats kept its place");
    drop(held);
    let start = stage.world.now();
    let lease = stage.world.run(waiting).expect("handed over");
    assert_eq!(stage.world.now(), start, "without waiting for a heartbeat");
    stage.world.advance(seconds(60));
    assert!(lease.is_held(), "the claim was confirmed and is renewed");
}

#[test]
fn waiters_of_two_clients_are_served_in_order() {
    let stage = Stage::new();
    let mut held = stage.world.run(stage.other.lock("order").acquire()).expect("free");
    let mut waiting = Vec::new();
    for index in 0..20 {
        let client = if index % 2 == 0 { &stage.client } else { &stage.other };
        let mut one = Box::pin(client.lock("order").acquire());
        assert!(stage.world.poll_once(one.as_mut()).is_pending());
        waiting.push(one);
    }
    for one in waiting {
        let fence = held.fencing_token();
        drop(held);
        held = stage.world.run(one).expect("its turn");
        assert!(held.fencing_token() > fence);
    }
}

#[test]
fn a_wait_outlives_the_holders_crash() {
    let stage = Stage::new();
    let ttl = seconds(10);
    let held = stage.world.run(stage.other.lock("crash").ttl(ttl).auto_renew(false).acquire());
    std::mem::forget(held.expect("free"));
    let stored = stage.holder("crash").expect("held").store_ttl;
    let start = stage.world.now();
    drop(stage.world.run(stage.client.lock("crash").acquire()).expect("after the expiry"));
    let took = stage.world.now().since(start);
    assert!(took >= stored && took <= stored + millis(50), "{took:?} for {stored:?}");
}

#[test]
fn a_fixed_term_that_was_waited_for_has_its_whole_length() {
    let stage = Stage::new();
    let held = stage.world.run(stage.other.lock("term").acquire()).expect("free");
    let lock = stage.client.lock("term").ttl(seconds(30)).auto_renew(false);
    let mut waiting = Box::pin(lock.acquire());
    assert!(stage.world.poll_once(waiting.as_mut()).is_pending());
    drop(held);
    let lease = stage.world.run(waiting).expect("handed over");
    assert!(lease.remaining() > seconds(29), "not the claim's {:?}", lease.remaining());
    stage.world.advance(seconds(29));
    assert!(lease.is_held());
}

/// What is left of it then is less than the time until a lease is renewed for the first time.
#[test]
fn a_grant_that_comes_late_is_renewed_in_time() {
    let (world, store, client) = counted();
    *store.late.lock().expect("never poisoned") = millis(4500);
    let lease = world.run(client.lock("late").ttl(seconds(6)).acquire()).expect("free");
    assert!(lease.remaining() < seconds(2));
    world.advance(seconds(20));
    assert!(lease.is_held(), "{:?}", lease.lost_reason());
}

/// The store made it an hour, and said so after the lease's end: nobody is left who would give it back.
#[test]
fn a_lease_that_was_extended_too_late_is_given_back() {
    let (world, store, client) = counted();
    let lock = || client.lock("long").ttl(seconds(10)).auto_renew(false);
    let lease = world.run(lock().acquire()).expect("free");
    world.advance(seconds(9));
    *store.late.lock().expect("never poisoned") = seconds(2);
    world.run(lease.extend(seconds(3600))).expect_err("the answer came too late");
    world.advance(seconds(5));
    assert_eq!(lease.lost_reason(), Some(LostReason::Expired));
    let next = world.run(lock().try_acquire()).expect("an answer");
    assert!(next.is_some(), "held for nobody");
}

/// Its holder has the grace to hear of the end.
#[test]
fn a_lease_that_was_extended_in_time_ends_as_any_other() {
    let (world, _store, client) = counted();
    let lock = || client.lock("long").ttl(seconds(10)).auto_renew(false);
    let lease = world.run(lock().acquire()).expect("free");
    world.run(lease.extend(seconds(60))).expect("an answer");
    world.advance(seconds(60));
    assert_eq!(lease.lost_reason(), Some(LostReason::Expired));
    assert!(world.run(lock().try_acquire()).expect("an answer").is_none(), "given back early");
}

/// The machine slept for an hour, and the connection did not outlive that: no hour of silence.
#[test]
fn a_wait_outlives_a_suspended_machine() {
    let world = VirtualRuntime::new(0);
    let store = Arc::new(Counting::new(&world));
    let runtime = Some(Arc::new(Runtime::new(world.env())));
    let options = ClientOptions { runtime, ..ClientOptions::default() };
    let client = Client::from_queue_backend(Arc::clone(&store) as Arc<dyn QueueBackend>, options)
        .expect("a client");
    let held = world.run(client.lock("slept").ttl(seconds(7200)).acquire()).expect("free");
    let mut waiting = Box::pin(client.lock("slept").acquire());
    assert!(world.poll_once(waiting.as_mut()).is_pending());
    world.advance(seconds(5));
    store.away.store(true, Ordering::Relaxed);
    // Long enough for an ask that fails.
    world.advance(seconds(2));
    world.pause(seconds(3600));
    world.advance(seconds(2));
    store.away.store(false, Ordering::Relaxed);
    assert!(world.poll_once(waiting.as_mut()).is_pending());
    drop(held);
    assert!(world.run(waiting).expect("it waits on").is_held());
}

/// Each may have made what the store tells of a grant, and one of the two is gone.
#[test]
#[allow(clippy::disallowed_methods, reason = "real threads")]
fn a_client_that_two_threads_use_first_hears_of_its_grants() {
    for _ in 0..300 {
        let store = MemoryStore::new(Arc::new(Shared::default()), Arc::new(BootClock));
        let client = Client::from_queue_backend(Arc::new(store), ClientOptions::default())
            .expect("a client");
        let first = Barrier::new(2);
        std::thread::scope(|scope| {
            let come = || {
                first.wait();
                drop(client.lock("hot").wait(seconds(20)).acquire_blocking().expect("granted"));
            };
            scope.spawn(come);
            scope.spawn(come);
        });
        let hand_off = || {
            let held = client.lock("hot").acquire_blocking().expect("free");
            let mut next = Box::pin(client.lock("hot").acquire());
            assert!(next.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            let begun = Instant::now();
            drop(held);
            drop(block_on(next).expect("granted"));
            begun.elapsed()
        };
        // Without a push the grant is found at the next heartbeat, each time. A busy machine is
        // slow only now and then.
        assert!((0..3).any(|_| hand_off() < HEARTBEAT_INTERVAL / 2), "it was told by no push");
    }
}

/// The process slept through its claim: the grant in its hands is another's by now.
#[test]
fn a_claim_that_was_slept_through_is_waited_for_again() {
    let stage = Stage::new();
    let held = stage.world.run(stage.other.lock("slept").acquire()).expect("free");
    let mut waiting = Box::pin(stage.client.lock("slept").acquire());
    assert!(stage.world.poll_once(waiting.as_mut()).is_pending());
    let mut second = Box::pin(stage.other.lock("slept").acquire());
    assert!(stage.world.poll_once(second.as_mut()).is_pending());
    drop(held);
    stage.world.settle();
    stage.world.pause(seconds(2));
    let next = stage.world.run(second).expect("the claim was over");
    assert!(stage.world.poll_once(waiting.as_mut()).is_pending(), "two holders");
    assert!(next.is_held());
    let fence = next.fencing_token();
    drop(next);
    let lease = stage.world.run(waiting).expect("its second turn");
    assert!(lease.fencing_token() > fence);
}

#[test]
fn a_full_queue_is_said_so() {
    let stage = Stage::new();
    let _held = stage.world.run(stage.other.lock("full").acquire()).expect("free");
    let options = LockOptions { max_queue: 1, ..LockOptions::default() };
    let mut first = Box::pin(stage.client.lock("full").options(options.clone()).acquire());
    assert!(stage.world.poll_once(first.as_mut()).is_pending());
    let second = stage.client.lock("full").options(options).acquire();
    let error = stage.world.run(second).expect_err("one waits already");
    assert_eq!(error.kind(), ErrorKind::QueueFull, "{error:?}");
    assert_eq!(stage.view("full").waiter_count, 1);
}

#[test]
fn the_larger_priority_is_served_first() {
    let stage = Stage::new();
    let held = stage.world.run(stage.other.lock("rank").acquire()).expect("free");
    let ranked = |priority| LockOptions { priority, ..LockOptions::default() };
    let mut low = Box::pin(stage.client.lock("rank").options(ranked(-1)).acquire());
    let mut high = Box::pin(stage.client.lock("rank").options(ranked(1)).acquire());
    assert!(stage.world.poll_once(low.as_mut()).is_pending());
    assert!(stage.world.poll_once(high.as_mut()).is_pending());
    drop(held);
    let lease = stage.world.run(high).expect("first");
    assert!(stage.world.poll_once(low.as_mut()).is_pending());
    drop(lease);
    drop(stage.world.run(low).expect("second"));
}

/// Hazard 6: the wall clock may step; neither a lease nor a wait is counted on it.
#[test]
fn a_stepping_wall_clock_changes_no_lease_and_no_wait() {
    let stage = Stage::new();
    let held = stage.world.run(stage.other.lock("step").acquire()).expect("free");
    let start = stage.world.now();
    let mut waiting = Box::pin(stage.client.lock("step").wait(seconds(20)).acquire());
    assert!(stage.world.poll_once(waiting.as_mut()).is_pending());
    for step in [3600, -7200, 86_400, -200_000] {
        stage.world.step_wall(step);
        stage.world.advance(seconds(4));
        assert!(held.is_held());
        assert!(stage.world.poll_once(waiting.as_mut()).is_pending());
    }
    stage.world.run(waiting).expect_err("held");
    let took = stage.world.now().since(start);
    assert!(took >= seconds(20) && took <= seconds(20) + millis(50), "{took:?}");
}

/// A hand-off lasts for its claim of 1.5 s until it is confirmed, and the first request may go into a connection
/// that is dead.
#[test]
fn a_hand_off_outlives_a_renewal_that_is_not_answered() {
    let (world, store, client) = counted();
    let holder = world.run(client.lock("handed").acquire()).expect("free");
    let mut waits = Box::pin(client.lock("handed").acquire());
    assert!(world.poll_once(waits.as_mut()).is_pending(), "it is held");
    world.run(holder.release());
    let lease = world.run(waits).expect("handed over");
    assert!(lease.remaining() < seconds(2), "not confirmed yet");
    *store.late.lock().expect("never poisoned") = seconds(3600);
    world.advance(seconds(20));
    assert!(lease.is_held(), "{:?}", lease.lost_reason());
}

/// Leases that run out leave nothing behind, though nobody asks for their names again.
#[test]
fn names_that_ran_out_are_forgotten() {
    let world = VirtualRuntime::new(0);
    let store = Arc::new(MemoryStore::new(Arc::default(), world.env().clock()));
    let runtime = Some(Arc::new(Runtime::new(world.env())));
    let options = ClientOptions { runtime, ..ClientOptions::default() };
    let client = Client::from_queue_backend(Arc::clone(&store) as _, options).expect("a client");
    for job in 0..1000 {
        let lock = client.lock(format!("job-{job}")).ttl(seconds(1)).auto_renew(false);
        let lease = world.run(lock.acquire()).expect("free");
        world.advance(seconds(2));
        assert!(!lease.is_held());
    }
    let (kept, _, tombs) = store.record_counts();
    assert!(kept < 150 && tombs < 150, "{kept} names and {tombs} tombstones are kept");
}
