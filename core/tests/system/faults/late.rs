//! Requests that arrive when everything has moved on: a network may keep them for as long as it
//! likes.

use leasehold::{ReleaseStatus, block_on};
use leasehold_testkit::ManualPoller;
use leasehold_testkit::proxy::{Action, Direction, Selector};

use super::scene::{LONG, SHORT, Scene, Test, eventually, now, test};

pub(super) const TESTS: &[Test] = &[
    test("an_acquire_after_its_cancellation", acquire),
    test("an_acquire_after_its_copy_found_the_lock_taken", taken),
    test("a_heartbeat_after_the_release", heartbeat),
    test("a_release_after_a_stranger_took_the_lock", release_of_a_strangers),
    test("a_release_after_another_took_the_lock", release_of_anothers),
    test("a_renewal_after_a_stranger_took_the_lock", renewal_of_a_strangers),
    test("a_renewal_after_the_lock_was_released", renewal_of_nothing),
    test("a_release_after_the_first_of_its_leases_ran_out", release_of_several),
];

/// Sends what is held, on a fresh connection, as the network does that kept it. The script calls in
/// it must be known to the server; what it answered.
fn replay(scene: &Scene<'_>) -> Vec<String> {
    let answers = scene.proxy.replay(Selector::All);
    assert!(!answers.is_empty(), "nothing was held");
    let text = |answer: Vec<u8>| String::from_utf8_lossy(&answer).into_owned();
    let answers: Vec<String> = answers.into_iter().map(text).collect();
    assert!(answers.iter().all(|answer| !answer.contains("NOSCRIPT")), "{answers:?}");
    answers
}

/// The attempt is given up while its ask is on its way. What ends it overtakes the ask.
fn acquire(scene: &Scene<'_>) {
    scene.warm();
    let trap = scene.proxy.add_trigger(Direction::ToServer, "cancelled", Action::Hold, 1);
    let mut attempt = ManualPoller::new(scene.client.lock("cancelled").ttl(LONG).acquire());
    assert!(attempt.poll().is_pending());
    scene.proxy.wait_for(|stats| stats.fired(trap) == 1);
    drop(attempt);
    // The client's connection dies; what is on its way stays there.
    scene.proxy.reset(Selector::All);
    eventually("the attempt's end is known to the server", || scene.has_queue("cancelled"));
    assert_eq!(scene.token("cancelled"), "");
    let answers = replay(scene);
    assert!(answers[0].contains("cancelled"), "{answers:?}");
    assert_eq!(scene.token("cancelled"), "", "held, for nobody");
    scene.assert_free("cancelled");
}

/// The ask was repeated, and its copy overtook it.
fn taken(scene: &Scene<'_>) {
    scene.warm();
    let holder = scene.other.lock("taken").ttl(LONG).acquire_blocking().expect("free");
    let trap = scene.proxy.add_trigger(Direction::ToServer, "taken", Action::Hold, 1);
    std::thread::scope(|scope| {
        let asks = scope.spawn(|| block_on(scene.client.lock("taken").ttl(LONG).try_acquire()));
        scene.proxy.wait_for(|stats| stats.fired(trap) == 1);
        scene.proxy.reset(Selector::All);
        let answer = asks.join().expect("no panic").expect("the copy was answered");
        assert!(answer.is_none(), "{answer:?}");
    });
    eventually("the attempt's end is known to the server", || scene.has_queue("taken"));
    assert_eq!(block_on(holder.release()), ReleaseStatus::Released);
    let answers = replay(scene);
    assert!(answers[0].contains("cancelled"), "{answers:?}");
    assert_eq!(scene.token("taken"), "", "held, for nobody");
    scene.assert_free("taken");
}

/// The waiter was granted the lock by a later ask, used it and gave it back.
fn heartbeat(scene: &Scene<'_>) {
    scene.warm();
    scene.strangers("beaten");
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| {
            let lease = scene.client.lock("beaten").ttl(LONG).acquire_blocking().expect("a lease");
            assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        });
        scene.await_waiting("beaten", 1);
        let trap = scene.proxy.add_trigger(Direction::ToServer, "beaten", Action::Hold, 1);
        scene.proxy.wait_for(|stats| stats.fired(trap) == 1);
        scene.server.admin(&["DEL", &scene.key("beaten")]);
        scene.proxy.reset(Selector::All);
        waiter.join().expect("granted and released");
    });
    assert_eq!(scene.token("beaten"), "");
    let answers = replay(scene);
    assert!(answers[0].contains("cancelled"), "{answers:?}");
    assert_eq!(scene.token("beaten"), "", "held, for nobody");
    scene.assert_free("beaten");
}

