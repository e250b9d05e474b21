//! What is specific to etcd. The shared suites cover the lock protocol.

mod connecting;
mod costs;
mod doctor;
mod faults;
mod interop;
mod sessions;

use std::time::Duration;

use leasehold::Lease;
use leasehold_testkit::server::{EtcdCluster, EtcdSetup, on_own_etcd};
use leasehold_testkit::suite::{self, Test};
use leasehold_testkit::tier::Tier;

use crate::support::{TIMEOUT, acquire, await_waiters, connect, eventually, is_busy};

const SHORT: Duration = Duration::from_secs(3);
/// Longer than any test.
const LONG: Duration = Duration::from_secs(300);

/// Cases, each of which runs on a cluster of its own with this set-up.
type Group = (EtcdSetup, &'static [suite::Case<fn(&EtcdCluster)>]);

pub(crate) fn tests() -> Vec<Test> {
    let groups =
        [faults::CASES, connecting::CASES, costs::CASES, interop::CASES, sessions::CASES].concat();
    let tests = groups.into_iter().flat_map(|(setup, cases)| {
        suite::tests(Tier::Rest, "etcd", cases, move |case| on_own_etcd(setup, case))
    });
    tests.chain([interop::go_test()]).chain(doctor::tests()).collect()
}

/// Returns the keys that start with `prefix`.
fn keys(cluster: &EtcdCluster, prefix: &str) -> Vec<String> {
    cluster
        .etcdctl(&["get", "--prefix", "--keys-only", prefix])
        .split_whitespace()
        .map(str::to_owned)
        .collect()
}

/// Returns a number from the response to a read of `key`.
fn field(cluster: &EtcdCluster, key: &str, name: &str) -> i64 {
    let fields = cluster.etcdctl(&["get", "--write-out=fields", key]);
    let prefix = format!("\"{name}\" : ");
    fields
        .lines()
        .find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
        .expect("the key exists")
}

/// Returns the id of the etcd lease to which `key` is attached.
fn lease_id(cluster: &EtcdCluster, key: &str) -> String {
    format!("{:x}", field(cluster, key, "Lease"))
}

/// Checks that `lease` is held for `span`.
fn assert_held_for(lease: &Lease, span: Duration) {
    let (sender, lost) = std::sync::mpsc::channel();
    lease.on_lost(move |reason| _ = sender.send(reason));
    assert_eq!(lost.recv_timeout(span).ok(), None);
}
