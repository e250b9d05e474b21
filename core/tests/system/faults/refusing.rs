//! A server that takes no writes any more, since it was made a replica, or no connections, or not those that are
//! idle. Who waits for a lock
//! must not be told that it has it by a server that can't write that down, and must not ask without a pause.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::thread;
use std::time::Duration;

use leasehold::Runtime;
use leasehold::{Client, ClientOptions, ErrorKind, Lease, ReleaseStatus, block_on};
use leasehold_testkit::VirtualRuntime;
use leasehold_testkit::proxy::{Action, Direction, Fault, Selector};
use leasehold_testkit::server::{RedisSetup, Reply, on_redis};

use super::scene::{LONG, Scene, Test, eventually, now, test};

pub(super) const TESTS: &[Test] = &[
    test("writes_grants_nothing", writes),
    test("writes_is_not_asked_without_a_pause", without_a_pause),
    test("writes_for_a_moment_is_waited_for", briefly_read_only),
    test("writes_from_the_start_is_an_error", replica_from_the_start),
    test("a_connection_without_notice_is_waited_for", silently_dead),
    test("writes_is_left_by_renewals_too", promoted),
    test("connections_is_out_of_reach", connections),
    test("new_connections_renews_on_the_old", renewals),
    test("new_connections_without_a_word_renews_on_the_old", swallowed),
    test("new_connections_renews_on_one_that_was_idle_for_long", idle_for_long),
    test("requests_at_its_old_address_is_left_by_renewals", moved),
    test("idle_connections_is_in_reach", idle),
    test("connections_that_slept_is_in_reach", slept),
];

/// The ttl of what is to be renewed: a busy machine may stand still for two thirds of it.
const KEPT: Duration = Duration::from_secs(4);

/// A primary that nobody can reach: the server keeps its data and its connections.
fn demote(scene: &Scene<'_>) {
    assert_eq!(scene.server.admin(&["REPLICAOF", "127.0.0.1", "1"]).text(), "OK");
}

fn promote(scene: &Scene<'_>) {
    assert_eq!(scene.server.admin(&["REPLICAOF", "NO", "ONE"]).text(), "OK");
}

/// The push that tells of a grant is no write: it must not be sent before one was allowed.
fn writes(scene: &Scene<'_>) {
    scene.warm();
    for (name, several) in [("alone", false), ("several", true)] {
        let wanted = |client: &leasehold::Client| match several {
            true => client.semaphore(name, 2).permits(2).ttl(LONG),
            false => client.lock(name).ttl(LONG),
        };
        let lease = wanted(&scene.other).acquire_blocking().expect("free");
        let lock = wanted(&scene.client);
        let waiting = thread::spawn(move || {
            let lease = lock.acquire_blocking().expect("granted in the end");
            let at = now();
            block_on(lease.release());
            at
        });
        scene.await_waiting(name, 1);
        let connections = scene.proxy.stats().accepted;
        demote(scene);
        assert_eq!(block_on(lease.release()), ReleaseStatus::Pending, "it was refused");
        // It is told of a grant at once, or asks in a second.
        scene.proxy.wait_for(|stats| stats.accepted > connections);
        let back = now();
        promote(scene);
        let granted = waiting.join().expect("no panic");
        assert!(granted > back, "{name}: granted by a server that could not write");
    }
}

fn briefly_read_only(scene: &Scene<'_>) {
    block_on(scene.client.ping()).expect("a response");
    demote(scene);
    let rejected = scene.proxy.add_trigger(Direction::ToClient, "READONLY", Action::Count, 4);
    let lock = scene.client.lock("a").wait(LONG);
    let waiting = thread::spawn(move || lock.acquire_blocking());
    eventually("it retries", || scene.proxy.stats().fired(rejected) >= 3 || waiting.is_finished());
    promote(scene);
    drop(waiting.join().expect("no panic").expect("granted after the failover"));
}

