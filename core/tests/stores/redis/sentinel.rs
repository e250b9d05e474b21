//! Redis behind Sentinels.

use leasehold::{ErrorKind, LostReason, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::server::{RedisSentinels, RedisServer, ServerKind};
use leasehold_testkit::suite::{Case, Test};
use leasehold_testkit::tier::Tier;

use super::{LONG_TTL, Outcome, assert_works, await_loss, await_waiters, connected};
use crate::support::{TIMEOUT, TTL, acquire, acquire_error, connect, eventually, is_busy};

pub(super) const CASES: &[Case<fn() -> Outcome>] =
    cases![stale_sentinel_is_outvoted, misconfiguration_is_reported,];

pub(super) const VERSION_CASES: &[super::VersionCase] =
    cases![failover_reports_the_leases_that_were_not_replicated,];

pub(super) fn soak_tests() -> Vec<Test> {
    let cases: &[super::VersionCase] = cases![waiter_outlasts_an_automatic_failover];
    let versions = super::OTHER_VERSIONS.into_iter();
    versions.flat_map(|kind| super::on_version(Tier::Soak, kind, cases)).collect()
}

/// The old primary hangs with its connections open, so only the Sentinels can notify the holder.
fn failover_reports_the_leases_that_were_not_replicated(kind: ServerKind) -> Outcome {
    let servers = RedisSentinels::start(kind)?;
    let (client, other) = (connected(&servers.url()), connected(&servers.url()));
    let kept = acquire(&client, "kept", LONG_TTL);
    servers.await_discovery();
    servers.primary.await_replica();
    servers.replica.stop_replicating();
    let missing = acquire(&client, "missing", LONG_TTL);
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| acquire(&other, "missing", TTL).fencing_token().unwrap());
        await_waiters(&client, "missing", 1);
        servers.primary.pause();
        servers.fail_over();
        assert_ne!(await_loss(&missing), LostReason::StoreUnreachable);
        assert!(waiter.join().expect("granted") > missing.fencing_token().unwrap());
    });
    assert!(kept.is_held() && is_busy(&other, "kept"));
    assert_works(&client);
    Ok(())
}

fn waiter_outlasts_an_automatic_failover(kind: ServerKind) -> Outcome {
    let servers = RedisSentinels::start(kind)?;
    let client = connected(&servers.url());
    let kept = acquire(&client, "kept", LONG_TTL);
    servers.await_discovery();
    servers.primary.await_replica();
    for sentinel in &servers.sentinels {
        for (option, millis) in [("down-after-milliseconds", "2000"), ("failover-timeout", "5000")]
        {
            sentinel.admin(&["SENTINEL", "SET", RedisSentinels::SERVICE, option, millis]);
        }
    }
    servers.primary.kill();
    assert_works(&client);
    assert!(kept.is_held() && is_busy(&client, "kept"));
    Ok(())
}

/// Of the URL's Sentinels, the first names a server that is no longer the service's primary.
fn stale_sentinel_is_outvoted() -> Outcome {
    let (stale, servers) =
        (RedisSentinels::start(ServerKind::Redis)?, RedisSentinels::start(ServerKind::Redis)?);
    stale.sentinels[1..].iter().for_each(RedisServer::kill);
    servers.await_discovery();
    servers.fail_over();
    let hosts = format!("{},{}", stale.sentinels[0].address(), servers.sentinels[2].address());
    let client = connect(&servers.url_with(&hosts));
    let reaches_new_primary = || {
        let lease = acquire(&client, "job", TTL);
        // The promotion has closed the persistent connection of `admin`.
        let mut primary = servers.replica.connect(TIMEOUT).expect("a connection");
        let found = primary.query(&["EXISTS", "job"]).expect("a reply").integer() == 1;
        block_on(lease.release());
        found
    };
    eventually("the newer configuration is used", reaches_new_primary);

    // The stale Sentinel is no majority, even if it is the only listed one that responds.
    servers.sentinels[2].kill();
    let queries = || stale.sentinels[0].admin(&["CLIENT", "LIST"]).text();
    stale.sentinels[0].admin(&["CLIENT", "KILL", "TYPE", "pubsub"]);
    eventually("it is queried again", || queries().contains("cmd=sentinel"));
    assert!((0..20).all(|_| reaches_new_primary()));
    Ok(())
}

fn misconfiguration_is_reported() -> Outcome {
    let servers = RedisSentinels::start(ServerKind::Redis)?;
    let url = servers.url();
    let error = acquire_error(&url.replace("/main", "/other"), "No such master");
    assert!(error.message().contains("\"other\""), "{error}");
    let error = acquire_error(&url.replace(RedisSentinels::PASSWORD, "canary"), "WRONGPASS");
    assert_eq!(error.kind(), ErrorKind::StoreFailed);
    acquire_error(&servers.sentinels[0].url(), "use redis+sentinel://");
    servers.await_discovery();
    servers.sentinels[..2].iter().for_each(RedisServer::kill);
    assert_works(&connect(&url));
    Ok(())
}
