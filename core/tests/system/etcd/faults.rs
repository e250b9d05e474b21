//! Failures of members and of the network. A leader change restarts etcd's ttls, so no test has a
//! tight upper bound on expiry.

use std::time::Duration;

use leasehold::{ErrorKind, LostReason, ReleaseStatus, block_on};
use leasehold_testkit::ManualPoller;
use leasehold_testkit::proxy::{Action, Direction, Proxy, Selector};
use leasehold_testkit::server::EtcdCluster;

use super::{
    LONG, SHORT, TIMEOUT, acquire, assert_held_for, await_waiters, connect, eventually, is_busy,
    keys, tests,
};

tests![
    Replicated: killed_leader_costs_no_lease_and_no_queue_position,
    Replicated: paused_member_is_avoided,
    Replicated: holder_without_a_quorum_loses_its_lease,
    Single: restart_keeps_leases_and_token_order,
    Single: waiter_survives_compaction_of_the_release,
    Single: lost_response_leaves_one_key,
    Single: late_request_cannot_recreate_a_cancelled_attempt,
];

/// Long enough for an election on a busy machine.
const FAILOVER_TTL: Duration = Duration::from_secs(12);

/// Disrupts the member that a holder and two waiters are connected to.
fn survives(cluster: &EtcdCluster, member: usize, disrupt: impl FnOnce()) {
    let [holder, waiter] = [(); 2].map(|()| connect(&cluster.url_from(member)));
    let lease = acquire(&holder, "x", FAILOVER_TTL);
    block_on(lease.extend(FAILOVER_TTL)).expect("renewed");
    std::thread::scope(|scope| {
        let waiters = [1, 2].map(|count| {
            let thread = scope.spawn(|| acquire(&waiter, "x", FAILOVER_TTL).fencing_token());
            await_waiters(&holder, "x", count);
            thread
        });
        disrupt();
        assert_held_for(&lease, FAILOVER_TTL);
        assert!(waiters.iter().all(|thread| !thread.is_finished()));
        block_on(lease.release());
        let tokens = waiters.map(|thread| thread.join().expect("granted"));
        assert_eq!(
            tokens,
            [1, 2].map(|position| lease.fencing_token() + position),
            "they queued again"
        );
    });
}

fn killed_leader_costs_no_lease_and_no_queue_position(cluster: &EtcdCluster) {
    let leader = cluster.leader();
    survives(cluster, leader, || cluster.kill(leader));
}

fn paused_member_is_avoided(cluster: &EtcdCluster) {
    let follower = (cluster.leader() + 1) % 3;
    survives(cluster, follower, || cluster.pause(follower));
}

/// The remaining member is the old leader, which could still acknowledge keep-alives.
fn holder_without_a_quorum_loses_its_lease(cluster: &EtcdCluster) {
    let leader = cluster.leader();
    let client = connect(&cluster.url_from(leader));
    let lease = acquire(&client, "x", SHORT);
    (1..3).for_each(|offset| cluster.kill((leader + offset) % 3));
    assert_eq!(block_on(lease.lost()), LostReason::StoreUnreachable);
    let error = client.lock("y").wait(SHORT).acquire_blocking().expect_err("no quorum");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error}");
    cluster.restart();
    assert!(acquire(&client, "x", LONG).fencing_token() > lease.fencing_token());
}

fn behind_proxy(cluster: &EtcdCluster) -> (Proxy, leasehold::Client) {
    let proxy = Proxy::start(cluster.address(0));
    let client = connect(&format!("etcd://{}", proxy.address()));
    (proxy, client)
}

fn restart_keeps_leases_and_token_order(cluster: &EtcdCluster) {
    let client = connect(&cluster.url());
    let lease = acquire(&client, "x", LONG);
    cluster.kill(0);
    cluster.restart();
    block_on(lease.extend(LONG)).expect("still held");
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    assert!(acquire(&client, "x", LONG).fencing_token() > lease.fencing_token());
}

fn waiter_survives_compaction_of_the_release(cluster: &EtcdCluster) {
    let ((proxy, client), holder) = (behind_proxy(cluster), connect(&cluster.url()));
    let lease = acquire(&holder, "x", LONG);
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| acquire(&client, "x", LONG));
        await_waiters(&client, "x", 1);
        proxy.refuse_connections();
        proxy.reset(Selector::All);
        block_on(lease.release());
        cluster.etcdctl(&["compact", &acquire(&holder, "y", LONG).fencing_token().to_string()]);
        proxy.accept_connections();
        assert_eq!(waiter.join().expect("granted").fencing_token(), lease.fencing_token() + 1);
    });
}

fn lost_response_leaves_one_key(cluster: &EtcdCluster) {
    let (proxy, client) = behind_proxy(cluster);
    let trap = proxy.add_trigger(Direction::ToClient, "resent/", Action::Cut, 1);
    let lease = acquire(&client, "resent", LONG);
    assert_eq!((proxy.stats().fired(trap), keys(cluster, "resent/").len()), (1, 1));
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    assert!(!is_busy(&client, "resent"));
}

/// The key of such a request would stay for as long as the client's other locks are renewed.
fn late_request_cannot_recreate_a_cancelled_attempt(cluster: &EtcdCluster) {
    let (proxy, client) = behind_proxy(cluster);
    let on_same_session = acquire(&client, "other", LONG);
    let trap = proxy.add_trigger(Direction::ToServer, "late/", Action::Hold, 1);
    let mut attempt = ManualPoller::new(client.lock("late").ttl(LONG).acquire());
    while proxy.stats().fired(trap) == 0 {
        assert!(attempt.poll().is_pending());
        let _ = attempt.wait_for_wake(Duration::from_millis(10));
    }
    drop(attempt);
    eventually("there is a tombstone", || !keys(cluster, "leasehold:tombstone/").is_empty());
    let proposals =
        || cluster.etcdctl(&["endpoint", "status"]).split(", ").nth(8).map(str::to_owned);
    block_on(client.lock("late").wait(TIMEOUT).acquire())
        .map(|lease| block_on(lease.release()))
        .expect("free");
    let before = proposals();
    proxy.heal();
    eventually("the late request is applied", || proposals() != before);
    assert_eq!(keys(cluster, "late/"), [""; 0]);
    assert!(on_same_session.is_held());
}
