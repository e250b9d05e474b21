//! A holder that cannot reach the server. The loss is reported by the holder's deadline, before
//! another client can acquire the lock.

use std::time::Duration;

use leasehold::raw::limits::HANDOFF_TTL;
use leasehold::{LostReason, ReleaseStatus, block_on};
use leasehold_testkit::proxy::{Action, Direction, Fault, Selector};

use super::fixture::{
    Fixture, LONG_TTL, SHORT_TTL, SLACK, Test, eventually, now, recv_loss, report, test,
    wait_for_expiry, watch_loss,
};

const NAME: &str = "held";

pub(super) const TESTS: &[Test] = &[
    test("loss_is_reported_if_all_traffic_is_dropped", |fixture| {
        check_partition(fixture, |fixture| fixture.proxy.set_all(Fault::BlackHole));
    }),
    test("loss_is_reported_if_requests_are_dropped", |fixture| {
        check_partition(fixture, |fixture| {
            fixture.proxy.set(Selector::All, Direction::ToServer, Fault::BlackHole);
        });
    }),
    test("loss_is_reported_if_replies_are_dropped", |fixture| {
        check_partition(fixture, |fixture| {
            fixture.proxy.set(Selector::All, Direction::ToClient, Fault::BlackHole);
        });
    }),
    test("loss_is_reported_if_connections_are_refused", |fixture| {
        check_partition(fixture, |fixture| {
            fixture.proxy.refuse_connections();
            fixture.proxy.reset(Selector::All);
        });
    }),
    test("loss_is_reported_with_a_renewal_in_flight", |fixture| {
        check_partition(fixture, |fixture| {
            let trigger = fixture.proxy.add_trigger(Direction::ToServer, NAME, Action::Hold, 1);
            fixture.proxy.wait_for(|stats| stats.fired(trigger) == 1);
            // The delayed renewal stays in the proxy. All later replies are dropped.
            for number in 1..=fixture.proxy.stats().accepted + 50 {
                fixture.proxy.set(Selector::Number(number), Direction::ToClient, Fault::BlackHole);
            }
            fixture.proxy.refuse_connections();
        });
    }),
    test("loss_is_reported_if_server_is_paused", |fixture| {
        check_server_outage(
            fixture,
            |fixture| fixture.server.pause(),
            |fixture| fixture.server.resume(),
        );
    }),
    test("lease_survives_short_outages", lease_survives_short_outages),
    test("handoff_survives_high_latency", handoff_survives_high_latency),
];

/// A hand-off lasts 1.5 s unless its first renewal succeeds. Within that time the client has to
/// open the renewal connection and load the script.
fn handoff_survives_high_latency(fixture: &Fixture<'_>) {
    fixture.proxy.set_all(Fault::Delay(Duration::from_millis(100)));
    let first = fixture.other.lock(NAME).ttl(LONG_TTL).acquire_blocking().expect("acquire");
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| {
            let lease =
                fixture.client.lock(NAME).ttl(LONG_TTL).acquire_blocking().expect("acquire");
            watch_loss(&lease).recv_timeout(HANDOFF_TTL * 2).ok()
        });
        fixture.wait_for_waiters(NAME, 1);
        block_on(first.release());
        assert_eq!(waiter.join().expect("join"), None, "the lease was lost");
    });
}

