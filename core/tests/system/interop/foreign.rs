//! Store-level tests of polling for a foreign holder, and of notifying foreign waiters.

use std::time::Duration;

use leasehold::internal::redis::Dialect;
use leasehold::raw::AcquireRequest;
use leasehold::raw::queue::AcquireResponse;
use leasehold_testkit::contract::{Fixture, HEARTBEAT_INTERVAL, RedisHarness, RedisVariant};
use leasehold_testkit::server::{RedisConnection, ServerKind};

use super::fixture::{LONG_TTL, SHORT_TTL};

/// A foreign holder sends no notification, so the head of the queue polls. It never sleeps past the
/// expiry of the foreign lock.
pub(super) fn only_queue_head_polls() -> Result<String, String> {
    let mut harness = RedisHarness::new(ServerKind::Redis, RedisVariant::Plain)?;
    let mut connection = raw_connection(&harness);
    let mut fixture = Fixture::new(&mut harness);
    let (first, second) = (fixture.long_waiter("foreign"), fixture.long_waiter("foreign"));
    let poll = |fixture: &Fixture<'_>, request: &AcquireRequest| match fixture.acquire(request) {
        AcquireResponse::Queued { is_head, retry_after, .. } => (is_head, retry_after),
        other => panic!("expected Queued, got {other:?}"),
    };
    let set_foreign_lock = |connection: &mut RedisConnection, ttl: Duration| {
        let ttl = ttl.as_millis().to_string();
        let reply =
            connection.query(&["SET", "foreign", "foreign-token", "PX", &ttl]).expect("SET");
        assert_eq!(reply.text(), "OK");
    };
    set_foreign_lock(&mut connection, LONG_TTL);
    let (is_head, interval) = poll(&fixture, &first);
    let (low, high) = (Duration::from_millis(90), Duration::from_millis(110));
    assert!(is_head && interval >= low && interval <= high, "{interval:?}");
    assert_eq!(poll(&fixture, &second), (false, HEARTBEAT_INTERVAL));
    set_foreign_lock(&mut connection, Duration::from_millis(40));
    let (_, delay) = poll(&fixture, &first);
    assert!(delay <= Duration::from_millis(41), "the next poll in {delay:?} is after the expiry");
    assert_eq!(connection.query(&["DEL", "foreign"]).expect("DEL").integer(), 1);
    fixture.grant(&first);
    assert_eq!(
        poll(&fixture, &second),
        (true, HEARTBEAT_INTERVAL),
        "a leasehold holder needs no polling"
    );
    assert!(HEARTBEAT_INTERVAL < SHORT_TTL);
    Ok(format!(
        "the head retries after {interval:.0?}, the next waiter after {HEARTBEAT_INTERVAL:?}"
    ))
}

/// python-redis-lock's signal list keeps at most one element and expires, so that an old release
/// cannot wake a much later waiter.
pub(super) fn unread_notification_expires() -> Result<String, String> {
    let mut harness =
        RedisHarness::new(ServerKind::Redis, RedisVariant::Dialect(Dialect::PythonRedisLock))?;
    let mut connection = raw_connection(&harness);
    let mut fixture = Fixture::new(&mut harness);
    for _ in 0..3 {
        let request = fixture.request("name");
        fixture.grant(&request);
        fixture.release(&request);
    }
    let mut query =
        |command: &str| connection.query(&[command, "lock-signal:name"]).expect(command);
    assert_eq!(query("LLEN").integer(), 1);
    let remaining = query("PTTL").integer();
    assert!((1..=1000).contains(&remaining), "{remaining}");
    Ok(format!("one element, with a ttl of {remaining} ms"))
}

/// Opens a plain connection to the harness's database.
pub(super) fn raw_connection(harness: &RedisHarness) -> RedisConnection {
    let mut connection = harness.server().connect(LONG_TTL).expect("connect");
    let reply = connection.query(&["SELECT", &harness.database().to_string()]).expect("SELECT");
    assert_eq!(reply.text(), "OK");
    connection
}
