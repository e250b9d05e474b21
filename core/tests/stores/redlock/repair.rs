//! Nodes that return after they have missed a request.

use std::time::Duration;

use leasehold::{Client, ForceReleaseOptions, Lease, ReleaseStatus, block_on};
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::proxy::{Fault, Proxy, Selector};

use super::Redlock;
use super::faults::await_all_nodes;
use crate::support::{TIMEOUT, acquire, connect, eventually};

/// A lease with this ttl is not renewed while a test runs, and its keys do not expire.
const LONG_TTL: Duration = Duration::from_secs(3600);

/// Returns a client that reaches each node through a proxy, and its lease on all nodes.
fn holder(nodes: &Redlock) -> (Client, Lease, Vec<Proxy>) {
    let (url, proxies) = nodes.behind_proxies();
    let client = connect(&url);
    let lease = acquire(&client, "x", LONG_TTL);
    await_all_nodes(nodes, "x");
    (client, lease, proxies)
}

fn disconnect(proxy: &Proxy) {
    proxy.refuse_connections();
    proxy.reset(Selector::All);
}

/// Runs `end` while node 0 is unreachable, and checks that the key is then deleted there too.
fn assert_key_is_deleted_later(nodes: &Redlock, end: impl FnOnce(&Client, &Lease)) {
    let (client, lease, proxies) = holder(nodes);
    disconnect(&proxies[0]);
    end(&client, &lease);
    assert!(nodes.has_key(0, "x"));
    proxies[0].accept_connections();
    eventually("the key is deleted", || !nodes.has_key(0, "x"));
}

pub(super) fn release_reaches_a_node_that_was_down(nodes: &Redlock) {
    assert_key_is_deleted_later(nodes, |_, lease| {
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    });
}

pub(super) fn force_release_reaches_a_node_that_was_down(nodes: &Redlock) {
    assert_key_is_deleted_later(nodes, |client, _| {
        block_on(client.force_release("x", &ForceReleaseOptions::default())).expect("released");
    });
}

pub(super) fn transfer_leaves_nothing_on_a_node_that_was_down(nodes: &Redlock) {
    assert_key_is_deleted_later(nodes, |client, lease| {
        let ticket = block_on(lease.detach()).expect("a ticket");
        let resumed = block_on(client.resume(&ticket)).expect("resumed");
        assert_eq!(block_on(resumed.release()), ReleaseStatus::Released);
    });
}

/// Each holder exits before the node that missed its release returns, as in a rolling restart.
pub(super) fn grant_replaces_a_key_whose_release_was_missed(nodes: &Redlock) {
    for node in 0..3 {
        let (url, proxies) = nodes.behind_proxies();
        let client = connect(&url);
        let lease = acquire(&client, "x", LONG_TTL);
        await_one_lease(nodes);
        disconnect(&proxies[node]);
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        block_on(client.close(TIMEOUT));
        assert!(nodes.has_key(node, "x"));
    }
}

fn await_one_lease(nodes: &Redlock) {
    // The record starts with a marker and the attempt id.
    let value = |node: usize| nodes.0[node].admin(&["GETRANGE", "x", "0", "41"]);
    eventually("all nodes have the same lease", || (1..3).all(|node| value(node) == value(0)));
    await_all_nodes(nodes, "x");
}

/// The holder has only nodes 0 and 1, and its successor reaches node 0 before its release does.
pub(super) fn replaced_key_is_not_reported_as_a_loss(nodes: &Redlock) {
    let (_client, lease, proxies) = holder(nodes);
    // Load the script, so that the delayed request needs no second one.
    block_on(acquire(&connect(&nodes.url()), "other", LONG_TTL).release());
    nodes.delete(2, "x");
    proxies[0].set_all(Fault::Hold);
    std::thread::scope(|scope| {
        let release = scope.spawn(|| block_on(lease.release()));
        let _successor = acquire(&connect(&nodes.url()), "x", LONG_TTL);
        await_one_lease(nodes);
        proxies[0].heal();
        let status = release.join().expect("no panic");
        assert!(!matches!(status, ReleaseStatus::Lost(_)), "{status:?}");
    });
}

/// Node 0 returns without the lease, and node 1 fails before the next renewal.
pub(super) fn bare_majority_survives_the_failure_of_one_of_its_nodes(nodes: &Redlock) {
    let (_client, lease, proxies) = holder(nodes);
    nodes.delete(0, "x");
    disconnect(&proxies[1]);
    eventually("the lease is renewed", || block_on(lease.extend(LONG_TTL)).is_ok());
    assert!(nodes.has_key(0, "x"));
}

/// Two nodes forget the lease and grant another. One of them then fails.
pub(super) fn single_copy_does_not_displace_a_successor(nodes: &Redlock) {
    let (_client, lease, proxies) = holder(nodes);
    (0..2).for_each(|node| nodes.delete(node, "x"));
    let (url, others) = nodes.behind_proxies();
    disconnect(&others[2]);
    let successor = acquire(&connect(&url), "x", LONG_TTL);
    disconnect(&proxies[1]);
    block_on(lease.extend(LONG_TTL)).expect_err("the successor has node 0");
    assert_eq!(block_on(successor.release()), ReleaseStatus::Released);
    block_on(lease.extend(LONG_TTL)).expect_err("node 0 has seen a higher token");
}

pub(super) fn copy_reaches_a_restarted_node_that_has_granted_other_locks(nodes: &Redlock) {
    let (_client, lease, _proxies) = holder(nodes);
    for node in 0..3 {
        nodes.0[node].restart();
        super::votes::set_last_token(nodes, node, super::votes::FUTURE_TOKEN);
        eventually("the node has a copy", || {
            block_on(lease.extend(LONG_TTL)).expect("a majority has the lease");
            nodes.has_key(node, "x")
        });
    }
}
