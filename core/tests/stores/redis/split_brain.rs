//! A primary that its client still reaches, but that the other servers may have replaced.

use std::time::Instant;

use leasehold::{Client, ErrorKind, Lease, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::proxy::Fault;
use leasehold_testkit::server::{
    RedisCluster, RedisSentinels, RedisServer, RedisSetup, ServerKind,
};

use super::{LONG_TTL, Outcome, assert_works, connected, mapped_proxies};
use crate::support::{TTL, acquire, connect, eventually};

pub(super) const VERSION_CASES: &[super::VersionCase] = cases![
    minority_of_sentinels_extends_no_lease,
    replica_confirms_until_it_is_promoted,
    replica_of_another_primary_confirms_nothing,
    replica_that_is_added_without_the_sentinels_must_confirm_too,
    unlisted_sentinels_confirm_without_the_replica,
    primary_that_is_about_to_be_replaced_grants_nothing,
    minority_of_a_cluster_extends_no_lease,
];

fn start(kind: ServerKind) -> Result<RedisSentinels, String> {
    let servers = RedisSentinels::start(kind)?;
    servers.await_discovery();
    Ok(servers)
}

/// Returns a URL that lists only the first Sentinel.
fn short_url(servers: &RedisSentinels) -> String {
    servers.url_with(&servers.sentinels[0].address().to_string())
}

/// Checks that renewals succeed for longer than an earlier confirmation can be used.
#[track_caller]
fn assert_renewals_continue(lease: &Lease) {
    let start = Instant::now();
    eventually("the earlier confirmation is too old", || {
        let is_too_old = start.elapsed() > TTL / 10;
        block_on(lease.extend(TTL)).expect("renewed");
        is_too_old
    });
}

/// Checks that renewals stop, and that none moves the deadline beyond one ttl from `since`.
#[track_caller]
fn assert_renewals_stop(lease: &Lease, since: Instant) {
    eventually("a renewal fails", || {
        let result = block_on(lease.extend(TTL));
        let elapsed = since.elapsed();
        let remaining = lease.remaining();
        assert!(remaining <= TTL.saturating_sub(elapsed), "{remaining:?} left after {elapsed:?}");
        result.is_err()
    });
}

#[track_caller]
fn assert_grants_nothing(client: &Client, expected: &str) {
    let error = block_on(client.lock("other").ttl(TTL).try_acquire()).expect_err("no grant");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
    assert!(format!("{error:?}").contains(expected), "{error:?}");
}

/// The clients are partitioned together with the primary and the first Sentinel.
fn minority_of_sentinels_extends_no_lease(kind: ServerKind) -> Outcome {
    let servers = start(kind)?;
    let (map, majority) = mapped_proxies(servers.sentinels[1..].iter().chain([&servers.replica]));
    let urls = [servers.url(), short_url(&servers)].map(|url| format!("{url}&{map}"));
    let clients = urls.each_ref().map(|url| connected(url));
    let leases = [acquire(&clients[0], "all", TTL), acquire(&clients[1], "one", TTL)];

    majority.iter().for_each(|proxy| proxy.set_all(Fault::BlackHole));
    let cut_at = Instant::now();
    std::thread::scope(|scope| {
        for (url, lease) in urls.iter().zip(&leases) {
            scope.spawn(move || assert_renewals_stop(lease, cut_at));
            scope.spawn(move || assert_grants_nothing(&connect(url), "confirm_primary"));
        }
        let unconfirmed = connect(&format!("{}&confirm_primary=no", urls[1]));
        assert_renewals_continue(&acquire(&unconfirmed, "unconfirmed", TTL));
    });
    majority.iter().for_each(|proxy| proxy.heal());
    clients.iter().for_each(assert_works);
    Ok(())
}

fn replica_confirms_until_it_is_promoted(kind: ServerKind) -> Outcome {
    let servers = start(kind)?;
    let client = connected(&servers.url());
    let lease = acquire(&client, "job", TTL);
    servers.sentinels[0].pause();
    servers.sentinels[1..].iter().for_each(RedisServer::kill);
    assert_renewals_continue(&lease);
    assert_works(&client);

    servers.sentinels[0].kill();
    servers.replica.admin(&["REPLICAOF", "NO", "ONE"]);
    assert_renewals_stop(&lease, Instant::now());
    assert_grants_nothing(&client, "confirm_primary");
    Ok(())
}

fn replica_of_another_primary_confirms_nothing(kind: ServerKind) -> Outcome {
    let servers = start(kind)?;
    let successor = RedisServer::start(&RedisSetup::new(kind).line("repl-diskless-sync-delay 0"))?;
    let lease = acquire(&connected(&servers.url()), "job", TTL);
    servers.sentinels.iter().for_each(RedisServer::kill);
    servers.replica.admin(&["REPLICAOF", "127.0.0.1", &successor.port().to_string()]);
    let moved_at = Instant::now();
    successor.await_replica();
    assert_renewals_stop(&lease, moved_at);
    Ok(())
}

fn replica_that_is_added_without_the_sentinels_must_confirm_too(kind: ServerKind) -> Outcome {
    let servers = start(kind)?;
    let lease = acquire(&connected(&servers.url()), "job", TTL);
    servers.sentinels.iter().for_each(RedisServer::kill);
    let port = servers.primary.port();
    let added =
        RedisServer::start(&RedisSetup::new(kind).line(&format!("replicaof 127.0.0.1 {port}")))?;
    eventually("the replica is in sync", || {
        added.admin(&["INFO"]).text().contains("link_status:up")
    });
    assert_renewals_continue(&lease);
    added.admin(&["REPLICAOF", "NO", "ONE"]);
    assert_renewals_stop(&lease, Instant::now());
    Ok(())
}

fn unlisted_sentinels_confirm_without_the_replica(kind: ServerKind) -> Outcome {
    let servers = start(kind)?;
    let lease = acquire(&connected(&short_url(&servers)), "job", TTL);
    servers.sentinels[0].pause();
    servers.replica.pause();
    assert_renewals_continue(&lease);
    Ok(())
}

/// A server that rejects `PING` counts as unreachable for the Sentinels, but serves the client.
fn primary_that_is_about_to_be_replaced_grants_nothing(kind: ServerKind) -> Outcome {
    let servers = start(kind)?;
    let client = connected(&servers.url());
    let lease = acquire(&client, "job", TTL);
    let hide = |server: &RedisServer| server.admin(&["ACL", "SETUSER", "default", "-ping"]);
    hide(&servers.primary);
    eventually("grants stop", || {
        let result = block_on(client.lock("job").ttl(TTL).try_acquire());
        result.is_err_and(|error| format!("{error:?}").contains("a failover is likely"))
    });
    block_on(lease.extend(TTL)).expect("renewed");

    // Sentinels that reach no server cannot fail over.
    hide(&servers.replica);
    assert_works(&client);
    Ok(())
}

/// Unlike a Sentinel's primary, a cluster node rejects writes once it has lost the majority.
fn minority_of_a_cluster_extends_no_lease(kind: ServerKind) -> Outcome {
    let cluster = RedisCluster::start(&RedisSetup::new(kind))?;
    let (_, owner) = cluster.locate("job");
    let node = &cluster.nodes[owner];
    let lease = acquire(&connected(&cluster.url()), "job", LONG_TTL);
    cluster.nodes.iter().filter(|other| other.port() != node.port()).for_each(RedisServer::kill);
    node.admin(&["CONFIG", "SET", "cluster-node-timeout", "200"]);
    let renew = || block_on(lease.extend(LONG_TTL)).map_err(|error| error.kind());
    eventually("a renewal fails", || renew().is_err());
    for allows_reads in ["no", "yes"] {
        node.admin(&["CONFIG", "SET", "cluster-allow-reads-when-down", allows_reads]);
        assert_eq!(renew(), Err(ErrorKind::StoreUnavailable), "reads allowed: {allows_reads}");
    }
    Ok(())
}
