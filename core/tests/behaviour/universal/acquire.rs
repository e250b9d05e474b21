//! Acquiring, waiting and releasing.

use std::sync::Arc;

use futures_util::future::join_all;
use leasehold::ErrorKind;
use leasehold::LockMode::{self, Exclusive, Shared};
use leasehold::raw::{
    AcquireRequest, BatchMode, BootTime, InspectQuery, LeaseRef, ReleaseResponse, RenewResponse,
    TryAcquire, Wait,
};

use super::{Stores, TTL, granted, name, new_request, permits, rejected, release, renew, try_one};

pub(super) async fn lock_is_exclusive_until_released(stores: &Stores) {
    let (first, grant) = stores.hold("x", Exclusive).await;
    let remaining = grant.valid_until.since(stores.env.now());
    assert!(TTL / 2 < remaining && remaining < TTL, "{remaining:?}");
    assert!(stores.is_busy("x", Exclusive).await);
    assert!(matches!(
        try_one(&*stores.a, &new_request("x", Exclusive)).await,
        TryAcquire::Busy(Some(_))
    ));
    assert_eq!(release(&*stores.a, &first, false).await, ReleaseResponse::Released);
    let (_, next) = stores.hold("x", Exclusive).await;
    assert!(next.fencing_token > grant.fencing_token && grant.fencing_token.is_some());
    assert_eq!(release(&*stores.a, &first, false).await, ReleaseResponse::NotHeld);
    assert!(matches!(renew(&*stores.a, &first).await, RenewResponse::Lost(_)));
    assert!(stores.is_busy("x", Exclusive).await, "the first holder released its successor");
}

pub(super) async fn repeated_request_confirms_same_lease(stores: &Stores) {
    for (lock, mode) in stores.supported([("x", Exclusive), ("r", Shared), ("p", permits(2))]) {
        let (request, grant) = stores.hold(lock, mode).await;
        assert_eq!(granted(try_one(&*stores.a, &request).await).fencing_token, grant.fencing_token);
        assert_eq!(stores.inspect(lock).await.holder_count, 1);
    }
}

pub(super) async fn similar_names_are_separate_locks(stores: &Stores) {
    let names = ["a/b", "a/", "a", "ab", "/", "a/b/", "a\0", "ä 日本", "a/1f-0"];
    let mut held = Vec::new();
    for lock in names {
        held.push(stores.hold(lock, Exclusive).await.0);
    }
    let all = InspectQuery::Prefix { prefix: "a".to_owned(), after: Some(name("a")), limit: 5 };
    let listed = stores.b.inspect(&all).await.expect("a response");
    let listed: Vec<_> = listed
        .iter()
        .map(|lock| (lock.name.as_str(), lock.holder_count, lock.waiter_count))
        .collect();
    assert_eq!(listed, ["a\0", "a/", "a/1f-0", "a/b", "a/b/"].map(|lock| (lock, 1, 0)));
    for (lock, request) in names.into_iter().zip(&held) {
        assert!(stores.is_busy(lock, Exclusive).await, "{lock}");
        release(&*stores.a, request, false).await;
        assert!(!stores.is_busy(lock, Exclusive).await, "{lock}");
    }
}

pub(super) async fn waiters_are_granted_in_order(stores: &Stores) {
    let (holder, mut last) = stores.hold("x", Exclusive).await;
    let requests = [(); 5].map(|()| stores.waiting("x", Exclusive));
    let mut waiters = Vec::new();
    for request in &requests {
        waiters.push(stores.enqueue(request).await);
    }
    release(&*stores.a, &holder, false).await;
    assert!(stores.is_busy("x", Exclusive).await, "a newcomer overtook the waiters");
    for request in &requests {
        let grant = waiters.remove(0).await.expect("granted");
        assert!(grant.fencing_token > last.fencing_token);
        for waiter in &mut waiters {
            stores.assert_waits(waiter).await;
        }
        assert_eq!(release(&*stores.b, request, false).await, ReleaseResponse::Released);
        last = grant;
    }
}

