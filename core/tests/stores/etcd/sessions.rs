//! Locks that share an etcd lease.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold::{ErrorKind, ForceReleaseOptions, LostReason, Owner, ReleaseStatus, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::proxy::{Direction, Fault, Proxy, Selector};
use leasehold_testkit::server::{EtcdCluster, EtcdSetup};
use leasehold_testkit::{ManualClock, ManualPoller};

use super::costs::metrics;
use super::{
    Group, LONG, SHORT, TIMEOUT, acquire, assert_held_for, await_waiters, connect, eventually,
    is_busy, keys, lease_id,
};

pub(super) const CASES: &[Group] = &[(
    EtcdSetup::Single,
    cases![
        an_uncontended_pair_is_two_writes_on_a_shared_lease,
        a_name_reuses_its_key,
        younger_keys_of_a_nested_name_do_not_hide_the_holder,
        a_late_delete_spares_the_next_lease,
        a_waiter_starts_with_a_fresh_session,
        a_lease_on_an_old_session_is_renewed_at_two_thirds_of_its_ttl,
        a_revoked_lease_ends_all_its_locks_and_waits,
        a_force_release_is_noticed_while_the_session_lives,
        a_ttl_below_the_minimum_ends_at_its_deadline,
        an_abandoned_lock_does_not_live_as_long_as_its_session,
        a_multi_lock_may_exceed_one_transaction,
        a_deadlock_has_one_victim,
        unsupported_options_are_rejected,
    ],
)];

fn an_uncontended_pair_is_two_writes_on_a_shared_lease(cluster: &EtcdCluster) {
    let client = connect(&cluster.url());
    let held: Vec<_> = (0..20).map(|index| acquire(&client, &format!("n{index}"), LONG)).collect();
    let all = keys(cluster, "n");
    assert_eq!(
        (all.len(), all.iter().map(|key| lease_id(cluster, key)).collect::<BTreeSet<_>>().len()),
        (held.len(), 1)
    );
    let raft_index = || {
        cluster
            .etcdctl(&["endpoint", "status"])
            .split(", ")
            .nth(7)
            .and_then(|it| it.parse::<u64>().ok())
    };
    let before = raft_index().expect("an index");
    for _ in 0..10 {
        block_on(acquire(&client, "pair", LONG).release());
    }
    assert_eq!(raft_index(), Some(before + 2 * 10));
}

fn a_waiter_starts_with_a_fresh_session(cluster: &EtcdCluster) {
    let (clock, client) = ManualClock::with_client(&cluster.url());
    let holder = connect(&cluster.url());
    let ahead = acquire(&holder, "x", LONG);
    let mut waiter = ManualPoller::new(client.lock("x").ttl(LONG).acquire());
    // Its key exists before it has the response, which the clock's step would then time out.
    eventually("the waiter watches the holder", || {
        assert!(waiter.poll().is_pending());
        metrics(cluster, ["etcd_debugging_mvcc_watcher_total"]) != [0]
    });
    clock.advance(LONG / 4);
    assert!(waiter.poll().is_pending());
    block_on(ahead.release());
    let lease = clock.run(&mut waiter).expect("granted");
    assert!(lease.remaining() > LONG * 9 / 10, "{:?}", lease.remaining());
}

fn a_lease_on_an_old_session_is_renewed_at_two_thirds_of_its_ttl(cluster: &EtcdCluster) {
    let (clock, client) = ManualClock::with_client(&cluster.url());
    block_on(acquire(&client, "first", LONG).release());
    clock.advance(LONG / 4);
    let lease = acquire(&client, "second", LONG);
    clock.advance(LONG / 10);
    eventually("the lease is renewed", || lease.remaining() > LONG * 2 / 3);
}

