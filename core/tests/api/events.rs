//! The stream of a client's events, in virtual time.

use std::pin::pin;
use std::sync::atomic::Ordering;
use std::task::Poll;

use leasehold::manager::Manager;
use leasehold::observability::EventKind::{
    self, Acquired, Deadlock, ForceReleased, Lost, Released, RenewalFailed, StoreDown, StoreUp,
    TimedOut,
};
use leasehold::observability::{Event, Events};
use leasehold::{ForceReleaseOptions, LostReason, Owner, block_on};
use leasehold_testkit::VirtualRuntime;

use crate::common::instrumented::instrumented_client;
use crate::common::{Fixture, expect_granted, seconds, start_waiting};

/// Returns the events that have happened so far.
fn drain(runtime: &VirtualRuntime, events: &mut Events) -> Vec<Event> {
    runtime.settle();
    let next = || match runtime.poll_once(pin!(events.next())) {
        Poll::Ready(event) => event,
        Poll::Pending => None,
    };
    std::iter::from_fn(next).collect()
}

fn kinds(events: &[Event]) -> Vec<EventKind> {
    events.iter().map(|event| event.kind).collect()
}

#[test]
fn reports_a_lease_and_a_timeout_with_their_durations() {
    let Fixture { runtime, client, .. } = &Fixture::new();
    let mut events = client.events().unwrap();
    let lease = runtime.run(client.lock("x").acquire()).unwrap();
    assert!(runtime.run(client.lock("x").try_acquire()).unwrap().is_err());
    runtime.run(client.lock("x").wait(seconds(0)).acquire()).unwrap_err();
    runtime.run(client.lock("x").wait(seconds(3)).acquire()).unwrap_err();
    runtime.run(lease.release());
    runtime.run(lease.release());
    let token = Some(lease.fencing_token().unwrap());
    drop(lease);

    let events = drain(runtime, &mut events);
    let seen: Vec<_> = events.iter().map(|it| (it.kind, it.fencing_token, it.duration)).collect();
    let (zero, waited) = (Some(seconds(0)), Some(seconds(3)));
    assert_eq!(
        seen,
        [(Acquired, token, zero), (TimedOut, None, waited), (Released, token, waited)]
    );
    assert!(events.iter().all(|it| it.lock.as_ref().unwrap().as_str() == "x" && it.dropped == 0));
    assert!(events[1].detail.as_ref().unwrap().starts_with("timed out after 3s"));
    assert_eq!(events[2].at, runtime.timestamp().wall());
}

#[test]
fn a_release_precedes_the_next_grant_also_in_a_local_hand_off() {
    for fair in [true, false] {
        let fixture = &Fixture::new();
        let (mut events, lock) =
            (fixture.client.events().unwrap(), fixture.client.lock("x").fair(fair));
        let first = fixture.runtime.run(lock.clone().acquire()).unwrap();
        let mut waiters = [lock.clone(), lock].map(|lock| start_waiting(fixture, lock));
        drop(first);
        waiters.iter_mut().for_each(|waiter| drop(expect_granted(fixture, waiter)));
        assert_eq!(kinds(&drain(&fixture.runtime, &mut events)), [Acquired, Released].repeat(3));
        assert_eq!(fixture.client.stats().unwrap().total.wait_time.count, 2);
    }
}

#[test]
fn a_force_release_is_reported_to_both_clients() {
    for (renewed, expected) in [(true, &[Acquired, Lost][..]), (false, &[Acquired, Released, Lost])]
    {
        let Fixture { runtime, client, other } = &Fixture::new();
        let [mut holder, mut operator] = [client, other].map(|it| it.events().unwrap());
        let lease = runtime.run(client.lock("x").acquire()).unwrap();
        let options = ForceReleaseOptions::default().reason("stuck");
        runtime.run(other.force_release("x", &options)).unwrap();
        runtime.advance(seconds(if renewed { 12 } else { 0 }));
        runtime.run(lease.release());

        let events = drain(runtime, &mut holder);
        assert_eq!(kinds(&events), expected);
        assert_eq!(events.last().unwrap().lost_reason, Some(LostReason::Revoked));
        let [event] = &drain(runtime, &mut operator)[..] else { panic!("expected one event") };
        assert_eq!((event.kind, event.detail.as_deref()), (ForceReleased, Some("stuck")));
        assert_eq!(event.fencing_token, Some(lease.fencing_token().unwrap()));
        let total = client.stats().unwrap().total;
        assert_eq!((total.losses, total.held, total.hold_time.count), (1, 0, 1));
    }
}

