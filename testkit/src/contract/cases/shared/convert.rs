//! Upgrading a read lock and downgrading a write lock.

use leasehold::LockMode;
use leasehold::raw::queue::AcquireResponse;
use leasehold::raw::{AcquireRequest, BatchMode, RenewResponse};

use super::{as_shared, reader, waiting_reader};
use crate::cases;
use crate::contract::{Case, Fixture};

pub(crate) const CASES: &[Case] = cases![
    [Shared]:
        downgrade_keeps_token_and_admits_readers,
        downgrade_is_idempotent,
        conversion_requires_held_lease;
    [Shared, Upgrade]:
        sole_reader_can_upgrade,
        upgrade_with_other_readers_is_rejected;
];

fn downgrade_keeps_token_and_admits_readers(fixture: &mut Fixture<'_>) {
    let writer = fixture.request("down");
    let token = fixture.grant(&writer);
    let (late, next) = (waiting_reader(fixture, "down"), fixture.long_waiter("down"));
    fixture.enqueue(&next);
    fixture.enqueue(&late);
    let downgrade = as_shared(writer.clone());
    assert_eq!(fixture.grant(&downgrade), token, "a downgrade keeps the token");
    fixture.assert_holders("down", &[&writer, &late]);
    assert_eq!(fixture.grant(&late), token, "the reader's epoch is the writer's token");
    assert!(matches!(fixture.renew(&downgrade), RenewResponse::Renewed { .. }));
    fixture.release(&downgrade);
    fixture.release(&late);
    fixture.assert_holders("down", &[&next]);
}

fn downgrade_is_idempotent(fixture: &mut Fixture<'_>) {
    let (writer, other) = (fixture.request("again"), reader(fixture, "again"));
    let token = fixture.grant(&writer);
    let downgrade = as_shared(writer.clone());
    assert_eq!(fixture.grant(&downgrade), token);
    assert_eq!(fixture.grant(&other), token);
    assert_eq!(
        fixture.grant(&downgrade),
        token,
        "a retry after a lost response gets the same token"
    );
    fixture.assert_holders("again", &[&writer, &other]);
}

fn sole_reader_can_upgrade(fixture: &mut Fixture<'_>) {
    let (only, late) = (reader(fixture, "only"), reader(fixture, "only"));
    let epoch = fixture.grant(&only);
    let upgrade = AcquireRequest { mode: LockMode::Exclusive, ..only.clone() };
    let token = fixture.grant(&upgrade);
    assert!(token > epoch, "an upgrade needs a new token, got {token} after {epoch}");
    assert!(matches!(fixture.acquire(&late), AcquireResponse::Busy { .. }));
    assert_eq!(fixture.grant(&upgrade), token, "a lease keeps its token");
}

/// A conversion must not restore a lost or released lease, because another attempt may have held
/// the lock in the meantime.
fn conversion_requires_held_lease(fixture: &mut Fixture<'_>) {
    let read = |fixture: &mut Fixture<'_>| reader(fixture, "changed");
    let (never, released, held) = (read(fixture), read(fixture), read(fixture));
    let convert = |fixture: &Fixture<'_>, request: &AcquireRequest, mode| {
        let request = AcquireRequest { mode, ..request.clone() };
        fixture.acquire_many(&[request], BatchMode::Convert).remove(0)
    };
    for mode in [LockMode::Shared, LockMode::Exclusive] {
        assert_eq!(convert(fixture, &never, mode), AcquireResponse::Cancelled, "the lock is free");
        assert_eq!(fixture.inspect("changed").holder_count, 0, "a conversion creates no lease");
    }
    fixture.grant(&released);
    fixture.release(&released);
    fixture.grant(&held);
    for mode in [LockMode::Shared, LockMode::Exclusive] {
        assert_eq!(
            convert(fixture, &released, mode),
            AcquireResponse::Cancelled,
            "the lease was released"
        );
    }
    fixture.assert_holders("changed", &[&held]);
    for mode in [LockMode::Shared, LockMode::Exclusive, LockMode::Exclusive, LockMode::Shared] {
        let response = convert(fixture, &held, mode);
        assert!(matches!(response, AcquireResponse::Granted { .. }), "{mode:?}: {response:?}");
        assert_eq!(
            convert(fixture, &never, mode),
            AcquireResponse::Cancelled,
            "another attempt holds the lock as {mode:?}"
        );
    }
    fixture.assert_holders("changed", &[&held]);
}

fn upgrade_with_other_readers_is_rejected(fixture: &mut Fixture<'_>) {
    let (one, other) = (reader(fixture, "up"), reader(fixture, "up"));
    let epoch = fixture.grant(&one);
    fixture.grant(&other);
    for wait in [None, fixture.long_waiter("up").wait] {
        let upgrade = AcquireRequest { mode: LockMode::Exclusive, wait, ..one.clone() };
        let response = fixture.acquire(&upgrade);
        assert!(
            matches!(response, AcquireResponse::Deadlock { .. }),
            "expected a deadlock, got {response:?}"
        );
    }
    fixture.assert_holders("up", &[&one, &other]);
    assert_eq!(fixture.grant(&one), epoch, "the reader keeps its lease");
}
