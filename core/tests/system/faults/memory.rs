//! A server whose memory is full: what is held is kept and given back, what is new is refused, and what
//! the server throws away its holder is told of (hazard 57).

use leasehold::{ErrorKind, LostReason, ReleaseStatus, block_on};
use leasehold_testkit::proxy::{Action, Direction};

use super::scene::{LONG, SHORT, Scene, Test, eventually, hear, now, report, test, told};

pub(super) const TESTS: &[Test] = &[
    test("that_is_full_keeps_what_is_held", full),
    test("that_is_full_ends_no_wait", waited_out),
    test("that_evicts_keys_is_noticed", evicted),
];

fn fill(scene: &Scene<'_>, policy: &str) {
    for (name, value) in [("maxmemory-policy", policy), ("maxmemory", "1")] {
        assert_eq!(scene.server.admin(&["CONFIG", "SET", name, value]).text(), "OK");
    }
}

fn empty(scene: &Scene<'_>) {
    assert_eq!(scene.server.admin(&["CONFIG", "SET", "maxmemory", "0"]).text(), "OK");
}

fn full(scene: &Scene<'_>) {
    scene.warm();
    let lease = scene.client.lock("held").ttl(SHORT).acquire_blocking().expect("free");
    let others =
        [scene.client.semaphore("permits", 2).permits(1), scene.client.rwlock("read").read()];
    let others = others.map(|lock| lock.ttl(SHORT).acquire_blocking().expect("free"));
    fill(scene, "noeviction");
    let renewals = scene.proxy.add_trigger(Direction::ToServer, "held", Action::Count, 6);
    scene.proxy.wait_for(|stats| stats.fired(renewals) == 6);
    for lease in others.iter().chain([&lease]) {
        assert!(lease.is_held(), "{}: {:?}", lease.name(), lease.lost_reason());
    }
    let error = scene.client.lock("new").acquire_blocking().expect_err("no room for it");
    assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error}");
    assert!(error.message().contains("memory is full"), "{error}");
    for lease in others.iter().chain([&lease]) {
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    }
    report(&format!("renewed and given back; what is new: {error}"));
    scene.await_free("held");
    empty(scene);
    scene.assert_free("new");
}

/// It may have room again in a moment.
fn waited_out(scene: &Scene<'_>) {
    scene.warm();
    let lease = scene.other.lock("wanted").ttl(LONG).acquire_blocking().expect("free");
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| scene.client.lock("wanted").ttl(LONG).acquire_blocking());
        scene.await_waiting("wanted", 1);
        let refused = scene.proxy.add_trigger(Direction::ToClient, "OOM", Action::Count, 3);
        fill(scene, "noeviction");
        scene.proxy.wait_for(|stats| stats.fired(refused) == 3);
        empty(scene);
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        let next = waiter.join().expect("no panic").expect("granted in the end");
        assert!(next.fencing_token() > lease.fencing_token());
        block_on(next.release());
    });
}

/// Lock keys have an expiry, so they are what `volatile-*` policies take first.
fn evicted(scene: &Scene<'_>) {
    scene.warm();
    let lease = scene.client.lock("held").ttl(SHORT).acquire_blocking().expect("free");
    let told = told(&lease);
    fill(scene, "volatile-random");
    eventually("the server has thrown it away", || scene.token("held").is_empty());
    let gone = now();
    empty(scene);
    let (reason, at) = hear(&told);
    assert!([LostReason::Expired, LostReason::Superseded].contains(&reason), "{reason}");
    assert!(!lease.is_held());
    report(&format!("told {reason} within {:.1?}, ttl {SHORT:?}", at.since(gone)));
    let next = scene.other.lock("held").ttl(LONG).acquire_blocking().expect("free");
    assert!(
        next.fencing_token() > lease.fencing_token(),
        "{} after {}",
        next.fencing_token(),
        lease.fencing_token()
    );
    block_on(next.release());
}
