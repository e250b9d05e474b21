//! A store rejects each feature that its capabilities lack, and does not emulate it.

use std::fmt::Debug;

use leasehold::raw::BatchMode;
use leasehold::{ErrorKind, LockMode, Result};
use leasehold_testkit::cases;
use leasehold_testkit::suite::Need;

use crate::common::seconds;
use crate::fixture::Fixture;

pub(crate) const CASES: &[crate::Case] = cases![
    with Fixture::run;
    []: optional_interfaces_match_the_capabilities;
    [Lacks(&Shared)]: read_lock_is_rejected;
    [Lacks(&Permits)]: semaphore_is_rejected;
    [Lacks(&Resize)]: resize_is_rejected;
    [Lacks(&Upgrade), Shared]: upgrade_is_rejected;
    [Lacks(&Priorities)]: priority_is_rejected;
    [Lacks(&Transfer)]: ticket_and_min_hold_are_rejected;
    [Lacks(&TtlIncrease)]: longer_extension_is_rejected;
    [Lacks(&AtomicBatch)]: atomic_batch_is_rejected;
    [Lacks(&Tokens)]: fencing_token_is_rejected;
    [Lacks(&ClockTokens)]: local_hand_off_is_rejected;
    [Lacks(&Kv)]: recipes_are_rejected;
    [Lacks(&Listing)]: listing_is_rejected;
];

#[track_caller]
fn assert_unsupported<T: Debug>(result: Result<T>) {
    let error = result.expect_err("the store lacks the capability");
    assert_eq!(error.kind(), ErrorKind::Unsupported, "{error:?}");
}

fn open(fixture: &Fixture<'_>) -> std::sync::Arc<dyn leasehold::raw::Store> {
    let url = leasehold::parse_url(fixture.target.url()).expect("parse the URL");
    let env = leasehold::raw::default_env().expect("start the runtime");
    leasehold::raw::open(&url, &env).expect("open the store")
}

async fn optional_interfaces_match_the_capabilities(fixture: &Fixture<'_>) {
    let store = open(fixture);
    assert_eq!(store.kv().is_some(), fixture.target.has(Need::Kv));
    assert_eq!(store.wait_graph().is_some(), fixture.target.has(Need::DeadlockDetection));
}

async fn read_lock_is_rejected(fixture: &Fixture<'_>) {
    assert_unsupported(fixture.clients[0].rwlock("x").read().await);
}

async fn semaphore_is_rejected(fixture: &Fixture<'_>) {
    assert_unsupported(fixture.clients[0].semaphore("x", 2).permits(1).await);
}

async fn resize_is_rejected(fixture: &Fixture<'_>) {
    assert_unsupported(fixture.clients[0].semaphore("x", 2).resize(3).await);
}

async fn upgrade_is_rejected(fixture: &Fixture<'_>) {
    let lease = fixture.clients[0].rwlock("x").read().await.expect("acquire");
    assert_unsupported(lease.upgrade().await);
    assert!(lease.is_held());
}

async fn priority_is_rejected(fixture: &Fixture<'_>) {
    assert_unsupported(fixture.clients[0].lock("x").priority(1).await);
}

async fn ticket_and_min_hold_are_rejected(fixture: &Fixture<'_>) {
    assert_unsupported(fixture.clients[0].lock("x").min_hold(seconds(1)).await);
    let lease = fixture.clients[0].lock("x").await.expect("acquire");
    assert_unsupported(lease.detach().await);
    assert!(lease.is_held());
}

async fn longer_extension_is_rejected(fixture: &Fixture<'_>) {
    let lock = fixture.clients[0].lock("x").ttl(seconds(10)).renew(false);
    let lease = lock.await.expect("acquire");
    assert_unsupported(lease.extend(seconds(30)).await);
    assert!(lease.is_held());
}

/// The store rejects the batch, and the client then acquires the locks one by one.
async fn atomic_batch_is_rejected(fixture: &Fixture<'_>) {
    let requests = ["x", "y"].map(|name| crate::universal::new_request(name, LockMode::Exclusive));
    assert_unsupported(open(fixture).try_acquire(&requests, BatchMode::Atomic).await);
    let client = &fixture.clients[0];
    let both = client.multi_lock(["x", "y"].map(|name| client.lock(name)));
    assert!(both.try_acquire().await.expect("a response").is_ok());
}

async fn fencing_token_is_rejected(fixture: &Fixture<'_>) {
    assert_unsupported(fixture.clients[0].lock("x").await.expect("acquire").fencing_token());
}

async fn local_hand_off_is_rejected(fixture: &Fixture<'_>) {
    assert_unsupported(fixture.clients[0].lock("x").fair(false).await);
}

async fn recipes_are_rejected(fixture: &Fixture<'_>) {
    let client = &fixture.clients[0];
    assert_unsupported(client.count_down_latch("x", 1).count_down(1).await);
    assert_unsupported(client.election("x").campaign().await);
    assert_unsupported(client.rate_limiter("x", 1, seconds(1)).try_acquire(1).await);
    assert_unsupported(client.service("x").register().await);
    assert_unsupported(client.last_run("x").await);
}

async fn listing_is_rejected(fixture: &Fixture<'_>) {
    assert_unsupported(fixture.clients[0].list("", None, 10).await);
}
