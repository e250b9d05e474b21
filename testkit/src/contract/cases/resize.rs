//! Changing the capacity of a semaphore that is in use.

use std::sync::Arc;
use std::time::Duration;

use leasehold::raw::queue::AcquireResponse;
use leasehold::raw::queue::rules::RESIZE_RETENTION;
use leasehold::raw::{AcquireRequest, BatchMode, RenewResponse, ResizeResponse};
use leasehold::{ErrorKind, LockMode};

use super::with_permits;
use crate::cases;
use crate::contract::{Case, ClientId, Fixture};

pub(super) const CASES: &[Case] = cases![
    [Resize]:
        growing_grants_waiters,
        shrinking_revokes_no_permits,
        waiter_exceeding_new_capacity_is_rejected,
        previous_capacity_resolves_to_current,
        resize_with_stale_version_is_rejected,
        resize_from_wrong_capacity_is_rejected,
        exclusive_lock_cannot_be_resized,
        resize_persists_while_semaphore_is_idle,
        resize_to_zero_is_rejected;
    [Lacks(&Resize)]:
        unsupported_resize_is_rejected;
    [Resize, Clock]:
        resize_is_retained_while_old_capacity_is_used,
        unused_resize_expires,
        resize_survives_failed_atomic_batch;
];

/// Resizes the semaphore from the second client, asserts success, and returns the new version.
fn resize(fixture: &Fixture<'_>, name: &str, capacities: (u32, u32), version: u64) -> u64 {
    match fixture.resize(ClientId::Second, name, capacities, version) {
        ResizeResponse::Changed { version } => version,
        other => panic!("expected {name} to be resized, got {other:?}"),
    }
}

/// Returns the number of held permits and the capacity.
fn usage(fixture: &Fixture<'_>, name: &str) -> (u32, u32) {
    let info = fixture.inspect(name);
    let modes = info.holder.iter().chain(&info.others).map(|holder| match holder.mode {
        LockMode::Permits { count, capacity } => (count, capacity),
        other => panic!("expected {name} to be a semaphore, got {other}"),
    });
    modes.fold((0, 0), |(sum, _), (count, capacity)| (sum + count, capacity))
}

fn is_capacity_conflict(response: &AcquireResponse, expected: u32) -> bool {
    matches!(response, AcquireResponse::ModeConflict { current: LockMode::Permits { capacity, .. } } if *capacity == expected)
}

fn growing_grants_waiters(fixture: &mut Fixture<'_>) {
    let holders = [
        with_permits(1, 2, fixture.request("growth")),
        with_permits(1, 2, fixture.request("growth")),
    ];
    let waiters = [1, 2, 2].map(|count| with_permits(count, 2, fixture.long_waiter("growth")));
    for request in &holders {
        fixture.grant(request);
    }
    for request in &waiters {
        fixture.enqueue(request);
    }
    resize(fixture, "growth", (2, 5), 0);
    assert_eq!(usage(fixture, "growth"), (5, 5));
    let notices = fixture.listener(ClientId::First).wait_for_grants(2);
    assert_eq!(
        [notices[0].attempt_id, notices[1].attempt_id],
        [waiters[0].attempt_id, waiters[1].attempt_id]
    );
    // The waiters confirm their hand-offs with requests that still specify the old capacity.
    fixture.grant(&waiters[0]);
    fixture.grant(&waiters[1]);
    assert!(fixture.enqueue(&waiters[2]), "the third waiter is now the head");
    fixture.release(&waiters[1]);
    assert_eq!(usage(fixture, "growth"), (5, 5));
}

