//! Tests for exact messages and time boundaries, which the model and contract suites do not check.

use std::sync::Arc;
use std::time::Duration;

use super::{
    LeaseRecord, LockTable, Transaction, acquire, check_grantable, renew, resize, transfer,
};
use crate::store::memory::Locks;
use crate::store::queue::AcquireResponse;
use crate::store::{
    AcquireRequest, LeaseRef, LockMode, QueueOptions, RenewResponse, ResizeRequest, TransferRequest,
};
use crate::sys::Timestamp;
use crate::sys::{AttemptId, BootTime};
use crate::{ClientInfo, LostReason, Name, Owner};

const TTL: Duration = Duration::from_secs(30);
const LOCK_DELAY: Duration = Duration::from_secs(3);

fn at(seconds: u64) -> Timestamp {
    let now = BootTime::from_nanos(seconds * 1_000_000_000);
    Timestamp { now, wall_us: seconds * 1_000_000 }
}

fn request(attempt: u8, mode: LockMode) -> AcquireRequest {
    AcquireRequest {
        name: Name::new("rules").expect("a valid name"),
        mode,
        attempt_id: AttemptId::from_bytes([attempt; 16]),
        ttl: TTL,
        lock_delay: LOCK_DELAY,
        auto_renew: true,
        wait: None,
        owner: None,
        client_info: Arc::new(ClientInfo::default()),
    }
}

fn run_acquire(locks: &mut Locks, request: &AcquireRequest, at: Timestamp) -> AcquireResponse {
    acquire(&mut locks.rows(&request.name), request, 1, at, &mut Vec::new())
        .expect("memory tables do not fail")
}

#[test]
fn upgrade_deadlock_reports_the_other_readers() {
    let mut locks = Locks::default();
    for reader in 1..=3 {
        let response = run_acquire(&mut locks, &request(reader, LockMode::Shared), at(1));
        assert!(matches!(response, AcquireResponse::Granted { .. }));
    }
    let AcquireResponse::Deadlock { cycle } =
        run_acquire(&mut locks, &request(1, LockMode::Exclusive), at(2))
    else {
        panic!("expected a deadlock");
    };
    assert_eq!(
        cycle,
        [
            "a reader of lock \"rules\" that is upgrading to a write lock",
            "2 other readers, which block the upgrade",
        ]
    );
}

/// Otherwise every request with a previous capacity would cause a write.
#[test]
fn capacity_record_is_refreshed_after_half_its_lifetime() {
    let mut locks = Locks::default();
    let half = 12 * 3600;
    let one = request(1, LockMode::Permits { count: 1, capacity: 2 });
    let mut table = locks.rows(&one.name);
    let change = ResizeRequest { from: 2, to: 3, version: 0 };
    resize(&mut table, &change, at(1), &mut Vec::new()).expect("memory tables do not fail");
    for (requested_at, until) in [(1 + half, 1 + 2 * half), (2 + half, 2 + 3 * half)] {
        check_grantable(&mut table, &one, at(requested_at), &mut Vec::new())
            .expect("memory tables do not fail");
        let record = table
            .capacity(at(requested_at).now)
            .expect("memory tables do not fail")
            .expect("a capacity record");
        assert_eq!(record.until, at(until).now, "requested at {requested_at} s");
    }
}

/// Returns the response that would reject `request` in an atomic batch.
fn check(locks: &mut Locks, request: &AcquireRequest, at: Timestamp) -> Option<AcquireResponse> {
    check_grantable(&mut locks.rows(&request.name), request, at, &mut Vec::new())
        .expect("memory tables do not fail")
}

#[test]
fn held_mode_determines_which_modes_are_grantable() {
    let permits = |count, capacity| LockMode::Permits { count, capacity };
    let busy = AcquireResponse::Busy { holder: None };
    let conflict = |current| Some(AcquireResponse::ModeConflict { current });
    let writes = LockMode::Exclusive;
    let reads = LockMode::Shared;
    let one = permits(1, 4);
    for (held, other, requested, expected) in [
        (writes, None, writes, None),
        (writes, None, reads, None),
        (writes, None, one, conflict(writes)),
        (reads, Some(reads), reads, None),
        (reads, Some(reads), writes, Some(busy.clone())),
        (reads, None, writes, None),
        (reads, None, one, conflict(reads)),
        (one, Some(one), one, None),
        (one, Some(one), permits(2, 4), Some(busy)),
        (one, None, permits(1, 5), conflict(one)),
        (one, None, writes, conflict(one)),
    ] {
        let mut locks = Locks::default();
        run_acquire(&mut locks, &request(1, held), at(1));
        if let Some(mode) = other {
            run_acquire(&mut locks, &request(2, mode), at(1));
        }
        let response = check(&mut locks, &request(1, requested), at(2));
        assert_eq!(response, expected, "{requested:?} while holding {held:?}, with {other:?}");
    }
}

/// The second at which a lease granted at 1 s expires.
const EXPIRY: u64 = 1 + TTL.as_secs() + LOCK_DELAY.as_secs();

fn waiting(attempt: u8, mode: LockMode, waiter_ttl: Duration) -> AcquireRequest {
    let max_queue = 9;
    let priority = 0;
    let token_count = 1;
    let handoff_ttl = TTL;
    let heartbeat = TTL;
    let wait = QueueOptions {
        waiter_ttl,
        handoff_ttl,
        direct_handoff: false,
        heartbeat_interval: heartbeat,
        max_queue,
        priority,
        token_count,
        backlog: 0,
    };
    AcquireRequest { wait: Some(wait), ..request(attempt, mode) }
}

