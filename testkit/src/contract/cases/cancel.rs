//! Release and cancellation. A release ends only its own lease, and a delayed request of a
//! cancelled attempt acquires nothing.

use std::time::Duration;

use leasehold::raw::queue::AcquireResponse;
use leasehold::raw::{LeaseRef, ReleaseResponse};

use crate::cases;
use crate::contract::{Case, ClientId, Fixture, HANDOFF_TTL, LOCK_DELAY, TTL};

pub(super) const CASES: &[Case] = cases![
    []:
        release_frees_lock,
        release_is_idempotent,
        tombstone_blocks_only_its_own_attempt,
        batch_release_responds_in_order;
    [Tokens]:
        release_by_unknown_attempt_does_nothing;
    [Tombstones]:
        delayed_request_of_cancelled_attempt_is_rejected,
        cancelling_holder_frees_lock,
        tombstone_outlasts_other_leases;
    [Queue]:
        cancelled_waiter_is_never_granted,
        cancelling_holder_hands_off;
    [Tokens, Clock]:
        release_by_expired_holder_does_not_affect_successor;
    [Queue, Clock]:
        release_after_expiry_hands_off,
        attempt_with_expired_hand_off_cannot_reacquire;
    [Tombstones, Clock]:
        expired_attempt_cannot_reacquire,
        tombstone_expires,
        tombstone_is_never_shortened;
];

const TOMBSTONE_TTL: Duration = Duration::from_secs(10);

fn release_frees_lock(fixture: &mut Fixture<'_>) {
    let (holder, next) = (fixture.request("release"), fixture.request("release"));
    fixture.grant(&holder);
    assert_eq!(fixture.release(&holder), ReleaseResponse::Released);
    assert_eq!(fixture.holder_token("release"), None);
    fixture.grant(&next);
}

fn release_is_idempotent(fixture: &mut Fixture<'_>) {
    let (holder, next) = (fixture.request("twice"), fixture.request("twice"));
    fixture.grant(&holder);
    assert_eq!(fixture.release(&holder), ReleaseResponse::Released);
    assert_eq!(fixture.release(&holder), ReleaseResponse::NotHeld);
    let token = fixture.grant(&next);
    assert_eq!(fixture.release(&holder), ReleaseResponse::NotHeld);
    assert_eq!(
        fixture.holder_token("twice"),
        Some(token),
        "a repeated release does not affect the next holder"
    );
}

fn release_by_unknown_attempt_does_nothing(fixture: &mut Fixture<'_>) {
    let (holder, waiter) = (fixture.request("foreign"), fixture.long_waiter("foreign"));
    let unknown = fixture.request("foreign");
    let token = fixture.grant(&holder);
    fixture.enqueue(&waiter);
    assert_eq!(fixture.release(&unknown), ReleaseResponse::NotHeld);
    assert_eq!(fixture.cancel(&unknown, TOMBSTONE_TTL), ReleaseResponse::NotHeld);
    let info = fixture.inspect("foreign");
    assert_eq!(info.holder.and_then(|holder| holder.fencing_token), Some(token));
    assert_eq!(info.waiter_count, 1);
}

fn delayed_request_of_cancelled_attempt_is_rejected(fixture: &mut Fixture<'_>) {
    let (late, waiting) = (fixture.request("late"), fixture.long_waiter("late"));
    // The cancellations arrive before the requests, so there is nothing to release yet.
    assert_eq!(fixture.cancel(&late, TOMBSTONE_TTL), ReleaseResponse::NotHeld);
    assert_eq!(fixture.cancel(&waiting, TOMBSTONE_TTL), ReleaseResponse::NotHeld);
    assert_eq!(fixture.acquire(&late), AcquireResponse::Cancelled);
    assert_eq!(fixture.acquire_from(ClientId::Second, &waiting), AcquireResponse::Cancelled);
    let info = fixture.inspect("late");
    assert_eq!((info.holder, info.waiter_count), (None, 0), "nothing is held or queued");
}

