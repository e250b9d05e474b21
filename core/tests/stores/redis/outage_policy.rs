//! The outage policies on a real server, which is killed and started again.

use leasehold::{ErrorKind, LostReason, OnUnavailable, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::server::RedisServer;
use leasehold_testkit::suite::Case;

use crate::support::{TIMEOUT, TTL, acquire, connect, eventually};

pub(super) const CASES: &[Case<fn(&RedisServer)>] = cases![policies_apply_until_a_restart];

fn policies_apply_until_a_restart(server: &RedisServer) {
    let client = connect(&server.url());
    let lock = |policy| client.lock("outage").ttl(TTL).wait(TIMEOUT).on_unavailable(policy);
    block_on(acquire(&client, "warm-up", TTL).release());
    server.kill();

    let degraded = lock(OnUnavailable::Local).acquire_blocking().expect("granted");
    assert!(degraded.is_degraded() && degraded.fencing_token().is_err());
    assert!(block_on(lock(OnUnavailable::Local).try_acquire()).expect("a result").is_err());
    let error = lock(OnUnavailable::Fail).acquire_blocking().expect_err("an error");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
    assert!(error.message().starts_with("cannot acquire"), "not from the breaker: {error:?}");

    server.restart();
    eventually("the degraded lease is lost", || !degraded.is_held());
    assert_eq!(degraded.lost_reason(), Some(LostReason::StoreRecovered));
    assert!(acquire(&client, "outage", TTL).fencing_token().is_ok());
}
