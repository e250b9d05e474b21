//! A server that has reached `maxmemory`. Renewals and releases still work, new acquires fail, and
//! an evicted lock is reported as lost.

use leasehold::{ErrorKind, LostReason, ReleaseStatus, block_on};
use leasehold_testkit::proxy::{Action, Direction};

use super::fixture::{
    Fixture, LONG_TTL, SHORT_TTL, Test, eventually, now, recv_loss, report, test, watch_loss,
};

pub(super) const TESTS: &[Test] = &[
    test("existing_leases_are_renewed_and_released", existing_leases_are_renewed_and_released),
    test("waiter_keeps_waiting", waiter_keeps_waiting),
    test("eviction_is_reported_as_loss", eviction_is_reported_as_loss),
];

fn limit_memory(fixture: &Fixture<'_>, policy: &str) {
    for (name, value) in [("maxmemory-policy", policy), ("maxmemory", "1")] {
        assert_eq!(fixture.server.admin(&["CONFIG", "SET", name, value]).text(), "OK");
    }
}

fn remove_memory_limit(fixture: &Fixture<'_>) {
    assert_eq!(fixture.server.admin(&["CONFIG", "SET", "maxmemory", "0"]).text(), "OK");
}

fn existing_leases_are_renewed_and_released(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let lease = fixture.client.lock("held").ttl(SHORT_TTL).acquire_blocking().expect("acquire");
    let others =
        [fixture.client.semaphore("permits", 2).permits(1), fixture.client.rwlock("read").read()];
    let others = others.map(|lock| lock.ttl(SHORT_TTL).acquire_blocking().expect("acquire"));
    limit_memory(fixture, "noeviction");
    let renewals = fixture.proxy.add_trigger(Direction::ToServer, "held", Action::Count, 6);
    fixture.proxy.wait_for(|stats| stats.fired(renewals) == 6);
    for lease in others.iter().chain([&lease]) {
        assert!(lease.is_held(), "{}: {:?}", lease.name(), lease.lost_reason());
    }
    let error =
        fixture.client.lock("new").acquire_blocking().expect_err("the server is out of memory");
    assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error}");
    assert!(error.message().contains("memory is full"), "{error}");
    for lease in others.iter().chain([&lease]) {
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    }
    report(&format!("existing leases renewed and released; new acquire: {error}"));
    fixture.wait_until_free("held");
    remove_memory_limit(fixture);
    fixture.assert_free("new");
}

/// The server may have free memory again soon, so a queued waiter retries.
fn waiter_keeps_waiting(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let lease = fixture.other.lock("wanted").ttl(LONG_TTL).acquire_blocking().expect("acquire");
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| fixture.client.lock("wanted").ttl(LONG_TTL).acquire_blocking());
        fixture.wait_for_waiters("wanted", 1);
        let oom_replies = fixture.proxy.add_trigger(Direction::ToClient, "OOM", Action::Count, 3);
        limit_memory(fixture, "noeviction");
        fixture.proxy.wait_for(|stats| stats.fired(oom_replies) == 3);
        remove_memory_limit(fixture);
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        let next = waiter.join().expect("join").expect("acquire");
        assert!(next.fencing_token().unwrap() > lease.fencing_token().unwrap());
        block_on(next.release());
    });
}

/// Lock keys have an expiry, so the `volatile-*` policies evict them.
fn eviction_is_reported_as_loss(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let lease = fixture.client.lock("held").ttl(SHORT_TTL).acquire_blocking().expect("acquire");
    let loss = watch_loss(&lease);
    limit_memory(fixture, "volatile-random");
    eventually("the lock is evicted", || fixture.lock_value("held").is_empty());
    let evicted_at = now();
    remove_memory_limit(fixture);
    let (reason, lost_at) = recv_loss(&loss);
    assert!([LostReason::Expired, LostReason::Superseded].contains(&reason), "{reason}");
    assert!(!lease.is_held());
    report(&format!(
        "reported {reason} within {:.1?}, ttl {SHORT_TTL:?}",
        lost_at.since(evicted_at)
    ));
    let next = fixture.other.lock("held").ttl(LONG_TTL).acquire_blocking().expect("acquire");
    assert!(
        next.fencing_token().unwrap() > lease.fencing_token().unwrap(),
        "{} after {}",
        next.fencing_token().unwrap(),
        lease.fencing_token().unwrap()
    );
    block_on(next.release());
}
