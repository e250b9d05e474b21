//! A server that has become a read-only replica, rejects new connections, or drops idle ones.
//!
//! A server that cannot store a grant must not announce it, and waiters must retry with backoff.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::thread;
use std::time::Duration;

use leasehold::raw::Runtime;
use leasehold::{Client, ClientOptions, ErrorKind, Lease, ReleaseStatus, block_on};
use leasehold_testkit::VirtualRuntime;
use leasehold_testkit::proxy::{Action, Direction, Fault, Selector};
use leasehold_testkit::server::{RedisSetup, Reply, on_redis};

use super::fixture::{Fixture, LONG_TTL, TIMEOUT, Test, eventually, now, test};

pub(super) const TESTS: &[Test] = &[
    test("replica_grants_nothing", replica_grants_nothing),
    test("replica_is_retried_with_backoff", replica_is_retried_with_backoff),
    test("acquire_waits_for_promotion", acquire_waits_for_promotion),
    test("new_client_waits_for_promotion", new_client_waits_for_promotion),
    test("acquire_replaces_dead_connection", acquire_replaces_dead_connection),
    test("renewals_follow_failover", renewals_follow_failover),
    test("connection_limit_reports_unavailable", connection_limit_reports_unavailable),
    test("renewal_falls_back_if_connect_is_rejected", renewal_falls_back_if_connect_is_rejected),
    test("renewal_falls_back_if_connect_hangs", renewal_falls_back_if_connect_hangs),
    test("renewal_falls_back_to_long_idle_connection", renewal_falls_back_to_long_idle_connection),
    test("renewals_follow_address_change", renewals_follow_address_change),
    test("reconnects_after_idle_disconnect", reconnects_after_idle_disconnect),
    test("reconnects_after_suspend", reconnects_after_suspend),
];

/// The ttl of leases that must stay renewed. It tolerates a stall of two thirds of its length.
const RENEWED_TTL: Duration = Duration::from_secs(4);

/// Makes the server a replica of an unreachable primary. It keeps its data and connections.
fn demote(fixture: &Fixture<'_>) {
    assert_eq!(fixture.server.admin(&["REPLICAOF", "127.0.0.1", "1"]).text(), "OK");
}

fn promote(fixture: &Fixture<'_>) {
    assert_eq!(fixture.server.admin(&["REPLICAOF", "NO", "ONE"]).text(), "OK");
}

/// A replica allows `PUBLISH`, so the script must complete a write before it announces a grant.
fn replica_grants_nothing(fixture: &Fixture<'_>) {
    fixture.warm_up();
    for (name, use_semaphore) in [("exclusive", false), ("permits", true)] {
        let lock_for = |client: &leasehold::Client| {
            if use_semaphore {
                client.semaphore(name, 2).permits(2).ttl(LONG_TTL)
            } else {
                client.lock(name).ttl(LONG_TTL)
            }
        };
        let lease = lock_for(&fixture.other).acquire_blocking().expect("acquire");
        let lock = lock_for(&fixture.client);
        let waiter = thread::spawn(move || {
            let lease = lock.acquire_blocking().expect("acquire");
            let granted_at = now();
            block_on(lease.release());
            granted_at
        });
        fixture.wait_for_waiters(name, 1);
        let connections = fixture.proxy.stats().accepted;
        demote(fixture);
        assert_eq!(
            block_on(lease.release()),
            ReleaseStatus::Pending,
            "a replica must reject the release"
        );
        // A faulty notification would arrive immediately. Otherwise the waiter's next heartbeat
        // fails, and the client reconnects.
        fixture.proxy.wait_for(|stats| stats.accepted > connections);
        let promoted_at = now();
        promote(fixture);
        let granted = waiter.join().expect("join");
        assert!(granted > promoted_at, "{name}: granted by a server that could not write");
    }
}

fn acquire_waits_for_promotion(fixture: &Fixture<'_>) {
    block_on(fixture.client.ping()).expect("request succeeds");
    demote(fixture);
    let rejected = fixture.proxy.add_trigger(Direction::ToClient, "READONLY", Action::Count, 4);
    let lock = fixture.client.lock("a").wait(TIMEOUT);
    let waiter = thread::spawn(move || lock.acquire_blocking());
    eventually("the client retries", || {
        fixture.proxy.stats().fired(rejected) >= 3 || waiter.is_finished()
    });
    promote(fixture);
    drop(waiter.join().expect("join").expect("granted after the failover"));
}

