//! Requests that the network delays until the lock's state has changed. They must have no effect.

use leasehold::{ReleaseStatus, block_on};
use leasehold_testkit::ManualPoller;
use leasehold_testkit::proxy::{Action, Direction, Selector};

use super::fixture::{Fixture, LONG_TTL, SHORT_TTL, Test, eventually, now, test};

pub(super) const TESTS: &[Test] = &[
    test("acquire_after_cancellation_is_rejected", acquire_after_cancellation_is_rejected),
    test("acquire_after_busy_retry_is_rejected", acquire_after_busy_retry_is_rejected),
    test("heartbeat_after_release_has_no_effect", heartbeat_after_release_has_no_effect),
    test("release_keeps_foreign_lock", release_keeps_foreign_lock),
    test("release_keeps_next_lease", release_keeps_next_lease),
    test("renewal_does_not_extend_foreign_lock", renewal_does_not_extend_foreign_lock),
    test("renewal_does_not_restore_released_lock", renewal_does_not_restore_released_lock),
    test("expiry_during_multi_release_is_not_a_loss", expiry_during_multi_release_is_not_a_loss),
];

/// Delivers the delayed requests on a new connection and returns the replies. The server must
/// already have their scripts.
fn replay(fixture: &Fixture<'_>) -> Vec<String> {
    let replies = fixture.proxy.replay(Selector::All);
    assert!(!replies.is_empty(), "no request was delayed");
    let text = |reply: Vec<u8>| String::from_utf8_lossy(&reply).into_owned();
    let replies: Vec<String> = replies.into_iter().map(text).collect();
    assert!(replies.iter().all(|reply| !reply.contains("NOSCRIPT")), "{replies:?}");
    replies
}

/// The attempt is cancelled while its request is in flight, and the cancellation arrives first.
fn acquire_after_cancellation_is_rejected(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let trigger = fixture.proxy.add_trigger(Direction::ToServer, "cancelled", Action::Hold, 1);
    let mut attempt = ManualPoller::new(fixture.client.lock("cancelled").ttl(LONG_TTL).acquire());
    assert!(attempt.poll().is_pending());
    fixture.proxy.wait_for(|stats| stats.fired(trigger) == 1);
    drop(attempt);
    // Reset the client's connection. The delayed request stays in the proxy.
    fixture.proxy.reset(Selector::All);
    eventually("the server has the tombstone", || fixture.has_queue("cancelled"));
    assert_eq!(fixture.lock_value("cancelled"), "");
    let replies = replay(fixture);
    assert!(replies[0].contains("cancelled"), "{replies:?}");
    assert_eq!(fixture.lock_value("cancelled"), "", "the delayed request left an orphaned lock");
    fixture.assert_free("cancelled");
}

/// The retry overtakes the original request and finds the lock busy.
fn acquire_after_busy_retry_is_rejected(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let holder = fixture.other.lock("taken").ttl(LONG_TTL).acquire_blocking().expect("acquire");
    let trigger = fixture.proxy.add_trigger(Direction::ToServer, "taken", Action::Hold, 1);
    std::thread::scope(|scope| {
        let attempt =
            scope.spawn(|| block_on(fixture.client.lock("taken").ttl(LONG_TTL).try_acquire()));
        fixture.proxy.wait_for(|stats| stats.fired(trigger) == 1);
        fixture.proxy.reset(Selector::All);
        let reply = attempt.join().expect("join").expect("the retry succeeds");
        assert!(reply.is_err(), "{reply:?}");
    });
    eventually("the server has the tombstone", || fixture.has_queue("taken"));
    assert_eq!(block_on(holder.release()), ReleaseStatus::Released);
    let replies = replay(fixture);
    assert!(replies[0].contains("cancelled"), "{replies:?}");
    assert_eq!(fixture.lock_value("taken"), "", "the delayed request left an orphaned lock");
    fixture.assert_free("taken");
}

/// Before the heartbeat arrives, the waiter acquires the lock with a later request and releases it.
fn heartbeat_after_release_has_no_effect(fixture: &Fixture<'_>) {
    fixture.warm_up();
    fixture.set_foreign_lock("queued-lock");
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| {
            let lease = fixture
                .client
                .lock("queued-lock")
                .ttl(LONG_TTL)
                .acquire_blocking()
                .expect("acquire");
            assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        });
        fixture.wait_for_waiters("queued-lock", 1);
        let trigger =
            fixture.proxy.add_trigger(Direction::ToServer, "queued-lock", Action::Hold, 1);
        fixture.proxy.wait_for(|stats| stats.fired(trigger) == 1);
        fixture.server.admin(&["DEL", &fixture.key("queued-lock")]);
        fixture.proxy.reset(Selector::All);
        waiter.join().expect("join");
    });
    assert_eq!(fixture.lock_value("queued-lock"), "");
    let replies = replay(fixture);
    assert!(replies[0].starts_with("*4\r\n*1\r\n"), "the waiter has not left: {replies:?}");
    assert_eq!(fixture.lock_value("queued-lock"), "", "the delayed request left an orphaned lock");
    fixture.assert_free("queued-lock");
}

