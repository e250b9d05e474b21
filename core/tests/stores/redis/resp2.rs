//! Servers and proxies without RESP3 or pub/sub.

use std::sync::mpsc::channel;

use leasehold::{ErrorKind, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::proxy::{Action, Direction, Proxy};
use leasehold_testkit::server::{RedisServer, RedisSetup, ServerKind, Twemproxy};
use leasehold_testkit::suite::{Case, Test};
use leasehold_testkit::tier::Tier;

use super::{LONG_TTL, Outcome, assert_works, await_waiters, setup};
use crate::support::{TTL, acquire, acquire_error, connect, is_busy};

const CASES: &[Case<fn() -> Outcome>] =
    cases![server_without_subscribe_works, closed_handshake_does_not_downgrade,];
const VERSION_CASES: &[super::VersionCase] = cases![server_without_hello_works];
const PROXY_CASES: &[Case<fn() -> Outcome>] = cases![
    polling_waiter_is_not_skipped,
    multi_lock_reaches_each_shard,
    unsupported_features_are_rejected,
    stopped_shard_is_an_outage,
];

pub(super) fn tests() -> Vec<Test> {
    let suites = [
        super::own_servers(Tier::Basic, "redis", CASES),
        super::on_version(Tier::Basic, ServerKind::Redis, VERSION_CASES),
        super::on_version(Tier::Rest, ServerKind::Redis6, VERSION_CASES),
        super::own_servers(Tier::Rest, "twemproxy", PROXY_CASES),
    ];
    suites.into_iter().flatten().collect()
}

fn assert_polls(url: &str) {
    let client = connect(url);
    assert_works(&client);
    assert!(!client.capabilities().expect("capabilities").push);
}

fn server_without_hello_works(kind: ServerKind) -> Outcome {
    let setup = RedisSetup::new(kind).password("admin").user("locks", "pw", "~* &* +@all");
    let setup = setup.line("rename-command HELLO \"\"").line("rename-command SCRIPT \"\"");
    let server = RedisServer::start(&setup)?;
    assert_polls(&server.url());
    assert_polls(&format!("{}/1", server.user_url("locks")));
    let url = format!("redis://locks:canary@{}", server.address());
    assert_eq!(acquire_error(&url, "WRONGPASS").kind(), ErrorKind::StoreFailed);
    assert_eq!(acquire_error(&format!("{url}?protocol=3"), "HELLO").kind(), ErrorKind::Unsupported);
    Ok(())
}

fn server_without_subscribe_works() -> Outcome {
    let server = RedisServer::start(&setup().line("rename-command SUBSCRIBE \"\""))?;
    assert_polls(&server.url());
    Ok(())
}

fn closed_handshake_does_not_downgrade() -> Outcome {
    let server = RedisServer::start(&setup())?;
    let proxy = Proxy::start(server.address());
    let trigger = proxy.add_trigger(Direction::ToServer, "HELLO", Action::Cut, 3);
    let client = connect(&proxy.url(&server.url()));
    assert_works(&client);
    assert_eq!(proxy.stats().fired(trigger), 3);
    assert!(client.capabilities().expect("capabilities").push);
    Ok(())
}

/// The waiter's first request is built before its client knows that it has no subscription.
fn polling_waiter_is_not_skipped() -> Outcome {
    let proxy = Twemproxy::start()?;
    let (client, waiter) = (connect(&proxy.url()), connect(&proxy.url()));
    let holder = acquire(&client, "job", TTL);
    let (granted, grant) = channel();
    std::thread::scope(|scope| {
        scope.spawn(|| granted.send(acquire(&waiter, "job", TTL)).ok());
        await_waiters(&client, "job", 1);
        block_on(holder.release());
        assert!(is_busy(&client, "job"));
    });
    assert!(
        grant.recv().expect("granted").fencing_token().unwrap() > holder.fencing_token().unwrap()
    );
    Ok(())
}

/// One script for all locks would run on the first lock's shard, and exclude no other client.
fn multi_lock_reaches_each_shard() -> Outcome {
    let proxy = Twemproxy::start()?;
    let names: Vec<_> = (0..16).map(|index| format!("job-{index}")).collect();
    let (client, other) = (connect(&proxy.url()), connect(&proxy.url()));
    let locks = names.iter().map(|name| client.lock(name).ttl(LONG_TTL));
    let _leases = client.multi_lock(locks).acquire_blocking().expect("free");
    assert!(names.iter().all(|name| is_busy(&other, name)));
    assert!(proxy.shards.iter().all(|shard| shard.admin(&["DBSIZE"]).integer() > 0));
    Ok(())
}

fn stopped_shard_is_an_outage() -> Outcome {
    let proxy = Twemproxy::start()?;
    proxy.shards.iter().for_each(RedisServer::kill);
    assert_eq!(acquire_error(&proxy.url(), "").kind(), ErrorKind::StoreUnavailable);
    Ok(())
}

fn unsupported_features_are_rejected() -> Outcome {
    let proxy = Twemproxy::start()?;
    let error = block_on(connect(&proxy.url()).list("", None, 1)).expect_err("no SCAN");
    assert_eq!(error.kind(), ErrorKind::Unsupported, "{error:?}");
    for (query, feature) in
        [("dual=pottery", "dual needs"), ("wait_replicas=1", "wait_replicas needs")]
    {
        let error = acquire_error(&format!("{}?{query}", proxy.url()), feature);
        assert_eq!(error.kind(), ErrorKind::Unsupported);
    }
    acquire_error(&format!("{}/1", proxy.url()), "only database 0");
    let error = acquire_error(&format!("redis://:canary@{}", proxy.address()), "check the user");
    assert_eq!(error.kind(), ErrorKind::StoreFailed);
    Ok(())
}
