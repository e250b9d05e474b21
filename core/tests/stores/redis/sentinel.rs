//! Redis behind Sentinels.

use std::net::SocketAddr;

use leasehold::{ErrorKind, LostReason, block_on};
use leasehold_testkit::proxy::Proxy;
use leasehold_testkit::server::{RedisSentinels, RedisServer, ServerKind};
use libtest_mimic::Trial;

use super::{
    LONG_TTL, Outcome, assert_works, await_loss, await_waiters, connected, mapped_proxies,
};
use crate::deployment::Deployment;
use crate::shared;
use crate::support::{TIMEOUT, TTL, acquire, acquire_error, connect, eventually, is_busy};

const STORE: &str = "redis-sentinel";

pub(super) fn trials() -> Vec<Trial> {
    let mut trials = own_trials!(
        STORE,
        "redis",
        [
            failover_reports_the_leases_that_were_not_replicated(ServerKind::Redis),
            stale_sentinel_is_outvoted,
            misconfiguration_is_reported,
        ]
    );
    trials.extend(shared::trials(STORE, "redis", || RedisSentinels::start(ServerKind::Redis)));
    if leasehold_testkit::soak() {
        for kind in [ServerKind::Redis6, ServerKind::Redis8, ServerKind::Valkey9] {
            trials.extend(own_trials!(
                format!("{}-sentinel", kind.name()),
                kind.name(),
                [
                    failover_reports_the_leases_that_were_not_replicated(kind),
                    waiter_outlasts_an_automatic_failover(kind),
                ]
            ));
        }
    }
    trials
}

impl Deployment for RedisSentinels {
    fn addresses(&self) -> Vec<SocketAddr> {
        self.sentinels.iter().map(RedisServer::address).collect()
    }

    fn url_with(&self, hosts: &str) -> String {
        self.url_with(hosts)
    }

    fn restart(&self) {
        [&self.primary, &self.replica]
            .into_iter()
            .chain(&self.sentinels)
            .for_each(|it| it.restart());
    }

    fn behind_proxies(&self) -> (String, Vec<Proxy>) {
        let (map, proxies) = mapped_proxies(self.sentinels.iter().chain([&self.primary]));
        (format!("{}&{map}", self.url()), proxies)
    }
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
