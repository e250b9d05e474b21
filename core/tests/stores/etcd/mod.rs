//! What is specific to etcd. The universal contract cases cover the lock protocol.

mod connecting;
mod faults;
mod interop;
mod sessions;

use std::time::{Duration, Instant};

use leasehold::{Client, Lease, block_on};
use leasehold_testkit::server::{EtcdCluster, EtcdSetup, on_own_etcd};
use libtest_mimic::Trial;

const SHORT: Duration = Duration::from_secs(3);
/// Longer than any test.
const LONG: Duration = Duration::from_secs(300);
/// A test that waits longer for one event hangs.
const TIMEOUT: Duration = Duration::from_secs(60);

type Test = (&'static str, EtcdSetup, fn(&EtcdCluster));

macro_rules! tests {
    ($($setup:ident: $test:ident),* $(,)?) => {
        pub(super) const TESTS: &[super::Test] =
            &[$((stringify!($test), leasehold_testkit::server::EtcdSetup::$setup, $test)),*];
    };
}
use tests;

pub(crate) fn trials() -> Vec<Trial> {
    let tests = [connecting::TESTS, faults::TESTS, interop::TESTS, sessions::TESTS].concat();
    let trial = |(name, setup, test): Test| {
        Trial::ignorable_test(format!("etcd::{name}"), move || on_own_etcd(setup, test))
    };
    tests.into_iter().map(trial).chain([interop::go_trial()]).collect()
}

fn connect(url: &str) -> Client {
    Client::connect(url).expect("a client")
}

fn acquire(client: &Client, name: &str, ttl: Duration) -> Lease {
    client.lock(name).ttl(ttl).wait(TIMEOUT).acquire_blocking().expect("granted")
}

fn is_busy(client: &Client, name: &str) -> bool {
    block_on(client.lock(name).try_acquire()).expect("a response").is_none()
}

/// Returns the keys that start with `prefix`.
fn keys(cluster: &EtcdCluster, prefix: &str) -> Vec<String> {
    cluster
        .etcdctl(&["get", "--prefix", "--keys-only", prefix])
        .split_whitespace()
        .map(str::to_owned)
        .collect()
}

/// Returns the id of the etcd lease that is part of a lock's key.
fn lease_id(key: &str) -> &str {
    key.rsplit_once('/').and_then(|(_, id)| id.split_once('-')).expect("a key of leasehold").0
}

/// Polls for a condition that has no event.
fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out until {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn await_waiters(client: &Client, name: &str, count: u64) {
    let has_waiters =
        || block_on(client.inspect(name)).is_ok_and(|lock| lock.waiter_count == count);
    eventually(&format!("{name} has {count} waiters"), has_waiters);
}

/// Checks that `lease` is held for `span`.
fn assert_held_for(lease: &Lease, span: Duration) {
    let (sender, lost) = std::sync::mpsc::channel();
    lease.on_lost(move |reason| _ = sender.send(reason));
    assert_eq!(lost.recv_timeout(span).ok(), None);
}
