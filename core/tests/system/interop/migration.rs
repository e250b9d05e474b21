//! Tests dual clients, which lock both an old key and a new key, together with clients that lock
//! only the new key. They share one queue and one sequence of fencing tokens. A dual client must
//! hold both keys or neither.

use std::sync::mpsc;
use std::thread::{Scope, ScopedJoinHandle};
use std::time::Duration;

use leasehold::internal::redis::Dialect;
use leasehold::raw::limits::HEARTBEAT_INTERVAL;
use leasehold::raw::queue::AcquireResponse;
use leasehold::raw::{BatchMode, RenewResponse};
use leasehold::{
    Client, ForceReleaseOptions, ForceReleaseResult, Lease, LostReason, ReleaseStatus, block_on,
};
use leasehold_testkit::contract::{Fixture, RedisHarness, RedisVariant};
use leasehold_testkit::oracle::boot_nanos;
use leasehold_testkit::server::{RedisServer, Reply, ServerKind};

use super::fixture::{LONG_TTL, NAME, NEW_PREFIX, SHORT_TTL, SLACK, between};
use super::foreign::raw_connection;

/// One dialect for each layout of the old key.
const OLD_DIALECTS: [Dialect; 3] = [Dialect::Plain, Dialect::PythonRedisLock, Dialect::Redisson];

/// A waiter's label and its lease.
type Winner = (&'static str, Lease);

/// The old key and the new key of one lock.
struct KeyPair<'s> {
    server: &'s RedisServer,
    old: String,
    new: String,
    dialect: Dialect,
}

impl<'s> KeyPair<'s> {
    /// Deletes all data in the server, and returns the keys for `dialect`.
    fn reset(server: &'s RedisServer, dialect: Dialect) -> Self {
        assert_eq!(server.admin(&["FLUSHALL"]).text(), "OK");
        let old = format!("{}{NAME}", dialect.prefix());
        Self { server, old, new: format!("{NEW_PREFIX}{NAME}"), dialect }
    }

    /// Connects a client that locks both keys if `dual` is set, and otherwise only the new key.
    fn client(&self, dual: bool) -> Client {
        let option = if dual { format!("&dual={}", self.dialect) } else { String::new() };
        let url = format!("{}?prefix={NEW_PREFIX}{option}", self.server.url());
        leasehold::connect(&url).expect("connect")
    }

    fn exists(&self, key: &str) -> bool {
        self.server.admin(&["EXISTS", key]).integer() == 1
    }

    /// Returns whether the old key and the new key are held, in that order.
    fn held(&self) -> (bool, bool) {
        (self.exists(&self.old), self.exists(&self.new))
    }

    /// Locks the old key as a client of the old library would.
    fn set_foreign_holder(&self) {
        let reply = match self.dialect {
            Dialect::Redisson => {
                self.server.admin(&["HSET", &self.old, "a-client:1", "1"]);
                self.server.admin(&["EXPIRE", &self.old, "3600"])
            }
            _ => self.server.admin(&["SET", &self.old, "a client", "NX"]),
        };
        assert!(reply != Reply::Nil && !reply.is_error(), "{reply:?}");
    }

    fn old_holder(&self) -> Reply {
        let command = if self.dialect == Dialect::Redisson { "HKEYS" } else { "GET" };
        self.server.admin(&[command, &self.old])
    }

    fn delete(&self, key: &str) {
        assert_eq!(self.server.admin(&["DEL", key]).integer(), 1);
    }

    /// Spawns a waiter that sends its lease to `grants`. Returns once it is queued behind `ahead`
    /// other waiters.
    fn spawn_waiter<'t>(
        &self,
        scope: &'t Scope<'t, '_>,
        label: &'static str,
        dual: bool,
        ahead: u64,
        grants: &mpsc::Sender<Winner>,
    ) -> ScopedJoinHandle<'t, ()> {
        let (client, grants) = (self.client(dual), grants.clone());
        let observer = self.client(false);
        let handle = scope.spawn(move || {
            let lock = client.lock(NAME).ttl(LONG_TTL).wait(LONG_TTL);
            let lease = lock.acquire_blocking().expect(label);
            grants.send((label, lease)).expect("send the grant");
        });
        await_waiters(&observer, ahead + 1);
        handle
    }
}

