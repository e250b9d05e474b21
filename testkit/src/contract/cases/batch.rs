//! Batches: multiple locks in one call, acquired atomically or independently.

use leasehold::raw::queue::AcquireResponse;
use leasehold::raw::{AcquireRequest, BatchMode};
use leasehold::{ErrorKind, LockMode};

use crate::cases;
use crate::contract::{Case, ClientId, Fixture, LOCK_DELAY, TTL};

pub(super) const CASES: &[Case] = cases![
    [AtomicBatch]:
        atomic_batch_grants_all_locks,
        atomic_batch_grants_nothing_if_one_lock_is_busy,
        atomic_batch_confirms_locks_already_held,
        atomic_batch_with_duplicate_name_is_busy,
        atomic_batch_cannot_wait,
        atomic_batch_rejects_cancelled_attempt,
        concurrent_calls_get_independent_responses;
    [Queue]:
        independent_batch_responds_per_request;
    []:
        empty_batch_returns_no_responses;
    [Lacks(&AtomicBatch)]:
        atomic_batch_is_rejected;
    [AtomicBatch, Clock]:
        atomic_batch_rejects_expired_attempt,
        atomic_batch_does_not_overtake_waiter;
];

fn requests(fixture: &mut Fixture<'_>, names: &[&str]) -> Vec<AcquireRequest> {
    names.iter().map(|name| fixture.request(name)).collect()
}

fn atomic_batch_is_rejected(fixture: &mut Fixture<'_>) {
    let pair = requests(fixture, &["a", "b"]);
    let error = fixture
        .try_acquire_many(ClientId::First, &pair, BatchMode::Atomic)
        .expect_err("atomic batches are unsupported");
    assert_eq!(error.kind(), ErrorKind::Unsupported, "{error:?}");
}

fn atomic_batch_grants_all_locks(fixture: &mut Fixture<'_>) {
    let all = requests(fixture, &["c", "a", "b"]);
    for (response, request) in fixture.acquire_many(&all, BatchMode::Atomic).iter().zip(&all) {
        let AcquireResponse::Granted { fencing_token: token, .. } = response else {
            panic!("{}: {response:?}", request.name)
        };
        assert_eq!(
            fixture.holder_token(request.name.as_str()),
            Some(*token),
            "responses are in request order"
        );
    }
}

fn atomic_batch_grants_nothing_if_one_lock_is_busy(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("b");
    let token = fixture.grant(&holder);
    let all = requests(fixture, &["a", "b", "c"]);
    let responses = fixture.acquire_many(&all, BatchMode::Atomic);
    assert_eq!(
        responses[0],
        AcquireResponse::Busy { holder: None },
        "the free lock is not acquired"
    );
    assert!(
        matches!(responses[1], AcquireResponse::Busy { holder: Some(_) }),
        "{:?}",
        responses[1]
    );
    assert_eq!(responses[2], AcquireResponse::Busy { holder: None });
    assert_eq!(fixture.list("", None, 10), ["b"]);
    assert_eq!(fixture.holder_token("b"), Some(token));
}

fn atomic_batch_confirms_locks_already_held(fixture: &mut Fixture<'_>) {
    let all = requests(fixture, &["a", "b"]);
    let token = fixture.grant(&all[0]);
    let responses = fixture.acquire_many(&all, BatchMode::Atomic);
    assert!(
        matches!(responses[0], AcquireResponse::Granted { fencing_token: same, .. } if same == token)
    );
    assert!(matches!(responses[1], AcquireResponse::Granted { .. }));
    let again = fixture.acquire_many(&all, BatchMode::Atomic);
    assert_eq!(again, responses, "a repeated batch confirms the same leases");
}

fn atomic_batch_with_duplicate_name_is_busy(fixture: &mut Fixture<'_>) {
    let all = requests(fixture, &["a", "b", "a"]);
    let responses = fixture.acquire_many(&all, BatchMode::Atomic);
    assert!(
        responses.iter().all(|response| matches!(response, AcquireResponse::Busy { .. })),
        "{responses:?}"
    );
    assert!(fixture.list("", None, 10).is_empty(), "no lock is granted");
}

fn atomic_batch_cannot_wait(fixture: &mut Fixture<'_>) {
    let all = [fixture.request("a"), fixture.long_waiter("b")];
    let error = fixture
        .try_acquire_many(ClientId::First, &all, BatchMode::Atomic)
        .expect_err("an atomic batch cannot wait");
    assert_eq!(error.kind(), ErrorKind::Unsupported, "{error:?}");
    assert!(error.message().contains("\"b\""), "{error} should name the lock");
    assert!(fixture.list("", None, 10).is_empty());
}

