//! Redis as it is deployed. `tests/system/faults` covers the protocol's failures in detail.

/// Returns the trials of tests that start their own servers, named `<store>::<test>`.
macro_rules! own_trials {
    ($store:expr, $server:expr, [$($test:ident $(($argument:expr))?),* $(,)?]) => {
        vec![$({
            let server = $server;
            let run = move || leasehold_testkit::server::completion(server, $test($($argument)?));
            Trial::ignorable_test(format!("{}::{}", $store, stringify!($test)), run)
        }),*]
    };
}

mod cluster;
mod connecting;
mod credentials;
mod failover;
mod resp2;
mod sentinel;
mod split_brain;

use std::net::SocketAddr;
use std::sync::mpsc::channel;
use std::time::Duration;

use leasehold::{Client, Lease, LostReason, ReleaseStatus, block_on};
use leasehold_testkit::proxy::Proxy;
use leasehold_testkit::server::{RedisServer, RedisSetup, ServerKind};
use libtest_mimic::Trial;

use crate::deployment::Deployment;
use crate::shared;
use crate::support::{TIMEOUT, TTL, acquire, connect, eventually};

/// A lease with this ttl is not renewed while a test runs.
const LONG_TTL: Duration = Duration::from_secs(3600);

/// The result of a test. An error means that a server is not installed.
type Outcome = Result<(), String>;

pub(crate) fn trials() -> Vec<Trial> {
    let suites = [
        shared::trials("redis", "redis", || RedisServer::start(&setup())),
        connecting::trials(),
        credentials::trials(),
        failover::trials(),
        resp2::trials(),
        sentinel::trials(),
        cluster::trials(),
        split_brain::trials(),
    ];
    suites.into_iter().flatten().collect()
}

impl Deployment for RedisServer {
    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.address()]
    }

    fn url_with(&self, hosts: &str) -> String {
        format!("redis://{hosts}")
    }

    fn restart(&self) {
        self.restart();
    }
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

fn await_waiters(client: &Client, name: &str, count: u64) {
    let waiters = || block_on(client.inspect(name)).map(|lock| lock.waiter_count);
    eventually("the waiters are queued", || waiters().is_ok_and(|waiters| waiters == count));
}

/// Returns a client that has reached its store, and therefore waits during an outage.
fn connected(url: &str) -> Client {
    let client = connect(url);
    eventually("the store responds", || block_on(client.inspect("any")).is_ok());
    client
}

/// Starts a proxy for each server, and returns the `address_map` parameter that leads through them.
fn mapped_proxies<'a>(servers: impl IntoIterator<Item = &'a RedisServer>) -> (String, Vec<Proxy>) {
    let (entries, proxies): (Vec<_>, Vec<_>) = servers
        .into_iter()
        .map(|server| {
            let proxy = Proxy::start(server.address());
            (format!("{}={}", server.address(), proxy.address()), proxy)
        })
        .unzip();
    (format!("address_map={}", entries.join(",")), proxies)
}