/// A replica answers reads, but that must not make a client wait for it forever.
fn replica_from_the_start(scene: &Scene<'_>) {
    demote(scene);
    let errors = [
        block_on(scene.client.ping()).err(),
        block_on(scene.client.election("a").campaign().acquire()).err(),
        scene.client.lock("a").acquire_blocking().err(),
    ];
    for error in errors.map(|error| error.expect("rejected")) {
        assert!(error.message().contains("is a replica"), "{error:?}");
    }
}

fn silently_dead(scene: &Scene<'_>) {
    scene.warm();
    scene.forget_connections();
    let lock = scene.client.lock("a").wait(Duration::from_millis(4900));
    drop(lock.acquire_blocking().expect("granted on a new connection"));
}

/// Its name may lead to another server in a moment, or in a minute.
fn without_a_pause(scene: &Scene<'_>) {
    scene.warm();
    let names = ["a", "b", "c"];
    let leases =
        names.map(|name| scene.other.lock(name).ttl(LONG).acquire_blocking().expect("free"));
    let waiting = names.map(|name| {
        let lock = scene.client.lock(name).ttl(LONG);
        thread::spawn(move || lock.acquire_blocking().expect("granted in the end"))
    });
    names.iter().for_each(|name| scene.await_waiting(name, 1));
    let connections = scene.proxy.stats().accepted;
    let since = now();
    demote(scene);
    scene.proxy.wait_for(|stats| stats.accepted >= connections + 8);
    let took = now().since(since);
    promote(scene);
    assert!(took.as_millis() > 1500, "it reconnects without backoff: 8 times within {took:?}");
    for (lease, waiting) in leases.iter().zip(waiting) {
        block_on(lease.release());
        block_on(waiting.join().expect("no panic").release());
    }
}

/// Its name leads to the one that was promoted, and it still answers: with what it had, where that lock is free.
fn promoted(scene: &Scene<'_>) {
    scene.warm();
    let next = RedisSetup::new(scene.server.kind());
    on_redis(&next, |next| {
        demote(scene);
        scene.proxy.set_target(next.address());
        let lock = || scene.client.lock("a").ttl(KEPT).acquire_blocking();
        eventually("the new one grants", || {
            lock().is_ok_and(|lease| block_on(lease.release()) == ReleaseStatus::Released)
        });
        outlasts(&lock().expect("free"));
    })
    .expect("a server");
}

/// As where the last connection that it takes is another's, or the password was changed.
fn renewals(scene: &Scene<'_>) {
    let lease = scene.client.lock("a").ttl(KEPT).acquire_blocking().expect("free");
    assert_eq!(scene.server.admin(&["CONFIG", "SET", "maxclients", "1"]).text(), "OK");
    outlasts(&lease);
}

/// As a firewall does, or a full table of connections.
fn swallowed(scene: &Scene<'_>) {
    let lease = scene.client.lock("a").ttl(KEPT).acquire_blocking().expect("free");
    let accepted = scene.proxy.stats().accepted;
    for number in accepted + 1..accepted + 100 {
        for direction in Direction::BOTH {
            scene.proxy.set(Selector::Number(number), direction, Fault::BlackHole);
        }
    }
    outlasts(&lease);
}

/// It goes on as if nothing were, and its name leads to another server that knows nothing of its locks.
fn moved(scene: &Scene<'_>) {
    let lease = scene.client.lock("a").ttl(KEPT).acquire_blocking().expect("free");
    // The requests', and the renewals'.
    scene.proxy.wait_for(|stats| stats.accepted == 2);
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    let next = RedisSetup::new(scene.server.kind());
    on_redis(&next, |next| {
        scene.proxy.set_target(next.address());
        scene.proxy.set(Selector::Number(1), Direction::ToServer, Fault::CutAfter(0));
        let lease = scene.client.lock("b").ttl(KEPT).acquire_blocking().expect("free");
        outlasts(&lease);
    })
    .expect("a server");
}

