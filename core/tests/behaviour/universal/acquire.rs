//! Acquiring, waiting and releasing.

use std::sync::Arc;

use futures_util::future::join_all;
use leasehold::ErrorKind;
use leasehold::LockMode::{self, Exclusive, Shared};
use leasehold::raw::{
    AcquireRequest, BatchMode, BootTime, InspectQuery, LeaseRef, ReleaseResponse, RenewResponse,
    TryAcquire, Wait,
};

use super::{Fixture, TTL, granted, name, permits, rejected, release, renew, try_one};

pub(super) async fn lock_is_exclusive_until_released(fixture: &Fixture) {
    let (first, grant) = fixture.hold("x", Exclusive).await;
    let remaining = grant.valid_until.since(fixture.env.now());
    assert!(TTL / 2 < remaining && remaining < TTL, "{remaining:?}");
    assert!(fixture.is_busy("x", Exclusive).await);
    assert!(matches!(
        try_one(&*fixture.a, &fixture.request("x", Exclusive)).await,
        TryAcquire::Busy(Some(_))
    ));
    assert_eq!(release(&*fixture.a, &first, false).await, ReleaseResponse::Released);
    let (_, next) = fixture.hold("x", Exclusive).await;
    assert!(next.fencing_token > grant.fencing_token && grant.fencing_token.is_some());
    assert_eq!(release(&*fixture.a, &first, false).await, ReleaseResponse::NotHeld);
    assert!(matches!(renew(&*fixture.a, &first).await, RenewResponse::Lost(_)));
    assert!(fixture.is_busy("x", Exclusive).await, "the first holder released its successor");
}

pub(super) async fn repeated_request_confirms_same_lease(fixture: &Fixture) {
    for (lock, mode) in fixture.supported([("x", Exclusive), ("r", Shared), ("p", permits(2))]) {
        let (request, grant) = fixture.hold(lock, mode).await;
        assert_eq!(
            granted(try_one(&*fixture.a, &request).await).fencing_token,
            grant.fencing_token
        );
        assert_eq!(fixture.inspect(lock).await.holder_count, 1);
    }
}

pub(super) async fn similar_names_are_separate_locks(fixture: &Fixture) {
    let names = ["a/b", "a/", "a", "ab", "/", "a/b/", "a\0", "ä 日本", "a/1f-0"];
    let mut held = Vec::new();
    for lock in names {
        held.push(fixture.hold(lock, Exclusive).await.0);
    }
    let all = InspectQuery::Prefix { prefix: "a".to_owned(), after: Some(name("a")), limit: 5 };
    let listed = fixture.b.inspect(&all).await.expect("a response");
    let listed: Vec<_> = listed
        .iter()
        .map(|lock| (lock.name.as_str(), lock.holder_count, lock.waiter_count))
        .collect();
    assert_eq!(listed, ["a\0", "a/", "a/1f-0", "a/b", "a/b/"].map(|lock| (lock, 1, 0)));
    for (lock, request) in names.into_iter().zip(&held) {
        assert!(fixture.is_busy(lock, Exclusive).await, "{lock}");
        release(&*fixture.a, request, false).await;
        assert!(!fixture.is_busy(lock, Exclusive).await, "{lock}");
    }
}

pub(super) async fn waiters_are_granted_in_order(fixture: &Fixture) {
    let (holder, mut last) = fixture.hold("x", Exclusive).await;
    let requests = [(); 5].map(|()| fixture.waiting("x", Exclusive));
    let mut waiters = Vec::new();
    for request in &requests {
        waiters.push(fixture.enqueue(request).await);
    }
    release(&*fixture.a, &holder, false).await;
    assert!(fixture.is_busy("x", Exclusive).await, "a newcomer overtook the waiters");
    for request in &requests {
        let grant = waiters.remove(0).await.expect("granted");
        assert!(grant.fencing_token > last.fencing_token);
        for waiter in &mut waiters {
            fixture.assert_waits(waiter).await;
        }
        assert_eq!(release(&*fixture.b, request, false).await, ReleaseResponse::Released);
        last = grant;
    }
}

pub(super) async fn cancelling_waiter_does_not_grant_next_waiter_early(fixture: &Fixture) {
    let (holder, _) = fixture.hold("x", Exclusive).await;
    let (cancelled, successor) = (fixture.waiting("x", Exclusive), fixture.waiting("x", Exclusive));
    let first = fixture.enqueue(&cancelled).await;
    let mut second = fixture.enqueue(&successor).await;
    fixture.assert_waits(&mut second).await;
    drop(first);
    assert_eq!(release(&*fixture.b, &cancelled, true).await, ReleaseResponse::Dequeued);
    fixture.assert_waits(&mut second).await;
    release(&*fixture.a, &holder, false).await;
    second.await.expect("granted");
}

pub(super) async fn delayed_request_of_released_attempt_is_rejected(fixture: &Fixture) {
    let late = fixture.request("x", Exclusive);
    assert_eq!(release(&*fixture.a, &late, true).await, ReleaseResponse::NotHeld);
    assert_eq!(rejected(try_one(&*fixture.a, &late).await), ErrorKind::Cancelled);
    assert!(!fixture.is_busy("x", Exclusive).await);
}

pub(super) async fn full_queue_rejects_waiter(fixture: &Fixture) {
    fixture.hold("x", Exclusive).await;
    let (first, mut second) = (fixture.waiting("x", Exclusive), fixture.waiting("x", Exclusive));
    let _waiter = fixture.enqueue(&first).await;
    second.wait.iter_mut().for_each(|wait| wait.max_queue = 1);
    let error = fixture.b.acquire(&second, &Wait::until(BootTime::NEVER)).await.expect_err("full");
    assert_eq!((error.kind(), fixture.inspect("x").await.waiter_count), (ErrorKind::QueueFull, 1));
}