fn shrinking_revokes_no_permits(fixture: &mut Fixture<'_>) {
    let holders = [1, 1, 2].map(|count| with_permits(count, 4, fixture.request("less")));
    let waiter = with_permits(1, 4, fixture.long_waiter("less"));
    for request in &holders {
        fixture.grant(request);
    }
    fixture.enqueue(&waiter);
    resize(fixture, "less", (4, 2), 0);
    assert_eq!(usage(fixture, "less"), (4, 2));
    for request in &holders {
        assert!(matches!(fixture.renew(request), RenewResponse::Renewed { .. }));
    }
    for (request, held) in [(&holders[0], 3), (&holders[1], 2)] {
        fixture.release(request);
        assert_eq!(usage(fixture, "less"), (held, 2), "no permit is free yet");
        assert!(fixture.enqueue(&waiter));
    }
    fixture.release(&holders[2]);
    assert_eq!(usage(fixture, "less"), (1, 2));
    fixture.grant(&waiter);
}

fn waiter_exceeding_new_capacity_is_rejected(fixture: &mut Fixture<'_>) {
    let holder = with_permits(1, 4, fixture.request("more"));
    let (large, small) = (
        with_permits(4, 4, fixture.long_waiter("more")),
        with_permits(1, 4, fixture.long_waiter("more")),
    );
    fixture.grant(&holder);
    assert!(fixture.enqueue(&large));
    assert!(!fixture.enqueue(&small));
    resize(fixture, "more", (4, 3), 0);
    assert_eq!(usage(fixture, "more"), (2, 3), "the large request no longer blocks the queue");
    assert!(is_capacity_conflict(&fixture.acquire(&large), 3));
    let again = with_permits(4, 4, fixture.request("more"));
    assert!(is_capacity_conflict(&fixture.acquire(&again), 3));
    let batch = fixture.acquire_many(&[again], BatchMode::Atomic);
    assert!(is_capacity_conflict(&batch[0], 3));
}

fn previous_capacity_resolves_to_current(fixture: &mut Fixture<'_>) {
    let holder = with_permits(1, 2, fixture.request("previous"));
    fixture.grant(&holder);
    let first = resize(fixture, "previous", (2, 3), 0);
    resize(fixture, "previous", (3, 5), first);
    for capacity in [2, 3, 5] {
        let request = with_permits(1, capacity, fixture.request("previous"));
        fixture.grant(&request);
        assert_eq!(
            fixture.grant(&request),
            fixture.grant(&request),
            "a repeated request confirms the same lease"
        );
    }
    let request = with_permits(1, 2, fixture.request("previous"));
    assert!(matches!(
        fixture.acquire_many(&[request], BatchMode::Atomic)[0],
        AcquireResponse::Granted { .. }
    ));
    assert_eq!(usage(fixture, "previous"), (5, 5));
    let other = with_permits(1, 4, fixture.request("previous"));
    assert!(is_capacity_conflict(&fixture.acquire(&other), 5));
}

/// A delayed or duplicated resize request must have no effect.
fn resize_with_stale_version_is_rejected(fixture: &mut Fixture<'_>) {
    let holder = with_permits(1, 2, fixture.request("known"));
    fixture.grant(&holder);
    let first = resize(fixture, "known", (2, 3), 0);
    let second = resize(fixture, "known", (3, 2), first);
    assert!(second > first);
    for late in [0, first] {
        let response = fixture.resize(ClientId::First, "known", (2, 3), late);
        let ResizeResponse::Unchanged { current: Some(current), version } = response else {
            panic!("expected the stale resize to be rejected, got {response:?}");
        };
        assert_eq!((current.to_string().as_str(), version), ("a semaphore of 2", second));
    }
    assert_eq!(usage(fixture, "known"), (1, 2));
}

fn resize_from_wrong_capacity_is_rejected(fixture: &mut Fixture<'_>) {
    let holder = with_permits(1, 2, fixture.request("other"));
    fixture.grant(&holder);
    let response = fixture.resize(ClientId::First, "other", (3, 4), 0);
    assert!(
        matches!(
            response,
            ResizeResponse::Unchanged {
                current: Some(LockMode::Permits { capacity: 2, .. }),
                version: 0
            }
        ),
        "{response:?}"
    );
    assert_eq!(usage(fixture, "other"), (1, 2));
}