pub(super) async fn cancelling_waiter_does_not_grant_next_waiter_early(stores: &Stores) {
    let (holder, _) = stores.hold("x", Exclusive).await;
    let (cancelled, successor) = (stores.waiting("x", Exclusive), stores.waiting("x", Exclusive));
    let first = stores.enqueue(&cancelled).await;
    let mut second = stores.enqueue(&successor).await;
    stores.assert_waits(&mut second).await;
    drop(first);
    assert_eq!(release(&*stores.b, &cancelled, true).await, ReleaseResponse::Dequeued);
    stores.assert_waits(&mut second).await;
    release(&*stores.a, &holder, false).await;
    second.await.expect("granted");
}

pub(super) async fn delayed_request_of_released_attempt_is_rejected(stores: &Stores) {
    let late = new_request("x", Exclusive);
    assert_eq!(release(&*stores.a, &late, true).await, ReleaseResponse::NotHeld);
    assert_eq!(rejected(try_one(&*stores.a, &late).await), ErrorKind::Cancelled);
    assert!(!stores.is_busy("x", Exclusive).await);
}

pub(super) async fn full_queue_rejects_waiter(stores: &Stores) {
    stores.hold("x", Exclusive).await;
    let (first, mut second) = (stores.waiting("x", Exclusive), stores.waiting("x", Exclusive));
    let _waiter = stores.enqueue(&first).await;
    second.wait.iter_mut().for_each(|wait| wait.max_queue = 1);
    let error = stores.b.acquire(&second, &Wait::until(BootTime::NEVER)).await.expect_err("full");
    assert_eq!((error.kind(), stores.inspect("x").await.waiter_count), (ErrorKind::QueueFull, 1));
}

pub(super) async fn readers_share_and_do_not_overtake_writer(stores: &Stores) {
    let readers = [stores.hold("x", Shared).await, stores.hold("x", Shared).await];
    let writer = stores.waiting("x", Exclusive);
    let mut writing = stores.enqueue(&writer).await;
    assert!(stores.is_busy("x", Shared).await);
    let late = [(); 2].map(|()| stores.waiting("x", Shared));
    let reading = [stores.enqueue(&late[0]).await, stores.enqueue(&late[1]).await];
    release(&*stores.a, &readers[1].0, false).await;
    stores.assert_waits(&mut writing).await;
    release(&*stores.a, &readers[0].0, false).await;
    let token = writing.await.expect("granted").fencing_token;
    assert!(readers.iter().all(|(_, grant)| grant.fencing_token < token));
    release(&*stores.b, &writer, false).await;
    assert!(
        join_all(reading)
            .await
            .into_iter()
            .all(|grant| grant.expect("granted").fencing_token >= token)
    );
}

pub(super) async fn downgrade_admits_readers_but_no_writer(stores: &Stores) {
    let (writer, grant) = stores.hold("x", Exclusive).await;
    let reader = stores.waiting("x", Shared);
    let mut reading = stores.enqueue(&reader).await;
    stores.assert_waits(&mut reading).await;
    let shared = [AcquireRequest { mode: Shared, client_info: Arc::default(), ..writer }];
    let result =
        stores.a.try_acquire(&shared, BatchMode::Convert).await.expect("a response").remove(0);
    assert_eq!(granted(result).fencing_token, grant.fencing_token);
    reading.await.expect("granted");
    release(&*stores.b, &reader, false).await;
    assert!(stores.is_busy("x", Exclusive).await);
    assert_eq!(stores.inspect("x").await.holder.expect("held").client_info.note, "wants x");
    release(&*stores.a, &shared[0], false).await;
    let result =
        stores.a.try_acquire(&shared, BatchMode::Convert).await.expect("a response").remove(0);
    assert_eq!(rejected(result), ErrorKind::Cancelled);
}

