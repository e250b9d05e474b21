//! A call that waits for a lock also waits out a store outage. In virtual time; real connections are
//! tested in `system/faults`.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use leasehold::recipes::Batcher;
use leasehold::{Client, ErrorKind, Result};
use leasehold_testkit::VirtualRuntime;

use crate::common::instrumented::{InstrumentedStore, instrumented_client};
use crate::common::{millis, seconds};

type Call = Pin<Box<dyn Future<Output = Result<()>>>>;

/// The two kinds of outage: requests fail immediately, or never complete.
const OUTAGES: [fn(&InstrumentedStore) -> &AtomicBool; 2] =
    [|store| &store.unavailable, |store| &store.unresponsive];

/// Every call that takes a wait. Each succeeds immediately on a healthy store.
fn calls(client: &Client, wait: Duration) -> Vec<(&'static str, Call)> {
    fn call<T>(future: impl Future<Output = Result<T>> + 'static) -> Call {
        Box::pin(async { future.await.map(drop) })
    }
    let (latch, barrier) =
        (client.count_down_latch("latch", 1), client.double_barrier("barrier", 1));
    let batcher = Batcher::new(client, 10, millis(1)).expect("batcher is created");
    let batched = client.lock("batched").wait(wait);
    vec![
        ("lock", call(client.lock("lock").wait(wait).acquire())),
        ("cohort", call(client.lock("cohort").fair(false).wait(wait).acquire())),
        (
            "multi",
            call(client.multi_lock(["a", "b"].map(|it| client.lock(it))).wait(wait).acquire()),
        ),
        ("batcher", call(async move { batcher.acquire(batched).await })),
        ("campaign", call(client.election("election").campaign().wait(wait).acquire())),
        ("latch", call(async move { latch.wait(Some(wait)).await })),
        ("barrier", call(async move { barrier.enter(Some(wait)).await })),
    ]
}

/// Polls `call` until it completes or `duration` has passed.
fn poll_for(runtime: &VirtualRuntime, call: &mut Call, duration: Duration) -> Poll<Result<()>> {
    let end = runtime.now() + duration;
    loop {
        let polled = runtime.poll_once(call.as_mut());
        if polled.is_ready() || runtime.now() >= end {
            return polled;
        }
        runtime.advance(millis(50));
    }
}

#[test]
fn a_wait_outlasts_an_outage() {
    for outage in OUTAGES {
        let (runtime, store, client) = instrumented_client();
        runtime.run(client.count_down_latch("latch", 1).count_down(1)).expect("the store is up");
        for (name, mut call) in calls(&client, seconds(600)) {
            outage(&store).store(true, Ordering::Relaxed);
            let during = poll_for(&runtime, &mut call, seconds(60));
            assert!(during.is_pending(), "{name}: {during:?}");
            outage(&store).store(false, Ordering::Relaxed);
            let after = poll_for(&runtime, &mut call, seconds(7));
            assert!(matches!(after, Poll::Ready(Ok(()))), "{name}: {after:?}");
        }
    }
}

#[test]
fn a_wait_that_expires_in_an_outage_reports_the_outage() {
    for outage in OUTAGES {
        let (runtime, store, client) = instrumented_client();
        runtime.run(client.ping()).expect("the store is up");
        outage(&store).store(true, Ordering::Relaxed);
        for (name, call) in calls(&client, seconds(20)) {
            let start = runtime.now();
            let error = runtime.run(call).expect_err(name);
            assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{name}: {error:?}");
            let elapsed = runtime.now().since(start);
            assert!((seconds(20)..seconds(21)).contains(&elapsed), "{name} took {elapsed:?}");
        }
    }
}

#[test]
fn a_client_that_never_reached_its_store_fails_within_seconds() {
    for outage in OUTAGES {
        for index in 0.. {
            let (runtime, store, client) = instrumented_client();
            outage(&store).store(true, Ordering::Relaxed);
            let Some((name, call)) = calls(&client, seconds(600)).into_iter().nth(index) else {
                break;
            };
            let start = runtime.now();
            let error = runtime.run(call).expect_err(name);
            assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{name}: {error:?}");
            assert!(runtime.now().since(start) < seconds(6), "{name}");
        }
    }
}

#[test]
fn a_queued_waiter_outlasts_an_outage_and_reports_one_that_does_not_end() {
    for outage in OUTAGES {
        let (runtime, store, client) = instrumented_client();
        let holder =
            runtime.run(client.lock("a").ttl(seconds(3600)).acquire()).expect("lock is free");
        let waiter = |wait| -> Call {
            let acquire = client.lock("a").wait(wait).acquire();
            Box::pin(async { acquire.await.map(drop) })
        };
        let (mut short, mut long) = (waiter(seconds(30)), waiter(seconds(600)));
        assert!(poll_for(&runtime, &mut short, seconds(1)).is_pending());
        assert!(poll_for(&runtime, &mut long, seconds(1)).is_pending());
        outage(&store).store(true, Ordering::Relaxed);
        assert_eq!(runtime.run(short).expect_err("down").kind(), ErrorKind::StoreUnavailable);
        assert!(poll_for(&runtime, &mut long, seconds(60)).is_pending());
        outage(&store).store(false, Ordering::Relaxed);
        drop(holder);
        assert!(matches!(poll_for(&runtime, &mut long, seconds(7)), Poll::Ready(Ok(()))));
    }
}

#[test]
fn a_timeout_after_an_outage_has_ended_is_a_timeout() {
    let (runtime, store, client) = instrumented_client();
    let _holder = runtime.run(client.lock("a").acquire()).expect("lock is free");
    store.unavailable.store(true, Ordering::Relaxed);
    runtime.run(client.lock("a").try_acquire()).expect_err("down");
    store.unavailable.store(false, Ordering::Relaxed);
    let error = runtime.run(client.lock("a").wait(seconds(3)).acquire()).expect_err("busy");
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error:?}");
}