#[test]
fn reports_the_victim_of_a_deadlock() {
    let fixture = &Fixture::new();
    let Fixture { runtime, client, other } = fixture;
    let (first, second) = (Owner::from_id(1), Owner::from_id(2));
    let _a = runtime.run(other.lock("a").owner(first).acquire()).unwrap();
    let _b = runtime.run(client.lock("b").owner(second).acquire()).unwrap();
    let _waiter = start_waiting(fixture, other.lock("b").owner(first).deadlock_priority(1));
    let mut events = client.events().unwrap();
    runtime.run(client.lock("a").owner(second).acquire()).unwrap_err();
    assert_eq!(kinds(&drain(runtime, &mut events)), [Deadlock]);
    assert_eq!(client.stats().unwrap().lock("a").unwrap().deadlocks, 1);
}

#[test]
fn renewals_report_an_outage_once() {
    for is_silent in [false, true] {
        let (runtime, store, client) = instrumented_client();
        let outage = if is_silent { &store.unresponsive } else { &store.unavailable };
        let lease = runtime.run(client.lock("x").ttl(seconds(90)).acquire()).unwrap();
        let mut events = client.events().unwrap();
        outage.store(true, Ordering::SeqCst);
        runtime.advance(seconds(70));
        outage.store(false, Ordering::SeqCst);
        runtime.advance(seconds(60));

        let mut seen = kinds(&drain(&runtime, &mut events));
        seen.dedup();
        assert_eq!(seen, [RenewalFailed, StoreDown, RenewalFailed, StoreUp]);
        assert!(lease.is_held());
        assert!(client.metrics_text().unwrap().contains("\nleasehold_outages_total 1\n"));
    }
}

#[test]
fn an_unbounded_wait_reports_an_outage() {
    let (runtime, store, client) = instrumented_client();
    runtime.run(client.ping()).unwrap();
    let mut events = client.events().unwrap();
    store.unavailable.store(true, Ordering::SeqCst);
    let mut acquire = pin!(client.lock("x").acquire());
    let mut poll = || {
        assert!(runtime.poll_once(acquire.as_mut()).is_pending());
        runtime.advance(seconds(1));
        kinds(&drain(&runtime, &mut events))
    };
    assert_eq!([poll(), poll(), poll()], [vec![], vec![StoreDown], vec![]]);
    store.unavailable.store(false, Ordering::SeqCst);
    let _lease = runtime.run(acquire).unwrap();
    assert_eq!(kinds(&drain(&runtime, &mut events)), [StoreUp, Acquired]);
}

#[test]
fn a_slow_subscriber_misses_the_oldest_events_and_counts_them() {
    let Fixture { runtime, client, .. } = &Fixture::new();
    let [mut slow, mut fast] = [0; 2].map(|_| client.events().unwrap());
    for index in 0..600 {
        drop(runtime.run(client.lock(index.to_string()).acquire()).unwrap());
        assert_eq!(kinds(&drain(runtime, &mut fast)), [Acquired, Released]);
    }
    let events = drain(runtime, &mut slow);
    assert_eq!((events.len(), events[0].dropped, events[1].dropped), (1024, 176, 0));
    assert_eq!(events[1023].lock.as_ref().unwrap().as_str(), "599");
    assert!(client.metrics_text().unwrap().contains("\nleasehold_dropped_events_total 176\n"));
}

#[test]
fn the_stream_of_a_manager_ends_after_the_losses_in_all_its_stores() {
    let config = r#"
        stores = { a.url = "memory://", b.url = "memory://", c.url = "memory://" }
        prefix = { b.store = "b", c.store = "c" }
        metrics.labels.service = "billing"
    "#;
    let manager = Manager::from_toml(config).unwrap();
    let _leases = ["b", "c"].map(|name| manager.lock(name).unwrap().acquire_blocking().unwrap());
    let text = manager.metrics_text().unwrap();
    assert!(text.contains(r#"leasehold_held_locks{group="other",service="billing"} 2"#), "{text}");
    let mut events = manager.events().unwrap();
    assert!(!block_on(manager.close(seconds(0))));
    let reasons = std::iter::from_fn(|| block_on(events.next())).map(|event| event.lost_reason);
    assert_eq!(reasons.collect::<Vec<_>>(), [Some(LostReason::Shutdown); 2]);
    assert_eq!(manager.stats().unwrap().total.losses, 2);
}