fn exclusive_lock_cannot_be_resized(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("lock");
    fixture.grant(&holder);
    let current = Some(LockMode::Exclusive);
    let unchanged = ResizeResponse::Unchanged { current, version: 0 };
    assert_eq!(fixture.resize(ClientId::First, "lock", (2, 3), 0), unchanged);
}

/// A resize must stay in effect even while no permits are held.
fn resize_persists_while_semaphore_is_idle(fixture: &mut Fixture<'_>) {
    let version = resize(fixture, "free", (1, 2), 0);
    let other = with_permits(1, 4, fixture.request("free"));
    assert!(is_capacity_conflict(&fixture.acquire(&other), 2), "the resize is still in effect");
    let requests =
        [with_permits(1, 1, fixture.request("free")), with_permits(1, 2, fixture.request("free"))];
    for request in &requests {
        fixture.grant(request);
    }
    for request in &requests {
        fixture.release(request);
    }
    let late = fixture.resize(ClientId::First, "free", (1, 9), 0);
    assert!(matches!(late, ResizeResponse::Unchanged { version: last, .. } if last == version));
    assert!(is_capacity_conflict(&fixture.acquire(&other), 2));
}

fn resize_to_zero_is_rejected(fixture: &mut Fixture<'_>) {
    let error = fixture.try_resize("none", (1, 0)).expect_err("rejected");
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
}

fn unsupported_resize_is_rejected(fixture: &mut Fixture<'_>) {
    let error = fixture.try_resize("none", (1, 2)).expect_err("rejected");
    assert_eq!(error.kind(), ErrorKind::Unsupported);
}

/// Each request that specifies the old capacity restarts the retention period.
fn resize_is_retained_while_old_capacity_is_used(fixture: &mut Fixture<'_>) {
    resize(fixture, "retained", (1, 2), 0);
    for _ in 0..3 {
        fixture.advance(RESIZE_RETENTION - Duration::from_secs(60));
        let request = with_permits(1, 1, fixture.request("retained"));
        fixture.grant(&request);
        fixture.release(&request);
        let other = with_permits(1, 3, fixture.request("retained"));
        assert!(is_capacity_conflict(&fixture.acquire(&other), 2));
    }
}

/// The batch requests an exclusive lock with the semaphore's name, and another lock that is busy.
fn resize_survives_failed_atomic_batch(fixture: &mut Fixture<'_>) {
    resize(fixture, "one", (1, 2), 0);
    let blocker = fixture.request("two");
    fixture.grant(&blocker);
    let one = fixture.request("one");
    let two =
        AcquireRequest { client_info: Arc::clone(&one.client_info), ..fixture.request("two") };
    let responses = fixture.acquire_many(&[one, two], BatchMode::Atomic);
    assert!(
        !responses.iter().any(|response| matches!(response, AcquireResponse::Granted { .. })),
        "{responses:?}"
    );
    fixture.advance(RESIZE_RETENTION / 8);
    let other = with_permits(1, 3, fixture.request("one"));
    assert!(is_capacity_conflict(&fixture.acquire(&other), 2), "the resize is still in effect");
}

fn unused_resize_expires(fixture: &mut Fixture<'_>) {
    let first = resize(fixture, "dropped", (1, 2), 0);
    fixture.advance_almost(RESIZE_RETENTION);
    let other = with_permits(2, 3, fixture.request("dropped"));
    assert!(is_capacity_conflict(&fixture.acquire(&other), 2));
    fixture.advance_tick();
    fixture.grant(&other);
    let response = fixture.resize(ClientId::First, "dropped", (3, 4), first);
    assert!(matches!(response, ResizeResponse::Unchanged { version: 0, .. }), "{response:?}");
    assert!(resize(fixture, "dropped", (3, 4), 0) > first, "versions keep increasing");
}
