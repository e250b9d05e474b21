//! Force release. The revoked holder learns of the loss, and its later requests are rejected.

use leasehold::raw::queue::AcquireResponse;
use leasehold::raw::{ReleaseResponse, RenewResponse};
use leasehold::{ForceReleaseResult, LostReason};

use crate::cases;
use crate::contract::{Case, Fixture, HANDOFF_TTL, LOCK_DELAY, TTL};

pub(super) const CASES: &[Case] = cases![
    [Tokens]:
        force_release_ends_lease_and_reports_holder,
        renewal_reports_revocation,
        force_release_advances_fencing_token,
        force_release_with_matching_token_succeeds,
        force_release_with_wrong_token_does_nothing;
    [Tombstones]:
        revoked_attempt_cannot_reacquire;
    [Queue]:
        force_release_hands_off;
    []:
        force_release_of_free_lock_does_nothing,
        release_by_revoked_holder_does_not_affect_successor;
    [Clock]:
        force_release_of_expired_lease_does_nothing;
    [Tokens, Clock]:
        revocation_is_reported_after_successor_releases;
    [Queue, Clock]:
        revocation_of_long_lease_outlasts_later_waiters;
];

fn force_release_ends_lease_and_reports_holder(fixture: &mut Fixture<'_>) {
    let (holder, next) = (fixture.request("ended"), fixture.request("ended"));
    let token = fixture.grant(&holder);
    let client_info = holder.client_info.clone();
    assert_eq!(
        fixture.force_release("ended", None),
        ForceReleaseResult::released((token > 0).then_some(token), client_info)
    );
    assert_eq!(fixture.holder_token("ended"), None);
    fixture.grant(&next);
}

fn renewal_reports_revocation(fixture: &mut Fixture<'_>) {
    let (holder, next) = (fixture.request("revoked"), fixture.request("revoked"));
    fixture.grant(&holder);
    fixture.force_release("revoked", None);
    assert_eq!(fixture.renew(&holder), RenewResponse::Lost(LostReason::Revoked));
    fixture.grant(&next);
    assert_eq!(
        fixture.renew(&holder),
        RenewResponse::Lost(LostReason::Revoked),
        "the reason is unchanged after another attempt acquires the lock"
    );
}

fn revoked_attempt_cannot_reacquire(fixture: &mut Fixture<'_>) {
    let holder = fixture.long_waiter("again");
    fixture.grant(&holder);
    fixture.force_release("again", None);
    assert_eq!(fixture.acquire(&holder), AcquireResponse::Cancelled);
    assert_eq!(fixture.holder_token("again"), None);
}

/// A force release consumes a token. A resource that has seen that token rejects the revoked
/// holder.
fn force_release_advances_fencing_token(fixture: &mut Fixture<'_>) {
    let (holder, next) = (fixture.request("moved"), fixture.request("moved"));
    let token = fixture.grant(&holder);
    fixture.force_release("moved", None);
    let after = fixture.grant(&next);
    assert!(after > token + 1, "token {after} after a force release of token {token}");
}

fn force_release_hands_off(fixture: &mut Fixture<'_>) {
    let (holder, waiter) = (fixture.request("over"), fixture.long_waiter("over"));
    let token = fixture.grant(&holder);
    fixture.enqueue(&waiter);
    fixture.force_release("over", None);
    let info = fixture.inspect("over").holder.expect("the lock was handed off");
    assert_eq!(info.client_info, waiter.client_info);
    assert!(
        info.provisional && info.store_ttl <= HANDOFF_TTL && info.fencing_token > Some(token),
        "{info:?}"
    );
}

fn force_release_with_matching_token_succeeds(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("right");
    let token = fixture.grant(&holder);
    assert!(matches!(
        fixture.force_release("right", Some(token)),
        ForceReleaseResult::Released { .. }
    ));
    assert_eq!(fixture.holder_token("right"), None);
}

fn force_release_with_wrong_token_does_nothing(fixture: &mut Fixture<'_>) {
    let (before, holder) = (fixture.request("wrong"), fixture.request("wrong"));
    let old = fixture.grant(&before);
    fixture.release(&before);
    let token = fixture.grant(&holder);
    for wrong in [old, token - 1, token + 1, 0, u64::MAX] {
        assert_eq!(
            fixture.force_release("wrong", Some(wrong)),
            ForceReleaseResult::NotHeld,
            "token {wrong}"
        );
    }
    assert!(matches!(fixture.renew(&holder), RenewResponse::Renewed { .. }));
}

fn force_release_of_free_lock_does_nothing(fixture: &mut Fixture<'_>) {
    assert_eq!(fixture.force_release("free", None), ForceReleaseResult::NotHeld);
    let request = fixture.request("free");
    fixture.grant(&request);
}

fn release_by_revoked_holder_does_not_affect_successor(fixture: &mut Fixture<'_>) {
    let (holder, next) = (fixture.request("late"), fixture.request("late"));
    fixture.grant(&holder);
    fixture.force_release("late", None);
    let token = fixture.grant(&next);
    assert_eq!(fixture.release(&holder), ReleaseResponse::NotHeld);
    assert_eq!(fixture.holder_token("late"), Some(token));
}

fn force_release_of_expired_lease_does_nothing(fixture: &mut Fixture<'_>) {
    let (holder, next) = (fixture.request("past"), fixture.request("past"));
    fixture.grant(&holder);
    fixture.advance(TTL + LOCK_DELAY);
    assert_eq!(fixture.force_release("past", None), ForceReleaseResult::NotHeld);
    fixture.grant(&next);
}

fn revocation_is_reported_after_successor_releases(fixture: &mut Fixture<'_>) {
    let (holder, next) = (fixture.request("slow"), fixture.request("slow"));
    fixture.grant(&holder);
    fixture.force_release("slow", None);
    fixture.grant(&next);
    fixture.release(&next);
    // The next renewal can be up to one ttl later. It must report the revocation, not an expiry.
    fixture.advance(TTL);
    assert_eq!(fixture.renew(&holder), RenewResponse::Lost(LostReason::Revoked));
}

/// Later waiters with short ttls must not shorten how long the store remembers a revocation.
fn revocation_of_long_lease_outlasts_later_waiters(fixture: &mut Fixture<'_>) {
    let mut holder = fixture.request("long");
    holder.ttl = 1000 * TTL;
    let (next, last) = (fixture.request("long"), fixture.long_waiter("long"));
    fixture.grant(&holder);
    fixture.force_release("long", None);
    fixture.grant(&next);
    fixture.enqueue(&last);
    fixture.release(&next);
    fixture.release(&last);
    fixture.advance(300 * TTL);
    assert_eq!(fixture.renew(&holder), RenewResponse::Lost(LostReason::Revoked));
}
