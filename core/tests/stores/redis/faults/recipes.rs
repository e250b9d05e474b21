//! Latches, elections and barriers on a network that loses replies and notifications. Each update
//! is applied once, and observers receive it.

use std::time::Duration;

use leasehold::{ReleaseStatus, block_on};
use leasehold_testkit::proxy::{Action, Direction};

use super::fixture::{Fixture, LONG_TTL, Test, eventually, now, report, test};

pub(super) const TESTS: &[Test] = &[
    test("retried_count_down_counts_once", retried_count_down_counts_once),
    test("latch_does_not_open_after_data_loss", latch_does_not_open_after_data_loss),
    test("election_survives_lost_replies", election_survives_lost_replies),
    test("job_survives_lost_reply", job_survives_lost_reply),
    test("barrier_survives_lost_replies", barrier_survives_lost_replies),
    test("observer_recovers_from_lost_notification", |fixture| {
        check_observer(fixture, Failure::LostNotification)
    }),
    test("observer_recovers_from_dead_connection", |fixture| {
        check_observer(fixture, Failure::DeadConnection)
    }),
];

/// Patterns that occur only in the writes of one recipe.
const LATCH_WRITE: &str = "latch {";
const ELECTION_WRITE: &str = "election {";
const BARRIER_WRITE: &str = "barrier {";
/// Occurs in every request for the barrier's entry. The last member to leave writes no value, so
/// `BARRIER_WRITE` would miss its request.
const BARRIER_KEY: &str = "}:kv:rendezvous";
/// Occurs in a change notification for the observed election.
const NOTIFICATION: &str = "kv observed";

/// Another client counts down concurrently, so a retry usually finds that client's write as the
/// latest.
fn retried_count_down_counts_once(fixture: &Fixture<'_>) {
    const CALLS: u64 = 12;
    fixture.warm_up();
    for lost in 1..=2 {
        let name = format!("counted-{lost}");
        let proxied = fixture.client.count_down_latch(&name, 2 * CALLS + 1);
        let direct = fixture.other.count_down_latch(&name, 2 * CALLS + 1);
        let fired: u64 = std::thread::scope(|scope| {
            let other_thread = scope.spawn(|| {
                for _ in 0..CALLS {
                    block_on(direct.count_down(1)).expect("request succeeds");
                    std::thread::sleep(Duration::from_millis(20));
                }
            });
            let calls = (0..CALLS).map(|_| {
                let trigger = fixture.proxy.add_trigger(
                    Direction::ToServer,
                    LATCH_WRITE,
                    Action::DropReply,
                    lost,
                );
                block_on(proxied.count_down(1)).expect("the retry succeeds");
                let fired = fixture.proxy.stats().fired(trigger);
                fixture.proxy.heal();
                fired
            });
            let fired = calls.sum();
            other_thread.join().expect("join");
            fired
        });
        assert!(fired >= CALLS, "{fired} replies were lost in {CALLS} calls");
        assert_eq!(
            block_on(direct.count()).expect("request succeeds"),
            1,
            "each call must count once"
        );
        report(&format!("{CALLS} calls, {fired} replies lost: each counted once"));
        let trigger =
            fixture.proxy.add_trigger(Direction::ToServer, LATCH_WRITE, Action::DropReply, 1);
        assert_eq!(block_on(proxied.count_down(1)).expect("the retry succeeds"), 0);
        assert_eq!(fixture.proxy.stats().fired(trigger), 1);
        fixture.proxy.heal();
        block_on(direct.wait(None)).expect("the latch opens");
    }
}

/// The server loses its data, as after a restart without persistence.
fn latch_does_not_open_after_data_loss(fixture: &Fixture<'_>) {
    assert_eq!(
        block_on(fixture.other.count_down_latch("lost", 3).count_down(1))
            .expect("request succeeds"),
        2
    );
    let is_watched = || !fixture.server.admin(&["KEYS", "*}:watchers:lost"]).list().is_empty();
    std::thread::scope(|scope| {
        let waiter =
            scope.spawn(|| block_on(fixture.client.count_down_latch("lost", 3).wait(None)));
        eventually("the watch is registered", is_watched);
        fixture.server.admin(&["FLUSHALL"]);
        let error = waiter.join().expect("join").expect_err("the outcome is unknown");
        assert_eq!(error.kind(), leasehold::ErrorKind::StateLost, "{error}");
    });
}

