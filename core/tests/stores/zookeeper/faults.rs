//! Failures of servers and of the network.

use std::time::{Duration, Instant};

use futures_util::FutureExt;
use leasehold::{Client, ErrorKind, Lease, LostReason, ReleaseStatus, block_on};
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::proxy::{Action, Direction, Fault, Proxy, Selector};
use leasehold_testkit::server::ZooKeeperEnsemble;

use super::await_waiters;
use crate::support::{SHORT_TTL, TIMEOUT, TTL, acquire, connect, eventually, is_busy};

/// Long enough for an election on a loaded machine.
const FAILOVER_TTL: Duration = Duration::from_secs(40);
/// The start of a contender's node name.
const CONTENDER: &str = "_c_";

/// Returns a client behind a proxy to the first server, and a lease that keeps its session open.
fn behind_proxy(servers: &ZooKeeperEnsemble, name: &str) -> (Proxy, Client, Lease) {
    let proxy = Proxy::start(servers.addresses()[0]);
    let client = connect(&servers.url_with(&proxy.address().to_string()));
    let lease = read(&client, name);
    (proxy, client, lease)
}

fn read(client: &Client, name: &str) -> Lease {
    client.rwlock(name).read().ttl(FAILOVER_TTL).wait(TIMEOUT).acquire_blocking().expect("granted")
}

/// Returns the numbers of holders and waiters.
fn contenders(client: &Client, name: &str) -> (u64, u64) {
    let lock = block_on(client.inspect(name)).expect("a snapshot");
    (lock.holder_count, lock.waiter_count)
}

/// The first reader keeps the lock's container, so that the create whose response is lost succeeds.
pub(super) fn lost_create_response_leaves_one_node(servers: &ZooKeeperEnsemble) {
    let (proxy, client, _first) = behind_proxy(servers, "lost");
    let trigger = proxy.add_trigger(Direction::ToServer, CONTENDER, Action::DropReply, 1);
    let second = read(&client, "lost");
    assert_eq!((proxy.stats().fired(trigger), contenders(&client, "lost")), (1, (2, 0)));
    assert_eq!(block_on(second.release()), ReleaseStatus::Released);
    assert_eq!(contenders(&client, "lost"), (1, 0));
}

pub(super) fn cancelled_attempt_without_a_response_leaves_no_node(servers: &ZooKeeperEnsemble) {
    let (proxy, client, reader) = behind_proxy(servers, "cancelled");
    let observer = connect(&servers.url());
    proxy.set(Selector::All, Direction::ToClient, Fault::BlackHole);
    let mut writer = Box::pin(client.lock("cancelled").ttl(FAILOVER_TTL).acquire());
    eventually("the node is created", || {
        assert!(writer.as_mut().now_or_never().is_none());
        contenders(&observer, "cancelled") == (1, 1)
    });
    drop(writer);
    proxy.heal();
    await_waiters(&observer, "cancelled", 0);
    block_on(reader.extend(FAILOVER_TTL)).expect("the session is still open");
}

pub(super) fn waiter_reports_an_outage_instead_of_a_busy_lock(servers: &ZooKeeperEnsemble) {
    let (proxy, client, _reader) = behind_proxy(servers, "outage");
    let observer = connect(&servers.url());
    let writer = client.lock("outage").ttl(FAILOVER_TTL).wait(TTL);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| writer.acquire_blocking().expect_err("an outage"));
        await_waiters(&observer, "outage", 1);
        proxy.set_all(Fault::BlackHole);
        assert_eq!(writer.join().expect("no panic").kind(), ErrorKind::StoreUnavailable);
    });
}

pub(super) fn late_create_on_the_old_server_is_rejected(servers: &ZooKeeperEnsemble) {
    let (proxy, client, _first) = behind_proxy(servers, "late");
    let trigger = proxy.add_trigger(Direction::ToServer, CONTENDER, Action::Hold, 1);
    proxy.set_target(servers.addresses()[1]);
    block_on(read(&client, "late").release());
    assert_eq!(proxy.stats().fired(trigger), 1);
    proxy.heal();
    proxy.wait_for(|stats| stats.open() <= 1);
    // A write through the old server is ordered after the late request.
    let observer = connect(&servers.url_with(&servers.addresses()[0].to_string()));
    block_on(observer.ping()).expect("a response");
    assert_eq!(contenders(&observer, "late"), (1, 0));
}

pub(super) fn leases_survive_a_killed_leader_but_not_a_lost_quorum(servers: &ZooKeeperEnsemble) {
    let [holder, waiter] = [(); 2].map(|()| connect(&servers.url()));
    let lease = acquire(&holder, "x", FAILOVER_TTL);
    let first_leader = servers.leader().expect("a leader");
    std::thread::scope(|scope| {
        let waiters = [1, 2].map(|count| {
            let thread =
                scope.spawn(|| acquire(&waiter, "x", FAILOVER_TTL).fencing_token().unwrap());
            await_waiters(&holder, "x", count);
            thread
        });
        servers.kill(first_leader);
        eventually("the lease is renewed", || block_on(lease.extend(FAILOVER_TTL)).is_ok());
        let new_token = acquire(&holder, "y", FAILOVER_TTL).fencing_token().unwrap();
        assert!(is_busy(&holder, "x") && waiters.iter().all(|thread| !thread.is_finished()));
        block_on(lease.release());
        // A waiter that had queued again would have a token from the new leader's epoch.
        let [first, second] = waiters.map(|thread| thread.join().expect("granted"));
        assert!(lease.fencing_token().unwrap() < first && first < second);
        assert!(second >> 32 < new_token >> 32, "{second:x} {new_token:x}");
    });

    // The remaining server is the leader, which still serves reads until it notices.
    let lease = acquire(&holder, "z", SHORT_TTL);
    let leader = servers.leader().expect("a leader");
    servers.kill(3 - first_leader - leader);
    assert!(block_on(lease.extend(SHORT_TTL)).is_err());
    assert_eq!(block_on(lease.lost()), LostReason::StoreUnreachable);
    // The server that is left tells a new client that the URL is right, even if it is slow.
    assert_new_client_waits(&servers.url());
    let proxy = Proxy::start(servers.addresses()[leader]);
    proxy.set(Selector::All, Direction::ToClient, Fault::Delay(Duration::from_millis(600)));
    assert_new_client_waits(&servers.url_with(&proxy.address().to_string()));
    servers.restart_killed();
    assert!(acquire(&holder, "z", TTL).fencing_token().unwrap() > lease.fencing_token().unwrap());
}

fn assert_new_client_waits(url: &str) {
    let wait = Duration::from_secs(6);
    let started = Instant::now();
    let error = connect(url).lock("z").wait(wait).acquire_blocking().expect_err("no quorum");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
    assert!(started.elapsed() >= wait, "gave up after {:?}: {error:?}", started.elapsed());
}

/// The stall lasts until a client with a shorter timeout has given up.
pub(super) fn request_survives_a_stall_within_the_connection_timeout(servers: &ZooKeeperEnsemble) {
    let url = servers.url_with(&servers.addresses()[0].to_string());
    let patient = connect(&format!("{url}?connection_timeout=30"));
    let impatient = connect(&url);
    for client in [&patient, &impatient] {
        eventually("the client has connected", || block_on(client.ping()).is_ok());
    }
    let mut request = std::pin::pin!(patient.inspect("a"));
    let error = servers.while_paused(|| {
        assert!(request.as_mut().now_or_never().is_none());
        block_on(impatient.inspect("a")).expect_err("the connection is dropped after 2 s")
    });
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error}");
    block_on(request).expect("the first request gets its response");
}
