//! The checks of Redis and Valkey.

use leasehold_testkit::contract::MINIMAL_ACL;
use leasehold_testkit::server::{RedisSentinels, RedisServer, RedisSetup, ServerKind, on_redis};
use leasehold_testkit::suite::{Test, completion};
use leasehold_testkit::tier::Tier;

use crate::doctor::{assert_findings, assert_skew_is_found};
use crate::support::eventually;

const NO_INFO: &str = "info CHECK_SKIPPED: with INFO";

pub(super) fn tests() -> Vec<Test> {
    let trial = |kind: ServerKind, name: &str, test: fn(&RedisServer)| {
        let setup = RedisSetup::new(kind).line("appendonly yes").line("appendfsync always");
        let run = move || {
            on_redis(&setup, |server| {
                test(server);
                assert_eq!(
                    server.admin(&["INFO", "keyspace"]).text().trim(),
                    "# Keyspace",
                    "a key remains"
                );
            })
        };
        Test::new(Tier::of_server(kind.name()), format!("{}::doctor::{name}", kind.name()), run)
    };
    let mut tests = vec![
        trial(ServerKind::Redis, "unsafe_settings_are_found", unsafe_settings_are_found),
        trial(ServerKind::Redis, "replication_is_found", replication_is_found),
    ];
    // Each of these words its permission errors differently.
    for kind in [ServerKind::Redis6, ServerKind::Redis, ServerKind::Valkey9] {
        tests.push(trial(
            kind,
            "each_missing_permission_is_named",
            each_missing_permission_is_named,
        ));
    }
    tests.push(Test::new(Tier::Rest, "redis-sentinel::doctor::split_brain_is_found", || {
        let servers = RedisSentinels::start(ServerKind::Redis);
        completion("redis", servers.map(|servers| split_brain_is_found(&servers)))
    }));
    tests
}

fn run(server: &RedisServer, command: &str) {
    let reply = server.admin(&command.split(' ').collect::<Vec<_>>());
    assert!(!reply.is_error(), "{command}: {reply:?}");
}

/// Gives the user `app` exactly `rules`, and returns its URL.
fn user_with(server: &RedisServer, rules: &str) -> String {
    run(server, &format!("ACL SETUSER app reset on >canary {rules}"));
    format!("redis://app:canary@{}", server.address())
}

fn unsafe_settings_are_found(server: &RedisServer) {
    let url = server.url();
    assert_findings(&url, &[]);
    assert_skew_is_found(&url);

    run(server, "CONFIG SET maxmemory 1");
    assert_findings(&url, &["error STORE_FAILED: memory is full"]);
    run(server, "CONFIG SET maxmemory 0 maxmemory-policy volatile-lru");
    assert_findings(&url, &["warning EVICTION_POLICY: volatile-lru"]);
    run(server, "CONFIG SET maxmemory 1gb appendfsync everysec");
    let eviction = "error EVICTION_POLICY: volatile-lru";
    assert_findings(&url, &[eviction, "warning NOT_DURABLE: appendfsync is everysec"]);
    let managed = user_with(server, "~* &* +@all -config");
    assert_findings(&managed, &[eviction, "info CHECK_SKIPPED: appendfsync"]);
    run(server, "CONFIG SET appendonly no");
    assert_findings(&managed, &[eviction, "warning NOT_DURABLE: appendonly is no"]);
}

fn replication_is_found(primary: &RedisServer) {
    run(primary, "CONFIG SET repl-diskless-sync-delay 0");
    let setup =
        RedisSetup::new(primary.kind()).line(&format!("replicaof 127.0.0.1 {}", primary.port()));
    let replica = RedisServer::start(&setup).expect("a replica");
    eventually("the replica is connected", || {
        primary.admin(&["INFO", "replication"]).text().contains("connected_slaves:1")
    });
    assert_findings(&primary.url(), &["warning ASYNC_REPLICATION: replicas (1)"]);
    assert_findings(&replica.url(), &["error READ_ONLY: is a replica"]);
}

fn split_brain_is_found(servers: &RedisSentinels) {
    servers.await_discovery();
    let url = servers.url_with(&servers.sentinels[0].address().to_string());
    let assert_also_finds = |url: &str, expected: &[&str]| {
        let general =
            ["warning ASYNC_REPLICATION: replicas (1)", "warning NOT_DURABLE: appendonly"];
        assert_findings(url, &[&general, expected].concat());
    };
    assert_also_finds(&url, &["info SPLIT_BRAIN: min-replicas-to-write is 0"]);
    let unconfirmed = format!("{url}&confirm_primary=no");
    assert_also_finds(&unconfirmed, &["warning SPLIT_BRAIN: grants and renews leases"]);
    run(&servers.primary, "CONFIG SET min-replicas-to-write 1");
    assert_also_finds(&unconfirmed, &[]);
    servers.sentinels[1].kill();
    let unlisted = format!("warning MEMBER_UNAVAILABLE: {}", servers.sentinels[1].address());
    assert_also_finds(&url, &[&unlisted]);
}

fn each_missing_permission_is_named(server: &RedisServer) {
    let url = user_with(server, MINIMAL_ACL);
    assert_findings(&url, &[NO_INFO]);
    assert_findings(&url.replace("canary", "canary2"), &["error STORE_FAILED: user and password"]);
    for command in MINIMAL_ACL.split(' ').filter_map(|rule| rule.strip_prefix('+')) {
        let others = format!("{MINIMAL_ACL} ").replace(&format!("+{command} "), "");
        let url = user_with(server, others.trim_end()) + "/1";
        let denied = format!("error MISSING_PERMISSION: may not run {}", command.to_uppercase());
        match command {
            "select" | "subscribe" => assert_findings(&url, &["error STORE_FAILED: NOPERM"]),
            "time" => assert_findings(&url, &[&denied, NO_INFO, "info CHECK_SKIPPED: the clock"]),
            _ => assert_findings(&url, &[&denied, NO_INFO]),
        }
    }
    let url = user_with(server, &MINIMAL_ACL.replace("~*", "~app:*"));
    assert_findings(&format!("{url}?prefix=app:"), &[NO_INFO]);
    assert_findings(&url, &["error MISSING_PERMISSION: a lock's keys", NO_INFO]);
}