fn queue(locks: &mut Locks, waiter: &AcquireRequest) {
    let response = run_acquire(locks, waiter, at(1));
    assert!(matches!(response, AcquireResponse::Queued { .. }), "{response:?}");
}

#[test]
fn only_a_live_waiter_causes_a_mode_conflict() {
    let conflict = Some(AcquireResponse::ModeConflict { current: LockMode::Shared });
    for (requested_at, expected) in [(EXPIRY - 1, conflict), (EXPIRY, None)] {
        let mut locks = Locks::default();
        run_acquire(&mut locks, &request(1, LockMode::Exclusive), at(1));
        queue(&mut locks, &waiting(2, LockMode::Shared, TTL + LOCK_DELAY));
        let response = check(&mut locks, &request(2, LockMode::Exclusive), at(requested_at));
        assert_eq!(response, expected, "at {requested_at} s");
    }
}

#[test]
fn reader_that_dies_as_its_phase_begins_is_skipped() {
    let mut locks = Locks::default();
    let mut hand_offs = Vec::new();
    run_acquire(&mut locks, &request(1, LockMode::Exclusive), at(1));
    queue(&mut locks, &waiting(2, LockMode::Shared, TTL + LOCK_DELAY));
    let writer = waiting(3, LockMode::Exclusive, 2 * TTL);
    queue(&mut locks, &writer);
    let other = request(4, LockMode::Exclusive);
    acquire(&mut locks.rows(&other.name), &other, 1, at(EXPIRY), &mut hand_offs)
        .expect("memory tables do not fail");
    let hand_offs: Vec<AttemptId> = hand_offs.iter().map(|hand_off| hand_off.attempt_id).collect();
    assert_eq!(hand_offs, [writer.attempt_id]);
}

/// After a downgrade whose response was lost, the holder still renews in exclusive mode.
#[test]
fn only_a_live_lease_supersedes_a_lost_one() {
    for (other_expiry, expected) in
        [(EXPIRY + 9, LostReason::Superseded), (EXPIRY, LostReason::Expired)]
    {
        let mut locks = Locks::default();
        let own = request(1, LockMode::Shared);
        run_acquire(&mut locks, &own, at(1));
        let other = AcquireRequest {
            ttl: Duration::from_secs(other_expiry - 1) - LOCK_DELAY,
            ..request(2, LockMode::Shared)
        };
        run_acquire(&mut locks, &other, at(1));
        let lease = LeaseRef { mode: LockMode::Exclusive, ..LeaseRef::of(&own) };
        let renewal = renew(&mut locks.rows(&own.name), &lease, at(EXPIRY))
            .expect("memory tables do not fail");
        assert_eq!(
            renewal,
            RenewResponse::Lost(expected),
            "other lease expires at {other_expiry} s"
        );
    }
}

/// Tokens order readers relative to writers, but not relative to each other.
#[test]
fn reader_gets_the_token_of_the_previous_writer() {
    let mut locks = Locks::default();
    let writer = run_acquire(&mut locks, &request(1, LockMode::Exclusive), at(1));
    assert_eq!(run_acquire(&mut locks, &request(2, LockMode::Shared), at(EXPIRY)), writer);
}

/// Transfers the exclusive lease of attempt `from` to attempt `to`, and returns its fencing token.
fn run_transfer(locks: &mut Locks, from: u8, to: u8, at: Timestamp) -> Option<u64> {
    let [from, to] = [from, to].map(|attempt| request(attempt, LockMode::Exclusive));
    let request = TransferRequest { from: from.attempt_id, to: LeaseRef::of(&to), resumer: None };
    transfer(&mut locks.rows(&to.name), &request, at, &mut Vec::new())
        .expect("memory tables do not fail")
}

#[test]
fn transfer_confirms_lease_and_restarts_its_ttl() {
    let mut locks = Locks::default();
    let first =
        AcquireRequest { owner: Some(Owner::from_id(7)), ..request(1, LockMode::Exclusive) };
    run_acquire(&mut locks, &first, at(1));
    let holder = |locks: &mut Locks| locks.rows(&first.name).holder().unwrap().expect("a holder");
    let before = LeaseRecord { provisional: true, ..holder(&mut locks) };
    locks.rows(&first.name).set_lease(&before).unwrap();

    let to = LeaseRef::of(&request(2, LockMode::Exclusive));
    let resumer = Arc::new(ClientInfo { pid: 42, ..ClientInfo::default() });
    let expected = LeaseRecord {
        attempt_id: to.attempt_id,
        until: at(5).now + TTL + LOCK_DELAY,
        holder_deadline: at(5).now + TTL,
        provisional: false,
        owner: None,
        client_info: Arc::clone(&resumer),
        ..before
    };
    let request = TransferRequest { from: first.attempt_id, to, resumer: Some(resumer) };
    let token = transfer(&mut locks.rows(&first.name), &request, at(5), &mut Vec::new()).unwrap();
    assert_eq!(token, Some(expected.fencing_token));
    assert_eq!(holder(&mut locks), expected);
}

#[test]
fn delayed_transfer_cannot_return_lease_to_earlier_attempt() {
    let mut locks = Locks::default();
    run_acquire(&mut locks, &request(1, LockMode::Exclusive), at(1));
    assert!(run_transfer(&mut locks, 1, 2, at(2)).is_some());
    assert_eq!(run_transfer(&mut locks, 2, 1, at(3)), None);
}
