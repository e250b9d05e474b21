//! Read-write locks.

pub(super) mod convert;
pub(super) mod fairness;

use leasehold::raw::queue::AcquireResponse;
use leasehold::raw::{AcquireRequest, BatchMode, LeaseRef, ReleaseResponse, RenewResponse};
use leasehold::{ForceReleaseResult, LockMode, LostReason};

use crate::cases;
use crate::contract::{Case, ClientId, Fixture, LOCK_DELAY, TTL};

pub(super) const CASES: &[Case] = cases![
    [Shared]:
        readers_share_lock,
        reader_excludes_writer,
        writer_excludes_readers,
        epoch_is_between_writer_tokens,
        readers_in_one_phase_share_epoch,
        reader_release_ends_only_its_own_lease,
        force_release_revokes_all_readers,
        inspect_shows_readers,
        released_readers_leave_no_records;
    [Shared, AtomicBatch]:
        atomic_batch_of_read_locks_grants_all_or_none;
    [Shared, Clock]:
        readers_expire_independently,
        renewal_extends_only_one_reader,
        reader_renewal_reports_expiry;
];

fn as_shared(request: AcquireRequest) -> AcquireRequest {
    AcquireRequest { mode: LockMode::Shared, ..request }
}

fn reader(fixture: &mut Fixture<'_>, name: &str) -> AcquireRequest {
    as_shared(fixture.request(name))
}

fn waiting_reader(fixture: &mut Fixture<'_>, name: &str) -> AcquireRequest {
    as_shared(fixture.long_waiter(name))
}

fn readers_share_lock(fixture: &mut Fixture<'_>) {
    let readers: Vec<AcquireRequest> = (0..5).map(|_| reader(fixture, "together")).collect();
    for (index, request) in readers.iter().enumerate() {
        fixture
            .grant_from(if index % 2 == 0 { ClientId::First } else { ClientId::Second }, request);
    }
    fixture.assert_holders("together", &readers.iter().collect::<Vec<_>>());
}

fn reader_excludes_writer(fixture: &mut Fixture<'_>) {
    let (one, writer) = (reader(fixture, "out"), fixture.request("out"));
    fixture.grant(&one);
    let AcquireResponse::Busy { holder: Some(info) } =
        fixture.acquire_from(ClientId::Second, &writer)
    else {
        panic!("expected a busy response with a holder");
    };
    assert_eq!(info.client_info.as_deref(), Some(&*one.client_info));
    fixture.release(&one);
    fixture.grant(&writer);
}

fn writer_excludes_readers(fixture: &mut Fixture<'_>) {
    let (writer, one) = (fixture.request("in"), reader(fixture, "in"));
    fixture.grant(&writer);
    assert!(matches!(fixture.acquire(&one), AcquireResponse::Busy { holder: Some(_) }));
    fixture.assert_holders("in", &[&writer]);
}

fn epoch_is_between_writer_tokens(fixture: &mut Fixture<'_>) {
    let mut last = 0;
    for _ in 0..5 {
        let (writer, one) = (fixture.request("epoch"), reader(fixture, "epoch"));
        let token = fixture.grant(&writer);
        assert!(token > last, "token {token} after epoch {last}");
        fixture.release(&writer);
        let epoch = fixture.grant(&one);
        assert!(epoch >= token, "epoch {epoch} after token {token}");
        assert_eq!(fixture.grant(&one), epoch, "a lease keeps its epoch");
        fixture.release(&one);
        last = epoch;
    }
}

fn readers_in_one_phase_share_epoch(fixture: &mut Fixture<'_>) {
    let (writer, one) = (fixture.request("phase"), reader(fixture, "phase"));
    let waiting: Vec<AcquireRequest> = (0..3).map(|_| waiting_reader(fixture, "phase")).collect();
    let token = fixture.grant(&writer);
    for request in &waiting {
        fixture.enqueue(request);
    }
    // Grants of other locks must not change this lock's epoch.
    let other = fixture.request("another");
    fixture.grant(&other);
    fixture.release(&writer);
    let epochs: Vec<u64> = waiting.iter().map(|request| fixture.grant(request)).collect();
    assert!(epochs.iter().all(|epoch| *epoch == epochs[0]), "{epochs:?}");
    assert!(epochs[0] >= token);
    let third = fixture.request("a third");
    fixture.grant(&third);
    assert_eq!(fixture.grant(&one), epochs[0], "a reader that joins the phase gets the same epoch");
}

fn reader_release_ends_only_its_own_lease(fixture: &mut Fixture<'_>) {
    let (one, other, unknown) =
        (reader(fixture, "own"), reader(fixture, "own"), reader(fixture, "own"));
    fixture.grant(&one);
    fixture.grant(&other);
    assert_eq!(fixture.release(&unknown), ReleaseResponse::NotHeld);
    assert_eq!(fixture.release(&one), ReleaseResponse::Released);
    assert_eq!(fixture.release(&one), ReleaseResponse::NotHeld);
    fixture.assert_holders("own", &[&other]);
}

