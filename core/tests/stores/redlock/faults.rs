//! Failures of a minority and of a majority of the nodes.

use std::time::Duration;

use leasehold::{ErrorKind, LostReason, ReleaseStatus, block_on};
use leasehold_testkit::deployments::{Deployment, join};
use leasehold_testkit::proxy::Fault;
use leasehold_testkit::server::{RedisSetup, ServerKind};

use super::Redlock;
use crate::support::{SHORT_TTL, TIMEOUT, TTL, acquire, connect, eventually, is_busy};

/// Checks that leases from before and after `fail` are renewed, exclusive and released.
fn survives(url: &str, fail: impl FnOnce()) {
    let (client, other) = (connect(url), connect(url));
    let before = acquire(&client, "before", TTL);
    fail();
    let after = acquire(&client, "after", TTL);
    for lease in [before, after] {
        let name = lease.name().as_str();
        block_on(lease.extend(TTL)).expect("renewed");
        assert!(is_busy(&other, name));
        let holder = block_on(other.inspect(name)).expect("a response").holder.expect("held");
        assert_eq!(holder.fencing_token, Some(lease.fencing_token().unwrap()));
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        let next = other.lock(name).wait(TTL / 2).acquire_blocking().expect("granted");
        assert!(next.fencing_token().unwrap() > lease.fencing_token().unwrap());
    }
}

/// Waits until all nodes have the lock's key with its full ttl, which is set by the confirmation.
pub(super) fn await_all_nodes(nodes: &Redlock, name: &str) {
    let is_confirmed = |node: usize| nodes.0[node].admin(&["PTTL", name]).integer() > 5000;
    eventually("all nodes have the lease", || (0..3).all(is_confirmed));
}

pub(super) fn killed_minority_is_tolerated(nodes: &Redlock) {
    survives(&nodes.url(), || {
        await_all_nodes(nodes, "before");
        nodes.0[0].kill();
    });
}

pub(super) fn paused_minority_is_tolerated(nodes: &Redlock) {
    survives(&nodes.url(), || {
        await_all_nodes(nodes, "before");
        nodes.0[1].pause();
    });
}

pub(super) fn partitioned_minority_is_tolerated(nodes: &Redlock) {
    let (url, proxies) = nodes.behind_proxies();
    survives(&url, || {
        await_all_nodes(nodes, "before");
        proxies[2].set_all(Fault::BlackHole);
    });
}

pub(super) fn five_nodes_tolerate_two_failures_but_not_three(nodes: &Redlock) {
    let more = Redlock::start(&RedisSetup::new(ServerKind::Redis)).expect("more servers");
    let url = nodes.url_with(&join([&nodes.addresses(), &more.addresses()[..2]].concat()));
    survives(&url, || {
        await_all_nodes(nodes, "before");
        more.0[0].kill();
        more.0[1].pause();
    });
    nodes.0[0].kill();
    let error = block_on(connect(&url).lock("x").try_acquire()).expect_err("no majority");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
}

/// The lease survives a restart of every node, one after the other.
pub(super) fn renewal_copies_the_lease_to_a_node_that_lacks_it(nodes: &Redlock) {
    let client = connect(&nodes.url());
    let lease = acquire(&client, "x", Duration::from_secs(60));
    await_all_nodes(nodes, "x");
    for node in 0..3 {
        nodes.0[node].restart();
        eventually("the node has the lease again", || {
            block_on(lease.extend(TIMEOUT)).is_ok() && nodes.has_key(node, "x")
        });
    }
    let holder = block_on(client.inspect("x")).expect("a response").holder.expect("held");
    assert_eq!(holder.fencing_token, Some(lease.fencing_token().unwrap()));
    assert_eq!(holder.client_info.pid, std::process::id());
    assert!(is_busy(&connect(&nodes.url()), "x"));
}

pub(super) fn loss_of_the_majority_ends_leases_and_is_reported(nodes: &Redlock) {
    let client = connect(&nodes.url());
    let lease = acquire(&client, "x", SHORT_TTL);
    nodes.0[0].kill();
    nodes.0[1].pause();
    assert_eq!(block_on(lease.lost()), LostReason::StoreUnreachable);
    let error = block_on(client.lock("y").try_acquire()).expect_err("no majority");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
    for node in &nodes.0[..2] {
        assert!(format!("{error:?}").contains(&node.address().to_string()), "{error:?}");
    }
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| acquire(&client, "x", TTL));
        nodes.0[1].resume();
        assert!(
            waiter.join().expect("granted").fencing_token().unwrap()
                > lease.fencing_token().unwrap()
        );
    });
}

pub(super) fn lease_deleted_on_a_majority_is_not_revived(nodes: &Redlock) {
    let client = connect(&nodes.url());
    let lease = acquire(&client, "x", TIMEOUT);
    await_all_nodes(nodes, "x");
    (0..2).for_each(|node| nodes.delete(node, "x"));
    let error = block_on(lease.extend(TIMEOUT)).expect_err("lost");
    assert_eq!(error.lost_reason(), Some(LostReason::Expired));
    assert!(!is_busy(&connect(&nodes.url()), "x"));
}

/// The holder has nodes 1 and 2. After node 1 restarts, it and node 0 are free.
pub(super) fn restarted_node_does_not_vote_while_a_lease_may_be_valid(nodes: &Redlock) {
    let (url, proxies) = nodes.behind_proxies();
    proxies[0].set_all(Fault::BlackHole);
    let client = connect(&url.replace("quarantine=no", "max_ttl=3s"));
    let (other, ttl) = (connect(&nodes.url_with_parameters("max_ttl=3s")), Duration::from_secs(3));
    eventually("the nodes vote", || block_on(client.lock("y").ttl(ttl).try_acquire()).is_ok());
    let lease = acquire(&client, "x", ttl);
    nodes.0[1].restart();
    let successor = acquire(&other, "x", ttl);
    assert!(!lease.is_held());
    assert!(successor.fencing_token().unwrap() > lease.fencing_token().unwrap());
}

/// This is the documented risk of `quarantine=no` on nodes that do not persist every write.
pub(super) fn restart_without_quarantine_admits_a_second_holder(nodes: &Redlock) {
    let (url, proxies) = nodes.behind_proxies();
    proxies[0].set_all(Fault::BlackHole);
    let client = connect(&url);
    let lease = acquire(&client, "x", TIMEOUT);
    nodes.0[1].restart();
    let second = acquire(&connect(&nodes.url()), "x", TTL);
    assert!(lease.is_held() && second.fencing_token().unwrap() > lease.fencing_token().unwrap());
}
