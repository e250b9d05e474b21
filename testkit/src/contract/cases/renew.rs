//! Renewal extends an existing lease. It never creates or shortens one.

use std::time::Duration;

use leasehold::LostReason;
use leasehold::raw::{AcquireRequest, LeaseRef, RenewResponse};

use crate::cases;
use crate::contract::{Case, Fixture, LOCK_DELAY, TTL};

pub(super) const CASES: &[Case] = cases![
    []:
        renewal_does_not_create_lease,
        renewal_by_waiter_grants_nothing,
        released_lease_is_not_renewed,
        renewal_never_shortens_lease,
        renewal_can_increase_ttl,
        batch_renewal_responds_in_order;
    [Clock]:
        renewal_extends_lease,
        renewal_at_expiry_fails,
        renewal_does_not_restore_lost_lease,
        renewal_reports_superseded_lease;
];

fn renewal_does_not_create_lease(fixture: &mut Fixture<'_>) {
    let never = fixture.request("never");
    assert_eq!(fixture.renew(&never), RenewResponse::Lost(LostReason::Expired));
    assert_eq!(fixture.holder_token("never"), None);
}

fn renewal_by_waiter_grants_nothing(fixture: &mut Fixture<'_>) {
    let (holder, waiter) = (fixture.request("queued"), fixture.long_waiter("queued"));
    let token = fixture.grant(&holder);
    fixture.enqueue(&waiter);
    assert!(matches!(fixture.renew(&waiter), RenewResponse::Lost(_)));
    assert_eq!(fixture.holder_token("queued"), Some(token));
}

/// Covers a renewal that was in flight when the lock was released.
fn released_lease_is_not_renewed(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("race");
    fixture.grant(&holder);
    fixture.release(&holder);
    assert!(matches!(fixture.renew(&holder), RenewResponse::Lost(_)));
    assert_eq!(fixture.holder_token("race"), None);
}

fn renewal_never_shortens_lease(fixture: &mut Fixture<'_>) {
    let requests = ["short", "short too", "shorter"].map(|name| fixture.request(name));
    let short = |request: &AcquireRequest| AcquireRequest {
        ttl: Duration::from_secs(1),
        lock_delay: Duration::ZERO,
        ..request.clone()
    };
    for request in &requests {
        fixture.grant(request);
    }
    assert!(matches!(fixture.renew(&short(&requests[0])), RenewResponse::Renewed { .. }));
    let leases =
        requests[1..].iter().map(|request| LeaseRef::of(&short(request))).collect::<Vec<_>>();
    let is_renewed = |renewal| matches!(renewal, RenewResponse::Renewed { .. });
    assert!(fixture.renew_many(&leases).into_iter().all(is_renewed));
    for request in &requests {
        let holder = fixture.inspect(request.name.as_str()).holder.expect("still held");
        assert!(holder.store_ttl > Duration::from_secs(2), "{holder:?}");
    }
}

fn renewal_can_increase_ttl(fixture: &mut Fixture<'_>) {
    let short = fixture.request("long");
    fixture.grant(&short);
    let long = AcquireRequest { ttl: 100 * TTL, ..short.clone() };
    match fixture.renew(&long) {
        RenewResponse::Renewed { granted_ttl } => {
            assert!(granted_ttl >= 100 * TTL, "{granted_ttl:?}")
        }
        other => panic!("expected a renewal, got {other:?}"),
    }
    let holder = fixture.inspect("long").holder.expect("still held");
    assert!(holder.store_ttl > 50 * TTL && holder.remaining_ttl > 50 * TTL, "{holder:?}");
}

fn batch_renewal_responds_in_order(fixture: &mut Fixture<'_>) {
    let requests: Vec<AcquireRequest> =
        (0..6).map(|index| fixture.request(&format!("batch {index}"))).collect();
    for request in requests.iter().step_by(2) {
        fixture.grant(request);
    }
    let mut leases: Vec<LeaseRef> = requests.iter().map(LeaseRef::of).collect();
    // Give one lease a different ttl, so that the batch is not uniform.
    leases[2].ttl *= 2;
    for (index, response) in fixture.renew_many(&leases).into_iter().enumerate() {
        assert_eq!(
            matches!(response, RenewResponse::Renewed { .. }),
            index % 2 == 0,
            "{index}: {response:?}"
        );
    }
    assert!(fixture.renew_many(&[]).is_empty(), "an empty batch has no responses");
}

fn renewal_extends_lease(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("on");
    let token = fixture.grant(&holder);
    for _ in 0..20 {
        fixture.advance(TTL);
        match fixture.renew(&holder) {
            RenewResponse::Renewed { granted_ttl } => {
                assert!(granted_ttl >= TTL, "{granted_ttl:?}")
            }
            other => panic!("expected a renewal, got {other:?}"),
        }
    }
    fixture.advance_almost(TTL + LOCK_DELAY);
    assert_eq!(fixture.holder_token("on"), Some(token), "renewal keeps the token");
}

fn renewal_at_expiry_fails(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("edge");
    fixture.grant(&holder);
    fixture.advance_almost(TTL + LOCK_DELAY);
    assert!(
        matches!(fixture.renew(&holder), RenewResponse::Renewed { .. }),
        "one tick before the expiry"
    );
    fixture.advance(TTL + LOCK_DELAY);
    assert_eq!(fixture.renew(&holder), RenewResponse::Lost(LostReason::Expired));
    assert_eq!(fixture.holder_token("edge"), None);
}

/// Another attempt held the lock in the meantime, so anything that the first holder read is stale.
fn renewal_does_not_restore_lost_lease(fixture: &mut Fixture<'_>) {
    let (late, other) = (fixture.request("back"), fixture.request("back"));
    fixture.grant(&late);
    fixture.advance(TTL + LOCK_DELAY);
    fixture.grant(&other);
    fixture.release(&other);
    assert!(matches!(fixture.renew(&late), RenewResponse::Lost(_)));
    assert_eq!(fixture.holder_token("back"), None);
}

fn renewal_reports_superseded_lease(fixture: &mut Fixture<'_>) {
    let (late, other) = (fixture.request("over"), fixture.request("over"));
    fixture.grant(&late);
    fixture.advance(TTL + LOCK_DELAY);
    let token = fixture.grant(&other);
    assert_eq!(fixture.renew(&late), RenewResponse::Lost(LostReason::Superseded));
    assert_eq!(fixture.holder_token("over"), Some(token));
}
