//! The server executes a request, but the reply is lost with the connection. The client retries,
//! and the operation must not take effect twice.

use std::time::Duration;

use leasehold::{ErrorKind, ReleaseStatus, block_on};
use leasehold_testkit::proxy::{Action, Direction};

use super::fixture::{Fixture, LONG_TTL, SHORT_TTL, TIMEOUT, Test, eventually, now, report, test};

pub(super) const TESTS: &[Test] = &[
    test("acquire_is_idempotent", acquire_is_idempotent),
    test("waiter_recovers_its_grant", waiter_recovers_its_grant),
    test("handoff_confirmation_is_retried", handoff_confirmation_is_retried),
    test("renewal_is_retried", renewal_is_retried),
    test("release_is_idempotent", release_is_idempotent),
    test("retried_release_keeps_next_lease", retried_release_keeps_next_lease),
];

/// A retry confirms the grant that the first request obtained. An acquire that does not wait
/// retries only once. If that reply is lost too, it fails and releases the lock in case it was
/// granted.
fn acquire_is_idempotent(fixture: &Fixture<'_>) {
    fixture.warm_up();
    for (lost, wait) in [(1, Duration::ZERO), (2, Duration::ZERO), (3, TIMEOUT)] {
        let name = format!("lost-reply-{lost}");
        let trigger =
            fixture.proxy.add_trigger(Direction::ToServer, &name, Action::DropReply, lost);
        let result = fixture.client.lock(&name).ttl(LONG_TTL).wait(wait).acquire_blocking();
        let returned_at = now();
        assert_eq!(fixture.proxy.stats().fired(trigger), lost);
        match result {
            Ok(lease) => {
                assert_ne!(lost, 2);
                let info = block_on(fixture.other.inspect(&name)).expect("inspect");
                assert_eq!(
                    info.holder.expect("the lock has a holder").fencing_token,
                    Some(lease.fencing_token().unwrap())
                );
                assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
            }
            Err(error) => {
                assert_eq!((lost, error.kind()), (2, ErrorKind::StoreUnavailable), "{error}");
            }
        }
        fixture.wait_until_free(&name);
        report(&format!(
            "{lost} replies lost: free after {:.1?}, ttl {LONG_TTL:?}",
            now().since(returned_at)
        ));
        fixture.assert_free(&name);
    }
}

/// The reply that grants the lock to a waiter is lost. The next request confirms the same lease.
fn waiter_recovers_its_grant(fixture: &Fixture<'_>) {
    fixture.warm_up();
    fixture.set_foreign_lock("granted");
    std::thread::scope(|scope| {
        let waiter =
            scope.spawn(|| fixture.client.lock("granted").ttl(LONG_TTL).acquire_blocking());
        fixture.wait_for_waiters("granted", 1);
        let trigger =
            fixture.proxy.add_trigger(Direction::ToServer, "granted", Action::DropReply, 3);
        fixture.server.admin(&["DEL", &fixture.key("granted")]);
        let lease = waiter.join().expect("join").expect("acquire");
        let lost = fixture.proxy.wait_for(|stats| stats.fired(trigger) > 0).fired(trigger);
        let info = block_on(fixture.other.inspect("granted")).expect("inspect");
        assert_eq!(
            info.holder.expect("the lock has a holder").fencing_token,
            Some(lease.fencing_token().unwrap()),
            "the retry changed the fencing token"
        );
        assert_eq!(info.waiter_count, 0);
        fixture.proxy.heal();
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        report(&format!("granted despite {lost} lost replies"));
    });
    // A duplicate request may still be in flight. It must not leave an orphaned lock.
    fixture.wait_until_free("granted");
}