fn cancelling_holder_frees_lock(fixture: &mut Fixture<'_>) {
    let (holder, next) = (fixture.request("undo"), fixture.request("undo"));
    fixture.grant(&holder);
    assert_eq!(fixture.cancel(&holder, TOMBSTONE_TTL), ReleaseResponse::Released);
    assert_eq!(
        fixture.acquire(&holder),
        AcquireResponse::Cancelled,
        "a cancelled attempt cannot reacquire"
    );
    fixture.grant(&next);
    assert!(matches!(fixture.renew(&holder), leasehold::raw::RenewResponse::Lost(_)));
}

fn cancelled_waiter_is_never_granted(fixture: &mut Fixture<'_>) {
    let (holder, cancelled) = (fixture.request("gone"), fixture.long_waiter("gone"));
    fixture.grant(&holder);
    fixture.enqueue(&cancelled);
    assert_eq!(fixture.cancel(&cancelled, TOMBSTONE_TTL), ReleaseResponse::Dequeued);
    assert_eq!(
        fixture.acquire(&cancelled),
        AcquireResponse::Cancelled,
        "an in-flight heartbeat is rejected"
    );
    fixture.release(&holder);
    assert_eq!(fixture.holder_token("gone"), None);
}

fn cancelling_holder_hands_off(fixture: &mut Fixture<'_>) {
    let (holder, waiter) = (fixture.request("pass"), fixture.long_waiter("pass"));
    fixture.grant(&holder);
    fixture.enqueue(&waiter);
    fixture.cancel(&holder, TOMBSTONE_TTL);
    let info = fixture.inspect("pass");
    let client_info = info.holder.map(|holder| holder.client_info);
    assert_eq!(client_info.as_deref(), Some(&*waiter.client_info));
}

fn tombstone_blocks_only_its_own_attempt(fixture: &mut Fixture<'_>) {
    let (cancelled, other) = (fixture.request("own"), fixture.request("own"));
    fixture.cancel(&cancelled, TOMBSTONE_TTL);
    fixture.grant(&other);
}

/// A store's fast path for uncontended locks must preserve tombstones.
fn tombstone_outlasts_other_leases(fixture: &mut Fixture<'_>) {
    let cancelled = fixture.long_waiter("phases");
    fixture.cancel(&cancelled, TOMBSTONE_TTL);
    let mut last = 0;
    for _ in 0..3 {
        let other = fixture.request("phases");
        let token = fixture.grant(&other);
        assert!(token > last, "{token} after {last}");
        last = token;
        assert_eq!(
            fixture.acquire(&cancelled),
            AcquireResponse::Cancelled,
            "while another attempt holds the lock"
        );
        let next = fixture.long_waiter("phases");
        fixture.enqueue(&next);
        fixture.release(&other);
        fixture.release(&next);
        assert_eq!(
            fixture.acquire(&cancelled),
            AcquireResponse::Cancelled,
            "while the lock is free"
        );
    }
    for _ in 0..3 {
        let other = fixture.request("phases");
        fixture.grant(&other);
        assert_eq!(fixture.release(&other), ReleaseResponse::Released);
        assert_eq!(fixture.release(&other), ReleaseResponse::NotHeld);
    }
    assert_eq!(fixture.acquire(&cancelled), AcquireResponse::Cancelled, "after uncontended leases");
}

fn batch_release_responds_in_order(fixture: &mut Fixture<'_>) {
    let (held, waited, never) =
        (fixture.request("held"), fixture.long_waiter("held"), fixture.request("never"));
    fixture.grant(&held);
    fixture.enqueue(&waited);
    let leases = [LeaseRef::of(&never), LeaseRef::of(&waited), LeaseRef::of(&held)];
    let responses =
        [ReleaseResponse::NotHeld, ReleaseResponse::Dequeued, ReleaseResponse::Released];
    assert_eq!(fixture.release_many(&leases), responses);
    assert!(fixture.release_many(&[]).is_empty(), "an empty batch has no responses");
}