pub(super) async fn readers_share_and_do_not_overtake_writer(fixture: &Fixture) {
    let readers = [fixture.hold("x", Shared).await, fixture.hold("x", Shared).await];
    let writer = fixture.waiting("x", Exclusive);
    let mut writing = fixture.enqueue(&writer).await;
    assert!(fixture.is_busy("x", Shared).await);
    let late = [(); 2].map(|()| fixture.waiting("x", Shared));
    let reading = [fixture.enqueue(&late[0]).await, fixture.enqueue(&late[1]).await];
    release(&*fixture.a, &readers[1].0, false).await;
    fixture.assert_waits(&mut writing).await;
    release(&*fixture.a, &readers[0].0, false).await;
    let token = writing.await.expect("granted").fencing_token;
    assert!(readers.iter().all(|(_, grant)| grant.fencing_token < token));
    release(&*fixture.b, &writer, false).await;
    assert!(
        join_all(reading)
            .await
            .into_iter()
            .all(|grant| grant.expect("granted").fencing_token >= token)
    );
}

pub(super) async fn downgrade_admits_readers_but_no_writer(fixture: &Fixture) {
    let (writer, grant) = fixture.hold("x", Exclusive).await;
    let reader = fixture.waiting("x", Shared);
    let mut reading = fixture.enqueue(&reader).await;
    fixture.assert_waits(&mut reading).await;
    let shared = [AcquireRequest { mode: Shared, client_info: Arc::default(), ..writer }];
    let result =
        fixture.a.try_acquire(&shared, BatchMode::Convert).await.expect("a response").remove(0);
    assert_eq!(granted(result).fencing_token, grant.fencing_token);
    reading.await.expect("granted");
    release(&*fixture.b, &reader, false).await;
    assert!(fixture.is_busy("x", Exclusive).await);
    assert_eq!(fixture.inspect("x").await.holder.expect("held").client_info.note, "wants x");
    release(&*fixture.a, &shared[0], false).await;
    let result =
        fixture.a.try_acquire(&shared, BatchMode::Convert).await.expect("a response").remove(0);
    assert_eq!(rejected(result), ErrorKind::Cancelled);
}

pub(super) async fn permits_are_limited_by_capacity(fixture: &Fixture) {
    let holders = [fixture.hold("x", permits(1)).await.0, fixture.hold("x", permits(1)).await.0];
    assert!(fixture.is_busy("x", permits(2)).await);
    let (large, small) = (fixture.waiting("x", permits(2)), fixture.waiting("x", permits(1)));
    let (first, mut second) = (fixture.enqueue(&large).await, fixture.enqueue(&small).await);
    fixture.assert_waits(&mut second).await;
    release(&*fixture.a, &holders[0], false).await;
    first.await.expect("granted");
    fixture.assert_waits(&mut second).await;
    release(&*fixture.a, &holders[1], false).await;
    second.await.expect("granted");
    assert_eq!(fixture.inspect("x").await.holder_count, 2);
}

pub(super) async fn conflicting_mode_is_rejected(fixture: &Fixture) {
    fixture.hold("x", permits(1)).await;
    for mode in [Exclusive, Shared, LockMode::Permits { count: 1, capacity: 4 }] {
        assert_eq!(
            rejected(try_one(&*fixture.b, &fixture.request("x", mode)).await),
            ErrorKind::InvalidInput
        );
        let waited =
            fixture.b.acquire(&fixture.waiting("x", mode), &Wait::until(BootTime::NEVER)).await;
        assert_eq!(waited.expect_err("a conflict").kind(), ErrorKind::InvalidInput);
    }
    let lock = fixture.inspect("x").await;
    assert_eq!((lock.holder_count, lock.waiter_count), (1, 0));
}

pub(super) async fn atomic_batch_grants_all_or_none(fixture: &Fixture) {
    fixture.hold("r", Shared).await;
    let (blocker, _) = fixture.hold("z", Exclusive).await;
    let batch = || {
        [("f", Exclusive), ("r", Shared), ("z", Exclusive)]
            .map(|(lock, mode)| fixture.request(lock, mode))
    };
    let results = fixture.b.try_acquire(&batch(), BatchMode::Atomic).await.expect("a response");
    assert!(
        matches!(
            results[..],
            [TryAcquire::Busy(None), TryAcquire::Busy(None), TryAcquire::Busy(Some(_))]
        ),
        "{results:?}"
    );
    assert_eq!(
        (fixture.inspect("f").await.holder_count, fixture.inspect("r").await.holder_count),
        (0, 1)
    );
    release(&*fixture.a, &blocker, false).await;
    fixture
        .b
        .try_acquire(&batch(), BatchMode::Atomic)
        .await
        .expect("a response")
        .into_iter()
        .for_each(|result| _ = granted(result));

    let size = fixture.b.capabilities().max_atomic_batch.min(200);
    let largest: Vec<_> =
        (0..size).map(|index| fixture.request(&format!("m{index}"), Exclusive)).collect();
    fixture
        .b
        .try_acquire(&largest, BatchMode::Atomic)
        .await
        .expect("a response")
        .into_iter()
        .for_each(|result| _ = granted(result));
    let leases: Vec<_> = largest.iter().map(LeaseRef::of).collect();
    assert!(
        fixture
            .b
            .renew(&leases)
            .await
            .expect("a response")
            .iter()
            .all(|response| matches!(response, RenewResponse::Renewed { .. }))
    );
    assert_eq!(
        fixture.b.release(&leases, false).await.expect("a response"),
        vec![ReleaseResponse::Released; size]
    );
}
