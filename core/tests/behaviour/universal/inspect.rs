//! Inspection and the wait-for graph.

use leasehold::LockMode::{Exclusive, Permits, Shared};
use leasehold::raw::AcquireRequest;
use leasehold::raw::MAX_LISTED;
use leasehold::{LockInfo, Owner};

use super::{Stores, TTL, granted, new_request, release, try_one};

pub(super) async fn inspect_shows_holders_and_waiters(stores: &Stores) {
    assert_eq!(stores.inspect("x").await.holder, None);
    let (_, grant) = stores.hold("x", Exclusive).await;
    let request = stores.waiting("x", Shared);
    let _waiter = stores.enqueue(&request).await;
    let LockInfo { holder: Some(holder), holder_count: 1, waiters, waiter_count: 1, .. } =
        stores.inspect("x").await
    else {
        panic!("expected one holder and one waiter");
    };
    assert_eq!(
        (holder.mode, holder.fencing_token, &*holder.client_info.note),
        (Exclusive, grant.fencing_token, "wants x")
    );
    assert!(
        TTL / 2 < holder.remaining_ttl && holder.remaining_ttl < holder.store_ttl,
        "{holder:?}"
    );
    assert_eq!(holder.client_info.traceparent, request.client_info.traceparent);
    assert_eq!((waiters[0].mode, &*waiters[0].client_info.note), (Shared, "wants x"));
}

pub(super) async fn inspect_truncates_holders_but_counts_all(stores: &Stores) {
    for _ in 0..=MAX_LISTED {
        stores.hold("x", Permits { count: 1, capacity: 1_000 }).await;
    }
    let lock = stores.inspect("x").await;
    assert_eq!((lock.holders().count(), lock.holder_count), (MAX_LISTED, MAX_LISTED as u64 + 1));
}

pub(super) async fn wait_graph_shows_waits_of_owner(stores: &Stores) {
    let [holding, waiting] = [1, u128::MAX].map(Owner::from_id);
    let holder = AcquireRequest { owner: Some(holding), ..new_request("x", Exclusive) };
    granted(try_one(&*stores.a, &holder).await);
    let request = AcquireRequest { owner: Some(waiting), ..stores.waiting("x", Exclusive) };
    let waiter = stores.enqueue(&request).await;
    let edges = async |owner| {
        stores.a.wait_graph().expect("a graph").edges(owner).await.expect("a response")
    };
    let found: Vec<_> =
        edges(waiting).await.iter().map(|edge| (edge.attempt, edge.holders[0].owner)).collect();
    assert_eq!((found, edges(holding).await), (vec![(request.attempt_id, Some(holding))], vec![]));
    release(&*stores.a, &holder, false).await;
    waiter.await.expect("granted");
    assert_eq!(edges(waiting).await, []);
}