fn a_revoked_lease_ends_all_its_locks_and_waits(cluster: &EtcdCluster) {
    let (client, other) = (connect(&cluster.url()), connect(&cluster.url()));
    let leases = ["a", "b"].map(|name| acquire(&client, name, LONG));
    let (other_session, busy) = (acquire(&client, "c", 2 * LONG), acquire(&other, "busy", LONG));
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| acquire(&client, "busy", LONG));
        await_waiters(&other, "busy", 1);
        cluster.etcdctl(&["lease", "revoke", &lease_id(cluster, &keys(cluster, "a/")[0])]);
        // The waiter notices first, long before any renewal is due.
        await_waiters(&other, "busy", 1);
        assert!(leases.iter().all(|lease| lease.lost_reason() == Some(LostReason::SessionExpired)));
        assert!(other_session.is_held() && !waiter.is_finished());
        block_on(busy.release());
    });
    let renewed = acquire(&client, "d", SHORT);
    cluster.etcdctl(&["lease", "revoke", &lease_id(cluster, &keys(cluster, "d/")[0])]);
    assert_eq!(block_on(renewed.lost()), LostReason::SessionExpired);
}

fn a_force_release_is_noticed_while_the_session_lives(cluster: &EtcdCluster) {
    let client = connect(&cluster.url());
    let [victim, bystander] = ["a", "b"].map(|name| acquire(&client, name, SHORT));
    let options = ForceReleaseOptions::because("a test");
    block_on(connect(&cluster.url()).force_release("a", &options)).expect("released");
    assert_eq!(block_on(victim.lost()), LostReason::Revoked);
    assert_held_for(&bystander, SHORT);

    let unnoticed = acquire(&client, "c", LONG);
    block_on(client.force_release("c", &options)).expect("released");
    assert_eq!(block_on(unnoticed.release()), ReleaseStatus::Lost(LostReason::Revoked));
}

/// etcd grants at least 2 s.
fn a_ttl_below_the_minimum_ends_at_its_deadline(cluster: &EtcdCluster) {
    let (client, ttl) = (connect(&cluster.url()), Duration::from_millis(400));
    block_on(client.ping()).expect("connected");
    let lease = client.lock("x").ttl(ttl).renew(false).acquire_blocking().expect("free");
    assert!(lease.remaining() < ttl);
    let _successor = acquire(&connect(&cluster.url()), "x", LONG);
    assert_eq!(lease.lost_reason(), Some(LostReason::Expired));
    let renewed = acquire(&client, "y", 3 * ttl);
    assert_held_for(&renewed, SHORT);
    assert!(renewed.remaining() < 3 * ttl);
}

fn an_abandoned_lock_does_not_live_as_long_as_its_session(cluster: &EtcdCluster) {
    let (client, other) = (connect(&cluster.url()), connect(&cluster.url()));
    let keeps_the_session = acquire(&client, "kept", LONG);
    let busy = acquire(&other, "busy", LONG);
    let lock = |name| client.lock(name).ttl(LONG).owner(Owner::from_id(1));
    drop(lock("dropped").acquire_blocking().expect("free"));
    let _overdue =
        lock("overdue").max_hold(Duration::from_millis(200)).acquire_blocking().expect("free");
    let timed_out = lock("busy").wait(Duration::from_millis(500)).acquire_blocking();
    assert_eq!(timed_out.expect_err("busy").kind(), ErrorKind::Timeout);
    block_on(busy.release());
    let is_left =
        |key: &String| !key.starts_with("kept/") && !key.starts_with("leasehold:tombstone/");
    eventually("all other keys are deleted", || !keys(cluster, "").iter().any(is_left));
    assert!(keeps_the_session.is_held());
}

fn a_multi_lock_may_exceed_one_transaction(cluster: &EtcdCluster) {
    let client = connect(&cluster.url());
    let all =
        || client.multi_lock((0..200).map(|index| client.lock(format!("m{index:03}")).ttl(LONG)));
    let blocker = acquire(&client, "m150", LONG);
    assert!(block_on(all().try_acquire()).expect("a response").is_err());
    eventually("the others are rolled back", || keys(cluster, "m").len() == 1);
    block_on(blocker.release());
    let leases = block_on(all().acquire()).expect("free");
    assert!(is_busy(&client, "m199") && keys(cluster, "m").len() == 200);
    assert_eq!(block_on(leases.release()), [ReleaseStatus::Released; 200]);
}