fn atomic_batch_rejects_cancelled_attempt(fixture: &mut Fixture<'_>) {
    let all = requests(fixture, &["a", "b"]);
    fixture.cancel(&all[1], TTL);
    let responses = fixture.acquire_many(&all, BatchMode::Atomic);
    assert_eq!(responses, [AcquireResponse::Busy { holder: None }, AcquireResponse::Cancelled]);
    assert!(fixture.list("", None, 10).is_empty());
}

/// The store must check every request for expiry before it grants the first lock.
fn atomic_batch_rejects_expired_attempt(fixture: &mut Fixture<'_>) {
    let all = requests(fixture, &["a", "b"]);
    fixture.grant(&all[1]);
    fixture.advance(TTL + LOCK_DELAY);
    let responses = fixture.acquire_many(&all, BatchMode::Atomic);
    assert_eq!(responses, [AcquireResponse::Busy { holder: None }, AcquireResponse::Cancelled]);
    assert!(fixture.list("", None, 10).is_empty());
}

fn independent_batch_responds_per_request(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("busy");
    fixture.grant(&holder);
    let cancelled = fixture.request("gone");
    fixture.cancel(&cancelled, TTL);
    let all = [
        fixture.request("busy"),
        fixture.request("free"),
        fixture.long_waiter("busy"),
        cancelled,
        holder.clone(),
        fixture.request("free"),
    ];
    let responses = fixture.acquire_many(&all, BatchMode::Independent);
    assert!(matches!(responses[0], AcquireResponse::Busy { .. }), "{:?}", responses[0]);
    assert!(matches!(responses[1], AcquireResponse::Granted { .. }), "{:?}", responses[1]);
    assert!(
        matches!(responses[2], AcquireResponse::Queued { is_head: true, .. }),
        "{:?}",
        responses[2]
    );
    assert_eq!(responses[3], AcquireResponse::Cancelled);
    assert!(matches!(responses[4], AcquireResponse::Granted { .. }), "{:?}", responses[4]);
    assert!(
        matches!(responses[5], AcquireResponse::Busy { .. }),
        "held by the second request: {:?}",
        responses[5]
    );
}

/// A store may coalesce concurrent calls, but must not merge an atomic batch with another call.
fn concurrent_calls_get_independent_responses(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("busy");
    fixture.grant(&holder);
    for mode in [LockMode::Exclusive, LockMode::Shared] {
        if mode == LockMode::Shared && !fixture.capabilities().modes.shared {
            continue;
        }
        let requests: Vec<AcquireRequest> = (0..12)
            .map(|index| match index % 3 {
                0 => AcquireRequest { mode, ..fixture.request(&format!("free {mode:?} {index}")) },
                1 => AcquireRequest { mode, ..fixture.request("busy") },
                _ => AcquireRequest { mode, ..fixture.long_waiter("busy") },
            })
            .collect();
        let batch_mode =
            |index| if index % 3 == 2 { BatchMode::Independent } else { BatchMode::Atomic };
        let calls =
            requests.chunks(1).enumerate().map(|(index, request)| (request, batch_mode(index)));
        let responses = fixture.acquire_concurrently(&calls.collect::<Vec<_>>());
        for (index, response) in responses.iter().enumerate() {
            let as_expected = match index % 3 {
                0 => matches!(response[..], [AcquireResponse::Granted { .. }]),
                1 => matches!(response[..], [AcquireResponse::Busy { holder: Some(_) }]),
                _ => matches!(response[..], [AcquireResponse::Queued { .. }]),
            };
            assert!(as_expected, "{mode:?}, call {index}: {response:?}");
        }
    }
}

fn empty_batch_returns_no_responses(fixture: &mut Fixture<'_>) {
    assert!(fixture.acquire_many(&[], BatchMode::Independent).is_empty());
    if fixture.capabilities().max_atomic_batch > 1 {
        assert!(fixture.acquire_many(&[], BatchMode::Atomic).is_empty());
    }
}

fn atomic_batch_does_not_overtake_waiter(fixture: &mut Fixture<'_>) {
    let (holder, waiter) = (fixture.request("b"), fixture.long_waiter("b"));
    fixture.grant(&holder);
    fixture.enqueue(&waiter);
    fixture.advance(TTL + LOCK_DELAY);
    let all = requests(fixture, &["a", "b"]);
    let responses = fixture.acquire_many(&all, BatchMode::Atomic);
    assert!(
        responses.iter().all(|response| matches!(response, AcquireResponse::Busy { .. })),
        "{responses:?}"
    );
    fixture.grant(&waiter);
}