/// Delays a release until the lock has expired. The lease is not renewed, so the release is the
/// only request in flight.
fn delay_release(fixture: &Fixture<'_>, name: &str) {
    fixture.warm_up();
    let lease =
        fixture.client.lock(name).ttl(SHORT_TTL).renew(false).acquire_blocking().expect("acquire");
    let trigger = fixture.proxy.add_trigger(Direction::ToServer, name, Action::Hold, 1);
    assert_eq!(block_on(lease.release()), ReleaseStatus::Pending);
    assert_eq!(fixture.proxy.stats().fired(trigger), 1);
    // Keep the client from reconnecting, because a retry would arrive in time.
    fixture.proxy.refuse_connections();
    eventually("the lock has expired", || fixture.lock_value(name).is_empty());
}

/// All leases were held when the release began, so one that expires in transit is not reported as
/// lost.
fn expiry_during_multi_release_is_not_a_loss(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let round = |number: u32| {
        let lock = |label: &str| fixture.client.lock(format!("{label} {number}"));
        let locks = [lock("short").ttl(SHORT_TTL).renew(false), lock("long").ttl(LONG_TTL)];
        let leases = block_on(fixture.client.multi_lock(locks).acquire()).expect("acquire");
        eventually("the short lease is about to expire", || leases[0].remaining() < SHORT_TTL / 8);
        fixture.server.pause();
        std::thread::scope(|scope| {
            let released = scope.spawn(|| block_on(leases.release()));
            let expiry = now() + SHORT_TTL / 2;
            eventually("the short lease has expired on the server", || now() > expiry);
            fixture.server.resume();
            released.join().expect("join")
        })
    };
    // If the machine stalls, a lease can expire before the release begins. One clean round is
    // enough.
    let rounds: Vec<_> = (0..4).map(round).collect();
    let is_lost = |it: &ReleaseStatus| matches!(it, ReleaseStatus::Lost(_));
    assert!(rounds.iter().any(|it| !it.iter().any(is_lost)), "{rounds:?}");
}

fn release_keeps_foreign_lock(fixture: &Fixture<'_>) {
    delay_release(fixture, "foreign-lock");
    fixture.set_foreign_lock("foreign-lock");
    let replies = replay(fixture);
    assert!(replies[0].contains("not_held"), "{replies:?}");
    assert_eq!(fixture.lock_value("foreign-lock"), "foreign-owner");
    assert!(fixture.store_ttl("foreign-lock") > LONG_TTL / 2);
}

fn release_keeps_next_lease(fixture: &Fixture<'_>) {
    delay_release(fixture, "reacquired-lock");
    let other =
        block_on(fixture.other.lock("reacquired-lock").try_acquire()).expect("request succeeds");
    let other = other.expect("acquire");
    let next_holder = fixture.lock_value("reacquired-lock");
    let replies = replay(fixture);
    assert!(replies[0].contains("not_held"), "{replies:?}");
    assert_eq!(fixture.lock_value("reacquired-lock"), next_holder);
    assert!(other.is_held());
    assert_eq!(block_on(other.release()), ReleaseStatus::Released);
}

/// Acquires the lock and delays its next renewal.
fn delay_renewal(fixture: &Fixture<'_>, name: &str) -> leasehold::Lease {
    fixture.warm_up();
    let lease = fixture.client.lock(name).ttl(SHORT_TTL).acquire_blocking().expect("acquire");
    let trigger = fixture.proxy.add_trigger(Direction::ToServer, name, Action::Hold, 1);
    fixture.proxy.wait_for(|stats| stats.fired(trigger) == 1);
    lease
}

fn renewal_does_not_extend_foreign_lock(fixture: &Fixture<'_>) {
    let lease = delay_renewal(fixture, "renewed");
    // Also prevent renewals over the request connection.
    fixture.proxy.refuse_connections();
    fixture.proxy.reset(Selector::All);
    eventually("the lock has expired", || fixture.lock_value("renewed").is_empty());
    assert!(!lease.is_held());
    fixture.server.admin(&["SET", "renewed", "foreign-owner", "NX", "PX", "500"]);
    let replies = replay(fixture);
    // On a busy machine, the other library's lock has expired already.
    let codes = ["overwritten", "expired"];
    assert!(codes.iter().any(|code| replies[0].contains(code)), "{replies:?}");
    assert!(["", "foreign-owner"].contains(&&*fixture.lock_value("renewed")));
    assert!(
        fixture.store_ttl("renewed") <= std::time::Duration::from_millis(500),
        "the foreign lock was extended"
    );
}

fn renewal_does_not_restore_released_lock(fixture: &Fixture<'_>) {
    let lease = delay_renewal(fixture, "gone");
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    let replies = replay(fixture);
    assert!(replies[0].contains("expired"), "{replies:?}");
    assert_eq!(fixture.lock_value("gone"), "", "the renewal recreated the lock");
    fixture.assert_free("gone");
}
