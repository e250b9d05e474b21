//! Expiry, renewal, force release and transfer of leases.

use std::sync::Arc;

use futures_util::future::join_all;
use leasehold::LockMode::{self, Exclusive, Shared};
use leasehold::raw::{
    AcquireRequest, BootTime, LeaseRef, ReleaseResponse, RenewResponse, Store, TransferRequest,
    Wait,
};
use leasehold::{ErrorKind, ForceReleaseOptions, ForceReleaseResult, Owner};

use super::{
    LOCK_DELAY, SHORT_TTL, Stores, TTL, granted, new_request, permits, rejected, release, renew,
    try_one,
};

pub(super) async fn unrenewed_lease_expires_after_deadline(stores: &Stores) {
    for (lock, auto_renew) in [("crashed", true), ("fixed", false)] {
        let holder = AcquireRequest { ttl: SHORT_TTL, auto_renew, ..new_request(lock, Exclusive) };
        let grant = granted(try_one(&*stores.a, &holder).await);
        let next =
            stores.b.acquire(&stores.waiting(lock, Exclusive), &Wait::until(BootTime::NEVER)).await;
        assert!(stores.env.now() > grant.valid_until + LOCK_DELAY, "granted within the lock-delay");
        assert!(next.expect("granted").fencing_token > grant.fencing_token);
        assert!(matches!(renew(&*stores.a, &holder).await, RenewResponse::Lost(_)));
    }
}

pub(super) async fn renewal_can_increase_ttl(stores: &Stores) {
    for auto_renew in [true, false] {
        let short = |lock| AcquireRequest {
            ttl: 2 * SHORT_TTL,
            auto_renew,
            ..new_request(&format!("{lock}{auto_renew}"), Exclusive)
        };
        let (extended, control) = (short("extended"), short("control"));
        granted(try_one(&*stores.a, &extended).await);
        granted(try_one(&*stores.a, &control).await);
        let response = renew(&*stores.a, &AcquireRequest { ttl: TTL, ..extended.clone() }).await;
        // With Sentinel, the age of the primary's confirmation is deducted.
        let minimum = TTL - TTL / 10 + LOCK_DELAY;
        assert!(
            matches!(response, RenewResponse::Renewed { granted_ttl } if granted_ttl >= minimum)
        );
        // A renewal for the original ttl must not shorten the lease again.
        renew(&*stores.a, &extended).await;
        let waiter = stores.waiting(control.name.as_str(), Exclusive);
        stores.b.acquire(&waiter, &Wait::until(BootTime::NEVER)).await.expect("granted");
        assert!(
            stores.inspect(extended.name.as_str()).await.holder.expect("held").store_ttl > TTL / 2
        );
    }
}

pub(super) async fn force_release_ends_only_specified_lease(stores: &Stores) {
    let (victim, grant) = stores.hold("x", Exclusive).await;
    let (bystander, _) = stores.hold("y", Exclusive).await;
    let request = stores.waiting("x", Exclusive);
    let waiter = stores.enqueue(&request).await;
    let mut options = ForceReleaseOptions::because("a test");
    options.fencing_token = grant.fencing_token;
    let result = stores.b.force_release(&victim.name, &options).await.expect("a response");
    assert!(
        matches!(result, ForceReleaseResult::Released { fencing_token, .. } if fencing_token == grant.fencing_token)
    );
    waiter.await.expect("granted");
    assert_eq!(
        stores.b.force_release(&victim.name, &options).await.expect("a response"),
        ForceReleaseResult::NotHeld
    );
    let responses =
        stores.a.renew(&[&victim, &bystander].map(LeaseRef::of)).await.expect("a response");
    assert!(
        matches!(responses[..], [RenewResponse::Lost(_), RenewResponse::Renewed { .. }]),
        "{responses:?}"
    );
    assert_eq!(rejected(try_one(&*stores.a, &victim).await), ErrorKind::Cancelled);
}

pub(super) async fn transfer_keeps_token_and_succeeds_once(stores: &Stores) {
    for (lock, mode) in
        stores.supported([("exclusive", Exclusive), ("shared", Shared), ("permits", permits(3))])
    {
        let first = AcquireRequest { owner: Some(Owner::from_id(7)), ..new_request(lock, mode) };
        let token = granted(try_one(&*stores.a, &first).await).fencing_token;
        let [detached, one, other] = [(); 3].map(|()| new_request(lock, mode));
        let detach =
            TransferRequest { from: first.attempt_id, to: LeaseRef::of(&detached), resumer: None };
        for _ in 0..2 {
            let grant = stores.a.transfer(&detach).await.expect("a response");
            assert_eq!(grant.expect("held").fencing_token, token);
        }
        let holder = stores.inspect(lock).await.holder.expect("held");
        assert_eq!((holder.owner, holder.client_info), (None, first.client_info.clone()));
        assert!(matches!(renew(&*stores.a, &first).await, RenewResponse::Lost(_)));
        assert_eq!(release(&*stores.a, &first, false).await, ReleaseResponse::NotHeld);

        let resumers = [(&stores.a, &one), (&stores.b, &other)];
        let resume = async |(store, request): (&Arc<dyn Store>, &AcquireRequest)| {
            let (to, resumer) = (LeaseRef::of(request), Some(Arc::clone(&request.client_info)));
            let request = TransferRequest { from: detached.attempt_id, to, resumer };
            store.transfer(&request).await.expect("a response").map(|grant| grant.fencing_token)
        };
        let tokens = join_all(resumers.map(resume)).await;
        assert_eq!(tokens.iter().flatten().collect::<Vec<_>>(), [&token]);
        let winner = usize::from(tokens[0].is_none());
        let ((store, request), (loser_store, loser)) = (resumers[winner], resumers[1 - winner]);
        assert_eq!(release(&**loser_store, loser, true).await, ReleaseResponse::NotHeld);
        let conflicting = if mode == Shared { Exclusive } else { mode };
        assert!(stores.is_busy(lock, conflicting).await);
        assert!(matches!(renew(&**store, request).await, RenewResponse::Renewed { .. }));
        assert_eq!(release(&**store, request, false).await, ReleaseResponse::Released);
        assert!(!stores.is_busy(lock, conflicting).await);
    }
}

pub(super) async fn transfer_can_shorten_lease(stores: &Stores) {
    let shorten = async |(lock, mode): (&str, LockMode)| {
        let (first, _) = stores.hold(lock, mode).await;
        let to = LeaseRef { ttl: SHORT_TTL, ..LeaseRef::of(&new_request(lock, mode)) };
        let sent = stores.env.now();
        let request = TransferRequest { from: first.attempt_id, to, resumer: None };
        stores.a.transfer(&request).await.expect("a response").expect("held");
        let waiter = stores.waiting(lock, Exclusive);
        stores.b.acquire(&waiter, &Wait::until(BootTime::NEVER)).await.expect("granted");
        let waited = stores.env.now().since(sent);
        assert!(SHORT_TTL < waited && waited < TTL / 2, "{waited:?}");
    };
    join_all(stores.supported([("exclusive", Exclusive), ("shared", Shared)]).map(shorten)).await;
}

pub(super) async fn closed_store_rejects_requests(stores: &Stores) {
    stores.hold("x", Exclusive).await;
    stores.a.close().await;
    assert!(stores.is_busy("x", Exclusive).await, "closing a store ends no lease");
    // The memory store has nothing to close.
    if stores.a.capabilities().store != "memory" {
        assert_eq!(stores.a.ping().await.expect_err("closed").kind(), ErrorKind::ShutDown);
    }
}