/// Cuts the holder off with `cut` while another client waits for the lock.
fn check_partition(fixture: &Fixture<'_>, cut: fn(&Fixture<'_>)) {
    fixture.warm_up();
    let lease = fixture.client.lock(NAME).ttl(SHORT_TTL).acquire_blocking().expect("acquire");
    let loss = watch_loss(&lease);
    std::thread::scope(|scope| {
        let next = scope.spawn(|| {
            let next = fixture.other.lock(NAME).ttl(LONG_TTL).acquire_blocking().expect("acquire");
            // Mutual exclusion: the old lease must have ended before the new one is granted.
            assert!(!lease.is_held(), "two holders");
            (next, now())
        });
        fixture.wait_for_waiters(NAME, 1);
        cut(fixture);
        let start = now();
        let deadline = wait_for_expiry(&lease);
        let (reason, lost_at) = recv_loss(&loss);
        assert_eq!(reason, LostReason::StoreUnreachable);
        assert!(lost_at <= deadline + SLACK, "reported {:?} late", lost_at.since(deadline));
        assert!(deadline.since(start) <= SHORT_TTL, "the deadline is more than one ttl away");
        let (next, granted) = next.join().expect("join");
        assert!(next.fencing_token().unwrap() > lease.fencing_token().unwrap());
        report(&format!(
            "loss reported {:.1?} after the cut, {:.2?} after the deadline, {:.0?} before the next grant",
            lost_at.since(start),
            lost_at.since(deadline),
            granted.since(lost_at)
        ));
        let next_holder = fixture.lock_value(NAME);
        fixture.proxy.heal();
        assert_eq!(block_on(lease.release()), ReleaseStatus::Lost(LostReason::StoreUnreachable));
        // Once the connection responds again, the old holder's delayed requests have arrived.
        block_on(fixture.client.ping()).ok();
        assert!(next.is_held());
        assert_eq!(
            fixture.lock_value(NAME),
            next_holder,
            "a delayed request changed the new lease"
        );
    });
}

/// Like [`check_partition`], but the server itself is unresponsive, so no other client can wait.
fn check_server_outage(fixture: &Fixture<'_>, cut: fn(&Fixture<'_>), restore: fn(&Fixture<'_>)) {
    fixture.warm_up();
    let lease = fixture.client.lock(NAME).ttl(SHORT_TTL).acquire_blocking().expect("acquire");
    let loss = watch_loss(&lease);
    cut(fixture);
    let start = now();
    let deadline = wait_for_expiry(&lease);
    let (reason, lost_at) = recv_loss(&loss);
    restore(fixture);
    assert_eq!(reason, LostReason::StoreUnreachable);
    assert!(lost_at <= deadline + SLACK, "reported {:?} late", lost_at.since(deadline));
    report(&format!("loss reported {:.1?} after the server was paused", lost_at.since(start)));
    // A renewal that was queued during the pause may have extended the lock. The client then
    // releases it.
    let next = fixture.other.lock(NAME).acquire_blocking().expect("acquire");
    assert!(next.fencing_token().unwrap() > lease.fencing_token().unwrap() && !lease.is_held());
}

/// After an outage that is shorter than the ttl, the lease is renewed promptly.
fn lease_survives_short_outages(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let ttl = Duration::from_secs(8);
    let lease = fixture.client.lock(NAME).ttl(ttl).acquire_blocking().expect("acquire");
    for round in 0..5 {
        let outage_start = now();
        match round {
            0 => fixture.server.pause(),
            1 => fixture.proxy.set_all(Fault::Hold),
            // A firewall drops the existing connections but allows new ones.
            2 => fixture.blackhole_connections(),
            // Attempts to reconnect are silently dropped too.
            3 => {
                fixture.proxy.set_all(Fault::BlackHole);
                fixture.proxy.reset(Selector::All);
            }
            _ => {
                fixture.proxy.refuse_connections();
                fixture.proxy.reset(Selector::All);
            }
        }
        // Wait until at least one renewal was due.
        let threshold = ttl / 2;
        eventually("a renewal is missed", || lease.remaining() < threshold);
        match round {
            0 => fixture.server.resume(),
            2 => {}
            _ => fixture.proxy.heal(),
        }
        let healed = now();
        eventually("the lease is renewed", || {
            assert!(lease.is_held(), "lost in round {round}: {:?}", lease.lost_reason());
            lease.remaining() > ttl * 3 / 4
        });
        fixture.proxy.heal();
        let (outage, renewed) = (healed.since(outage_start), now().since(healed));
        report(&format!("renewed {renewed:.2?} after an outage of {outage:.1?}"));
    }
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
}
