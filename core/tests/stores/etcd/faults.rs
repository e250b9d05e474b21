//! Failures of members and of the network. A leader change restarts etcd's ttls, so no test has a
//! tight upper bound on expiry.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{AlarmAction, AlarmOptions, AlarmType};
use leasehold::raw::{AcquireRequest, BatchMode, LeaseRef, RenewResponse};
use leasehold::{ErrorKind, LockMode, LostReason, Name, ReleaseStatus, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::proxy::{Action, Direction, Fault, Proxy, Selector};
use leasehold_testkit::server::{EtcdCluster, EtcdSetup};
use leasehold_testkit::{ManualClock, ManualPoller};

use super::{
    Group, LONG, SHORT, TIMEOUT, acquire, assert_held_for, await_waiters, connect, eventually,
    field, is_busy, keys, lease_id,
};

pub(super) const CASES: &[Group] = &[
    (
        EtcdSetup::Replicated,
        cases![
            killed_leader_costs_no_lease_and_no_queue_position,
            paused_member_is_avoided,
            holder_without_a_quorum_loses_its_lease,
            former_leader_cannot_revoke_a_renewed_lease,
        ],
    ),
    (EtcdSetup::Partitionable, cases![keep_alive_on_a_deposed_leader_does_not_count,]),
    (
        EtcdSetup::Single,
        cases![
            renewals_avoid_a_member_that_requests_have_left,
            restart_keeps_leases_and_token_order,
            keys_move_in_few_transactions_and_survive_a_failed_move,
            waiter_survives_compaction_of_the_release,
            lost_response_leaves_one_key,
            late_request_cannot_recreate_a_cancelled_attempt,
        ],
    ),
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
            let thread =
                scope.spawn(|| acquire(&waiter, "x", FAILOVER_TTL).fencing_token().unwrap());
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
            [1, 2].map(|position| lease.fencing_token().unwrap() + position),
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
    // The member that is left tells a new client that the URL is right.
    let newcomer = connect(&cluster.url_from(leader));
    let error = newcomer.lock("y").wait(Duration::from_secs(6)).acquire_blocking().unwrap_err();
    assert!(error.message().contains("when the wait for"), "{error:?}");
    cluster.restart();
    assert!(acquire(&client, "x", LONG).fencing_token().unwrap() > lease.fencing_token().unwrap());
}

/// A leader that resumes after a long freeze sometimes revokes the sessions that it knows.
fn former_leader_cannot_revoke_a_renewed_lease(cluster: &EtcdCluster) {
    let leader = cluster.leader();
    let client = connect(&cluster.url_from((leader + 1) % 3));
    let lease = acquire(&client, "x", LONG);
    let session = lease_id(cluster, &keys(cluster, "x/")[0]);
    cluster.kill(leader);
    eventually("the lease is renewed", || block_on(lease.extend(LONG)).is_ok());
    cluster.restart();
    cluster.etcdctl(&["lease", "revoke", &session]);
    assert!(is_busy(&client, "x"));
    block_on(lease.extend(LONG)).expect("still held");
}

/// The old leader was paused during the election, and acknowledges keep-alives for another second.
fn keep_alive_on_a_deposed_leader_does_not_count(cluster: &EtcdCluster) {
    const TTL: Duration = Duration::from_secs(20);
    let leader = cluster.leader();
    let client = connect(&cluster.url_from(leader));
    let lease = client.lock("x").ttl(TTL).renew(false).acquire_blocking().expect("free");
    let session = lease_id(cluster, &keys(cluster, "x/")[0]);
    // Without a leader, there is no response.
    let ttl_in_majority = || {
        let mut command = cluster.etcdctl_command_for([(leader + 1) % 3]);
        command.args(["--command-timeout=1s", "lease", "timetolive", &session]);
        let output = String::from_utf8(command.output().ok()?.stdout).ok()?;
        let seconds = output.split_once("remaining(")?.1.split_once('s')?.0;
        seconds.parse().ok().map(Duration::from_secs)
    };
    cluster.pause(leader);
    cluster.isolate(leader);
    eventually("the new leader has counted down", || {
        std::thread::sleep(Duration::from_millis(250));
        ttl_in_majority().is_some_and(|left| left <= TTL - Duration::from_secs(2))
    });
    cluster.resume(leader);
    eventually("the old leader runs again", || {
        let mut command = cluster.etcdctl_command_for([leader]);
        command.args(["endpoint", "status"]).output().is_ok_and(|output| output.status.success())
    });
    // A leader that has just resumed asks for a quorum until its next tick.
    std::thread::sleep(Duration::from_millis(200));
    eventually("the lease is extended", || block_on(lease.extend(TTL)).is_ok());
    let left = ttl_in_majority().expect("a response");
    assert!(lease.remaining() <= left, "{:?} of {left:?}", lease.remaining());
}

fn renewals_avoid_a_member_that_requests_have_left(cluster: &EtcdCluster) {
    for renewed_before in [false, true] {
        let first = Proxy::start(cluster.address(0));
        let url = format!("etcd://{},{}", first.address(), cluster.address(0));
        let (clock, client) = ManualClock::with_client(&url);
        let lease = acquire(&client, &format!("x-{renewed_before}"), LONG);
        let renew = || clock.run_frozen(&mut ManualPoller::new(lease.extend(LONG)));
        if renewed_before {
            renew().expect("renewed");
        }
        first.set_all(Fault::BlackHole);
        eventually("requests have moved", || {
            clock.run(&mut ManualPoller::new(client.ping())).is_ok()
        });
        renew().expect("renewed without a timeout");
    }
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
    assert!(acquire(&client, "x", LONG).fencing_token().unwrap() > lease.fencing_token().unwrap());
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
        cluster.etcdctl(&[
            "compact",
            &acquire(&holder, "y", LONG).fencing_token().unwrap().to_string(),
        ]);
        proxy.accept_connections();
        assert_eq!(
            waiter.join().expect("granted").fencing_token().unwrap(),
            lease.fencing_token().unwrap() + 1
        );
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

/// A restart is an election. With a full database, etcd still reads and refreshes, but rejects writes.
fn keys_move_in_few_transactions_and_survive_a_failed_move(cluster: &EtcdCluster) {
    let env = leasehold::raw::default_env().expect("a runtime");
    let url = leasehold::parse_url(&cluster.url()).expect("a URL");
    let store = leasehold::raw::open(&url, &env).expect("a store");
    let request = |index| AcquireRequest {
        name: Name::new(format!("x{index}")).expect("a name"),
        mode: LockMode::Exclusive,
        attempt_id: env.attempt_id(),
        ttl: LONG,
        lock_delay: SHORT,
        auto_renew: true,
        wait: None,
        owner: None,
        client_info: Arc::default(),
    };
    let requests: Vec<_> = (0..64).map(request).collect();
    block_on(store.try_acquire(&requests, BatchMode::Atomic)).expect("granted");
    let leases: Vec<_> = requests.iter().map(LeaseRef::of).collect();
    let is_renewed = |it: &RenewResponse| matches!(it, RenewResponse::Renewed { .. });
    let renews = || block_on(store.renew(&leases)).is_ok_and(|all| all.iter().all(is_renewed));
    let key = keys(cluster, "x63/").remove(0);
    let session = lease_id(cluster, &key);
    let revision = || field(cluster, &key, "Revision");

    cluster.kill(0);
    cluster.restart();
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let address = [cluster.address(0).to_string()];
        let mut admin = etcd_client::Client::connect(address, None).await.expect("connected");
        let member =
            admin.status().await.expect("a status").header().expect("a header").member_id();
        let mut options = AlarmOptions::new();
        options.with_member(member);
        admin
            .alarm(AlarmAction::Activate, AlarmType::Nospace, Some(options))
            .await
            .expect("an alarm");
    });
    eventually("the leases are renewed", renews);
    assert_eq!(lease_id(cluster, &key), session);

    cluster.etcdctl(&["alarm", "disarm"]);
    let before = revision();
    eventually("the keys have moved", || renews() && lease_id(cluster, &key) != session);
    // A move that is slow is repeated, but there must not be one for each key.
    assert!(revision() - before < 16, "{} writes", revision() - before);
    cluster.etcdctl(&["lease", "revoke", &session]);
    eventually("the leases are renewed on the new session", renews);
}