pub(super) async fn permits_are_limited_by_capacity(stores: &Stores) {
    let holders = [stores.hold("x", permits(1)).await.0, stores.hold("x", permits(1)).await.0];
    assert!(stores.is_busy("x", permits(2)).await);
    let (large, small) = (stores.waiting("x", permits(2)), stores.waiting("x", permits(1)));
    let (first, mut second) = (stores.enqueue(&large).await, stores.enqueue(&small).await);
    stores.assert_waits(&mut second).await;
    release(&*stores.a, &holders[0], false).await;
    first.await.expect("granted");
    stores.assert_waits(&mut second).await;
    release(&*stores.a, &holders[1], false).await;
    second.await.expect("granted");
    assert_eq!(stores.inspect("x").await.holder_count, 2);
}

pub(super) async fn conflicting_mode_is_rejected(stores: &Stores) {
    stores.hold("x", permits(1)).await;
    for mode in [Exclusive, Shared, LockMode::Permits { count: 1, capacity: 4 }] {
        assert_eq!(
            rejected(try_one(&*stores.b, &new_request("x", mode)).await),
            ErrorKind::InvalidInput
        );
        let waited =
            stores.b.acquire(&stores.waiting("x", mode), &Wait::until(BootTime::NEVER)).await;
        assert_eq!(waited.expect_err("a conflict").kind(), ErrorKind::InvalidInput);
    }
    let lock = stores.inspect("x").await;
    assert_eq!((lock.holder_count, lock.waiter_count), (1, 0));
}

pub(super) async fn atomic_batch_grants_all_or_none(stores: &Stores) {
    stores.hold("r", Shared).await;
    let (blocker, _) = stores.hold("z", Exclusive).await;
    let batch = || {
        [("f", Exclusive), ("r", Shared), ("z", Exclusive)]
            .map(|(lock, mode)| new_request(lock, mode))
    };
    let results = stores.b.try_acquire(&batch(), BatchMode::Atomic).await.expect("a response");
    assert!(
        matches!(
            results[..],
            [TryAcquire::Busy(None), TryAcquire::Busy(None), TryAcquire::Busy(Some(_))]
        ),
        "{results:?}"
    );
    assert_eq!(
        (stores.inspect("f").await.holder_count, stores.inspect("r").await.holder_count),
        (0, 1)
    );
    release(&*stores.a, &blocker, false).await;
    stores
        .b
        .try_acquire(&batch(), BatchMode::Atomic)
        .await
        .expect("a response")
        .into_iter()
        .for_each(|result| _ = granted(result));

    let size = stores.b.capabilities().max_atomic_batch.min(200);
    let largest: Vec<_> =
        (0..size).map(|index| new_request(&format!("m{index}"), Exclusive)).collect();
    stores
        .b
        .try_acquire(&largest, BatchMode::Atomic)
        .await
        .expect("a response")
        .into_iter()
        .for_each(|result| _ = granted(result));
    let leases: Vec<_> = largest.iter().map(LeaseRef::of).collect();
    assert!(
        stores
            .b
            .renew(&leases)
            .await
            .expect("a response")
            .iter()
            .all(|response| matches!(response, RenewResponse::Renewed { .. }))
    );
    assert_eq!(
        stores.b.release(&leases, false).await.expect("a response"),
        vec![ReleaseResponse::Released; size]
    );
}

/// A reader's token is its epoch. Concurrent readers need not have the same one.
pub(super) async fn epoch_lies_between_writers_tokens(stores: &Stores) {
    let (mut writer, mut written) = stores.hold("x", Exclusive).await;
    for _ in 0..3 {
        release(&*stores.a, &writer, false).await;
        let early = stores.hold("x", Shared).await;
        // Some stores count the grants of all locks together.
        release(&*stores.a, &stores.hold("other", Exclusive).await.0, false).await;
        let readers = [early, stores.hold("x", Shared).await];
        for (reader, _) in &readers {
            release(&*stores.a, reader, false).await;
        }
        let (next, next_written) = stores.hold("x", Exclusive).await;
        let allowed = written.fencing_token..next_written.fencing_token;
        for (_, grant) in readers {
            assert!(allowed.contains(&grant.fencing_token), "{grant:?} is not in {allowed:?}");
        }
        (writer, written) = (next, next_written);
    }
}
