//! Checking leases after a reconnect, and waiting for replicas.

use leasehold::internal::redis::{Dialect, LockKeys};
use leasehold::{ErrorKind, LostReason, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::contract::MINIMAL_ACL;
use leasehold_testkit::proxy::{Proxy, Selector};
use leasehold_testkit::server::RedisServer;
use leasehold_testkit::suite::{Case, Test};
use leasehold_testkit::tier::Tier;

use super::{LONG_TTL, Outcome, await_loss, await_waiters, connected, setup};
use crate::support::{TIMEOUT, TTL, acquire, connect, eventually, is_busy};

const CASES: &[Case<fn() -> Outcome>] = cases![
    reconnect_reports_only_the_missing_leases,
    unreplicated_grant_is_not_returned,
    unreplicated_hand_off_is_not_returned,
    unreplicated_renewal_fails_but_reports_a_loss,
];

pub(super) fn tests() -> Vec<Test> {
    super::own_servers(Tier::Rest, "redis", CASES)
}

/// The address moves to a replica that lacks the latest writes, after a time without any server.
fn reconnect_reports_only_the_missing_leases() -> Outcome {
    let primary = RedisServer::start(&setup())?;
    let (replica, proxy) = (primary.start_replica(&setup())?, Proxy::start(primary.address()));
    let client = connect(&proxy.url(&primary.url()));
    let fixed = |name| client.lock(name).ttl(LONG_TTL).renew(false).acquire_blocking();
    let kept = fixed("kept").expect("free");
    primary.await_replica();
    replica.admin(&["REPLICAOF", "NO", "ONE"]);
    let missing = [acquire(&client, "renewing", LONG_TTL), fixed("fixed").expect("free")];
    // Shortened, so that an extension would show.
    replica.admin(&["PEXPIRE", "kept", "600000"]);
    replica.admin(&["PEXPIRE", &LockKeys::new("", Dialect::Plain, kept.name()).state, "660000"]);

    proxy.refuse_connections();
    proxy.reset(Selector::All);
    block_on(client.ping()).expect_err("an outage");
    proxy.set_target(replica.address());
    proxy.accept_connections();
    assert_eq!(missing.each_ref().map(await_loss), [LostReason::Expired; 2]);
    assert!(kept.is_held());
    assert!(
        replica.admin(&["PTTL", "kept"]).integer() < 660_000,
        "the check must not extend a lease"
    );
    Ok(())
}

/// Returns a primary, its replica, and a URL that waits for the replica with minimal permissions.
fn replicated() -> Result<(RedisServer, RedisServer, String), String> {
    let primary =
        RedisServer::start(&setup().user("locks", "pw", &format!("{MINIMAL_ACL} +wait")))?;
    let url = format!("{}?wait_replicas=1&wait_timeout_ms=200", primary.user_url("locks"));
    let replica = primary.start_replica(&setup())?;
    Ok((primary, replica, url))
}

fn unreplicated_grant_is_not_returned() -> Outcome {
    let (primary, replica, url) = replicated()?;
    let client = connected(&url);
    let _lease = acquire(&client, "replicated", LONG_TTL);
    assert_eq!(replica.admin(&["EXISTS", "replicated"]).integer(), 1);
    replica.stop_replicating();
    assert!(is_busy(&client, "replicated"));
    let error = block_on(client.lock("job").ttl(LONG_TTL).try_acquire()).expect_err("no replica");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
    assert!(format!("{error:?}").contains("0 of 1 Redis replicas"), "{error:?}");
    eventually("the grant is undone", || primary.admin(&["EXISTS", "job"]).integer() == 0);
    Ok(())
}

fn unreplicated_hand_off_is_not_returned() -> Outcome {
    let (primary, replica, url) = replicated()?;
    let (client, other) = (connected(&url), connect(&primary.url()));
    let holder = acquire(&other, "job", TTL);
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| {
            let _lease = client.lock("job").ttl(LONG_TTL).wait(TIMEOUT).acquire_blocking();
            replica.admin(&["EXISTS", "job"]).integer() == 1
                && replica.admin(&["PTTL", "job"]).integer() > TTL.as_millis() as i64 * 2
        });
        await_waiters(&other, "job", 1);
        // Only now, because a waiter whose first request was slow confirms its hand-off anyway.
        primary.await_replica();
        replica.stop_replicating();
        block_on(holder.release());
        let confirmed = || primary.admin(&["PTTL", "job"]).integer() > TTL.as_millis() as i64 * 2;
        eventually("the hand-off is confirmed", || confirmed() || waiter.is_finished());
        replica.resume_replicating();
        assert!(waiter.join().expect("no panic"), "the replica has the lease");
    });
    Ok(())
}

fn unreplicated_renewal_fails_but_reports_a_loss() -> Outcome {
    let (primary, replica, url) = replicated()?;
    let client = connected(&url);
    let lease = acquire(&client, "job", LONG_TTL);
    replica.stop_replicating();
    let extend = || block_on(lease.extend(LONG_TTL)).expect_err("not renewed").kind();
    assert_eq!(extend(), ErrorKind::StoreUnavailable);
    primary.admin(&["FLUSHALL"]);
    eventually("the loss is reported", || extend() == ErrorKind::Lost);
    Ok(())
}