/// The replica may be about to be promoted, so only the end of the wait is an error.
fn new_client_waits_for_promotion(fixture: &Fixture<'_>) {
    demote(fixture);
    let lock = fixture.client.lock("a");
    let errors = [
        block_on(fixture.client.ping()).err(),
        lock.clone().wait(Duration::from_millis(300)).acquire_blocking().err(),
    ];
    for error in errors.map(|error| error.expect("rejected")) {
        assert!(format!("{error:?}").contains("is a replica"), "{error:?}");
    }
    let connections = fixture.proxy.stats().accepted;
    let waiter = thread::spawn(move || lock.wait(TIMEOUT).acquire_blocking());
    eventually("the client retries", || {
        fixture.proxy.stats().accepted >= connections + 3 || waiter.is_finished()
    });
    promote(fixture);
    drop(waiter.join().expect("join").expect("granted after the failover"));
}

fn acquire_replaces_dead_connection(fixture: &Fixture<'_>) {
    fixture.warm_up();
    fixture.blackhole_connections();
    let lock = fixture.client.lock("a").wait(Duration::from_millis(4900));
    drop(lock.acquire_blocking().expect("granted on a new connection"));
}

/// The client keeps reconnecting, because the host name may point to the new primary at any time.
fn replica_is_retried_with_backoff(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let names = ["a", "b", "c"];
    let leases = names
        .map(|name| fixture.other.lock(name).ttl(LONG_TTL).acquire_blocking().expect("acquire"));
    let waiters = names.map(|name| {
        let lock = fixture.client.lock(name).ttl(LONG_TTL);
        thread::spawn(move || lock.acquire_blocking().expect("acquire"))
    });
    names.iter().for_each(|name| fixture.wait_for_waiters(name, 1));
    let connections = fixture.proxy.stats().accepted;
    let start = now();
    demote(fixture);
    fixture.proxy.wait_for(|stats| stats.accepted >= connections + 8);
    let elapsed = now().since(start);
    promote(fixture);
    assert!(elapsed.as_millis() > 1500, "no backoff: 8 reconnects within {elapsed:?}");
    for (lease, waiter) in leases.iter().zip(waiters) {
        block_on(lease.release());
        block_on(waiter.join().expect("join").release());
    }
}

/// The address now leads to the new primary. The demoted server still responds on old connections,
/// but does not have the new lock.
fn renewals_follow_failover(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let next = RedisSetup::new(fixture.server.kind());
    on_redis(&next, |next| {
        demote(fixture);
        fixture.proxy.set_target(next.address());
        let lock = || fixture.client.lock("a").ttl(RENEWED_TTL).acquire_blocking();
        eventually("the new primary grants the lock", || {
            lock().is_ok_and(|lease| block_on(lease.release()) == ReleaseStatus::Released)
        });
        assert_renewed(&lock().expect("acquire"));
    })
    .expect("start a server");
}

/// The renewal connection cannot be opened, as with a connection limit or a changed password.
/// Renewals use the request connection instead.
fn renewal_falls_back_if_connect_is_rejected(fixture: &Fixture<'_>) {
    let lease = fixture.client.lock("a").ttl(RENEWED_TTL).acquire_blocking().expect("acquire");
    assert_eq!(fixture.server.admin(&["CONFIG", "SET", "maxclients", "1"]).text(), "OK");
    assert_renewed(&lease);
}

/// New connections are silently dropped, as by a firewall or a full connection table.
fn renewal_falls_back_if_connect_hangs(fixture: &Fixture<'_>) {
    let lease = fixture.client.lock("a").ttl(RENEWED_TTL).acquire_blocking().expect("acquire");
    let accepted = fixture.proxy.stats().accepted;
    for number in accepted + 1..accepted + 100 {
        for direction in Direction::BOTH {
            fixture.proxy.set(Selector::Number(number), direction, Fault::BlackHole);
        }
    }
    assert_renewed(&lease);
}

/// The address now leads to another server, while the old server keeps running as a primary.
fn renewals_follow_address_change(fixture: &Fixture<'_>) {
    let lease = fixture.client.lock("a").ttl(RENEWED_TTL).acquire_blocking().expect("acquire");
    // One connection for requests and one for renewals.
    fixture.proxy.wait_for(|stats| stats.accepted == 2);
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    let next = RedisSetup::new(fixture.server.kind());
    on_redis(&next, |next| {
        fixture.proxy.set_target(next.address());
        fixture.proxy.set(Selector::Number(1), Direction::ToServer, Fault::CutAfter(0));
        let lease = fixture.client.lock("b").ttl(RENEWED_TTL).acquire_blocking().expect("acquire");
        assert_renewed(&lease);
    })
    .expect("start a server");
}