fn force_release_revokes_all_readers(fixture: &mut Fixture<'_>) {
    let readers: Vec<AcquireRequest> = (0..3).map(|_| reader(fixture, "revoke")).collect();
    let epochs: Vec<u64> = readers.iter().map(|request| fixture.grant(request)).collect();
    assert_eq!(fixture.force_release("revoke", Some(epochs[0] + 1)), ForceReleaseResult::NotHeld);
    assert!(matches!(fixture.force_release("revoke", None), ForceReleaseResult::Released { .. }));
    fixture.assert_holders("revoke", &[]);
    for request in &readers {
        assert_eq!(fixture.renew(request), RenewResponse::Lost(LostReason::Revoked));
        assert_eq!(fixture.acquire(request), AcquireResponse::Cancelled);
    }
    let writer = fixture.request("revoke");
    assert!(fixture.grant(&writer) > epochs[0] + 1, "the force release consumed a token");
}

fn inspect_shows_readers(fixture: &mut Fixture<'_>) {
    let (one, other) = (reader(fixture, "shown"), reader(fixture, "shown"));
    let (writer, late) = (fixture.long_waiter("shown"), waiting_reader(fixture, "shown"));
    fixture.grant(&one);
    fixture.grant(&other);
    fixture.enqueue(&writer);
    fixture.enqueue(&late);
    let info = fixture.inspect("shown");
    assert!(info.holder.iter().chain(&info.others).all(|held| held.mode == LockMode::Shared));
    assert_eq!((info.others.len(), info.holder_count, info.waiter_count), (1, 2, 2));
    let queue: Vec<LockMode> = info.waiters.iter().map(|waiter| waiter.mode).collect();
    assert_eq!(queue, [LockMode::Exclusive, LockMode::Shared], "readers are listed after writers");
}

fn atomic_batch_of_read_locks_grants_all_or_none(fixture: &mut Fixture<'_>) {
    let (held, writer) = (reader(fixture, "a"), fixture.request("b"));
    fixture.grant(&held);
    fixture.grant(&writer);
    let both = [reader(fixture, "a"), reader(fixture, "b")];
    let responses = fixture.acquire_many(&both, BatchMode::Atomic);
    assert!(
        responses.iter().all(|response| matches!(response, AcquireResponse::Busy { .. })),
        "{responses:?}"
    );
    fixture.assert_holders("a", &[&held]);
    fixture.release(&writer);
    let responses = fixture.acquire_many(&both, BatchMode::Atomic);
    assert!(
        responses.iter().all(|response| matches!(response, AcquireResponse::Granted { .. })),
        "{responses:?}"
    );
    fixture.assert_holders("a", &[&held, &both[0]]);
}

fn released_readers_leave_no_records(fixture: &mut Fixture<'_>) {
    let readers: Vec<AcquireRequest> = (0..20).map(|_| reader(fixture, "row")).collect();
    for request in &readers {
        fixture.grant(request);
    }
    let leases: Vec<LeaseRef> = readers.iter().map(LeaseRef::of).collect();
    fixture.release_many(&leases);
    if let Some(records) = fixture.harness().record_count() {
        assert_eq!(records, 0, "records after all readers released");
    }
}

/// One reader's renewal must not keep a crashed reader's lease alive.
fn readers_expire_independently(fixture: &mut Fixture<'_>) {
    let (dead, live) = (reader(fixture, "dead"), reader(fixture, "dead"));
    fixture.grant(&dead);
    fixture.grant(&live);
    fixture.advance(TTL);
    assert!(matches!(fixture.renew(&live), RenewResponse::Renewed { .. }));
    fixture.assert_holders("dead", &[&dead, &live]);
    fixture.advance(LOCK_DELAY);
    fixture.assert_holders("dead", &[&live]);
}

fn renewal_extends_only_one_reader(fixture: &mut Fixture<'_>) {
    let (one, other) = (reader(fixture, "one"), reader(fixture, "one"));
    fixture.grant(&one);
    fixture.grant(&other);
    fixture.advance(TTL);
    fixture.renew(&one);
    let info = fixture.inspect("one");
    for held in info.holder.iter().chain(&info.others) {
        let own = held.client_info == one.client_info;
        assert_eq!(held.store_ttl > LOCK_DELAY, own, "{held:?}");
    }
}

fn reader_renewal_reports_expiry(fixture: &mut Fixture<'_>) {
    let (other, late) = (reader(fixture, "late"), reader(fixture, "late"));
    fixture.grant(&late);
    fixture.advance(TTL);
    fixture.grant(&other);
    fixture.advance(LOCK_DELAY);
    assert_eq!(fixture.renew(&late), RenewResponse::Lost(LostReason::Expired), "not superseded");
    assert_eq!(
        fixture.acquire(&late),
        AcquireResponse::Cancelled,
        "an attempt gets at most one lease"
    );
    fixture.assert_holders("late", &[&other]);
}
