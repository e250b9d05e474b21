//! One heartbeat for all of a client's waiters of a lock, and hand-offs with the full ttl.

use std::time::Duration;

use leasehold::LockMode;
use leasehold::raw::{AcquireRequest, QueueOptions};

use crate::cases;
use crate::contract::{Case, ClientId, Fixture, HANDOFF_TTL, LOCK_DELAY, TTL, WAITER_TTL};

pub(super) const CASES: &[Case] = cases![
    [Queue]:
        heartbeat_reports_grants_and_missing_waiters,
        heartbeat_never_adds_a_waiter,
        backlog_counts_as_waiters;
    [Queue, Clock]:
        heartbeat_keeps_all_its_waiters_in_place,
        heartbeat_does_not_evict_waiters_after_a_stall,
        heartbeat_leads_to_grant_after_holder_expires,
        long_run_of_dead_waiters_is_skipped;
    [Queue, Clock, Shared]:
        heartbeat_leads_to_grant_behind_dead_writer;
    [Queue, Clock, SkipsDeadWaiters]:
        direct_hand_off_grants_the_full_ttl;
];

fn with_options(
    mut request: AcquireRequest,
    change: impl FnOnce(&mut QueueOptions),
) -> AcquireRequest {
    request.wait.as_mut().map(change);
    request
}

fn queue_behind_holder<const N: usize>(
    fixture: &mut Fixture<'_>,
    name: &str,
) -> (AcquireRequest, [AcquireRequest; N]) {
    let (holder, waiters) = (fixture.request(name), [(); N].map(|()| fixture.waiter(name)));
    fixture.grant(&holder);
    for waiter in &waiters {
        fixture.enqueue(waiter);
    }
    (holder, waiters)
}

fn heartbeat_reports_grants_and_missing_waiters(fixture: &mut Fixture<'_>) {
    let (holder, waiters) = queue_behind_holder::<3>(fixture, "x");
    assert_eq!(fixture.heartbeat(&waiters).repeat, []);
    fixture.release(&holder);
    fixture.release(&waiters[2]);
    let response = fixture.heartbeat(&waiters);
    assert_eq!(response.repeat, [waiters[0].attempt_id, waiters[2].attempt_id]);
    assert!(response.is_head);
}

/// A heartbeat can be delayed until after its waiter's release, which leaves no tombstone.
fn heartbeat_never_adds_a_waiter(fixture: &mut Fixture<'_>) {
    let (holder, waiters) = queue_behind_holder::<1>(fixture, "x");
    fixture.release(&waiters[0]);
    fixture.heartbeat(&waiters);
    assert_eq!(fixture.inspect("x").waiter_count, 0);
    fixture.release(&holder);
    fixture.heartbeat(&waiters);
    fixture.assert_holders("x", &[]);
}

fn backlog_counts_as_waiters(fixture: &mut Fixture<'_>) {
    let (_holder, [first]) = queue_behind_holder(fixture, "x");
    let reporter = with_options(fixture.waiter("x"), |wait| wait.backlog = 500);
    fixture.enqueue(&reporter);
    let info = fixture.inspect("x");
    assert_eq!((info.waiter_count, info.waiters.len()), (502, 2));
    fixture.heartbeat(&[first, with_options(reporter, |wait| wait.backlog = 7)]);
    assert_eq!(fixture.inspect("x").waiter_count, 9);
}

fn heartbeat_keeps_all_its_waiters_in_place(fixture: &mut Fixture<'_>) {
    let (holder, [first, silent, last]) = queue_behind_holder(fixture, "x");
    let own = [last, first];
    for _ in 0..3 {
        fixture.advance(WAITER_TTL - Duration::from_millis(100));
        assert_eq!(fixture.heartbeat(&own).repeat, []);
    }
    assert_eq!(fixture.inspect("x").waiter_count, 2, "{silent:?} has expired");
    fixture.release(&holder);
    fixture.assert_holders("x", &[&own[1]]);
}

/// After the store has stalled, all waiters look dead, and their heartbeats arrive in any order.
fn heartbeat_does_not_evict_waiters_after_a_stall(fixture: &mut Fixture<'_>) {
    let (holder, waiters) = queue_behind_holder::<2>(fixture, "x");
    fixture.advance(2 * WAITER_TTL);
    assert_eq!(fixture.heartbeat(&waiters[1..]).repeat, []);
    assert_eq!(fixture.heartbeat(&waiters[..1]).repeat, []);
    fixture.release(&holder);
    fixture.assert_holders("x", &[&waiters[0]]);
}

fn heartbeat_leads_to_grant_after_holder_expires(fixture: &mut Fixture<'_>) {
    let (_holder, waiters) = queue_behind_holder::<2>(fixture, "x");
    // Real time passes too for the keys of a server.
    let left = Duration::from_millis(900);
    fixture.advance(TTL + LOCK_DELAY - left);
    let response = fixture.heartbeat(&waiters);
    assert!(response.is_head && response.retry_after <= left, "{response:?}");
    fixture.advance(left);
    assert_eq!(fixture.heartbeat(&waiters).repeat, [waiters[0].attempt_id]);
    fixture.grant(&waiters[0]);
}

fn heartbeat_leads_to_grant_behind_dead_writer(fixture: &mut Fixture<'_>) {
    let read = |request| AcquireRequest { mode: LockMode::Shared, ..request };
    let (holder, writer) = (read(fixture.request("x")), fixture.waiter("x"));
    let readers = [read(fixture.waiter("x"))];
    fixture.grant(&holder);
    fixture.enqueue(&writer);
    fixture.enqueue(&readers[0]);
    assert_eq!(fixture.heartbeat(&readers).repeat, []);
    fixture.advance(WAITER_TTL);
    assert_eq!(fixture.heartbeat(&readers).repeat, [readers[0].attempt_id]);
    fixture.grant(&readers[0]);
}

/// A store may read only the head of a queue at first.
fn long_run_of_dead_waiters_is_skipped(fixture: &mut Fixture<'_>) {
    let (holder, waiters) = queue_behind_holder::<30>(fixture, "x");
    fixture.advance(WAITER_TTL - Duration::from_millis(100));
    fixture.heartbeat(&waiters[28..]);
    fixture.advance(Duration::from_millis(100));
    fixture.release(&holder);
    fixture.assert_holders("x", &[&waiters[28]]);
}

fn direct_hand_off_grants_the_full_ttl(fixture: &mut Fixture<'_>) {
    let (holder, []) = queue_behind_holder(fixture, "x");
    // A store that cannot see dead waiters knows only that the releasing client is alive.
    let sees_others = fixture.harness().store(ClientId::First).capabilities().skips_dead_waiters;
    let client = if sees_others { ClientId::Second } else { ClientId::First };
    let is_direct = fixture.harness().store(client).sees_delivery();
    let waiter = with_options(fixture.waiter("x"), |wait| wait.direct_handoff = is_direct);
    fixture.enqueue_from(client, &waiter);
    fixture.release(&holder);
    let notice = fixture.listener(client).wait_for_grants(1).remove(0);
    let lease = fixture.inspect("x").holder.expect("the lock was handed off");
    assert_eq!((notice.provisional, lease.provisional), (!is_direct, !is_direct));
    let expected = if is_direct { TTL + LOCK_DELAY } else { HANDOFF_TTL };
    fixture.assert_within_tick(lease.store_ttl, expected, "the lease's time in the store");
}
