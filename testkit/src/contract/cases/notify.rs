//! Hand-off notifications, which go only to the waiter's client.

use leasehold::raw::AcquireRequest;
use leasehold::raw::queue::AcquireResponse;

use crate::cases;
use crate::contract::{Case, ClientId, Fixture, LOCK_DELAY, TTL};

pub(super) const CASES: &[Case] = cases![
    [Queue]:
        hand_off_notifies_only_client_of_waiter,
        hand_off_within_one_client_notifies,
        immediate_grant_sends_no_notification,
        force_release_notifies_waiter,
        each_hand_off_notifies_once;
    [Queue, SkipsDeadWaiters]:
        waiter_of_crashed_client_is_skipped;
    [Queue, Clock]:
        expiry_detected_by_another_request_notifies_waiter;
];

/// Asserts that `client` receives exactly one hand-off notification, and that it is for `request`.
fn assert_notified(fixture: &Fixture<'_>, client: ClientId, request: &AcquireRequest) {
    let grants = fixture.listener(client).wait_for_grants(1);
    assert_eq!(grants.len(), 1, "expected one notification: {grants:?}");
    assert_eq!(grants[0].attempt_id, request.attempt_id, "the notification is for the waiter");
    let holder = fixture.inspect(request.name.as_str()).holder.expect("the lock was handed off");
    assert_eq!(
        Some(grants[0].fencing_token),
        holder.fencing_token,
        "the notification has the lease's token"
    );
}

fn hand_off_notifies_only_client_of_waiter(fixture: &mut Fixture<'_>) {
    let (holder, waiter) = (fixture.request("notify"), fixture.long_waiter("notify"));
    let behind = fixture.long_waiter("notify");
    fixture.grant_from(ClientId::First, &holder);
    fixture.enqueue_from(ClientId::Second, &waiter);
    fixture.enqueue_from(ClientId::First, &behind);
    fixture.release(&holder);
    assert_notified(fixture, ClientId::Second, &waiter);
    assert!(
        fixture.listener(ClientId::First).grants().is_empty(),
        "the other client is not notified"
    );
}

fn hand_off_within_one_client_notifies(fixture: &mut Fixture<'_>) {
    let (holder, waiter) = (fixture.request("own"), fixture.long_waiter("own"));
    fixture.grant(&holder);
    fixture.enqueue(&waiter);
    fixture.release(&holder);
    assert_notified(fixture, ClientId::First, &waiter);
}

fn immediate_grant_sends_no_notification(fixture: &mut Fixture<'_>) {
    let (free, holder) = (fixture.long_waiter("free"), fixture.request("later"));
    let waiter = fixture.long_waiter("later");
    fixture.grant(&free);
    fixture.grant(&free);
    fixture.grant(&holder);
    fixture.enqueue(&waiter);
    fixture.release(&holder);
    // Notifications are ordered, so receiving this one first shows that the earlier grants sent
    // none.
    assert_notified(fixture, ClientId::First, &waiter);
}

fn force_release_notifies_waiter(fixture: &mut Fixture<'_>) {
    let (holder, waiter) = (fixture.request("revoke"), fixture.long_waiter("revoke"));
    fixture.grant(&holder);
    fixture.enqueue_from(ClientId::Second, &waiter);
    fixture.force_release("revoke", None);
    assert_notified(fixture, ClientId::Second, &waiter);
}

fn each_hand_off_notifies_once(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("many");
    fixture.grant(&holder);
    let waiters: Vec<AcquireRequest> = (0..20).map(|_| fixture.long_waiter("many")).collect();
    for waiter in &waiters {
        fixture.enqueue_from(ClientId::Second, waiter);
    }
    let mut last = holder;
    for (index, waiter) in waiters.iter().enumerate() {
        fixture.release(&last);
        let grants = fixture.listener(ClientId::Second).wait_for_grants(index + 1);
        assert_eq!(grants.len(), index + 1, "one notification per hand-off");
        assert_eq!(grants[index].attempt_id, waiter.attempt_id);
        last = waiter.clone();
    }
}

fn waiter_of_crashed_client_is_skipped(fixture: &mut Fixture<'_>) {
    let (holder, crashed, live) =
        (fixture.request("crash"), fixture.long_waiter("crash"), fixture.long_waiter("crash"));
    fixture.grant_from(ClientId::First, &holder);
    fixture.enqueue_from(ClientId::Second, &crashed);
    fixture.enqueue_from(ClientId::First, &live);
    fixture.harness().crash(ClientId::Second);
    fixture.release(&holder);
    let grants = fixture.listener(ClientId::First).wait_for_grants(1);
    assert_eq!(
        grants[0].attempt_id, live.attempt_id,
        "the live waiter is granted without waiting for the hand-off ttl"
    );
    fixture.grant(&live);
}

fn expiry_detected_by_another_request_notifies_waiter(fixture: &mut Fixture<'_>) {
    let (holder, waiter) = (fixture.request("seen"), fixture.long_waiter("seen"));
    fixture.grant(&holder);
    fixture.enqueue_from(ClientId::Second, &waiter);
    fixture.advance(TTL + LOCK_DELAY);
    let newcomer = fixture.request("seen");
    assert!(matches!(fixture.acquire(&newcomer), AcquireResponse::Busy { .. }));
    assert_notified(fixture, ClientId::Second, &waiter);
}