/// A fixed term: nothing but its release is on its way.
fn held_release(scene: &Scene<'_>, name: &str) {
    scene.warm();
    let lease =
        scene.client.lock(name).ttl(SHORT).auto_renew(false).acquire_blocking().expect("free");
    let trap = scene.proxy.add_trigger(Direction::ToServer, name, Action::Hold, 1);
    assert_eq!(block_on(lease.release()), ReleaseStatus::Pending);
    assert_eq!(scene.proxy.stats().fired(trap), 1);
    // Its client's end: else it would be tried again, and arrive in time.
    scene.proxy.refuse_connections();
    eventually("it has expired", || scene.token(name).is_empty());
}

/// All were held when they were given back: that one of them ran out on the way is no loss.
fn release_of_several(scene: &Scene<'_>) {
    scene.warm();
    let round = |number: u32| {
        let lock = |what: &str| scene.client.lock(format!("{what} {number}"));
        let all = [lock("short").ttl(SHORT).auto_renew(false), lock("long").ttl(LONG)];
        let all = block_on(scene.client.multi_lock(all).acquire()).expect("free");
        eventually("it is about to end", || all[0].remaining() < SHORT / 8);
        scene.server.pause();
        std::thread::scope(|scope| {
            let released = scope.spawn(|| block_on(all.release()));
            let gone = now() + SHORT / 2;
            eventually("the server keeps it no longer", || now() > gone);
            scene.server.resume();
            released.join().expect("no panic")
        })
    };
    // On a machine that stands still meanwhile, one is over before it is given back.
    let found: Vec<_> = (0..4).map(round).collect();
    let lost = |it: &ReleaseStatus| matches!(it, ReleaseStatus::Lost(_));
    assert!(found.iter().any(|it| !it.iter().any(lost)), "{found:?}");
}

fn release_of_a_strangers(scene: &Scene<'_>) {
    held_release(scene, "strangers");
    scene.strangers("strangers");
    let answers = replay(scene);
    assert!(answers[0].contains("not_held"), "{answers:?}");
    assert_eq!(scene.token("strangers"), "theirs");
    assert!(scene.left("strangers") > LONG / 2);
}

fn release_of_anothers(scene: &Scene<'_>) {
    held_release(scene, "anothers");
    let other = block_on(scene.other.lock("anothers").try_acquire()).expect("an answer");
    let other = other.expect("free");
    let token = scene.token("anothers");
    let answers = replay(scene);
    assert!(answers[0].contains("not_held"), "{answers:?}");
    assert_eq!(scene.token("anothers"), token);
    assert!(other.is_held());
    assert_eq!(block_on(other.release()), ReleaseStatus::Released);
}

/// Holds the renewal that comes next; then the lock is nobody's.
fn held_renewal(scene: &Scene<'_>, name: &str) -> leasehold::Lease {
    scene.warm();
    let lease = scene.client.lock(name).ttl(SHORT).acquire_blocking().expect("free");
    let trap = scene.proxy.add_trigger(Direction::ToServer, name, Action::Hold, 1);
    scene.proxy.wait_for(|stats| stats.fired(trap) == 1);
    lease
}

fn renewal_of_a_strangers(scene: &Scene<'_>) {
    let lease = held_renewal(scene, "renewed");
    // Nor by the connection that others' requests have.
    scene.proxy.refuse_connections();
    scene.proxy.reset(Selector::All);
    eventually("it has expired", || scene.token("renewed").is_empty());
    assert!(!lease.is_held());
    scene.server.admin(&["SET", "renewed", "theirs", "NX", "PX", "500"]);
    let answers = replay(scene);
    // On a busy machine, the other library's lock has expired already.
    let refused = ["superseded", "expired"];
    assert!(refused.iter().any(|code| answers[0].contains(code)), "{answers:?}");
    assert!(["", "theirs"].contains(&&*scene.token("renewed")));
    assert!(scene.left("renewed") <= std::time::Duration::from_millis(500), "prolonged");
}

fn renewal_of_nothing(scene: &Scene<'_>) {
    let lease = held_renewal(scene, "gone");
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    let answers = replay(scene);
    assert!(answers[0].contains("expired"), "{answers:?}");
    assert_eq!(scene.token("gone"), "", "a renewal made it anew");
    scene.assert_free("gone");
}