/// Asserts that the lease is still held after three ttls, and releases it.
fn assert_renewed(lease: &Lease) {
    let start = now();
    eventually("three ttls have passed", || now().since(start) > RENEWED_TTL * 3);
    assert!(lease.is_held(), "{:?}", lease.lost_reason());
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
}

fn connection_limit_reports_unavailable(fixture: &Fixture<'_>) {
    let limit = |max: &str| fixture.server.admin(&["CONFIG", "SET", "maxclients", max]);
    // The admin connection occupies the only slot.
    assert_eq!(limit("1"), Reply::Status("OK".to_owned()));
    let error =
        fixture.client.lock("a").acquire_blocking().expect_err("the connection limit is reached");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error}");
    assert_eq!(limit("100"), Reply::Status("OK".to_owned()));
    eventually("the server is available again", || {
        match fixture.client.lock("a").acquire_blocking() {
            Ok(lease) => block_on(lease.release()) == ReleaseStatus::Released,
            Err(_) => false,
        }
    });
}

/// The server closes idle connections, as its `timeout` setting or a proxy would.
fn reconnects_after_idle_disconnect(fixture: &Fixture<'_>) {
    for _ in 0..2 {
        block_on(fixture.client.ping()).expect("ping");
        fixture.server.admin(&["CLIENT", "KILL", "TYPE", "normal"]);
        fixture.server.admin(&["CLIENT", "KILL", "TYPE", "pubsub"]);
        // Sleep, because the test is about idle connections.
        thread::sleep(Duration::from_millis(1100));
    }
    block_on(fixture.client.ping()).expect("ping on a new connection");
    block_on(fixture.client.list("", None, 10)).expect("list");
}

fn virtual_time_client(fixture: &Fixture<'_>) -> (VirtualRuntime, Client) {
    let virtual_runtime = VirtualRuntime::new(0);
    let runtime = Arc::new(Runtime::new(virtual_runtime.env()));
    let options = ClientOptions::default().runtime(runtime);
    let url = fixture.proxy.url(&fixture.server.url());
    (virtual_runtime, leasehold::connect_with(&url, options).expect("create a client"))
}

/// A long-lived holder, such as a leader, may send no other request between renewals.
fn renewal_falls_back_to_long_idle_connection(fixture: &Fixture<'_>) {
    let reactor = tokio::runtime::Runtime::new().expect("create a runtime");
    let _guard = reactor.enter();
    let (virtual_runtime, client) = virtual_time_client(fixture);
    let ttl = Duration::from_secs(600);
    let lease =
        run_in_real_time(&virtual_runtime, client.lock("a").ttl(ttl).acquire()).expect("acquire");
    assert_eq!(fixture.server.admin(&["CONFIG", "SET", "maxclients", "1"]).text(), "OK");
    virtual_runtime.pause(ttl / 3);
    let limit = virtual_runtime.now() + Duration::from_secs(20);
    let renewed = run_in_real_time(
        &virtual_runtime,
        poll_fn(|_| match lease.remaining() > ttl / 2 + ttl / 4 {
            false if virtual_runtime.now() < limit => Poll::Pending,
            renewed => Poll::Ready(renewed),
        }),
    );
    assert!(renewed, "{:?} left", lease.remaining());
    assert_eq!(run_in_real_time(&virtual_runtime, lease.release()), ReleaseStatus::Released);
}

/// Runs `future` while advancing the virtual clock at the rate of the real one.
fn run_in_real_time<T>(virtual_runtime: &VirtualRuntime, future: impl Future<Output = T>) -> T {
    const TICK: Duration = Duration::from_millis(2);
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(value) = virtual_runtime.poll_once(future.as_mut()) {
            return value;
        }
        // The server replies in real time, and its reply does not wake this thread.
        thread::sleep(TICK);
        virtual_runtime.advance(TICK);
    }
}

/// The network silently drops the connections while the machine is suspended.
fn reconnects_after_suspend(fixture: &Fixture<'_>) {
    let reactor = tokio::runtime::Runtime::new().expect("create a runtime");
    let _guard = reactor.enter();
    let (virtual_runtime, client) = virtual_time_client(fixture);
    for name in ["before", "after"] {
        let lease = run_in_real_time(&virtual_runtime, client.lock(name).acquire())
            .expect("request succeeds");
        assert_eq!(run_in_real_time(&virtual_runtime, lease.release()), ReleaseStatus::Released);
        fixture.blackhole_connections();
        virtual_runtime.pause(Duration::from_secs(3600));
    }
}