/// Polls until at least `count` waiters are queued.
fn await_waiters(observer: &Client, count: u64) {
    let deadline = boot_nanos() + LONG_TTL.as_nanos() as u64;
    while block_on(observer.inspect(NAME)).expect("inspect").waiter_count < count {
        assert!(boot_nanos() < deadline, "timed out waiting for {count} queued waiters");
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn next_grant(grants: &mpsc::Receiver<Winner>) -> Winner {
    grants.recv_timeout(LONG_TTL).expect("receive a grant")
}

fn acquire(client: &Client, ttl: Duration) -> Lease {
    block_on(client.lock(NAME).ttl(ttl).acquire()).expect("acquire")
}

fn release(lease: &Lease) {
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
}

/// Both kinds of client are served in arrival order, with increasing fencing tokens. The old key
/// exists only while a dual client holds the lock.
pub(super) fn clients_share_one_queue(server: &RedisServer) -> String {
    for dialect in OLD_DIALECTS {
        let keys = KeyPair::reset(server, dialect);
        let (sender, grants) = mpsc::channel();
        let holder = keys.client(true);
        let mut previous = acquire(&holder, LONG_TTL);
        assert_eq!(keys.held(), (true, true));
        std::thread::scope(|scope| {
            let queue = [("n1", false), ("d2", true), ("d3", true), ("n4", false), ("d5", true)];
            for (ahead, (label, dual)) in (0..).zip(queue) {
                keys.spawn_waiter(scope, label, dual, ahead, &sender);
            }
            for (expected, dual) in queue {
                release(&previous);
                let (label, lease) = next_grant(&grants);
                assert_eq!(label, expected, "{dialect}");
                assert!(
                    lease.fencing_token().unwrap() > previous.fencing_token().unwrap(),
                    "{dialect}: {label}"
                );
                assert_eq!(keys.held(), (dual, true), "{dialect}: {label}");
                previous = lease;
            }
        });
        release(&previous);
        assert_eq!(keys.held(), (false, false), "{dialect}");
    }
    "one queue, with increasing fencing tokens".to_owned()
}

/// While a foreign client holds the old key, a dual waiter is not granted the lock, and does not
/// block clients that need only the new key.
pub(super) fn dual_waiter_needs_both_keys(server: &RedisServer) -> String {
    let mut max_delay = Duration::ZERO;
    for dialect in OLD_DIALECTS {
        let keys = KeyPair::reset(server, dialect);
        let (sender, grants) = mpsc::channel();
        let holder = acquire(&keys.client(false), LONG_TTL);
        keys.set_foreign_holder();
        let foreign_token = keys.old_holder();
        std::thread::scope(|scope| {
            keys.spawn_waiter(scope, "first dual", true, 0, &sender);
            keys.spawn_waiter(scope, "second dual", true, 1, &sender);
            keys.spawn_waiter(scope, "new only", false, 2, &sender);
            release(&holder);
            let (label, lease) = next_grant(&grants);
            assert_eq!(label, "new only", "{dialect}");
            assert_eq!(keys.old_holder(), foreign_token, "{dialect}: the foreign key was modified");
            release(&lease);
            // The dual waiters are handed the new key, release it, and wait for both keys.
            let deadline = boot_nanos() + LONG_TTL.as_nanos() as u64;
            while keys.exists(&keys.new) {
                assert!(boot_nanos() < deadline, "{dialect}: a dual waiter kept the new key");
                std::thread::sleep(Duration::from_millis(2));
            }
            assert!(grants.try_recv().is_err() && keys.exists(&keys.old), "{dialect}");
            keys.delete(&keys.old);
            let freed_at = boot_nanos();
            let mut previous = lease;
            for _ in 0..2 {
                let (_, lease) = next_grant(&grants);
                max_delay = max_delay.max(between(freed_at, boot_nanos()));
                assert!(
                    lease.fencing_token().unwrap() > previous.fencing_token().unwrap(),
                    "{dialect}"
                );
                assert_eq!(keys.held(), (true, true), "{dialect}");
                release(&lease);
                previous = lease;
            }
        });
    }
    assert!(max_delay <= HEARTBEAT_INTERVAL + SLACK, "{max_delay:?}");
    format!("granted {:.2} s after the old key was freed", max_delay.as_secs_f64())
}

/// If either key is lost, the lease is lost and the other key is released.
pub(super) fn losing_either_key_ends_lease(server: &RedisServer) -> String {
    for dialect in OLD_DIALECTS {
        let client = KeyPair::reset(server, dialect).client(true);
        let acquire_both = |keys: &KeyPair<'_>| {
            let lease = acquire(&client, SHORT_TTL);
            assert_eq!(keys.held(), (true, true));
            lease
        };
        let keys = KeyPair::reset(server, dialect);
        let lease = acquire_both(&keys);
        keys.delete(&keys.old);
        assert_eq!(block_on(lease.lost()), LostReason::Expired, "{dialect}: old key deleted");
        assert_eq!(keys.held(), (false, false), "{dialect}: old key deleted");

        let lease = acquire_both(&keys);
        keys.delete(&keys.new);
        assert_eq!(block_on(lease.lost()), LostReason::Expired, "{dialect}: new key deleted");
        assert_eq!(keys.held(), (false, false), "{dialect}: new key deleted");

        let lease = acquire_both(&keys);
        keys.delete(&keys.old);
        keys.set_foreign_holder();
        assert_eq!(block_on(lease.lost()), LostReason::Superseded, "{dialect}: foreign holder");
        assert_eq!(keys.held(), (true, false), "{dialect}: only the foreign key should remain");
        keys.delete(&keys.old);

        // A client that knows only the new key force-releases the lease.
        let lease = acquire_both(&keys);
        let options =
            ForceReleaseOptions::because("a test").fencing_token(lease.fencing_token().unwrap());
        let result =
            block_on(keys.client(false).force_release(NAME, &options)).expect("force_release");
        assert!(matches!(result, ForceReleaseResult::Released { .. }), "{result:?}");
        assert_eq!(block_on(lease.lost()), LostReason::Revoked, "{dialect}");
        assert_eq!(keys.held(), (false, false), "{dialect}: force-released");

        // A release before the next renewal also reports the loss and frees the other key.
        let lease = acquire_both(&keys);
        keys.delete(&keys.new);
        let expired = ReleaseStatus::Lost(LostReason::Expired);
        assert_eq!(block_on(lease.release()), expired, "{dialect}: new key deleted");
        assert_eq!(keys.held(), (false, false), "{dialect}: released");
        let lease = acquire_both(&keys);
        keys.delete(&keys.old);
        keys.set_foreign_holder();
        let status = block_on(lease.release());
        assert!(matches!(status, ReleaseStatus::Lost(_)), "{dialect}: foreign holder");
        assert_eq!(keys.held(), (true, false), "{dialect}: only the foreign key should remain");
        keys.delete(&keys.old);

        // With `foreign`, the holder of the old key is force-released too.
        keys.set_foreign_holder();
        let options = ForceReleaseOptions::because("a test").foreign(true);
        block_on(client.force_release(NAME, &options)).expect("force_release");
        assert_eq!(keys.held(), (false, false), "{dialect}: foreign holder force-released");
    }
    "the loss of either key is reported, and the other key is released".to_owned()
}

/// leasehold clients that use different layouts on one key treat each other as foreign, because a
/// waiter could not read a lease that was handed to it in the other layout.
pub(super) fn no_hand_off_between_layouts(server: &RedisServer) -> String {
    let as_hash = "?dialect=redisson";
    for (first, second, layout) in [("", as_hash, "hash"), (as_hash, "", "string")] {
        let [holder, waiter] = [first, second]
            .map(|query| leasehold::connect(&(server.url() + query)).expect("connect"));
        let lease = acquire(&holder, LONG_TTL);
        let (lock, observer) = (waiter.lock(NAME).ttl(LONG_TTL).wait(LONG_TTL), waiter.clone());
        std::thread::scope(|scope| {
            let thread = scope.spawn(|| lock.acquire_blocking().expect("acquire"));
            await_waiters(&observer, 1);
            release(&lease);
            let lease = thread.join().expect("join the waiter");
            assert_eq!(server.admin(&["TYPE", NAME]).text(), layout);
            assert!(block_on(holder.lock(NAME).try_acquire()).expect("try_acquire").is_err());
            release(&lease);
            assert_eq!(server.admin(&["EXISTS", NAME]).integer(), 0);
        });
    }
    "each client waits for the other".to_owned()
}

/// The new key of one name can be the old key of another. An atomic batch of both acquires neither.
pub(super) fn names_sharing_a_key_conflict() -> Result<String, String> {
    let mut harness = RedisHarness::new(ServerKind::Redis, RedisVariant::Dual(Dialect::Redisson))?;
    let mut fixture = Fixture::new(&mut harness);
    let (one, other) = (fixture.request("name"), fixture.request(&format!("{NEW_PREFIX}name")));
    for requests in [[one.clone(), other.clone()], [other, one]] {
        let responses = fixture.acquire_many(&requests, BatchMode::Atomic);
        let is_busy = |response: &AcquireResponse| matches!(response, AcquireResponse::Busy { .. });
        assert!(responses.iter().all(is_busy), "{responses:?}");
        assert_eq!(fixture.harness().record_count(), Some(0), "the failed batch left keys behind");
        fixture.grant(&requests[0]);
        assert!(is_busy(&fixture.acquire(&requests[1])), "both names were granted");
        fixture.release(&requests[0]);
    }
    Ok("names that share a key exclude each other".to_owned())
}

/// A renewal restores the ttl of either key after another client has shortened it.
pub(super) fn renewal_extends_both_keys() -> Result<String, String> {
    let mut harness = RedisHarness::new(ServerKind::Redis, RedisVariant::Dual(Dialect::Redisson))?;
    let mut connection = raw_connection(&harness);
    let mut fixture = Fixture::new(&mut harness);
    let request = fixture.request("short");
    for key in ["short".to_owned(), format!("{NEW_PREFIX}short")] {
        fixture.grant(&request);
        assert_eq!(connection.query(&["PEXPIRE", &key, "9000"]).expect("PEXPIRE").integer(), 1);
        assert!(matches!(fixture.renew(&request), RenewResponse::Renewed { .. }), "{key}");
        let remaining = connection.query(&["PTTL", &key]).expect("PTTL").integer();
        assert!(remaining > 20_000, "{key}: {remaining}");
    }
    Ok("the ttl was restored".to_owned())
}