/// A non-renewing lease must be confirmed after a hand-off. The first two confirmations lose their
/// replies.
fn handoff_confirmation_is_retried(fixture: &Fixture<'_>) {
    fixture.warm_up();
    for round in 0..5 {
        let name = format!("confirmed-{round}");
        let old = fixture.other.lock(&name).ttl(LONG_TTL).acquire_blocking().expect("acquire");
        std::thread::scope(|scope| {
            let lock = fixture.client.lock(&name).ttl(LONG_TTL).renew(false);
            let waiter = scope.spawn(|| lock.acquire_blocking());
            fixture.wait_for_waiters(&name, 1);
            let trigger =
                fixture.proxy.add_trigger(Direction::ToServer, &name, Action::DropReply, 2);
            block_on(old.release());
            let lease = waiter.join().expect("join").expect("acquire");
            assert_eq!(fixture.proxy.wait_for(|stats| stats.fired(trigger) == 2).fired(trigger), 2);
            assert!(
                lease.is_held() && lease.fencing_token().unwrap() > old.fencing_token().unwrap()
            );
            assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        });
        fixture.wait_until_free(&name);
    }
}

/// Every other reply is lost, so each renewal succeeds on its immediate retry.
fn renewal_is_retried(fixture: &Fixture<'_>) {
    const LOST_REPLIES: u32 = 4;
    fixture.warm_up();
    let ttl = SHORT_TTL * 2;
    let lease = fixture.client.lock("renewed").ttl(ttl).acquire_blocking().expect("acquire");
    let start = now();
    for _ in 0..LOST_REPLIES {
        let trigger =
            fixture.proxy.add_trigger(Direction::ToServer, "renewed", Action::DropReply, 1);
        fixture.proxy.wait_for(|stats| stats.fired(trigger) == 1);
        eventually("the lease is renewed", || {
            assert!(lease.is_held(), "{:?}", lease.lost_reason());
            lease.remaining() > ttl * 3 / 4
        });
    }
    let info = block_on(fixture.other.inspect("renewed")).expect("inspect");
    assert_eq!(
        info.holder.expect("the lock has a holder").fencing_token,
        Some(lease.fencing_token().unwrap())
    );
    let elapsed = now().since(start);
    report(&format!("held for {elapsed:.1?}, ttl {ttl:?}, {LOST_REPLIES} renewal replies lost"));
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    fixture.assert_free("renewed");
}

fn release_is_idempotent(fixture: &Fixture<'_>) {
    fixture.warm_up();
    for round in 0..20 {
        let name = format!("released-{round}");
        let lease = fixture.client.lock(&name).ttl(LONG_TTL).acquire_blocking().expect("acquire");
        let trigger = fixture.proxy.add_trigger(Direction::ToServer, &name, Action::DropReply, 1);
        let start = now();
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        assert_eq!(fixture.proxy.stats().fired(trigger), 1);
        assert_eq!(fixture.lock_value(&name), "", "the lock is held after release returned");
        if round == 0 {
            report(&format!("release returned after {:.1?}", now().since(start)));
        }
    }
}

/// The release handed the lock to a waiter. Its retry must not end the waiter's lease.
fn retried_release_keeps_next_lease(fixture: &Fixture<'_>) {
    fixture.warm_up();
    for _ in 0..10 {
        let lease =
            fixture.client.lock("passed").ttl(LONG_TTL).acquire_blocking().expect("acquire");
        std::thread::scope(|scope| {
            let next =
                scope.spawn(|| fixture.other.lock("passed").ttl(LONG_TTL).acquire_blocking());
            fixture.wait_for_waiters("passed", 1);
            let trigger =
                fixture.proxy.add_trigger(Direction::ToServer, "passed", Action::DropReply, 1);
            assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
            assert_eq!(fixture.proxy.stats().fired(trigger), 1);
            let next = next.join().expect("join").expect("acquire");
            let info = block_on(fixture.other.inspect("passed")).expect("inspect");
            assert_eq!(
                info.holder.expect("the lock has a holder").fencing_token,
                Some(next.fencing_token().unwrap())
            );
            assert!(
                next.is_held() && next.fencing_token().unwrap() > lease.fencing_token().unwrap()
            );
            block_on(next.extend(LONG_TTL + Duration::from_secs(1)))
                .expect("the new lease is still held");
            assert_eq!(block_on(next.release()), ReleaseStatus::Released);
        });
    }
}