fn release_by_expired_holder_does_not_affect_successor(fixture: &mut Fixture<'_>) {
    let (late, successor) = (fixture.request("successor"), fixture.request("successor"));
    let waiter = fixture.long_waiter("successor");
    fixture.grant(&late);
    fixture.advance(TTL + LOCK_DELAY);
    let token = fixture.grant(&successor);
    fixture.enqueue(&waiter);
    assert_eq!(fixture.release(&late), ReleaseResponse::NotHeld);
    assert_eq!(fixture.cancel(&late, TOMBSTONE_TTL), ReleaseResponse::NotHeld);
    assert_eq!(fixture.holder_token("successor"), Some(token));
    assert_eq!(fixture.inspect("successor").waiter_count, 1);
}

fn release_after_expiry_hands_off(fixture: &mut Fixture<'_>) {
    let (late, waiter) = (fixture.request("after"), fixture.long_waiter("after"));
    fixture.grant(&late);
    fixture.enqueue(&waiter);
    fixture.advance(TTL + LOCK_DELAY);
    assert_eq!(fixture.release(&late), ReleaseResponse::NotHeld, "the lease had expired");
    let info = fixture.inspect("after");
    let client_info = info.holder.map(|holder| holder.client_info);
    assert_eq!(
        client_info.as_deref(),
        Some(&*waiter.client_info),
        "the release triggered a hand-off"
    );
}

/// An attempt gets at most one lease. Otherwise a request that was in flight while the lease
/// expired would acquire the lock again, with no caller to release it.
fn expired_attempt_cannot_reacquire(fixture: &mut Fixture<'_>) {
    for held_in_between in [false, true] {
        let late = fixture.long_waiter("once");
        fixture.grant(&late);
        fixture.advance(TTL + LOCK_DELAY);
        if held_in_between {
            let other = fixture.request("once");
            fixture.grant(&other);
            assert_eq!(
                fixture.acquire(&late),
                AcquireResponse::Cancelled,
                "an expired attempt is not queued"
            );
            fixture.release(&other);
        }
        assert_eq!(
            fixture.acquire(&late),
            AcquireResponse::Cancelled,
            "held in between: {held_in_between}"
        );
        let info = fixture.inspect("once");
        assert_eq!((info.holder, info.waiter_count), (None, 0));
    }
}

fn attempt_with_expired_hand_off_cannot_reacquire(fixture: &mut Fixture<'_>) {
    let (holder, late) = (fixture.request("hand-off"), fixture.long_waiter("hand-off"));
    let next = fixture.long_waiter("hand-off");
    fixture.grant(&holder);
    fixture.enqueue(&late);
    fixture.enqueue(&next);
    fixture.release(&holder);
    fixture.advance(HANDOFF_TTL);
    assert_eq!(fixture.acquire(&late), AcquireResponse::Cancelled, "a new attempt is needed");
    fixture.grant(&next);
}

fn tombstone_expires(fixture: &mut Fixture<'_>) {
    let cancelled = fixture.request("ends");
    fixture.cancel(&cancelled, TOMBSTONE_TTL);
    fixture.advance_almost(TOMBSTONE_TTL);
    assert_eq!(fixture.acquire(&cancelled), AcquireResponse::Cancelled);
    fixture.advance_tick();
    fixture.grant(&cancelled);
}

fn tombstone_is_never_shortened(fixture: &mut Fixture<'_>) {
    let cancelled = fixture.request("long");
    fixture.cancel(&cancelled, TOMBSTONE_TTL);
    fixture.cancel(&cancelled, Duration::from_secs(1));
    fixture.release(&cancelled);
    fixture.advance(Duration::from_secs(5));
    assert_eq!(fixture.acquire(&cancelled), AcquireResponse::Cancelled);
    fixture.cancel(&cancelled, TOMBSTONE_TTL);
    fixture.advance(Duration::from_secs(9));
    assert_eq!(
        fixture.acquire(&cancelled),
        AcquireResponse::Cancelled,
        "a tombstone can be extended"
    );
}