fn election_survives_lost_replies(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let (proxied, direct) =
        (fixture.client.election("proclaimed"), fixture.other.election("proclaimed"));
    let trigger =
        fixture.proxy.add_trigger(Direction::ToServer, ELECTION_WRITE, Action::DropReply, 1);
    let leadership =
        block_on(proxied.campaign().ttl(LONG_TTL).value("first").acquire()).expect("campaign");
    assert_eq!(fixture.proxy.stats().fired(trigger), 1);
    for value in ["first", "second", "third"] {
        if value != "first" {
            let trigger = fixture.proxy.add_trigger(
                Direction::ToServer,
                ELECTION_WRITE,
                Action::DropReply,
                2,
            );
            block_on(leadership.proclaim(value)).expect("the retry succeeds");
            assert!(fixture.proxy.stats().fired(trigger) > 0);
            fixture.proxy.heal();
        }
        let leader =
            block_on(direct.leader()).expect("request succeeds").expect("there is a leader");
        assert_eq!(
            (leader.fencing_token, &leader.value[..]),
            (leadership.fencing_token(), value.as_bytes())
        );
    }
    let trigger =
        fixture.proxy.add_trigger(Direction::ToServer, ELECTION_WRITE, Action::DropReply, 1);
    assert_eq!(block_on(leadership.resign()), ReleaseStatus::Released);
    assert_eq!(fixture.proxy.stats().fired(trigger), 1);
    assert_eq!(block_on(direct.leader()).expect("request succeeds"), None);
    fixture.proxy.heal();
    fixture.assert_free("proclaimed");
}

fn barrier_survives_lost_replies(fixture: &Fixture<'_>) {
    fixture.warm_up();
    for round in 0..6 {
        let (proxied, direct) = (
            fixture.client.double_barrier("rendezvous", 2),
            fixture.other.double_barrier("rendezvous", 2),
        );
        std::thread::scope(|scope| {
            let trigger =
                fixture.proxy.add_trigger(Direction::ToServer, BARRIER_WRITE, Action::DropReply, 1);
            let other = scope.spawn(|| {
                let guard = block_on(direct.ttl(LONG_TTL).enter(None)).expect("enter");
                block_on(guard.leave(None)).expect("leave");
            });
            let guard = block_on(proxied.ttl(LONG_TTL).enter(None)).expect("enter");
            assert_eq!(fixture.proxy.stats().fired(trigger), 1, "round {round}");
            let trigger =
                fixture.proxy.add_trigger(Direction::ToServer, BARRIER_KEY, Action::DropReply, 3);
            block_on(guard.leave(None)).expect("leave");
            assert!(fixture.proxy.stats().fired(trigger) > 1, "round {round}");
            fixture.proxy.heal();
            other.join().expect("join");
        });
        fixture.wait_until_free("rendezvous");
    }
}

#[derive(PartialEq)]
enum Failure {
    LostNotification,
    DeadConnection,
}

fn check_observer(fixture: &Fixture<'_>, failure: Failure) {
    fixture.warm_up();
    let leadership =
        block_on(fixture.other.election("observed").campaign().ttl(LONG_TTL).acquire())
            .expect("campaign");
    let mut observer = fixture.client.election("observed").observe();
    block_on(observer.recv()).expect("request succeeds").expect("there is a leader");
    let rounds: u8 = if failure == Failure::LostNotification { 10 } else { 1 };
    // Without heartbeats, the observer would wake only when the leader's lease may have expired.
    let bound = LONG_TTL / 2;
    let (mut max_delay, mut cuts) = (Duration::ZERO, 0);
    for round in 1..=rounds {
        std::thread::scope(|scope| {
            let watcher = scope.spawn(|| (block_on(observer.recv()), now()));
            // Wait until the server has registered the watch.
            eventually("the watch is registered", || {
                let keys = fixture.server.admin(&["KEYS", "leasehold:{*}:watchers:observed"]);
                !keys.list().is_empty()
            });
            let trigger = match failure {
                Failure::LostNotification => Some(fixture.proxy.add_trigger(
                    Direction::ToClient,
                    NOTIFICATION,
                    Action::Cut,
                    1,
                )),
                Failure::DeadConnection => {
                    // Replies arrive in order, so after the ping the watch request has completed.
                    block_on(fixture.client.ping()).expect("request succeeds");
                    fixture.blackhole_connections();
                    None
                }
            };
            let proclaimed_at = now();
            block_on(leadership.proclaim([round])).expect("proclaim");
            let (leader, received_at) = watcher.join().expect("join");
            assert_eq!(
                leader.expect("request succeeds").expect("there is a leader").value,
                [round]
            );
            max_delay = max_delay.max(received_at.since(proclaimed_at));
            cuts += trigger.map_or(0, |trigger| fixture.proxy.stats().fired(trigger));
            if trigger.is_some() {
                fixture.proxy.heal();
            }
        });
    }
    if failure == Failure::LostNotification {
        assert_eq!(cuts, u64::from(rounds), "every notification should be dropped");
    }
    report(&format!("notified within {max_delay:.1?}"));
    assert!(max_delay <= bound, "{max_delay:?}");
}

/// A process must recognize its own claim, or no process would run the tick.
fn job_survives_lost_reply(fixture: &Fixture<'_>) {
    let job =
        fixture.client.scheduled("job", leasehold::recipes::Schedule::cron("@yearly").unwrap());
    // Loads the script, so that the dropped response is that of a successful write.
    block_on(fixture.client.count_down_latch("latch", 1).count_down(1)).unwrap();
    let trigger = fixture.proxy.add_trigger(Direction::ToServer, "after_us", Action::DropReply, 1);
    assert!(block_on(job.try_tick()).unwrap().is_ok());
    assert_eq!(fixture.proxy.stats().fired(trigger), 1);
}
