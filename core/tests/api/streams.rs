//! Events, leader observers and service watchers as streams, in virtual time.

use std::sync::atomic::Ordering;

use futures_util::StreamExt;
use leasehold::ErrorKind;
use leasehold::observability::EventKind;

use crate::common::instrumented::instrumented_client;
use crate::common::{Fixture, seconds};

#[test]
fn event_stream_ends_with_its_client() {
    let Fixture { runtime, client, .. } = Fixture::new();
    let mut events = client.events().expect("subscribed");
    let lease = runtime.run(client.lock("x").acquire()).expect("the lock is free");
    runtime.run(lease.release());
    runtime.run(client.close(seconds(1)));
    let kinds: Vec<_> = runtime.run(events.by_ref().map(|event| event.kind).collect());
    assert_eq!(kinds, [EventKind::Acquired, EventKind::Released]);
    assert_eq!(runtime.run(events.next()), None);
}

#[test]
fn leader_stream_ends_after_a_final_error() {
    let Fixture { runtime, client, other, .. } = Fixture::simulated_redis();
    let mut leaders = other.election("x").observe();
    assert_eq!(runtime.run(leaders.next()).expect("an item").expect("store responds"), None);
    let _leadership = runtime.run(client.election("x").campaign().value("a").acquire()).unwrap();
    let leader = runtime.run(leaders.next()).expect("an item").expect("store responds");
    assert_eq!(leader.expect("a leader").value, b"a");
    runtime.run(other.close(seconds(1)));
    let rest: Vec<_> = runtime.run(leaders.map(|item| item.unwrap_err().kind()).collect());
    assert_eq!(rest, [ErrorKind::ShutDown]);
}

#[test]
fn service_stream_continues_after_an_outage() {
    let (runtime, store, client) = instrumented_client();
    let mut instances = client.service("payments").watch();
    store.unavailable.store(true, Ordering::Relaxed);
    let error = runtime.run(instances.next()).expect("an item").expect_err("the store is down");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error}");
    store.unavailable.store(false, Ordering::Relaxed);
    assert_eq!(runtime.run(instances.next()).expect("an item").expect("store responds"), []);
}

/// A request that only the consumer polled would time out while the consumer is busy.
#[test]
fn stream_that_is_not_polled_completes_its_request() {
    let Fixture { runtime, client, .. } = Fixture::simulated_redis();
    let mut instances = client.service("payments").watch();
    assert!(runtime.poll_once(std::pin::pin!(instances.next())).is_pending());
    runtime.advance(seconds(60));
    let item = runtime.poll_once(std::pin::pin!(instances.next()));
    assert!(matches!(item, std::task::Poll::Ready(Some(Ok(_)))), "{item:?}");
}

#[test]
fn recv_gets_the_item_that_the_stream_was_fetching() {
    let Fixture { runtime, client, .. } = Fixture::simulated_redis();
    let mut leaders = client.election("x").observe();
    assert!(runtime.poll_once(std::pin::pin!(leaders.next())).is_pending());
    runtime.advance(seconds(1));
    assert_eq!(runtime.run(leaders.recv()).expect("store responds"), None);
    assert!(runtime.poll_once(std::pin::pin!(leaders.next())).is_pending(), "it was repeated");
}
