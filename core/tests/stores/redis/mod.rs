//! Redis and Valkey. `faults` covers the protocol's failures on a standalone server in detail.

mod cluster;
mod connecting;
mod credentials;
mod doctor;
mod failover;
mod faults;
mod names;
mod outage_policy;
mod rate_limiter;
mod resp2;
mod sentinel;
mod sharding;
mod split_brain;

use std::sync::mpsc::channel;
use std::time::Duration;

use leasehold::{Client, Lease, LostReason, ReleaseStatus, block_on};
use leasehold_testkit::deployments::mapped_proxies;
use leasehold_testkit::server::{RedisSetup, ServerKind, on_redis};
use leasehold_testkit::suite::{self, Case, Test, completion};
use leasehold_testkit::tier::Tier;

use crate::support::{TIMEOUT, TTL, acquire, await_waiters, connect, eventually};

/// A lease with this ttl is not renewed while a test runs.
const LONG_TTL: Duration = Duration::from_secs(3600);

/// The result of a case that starts its own servers. An error means that one is not installed.
type Outcome = Result<(), String>;

pub(crate) fn tests() -> Vec<Test> {
    let on_server = [names::CASES, outage_policy::CASES, rate_limiter::CASES].concat();
    let suites = [
        faults::tests(),
        suite::tests(Tier::Basic, "redis", &on_server, |case| on_redis(&setup(), case)),
        own_servers(Tier::Basic, "redis", connecting::CASES),
        own_servers(Tier::Basic, "redis", credentials::CASES),
        doctor::tests(),
        failover::tests(),
        own_servers(Tier::Basic, "redis", sharding::CASES),
        resp2::tests(),
        own_servers(Tier::Rest, "redis", sentinel::CASES),
        on_versions(sentinel::VERSION_CASES),
        sentinel::soak_tests(),
        own_servers(Tier::Rest, "redis", cluster::CASES),
        on_versions(cluster::VERSION_CASES),
        on_versions(split_brain::VERSION_CASES),
    ];
    suites.into_iter().flatten().collect()
}

/// Returns the tests of cases that start their own servers, of which `server` may be missing.
fn own_servers(tier: Tier, server: &'static str, cases: &[Case<fn() -> Outcome>]) -> Vec<Test> {
    suite::tests(tier, server, cases, move |case| completion(server, case()))
}

type VersionCase = Case<fn(ServerKind) -> Outcome>;

const OTHER_VERSIONS: [ServerKind; 3] =
    [ServerKind::Redis6, ServerKind::Redis8, ServerKind::Valkey9];

fn on_version(tier: Tier, kind: ServerKind, cases: &[VersionCase]) -> Vec<Test> {
    suite::tests(tier, kind.name(), cases, move |case| completion(kind.name(), case(kind)))
}

/// Runs cases on the default version, and in a soak run also on the others.
fn on_versions(cases: &[VersionCase]) -> Vec<Test> {
    let mut tests = on_version(Tier::Rest, ServerKind::Redis, cases);
    tests.extend(OTHER_VERSIONS.into_iter().flat_map(|kind| on_version(Tier::Soak, kind, cases)));
    tests
}

fn setup() -> RedisSetup {
    RedisSetup::new(ServerKind::Redis)
}

/// Acquires, renews and releases a lock, which uses both of a client's connections.
#[track_caller]
fn assert_works(client: &Client) {
    let lease = acquire(client, "works", TTL);
    eventually("a renewal succeeds", || block_on(lease.extend(TTL)).is_ok());
    assert!(!matches!(block_on(lease.release()), ReleaseStatus::Lost(_)));
}

#[track_caller]
fn await_loss(lease: &Lease) -> LostReason {
    let (sender, receiver) = channel();
    lease.on_lost(move |reason| _ = sender.send(reason));
    receiver.recv_timeout(TIMEOUT).expect("the loss is reported")
}

/// Returns a client that has reached its store, and therefore waits during an outage.
fn connected(url: &str) -> Client {
    let client = connect(url);
    eventually("the store responds", || block_on(client.inspect("any")).is_ok());
    client
}