/// It is renewed.
fn outlasts(lease: &Lease) {
    let since = now();
    eventually("its ttl is over three times", || now().since(since) > KEPT * 3);
    assert!(lease.is_held(), "{:?}", lease.lost_reason());
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
}

fn connections(scene: &Scene<'_>) {
    let limit = |most: &str| scene.server.admin(&["CONFIG", "SET", "maxclients", most]);
    // The one that says so stays.
    assert_eq!(limit("1"), Reply::Status("OK".to_owned()));
    let error = scene.client.lock("a").acquire_blocking().expect_err("no room for a connection");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error}");
    assert_eq!(limit("100"), Reply::Status("OK".to_owned()));
    eventually("it is there again", || match scene.client.lock("a").acquire_blocking() {
        Ok(lease) => block_on(lease.release()) == ReleaseStatus::Released,
        Err(_) => false,
    });
}

/// As by its `timeout`, or by a proxy's: nobody reads from a connection that nothing is due on.
fn idle(scene: &Scene<'_>) {
    for _ in 0..2 {
        block_on(scene.client.ping()).expect("it answers");
        scene.server.admin(&["CLIENT", "KILL", "TYPE", "normal"]);
        scene.server.admin(&["CLIENT", "KILL", "TYPE", "pubsub"]);
        // To be idle is what it is about.
        thread::sleep(Duration::from_millis(1100));
    }
    block_on(scene.client.ping()).expect("a new connection");
    block_on(scene.client.list("", None, 10)).expect("a view");
}

fn in_a_world(scene: &Scene<'_>) -> (VirtualRuntime, Client) {
    let world = VirtualRuntime::new(0);
    let runtime = Some(Arc::new(Runtime::new(world.env())));
    let options = ClientOptions { runtime, ..ClientOptions::default() };
    let url = scene.proxy.url(&scene.server.url());
    (world, Client::with_options(&url, options).expect("a client"))
}

/// A leader asks for nothing else while it leads.
fn idle_for_long(scene: &Scene<'_>) {
    let reactor = tokio::runtime::Runtime::new().expect("a runtime");
    let _here = reactor.enter();
    let (world, client) = in_a_world(scene);
    let ttl = Duration::from_secs(600);
    let lease = in_step(&world, client.lock("a").ttl(ttl).acquire()).expect("free");
    assert_eq!(scene.server.admin(&["CONFIG", "SET", "maxclients", "1"]).text(), "OK");
    world.pause(ttl / 3);
    let limit = world.now() + Duration::from_secs(20);
    let renewed = in_step(
        &world,
        poll_fn(|_| match lease.remaining() > ttl / 2 + ttl / 4 {
            false if world.now() < limit => Poll::Pending,
            renewed => Poll::Ready(renewed),
        }),
    );
    assert!(renewed, "{:?} left", lease.remaining());
    assert_eq!(in_step(&world, lease.release()), ReleaseStatus::Released);
}

/// Runs `future` in a world whose clock goes with the real one.
fn in_step<T>(world: &VirtualRuntime, future: impl Future<Output = T>) -> T {
    const TICK: Duration = Duration::from_millis(2);
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(value) = world.poll_once(future.as_mut()) {
            return value;
        }
        // The server answers in real time, and its answer wakes no thread here.
        thread::sleep(TICK);
        world.advance(TICK);
    }
}

/// The machine slept, and the network forgot its connections meanwhile: nobody is told.
fn slept(scene: &Scene<'_>) {
    let reactor = tokio::runtime::Runtime::new().expect("a runtime");
    let _here = reactor.enter();
    let (world, client) = in_a_world(scene);
    for name in ["before", "after"] {
        let lease = in_step(&world, client.lock(name).acquire()).expect("an answer");
        assert_eq!(in_step(&world, lease.release()), ReleaseStatus::Released);
        scene.forget_connections();
        world.pause(Duration::from_secs(3600));
    }
}
