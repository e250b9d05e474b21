//! The `lua=no` store, which needs a server with conditional writes and rejects older servers.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use leasehold::{Client, ErrorKind, ForceReleaseOptions, LostReason, ReleaseStatus, block_on};
use leasehold_testkit::proxy::{Action, Direction};
use leasehold_testkit::server::ServerKind;

use super::fixture::{
    Fixture, LONG_TTL, SHORT_TTL, Test, connect, eventually, now, recv_loss, report, test,
    watch_loss,
};

pub(super) const TESTS: &[Test] = &[
    test("acquire_and_release_are_one_command_each", acquire_and_release_are_one_command_each),
    test("renews_lease_and_reports_loss", renews_lease_and_reports_loss),
    test("excludes_scripted_clients_both_ways", excludes_scripted_clients_both_ways),
    test("polling_waiters_exclude_each_other", polling_waiters_exclude_each_other),
    test("lost_replies_leave_no_orphaned_lock", lost_replies_leave_no_orphaned_lock),
    test("waits_for_key_of_another_type", waits_for_key_of_another_type),
    test("unsupported_features_are_rejected", unsupported_features_are_rejected),
];

pub(super) const OLD_SERVER_TESTS: &[Test] =
    &[test("old_server_is_rejected_before_acquiring", old_server_is_rejected_before_acquiring)];

/// Creates a `lua=no` client that connects through the proxy.
fn scriptless_client(fixture: &Fixture<'_>) -> Client {
    connect(&format!("{}?lua=no", fixture.proxy.url(&fixture.server.url())))
}

fn acquire_and_release_are_one_command_each(fixture: &Fixture<'_>) {
    let client = scriptless_client(fixture);
    let cycle = || {
        let lease = client.lock("cheap").acquire_blocking().expect("acquire");
        assert!(lease.is_held() && lease.fencing_token().is_err());
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    };
    cycle();
    fixture.server.reset_stats();
    cycle();
    let stats = fixture.server.commandstats();
    let delete = if fixture.server.kind() == ServerKind::Valkey9 { "delifeq" } else { "delex" };
    let used: BTreeSet<&str> = stats.keys().map(String::as_str).collect();
    assert_eq!(used, BTreeSet::from(["config|resetstat", "set", delete]), "{stats:?}");
    assert_eq!((stats["set"].0, stats[delete].0), (1, 1));
}

fn renews_lease_and_reports_loss(fixture: &Fixture<'_>) {
    let client = scriptless_client(fixture);
    for (name, overwrite, reason) in
        [("other", true, LostReason::Superseded), ("gone", false, LostReason::Expired)]
    {
        let lease = client.lock(name).ttl(SHORT_TTL).acquire_blocking().expect("acquire");
        let (loss, holder) = (watch_loss(&lease), fixture.lock_value(name));
        // Renewals keep the lease beyond its ttl without changing the key's value.
        let start = now();
        eventually("two ttls have passed", || now().since(start) > SHORT_TTL * 2);
        assert!(lease.is_held() && fixture.lock_value(name) == holder && loss.try_recv().is_err());
        // Use a single command, because a renewal can arrive at any time.
        match overwrite {
            true => fixture.server.admin(&["SET", name, "foreign-owner", "PX", "60000"]),
            false => fixture.server.admin(&["DEL", name]),
        };
        let (reported, _) = recv_loss(&loss);
        assert_eq!((reported, lease.is_held()), (reason, false));
        assert_eq!(
            block_on(lease.release()),
            ReleaseStatus::Lost(reason),
            "the release must report the loss"
        );
        assert_eq!(fixture.lock_value(name), if overwrite { "foreign-owner" } else { "" });
    }
    // Extending by a shorter ttl does not shorten the lease.
    let lease = client.lock("long").ttl(LONG_TTL).acquire_blocking().expect("acquire");
    block_on(lease.extend(SHORT_TTL)).expect("request succeeds");
    assert!(fixture.store_ttl("long") > LONG_TTL / 2, "{:?}", fixture.store_ttl("long"));
}

fn excludes_scripted_clients_both_ways(fixture: &Fixture<'_>) {
    let (client, scripted) = (scriptless_client(fixture), &fixture.other);
    for (holder, waiter) in [(&client, scripted), (scripted, &client)] {
        let held = holder.lock("both").ttl(LONG_TTL).acquire_blocking().expect("acquire");
        assert!(block_on(waiter.lock("both").try_acquire()).expect("request succeeds").is_none());
        std::thread::scope(|scope| {
            let acquire = scope.spawn(|| waiter.lock("both").ttl(LONG_TTL).acquire_blocking());
            // Let the waiter send at least one request while the lock is held.
            let stats = || fixture.server.commandstats();
            let calls = |name: &str| stats().get(name).map_or(0, |stat| stat.0);
            let before = calls("set") + calls("evalsha") + calls("eval");
            eventually("the waiter sends a request", || {
                calls("set") + calls("evalsha") + calls("eval") > before
            });
            assert!(held.is_held() && !acquire.is_finished());
            assert_eq!(block_on(held.release()), ReleaseStatus::Released);
            let lease = acquire.join().expect("join").expect("acquire");
            assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        });
    }
}