fn a_deadlock_has_one_victim(cluster: &EtcdCluster) {
    let both_hold = std::sync::Barrier::new(2);
    let cross = |owner, first, second| {
        let client = connect(&cluster.url());
        let lock = |name| client.lock(name).owner(Owner::from_id(owner)).wait(TIMEOUT);
        let _held = lock(first).acquire_blocking().expect("free");
        both_hold.wait();
        lock(second).acquire_blocking().err().map(|error| error.kind())
    };
    let errors = std::thread::scope(|scope| {
        [scope.spawn(|| cross(1, "a", "b")), scope.spawn(|| cross(2, "b", "a"))]
            .map(|it| it.join().expect("no panic"))
    });
    assert_eq!(errors.into_iter().flatten().collect::<Vec<_>>(), [ErrorKind::Deadlock]);
}

fn unsupported_options_are_rejected(cluster: &EtcdCluster) {
    let client = connect(&cluster.url());
    let reader = client.rwlock("r").read().acquire_blocking().expect("free");
    for error in [
        client.lock("x").priority(1).acquire_blocking().err(),
        client.lock("x").fair(false).acquire_blocking().err(),
        block_on(client.semaphore("s", 2).resize(3)).err(),
        block_on(reader.upgrade()).err(),
    ] {
        assert_eq!(
            error.as_ref().map(leasehold::Error::kind),
            Some(ErrorKind::Unsupported),
            "{error:?}"
        );
    }
    assert_eq!(keys(cluster, "").len(), 1);
}

/// If a release woke all waiters, or the next one read the whole queue, etcd would send ten times
/// as much for the longer queue.
/// They have the lock's prefix, and fill the page that a request reads.
fn younger_keys_of_a_nested_name_do_not_hide_the_holder(cluster: &EtcdCluster) {
    let client = connect(&cluster.url());
    let locks = [client.lock("x"), client.rwlock("x").read(), client.semaphore("y", 1).permits(1)];
    let _holders =
        [&locks[0], &locks[2]].map(|lock| lock.clone().acquire_blocking().expect("free"));
    let nested = |index| ["x", "y"].map(|name| acquire(&client, &format!("{name}/{index}"), LONG));
    let _nested: Vec<_> = (0..6).map(nested).collect();
    for lock in locks {
        assert!(block_on(lock.clone().try_acquire()).expect("a response").is_err());
        let error = lock.wait(SHORT / 3).acquire_blocking().expect_err("busy");
        assert_eq!(error.kind(), ErrorKind::Timeout, "{error}");
    }
}

/// etcd visits every deleted key of a lock until it compacts them.
fn a_name_reuses_its_key(cluster: &EtcdCluster) {
    let (client, mut used) = (connect(&cluster.url()), BTreeSet::new());
    for renew in [true, false, true] {
        let lease = client.lock("x").renew(renew).acquire_blocking().expect("granted");
        used.extend(keys(cluster, "x/"));
        block_on(lease.release());
    }
    assert_eq!(used.len(), 1, "{used:?}");
}

fn a_late_delete_spares_the_next_lease(cluster: &EtcdCluster) {
    let proxy = Proxy::start(cluster.address(0));
    let client = connect(&format!("etcd://{}", proxy.address()));
    let first = acquire(&client, "x", LONG);
    // The client gives up on this connection, and repeats the delete on a new one.
    let stalled = Selector::Number(*proxy.stats().connections.keys().next().expect("a connection"));
    proxy.set(stalled, Direction::ToServer, Fault::Hold);
    block_on(first.release());
    let second = acquire(&client, "x", LONG);
    proxy.heal();
    proxy.wait_for(|stats| stats.to_server.held == 0);
    block_on(second.extend(LONG)).expect("the key still exists");
}