/// The counter is updated non-atomically, so overlapping holders would lose an update.
fn polling_waiters_exclude_each_other(fixture: &Fixture<'_>) {
    const THREADS: u32 = 6;
    const ROUNDS: u32 = 20;
    let counter = AtomicU32::new(0);
    let start = now();
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                let client = scriptless_client(fixture);
                for _ in 0..ROUNDS {
                    let lease =
                        client.lock("counted").ttl(LONG_TTL).acquire_blocking().expect("acquire");
                    let read = counter.load(Ordering::Relaxed);
                    std::thread::yield_now();
                    counter.store(read + 1, Ordering::Relaxed);
                    block_on(lease.release());
                }
            });
        }
    });
    assert_eq!(counter.into_inner(), THREADS * ROUNDS);
    report(&format!("{} grants in {:.1?}", THREADS * ROUNDS, now().since(start)));
}

/// An acquire that does not wait retries once, and finds that it already holds the lock. If that
/// reply is lost too, it fails and releases the lock in case it was granted.
fn lost_replies_leave_no_orphaned_lock(fixture: &Fixture<'_>) {
    let client = scriptless_client(fixture);
    block_on(client.lock("warm").acquire_blocking().expect("acquire").release());
    for lost in 1..=2 {
        let name = format!("lost-reply-{lost}");
        let trigger =
            fixture.proxy.add_trigger(Direction::ToServer, &name, Action::DropReply, lost);
        let result = client.lock(&name).ttl(LONG_TTL).wait(Duration::ZERO).acquire_blocking();
        assert_eq!(fixture.proxy.stats().fired(trigger), lost);
        match result {
            Ok(lease) => {
                assert!(lost == 1 && lease.is_held() && fixture.store_ttl(&name) > LONG_TTL / 2);
                assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
            }
            Err(error) => {
                assert_eq!((lost, error.kind()), (2, ErrorKind::StoreUnavailable), "{error}");
            }
        }
        eventually("the lock is released", || fixture.lock_value(&name).is_empty());
    }
    let lease = client.lock("released").ttl(LONG_TTL).acquire_blocking().expect("acquire");
    let trigger = fixture.proxy.add_trigger(Direction::ToServer, "released", Action::DropReply, 1);
    block_on(lease.release());
    assert_eq!(fixture.proxy.stats().fired(trigger), 1);
    assert_eq!(fixture.lock_value("released"), "");
}

/// A hash at the lock's key may be another library's lock or application data.
fn waits_for_key_of_another_type(fixture: &Fixture<'_>) {
    fixture.server.admin(&["HSET", "hash", "foreign-owner", "1"]);
    let client = scriptless_client(fixture);
    assert!(block_on(client.lock("hash").try_acquire()).expect("request succeeds").is_none());
    let options = ForceReleaseOptions::because("stuck").foreign(true);
    let error = block_on(client.force_release("hash", &options))
        .expect_err("the key may hold application data");
    assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error}");
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| client.lock("hash").ttl(LONG_TTL).acquire_blocking());
        fixture.server.reset_stats();
        eventually("the waiter polls", || fixture.server.commandstats().contains_key("set"));
        fixture.server.admin(&["PEXPIRE", "hash", "50"]);
        let lease = waiter.join().expect("join").expect("acquire");
        assert!(lease.is_held());
    });
}

fn unsupported_features_are_rejected(fixture: &Fixture<'_>) {
    let client = scriptless_client(fixture);
    let assert_unsupported = |error: leasehold::Error, expected: &str| {
        assert_eq!(error.kind(), ErrorKind::Unsupported, "{error:?}");
        assert!(error.message().contains(expected), "{error:?}");
    };
    assert_unsupported(
        client.rwlock("a").read().acquire_blocking().expect_err("unsupported"),
        "shared",
    );
    let permits = client.semaphore("a", 2).permits(1);
    assert_unsupported(permits.acquire_blocking().expect_err("unsupported"), "permits");
    assert_unsupported(
        block_on(client.semaphore("a", 2).resize(3)).expect_err("unsupported"),
        "resizing",
    );
    assert_unsupported(block_on(client.list("", None, 10)).expect_err("unsupported"), "listing");
    let latch = client.count_down_latch("a", 1);
    assert_unsupported(block_on(latch.count_down(1)).expect_err("unsupported"), "key-value");
    // A multi-lock is supported, and acquires its locks one by one.
    let multi_lock = client.multi_lock(["b", "a"].map(|name| client.lock(name)));
    let leases = block_on(multi_lock.acquire()).expect("acquire");
    assert!(leases.is_held() && leases.len() == 2);
    block_on(leases.release());
    assert_eq!(fixture.lock_value("a") + &fixture.lock_value("b"), "");
}

fn old_server_is_rejected_before_acquiring(fixture: &Fixture<'_>) {
    let client = scriptless_client(fixture);
    let error = client.lock("refused").acquire_blocking().expect_err("the server is too old");
    assert_eq!(error.kind(), ErrorKind::Unsupported, "{error:?}");
    for expected in ["SET with IFEQ", "DELEX and DELIFEQ", "Redis 8.4 or Valkey 9", "127.0.0.1"] {
        assert!(error.message().contains(expected), "{expected}: {error:?}");
    }
    assert_eq!(fixture.lock_value("refused"), "", "the lock was acquired");
}
