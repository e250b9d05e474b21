//! The shared fixture: a Redis server, a fault proxy, one client that connects through the proxy
//! and one that connects directly.

use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use leasehold::internal::redis::LockKeys;
use leasehold::raw::{BootClock, BootTime, Clock};
use leasehold::{Client, Lease, LostReason, Name, block_on};
use leasehold_testkit::proxy::{Direction, Fault, Proxy, Selector};
use leasehold_testkit::server::{RedisServer, RedisSetup, Reply};

/// A ttl that is short enough for a test to wait for expiry.
pub(super) const SHORT_TTL: Duration = Duration::from_millis(1500);
/// A ttl that outlasts any test.
pub(super) const LONG_TTL: Duration = Duration::from_secs(60);
/// The longest wait for an event that must happen.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// The allowance that time limits add for a loaded machine.
pub(super) const SLACK: Duration = Duration::from_secs(2);

/// A test case. Each one runs on its own server.
pub(super) struct Test {
    pub(super) name: &'static str,
    pub(super) setup: fn(RedisSetup) -> RedisSetup,
    pub(super) body: fn(&Fixture<'_>),
}

/// Creates a test that uses the default server configuration.
pub(super) const fn test(name: &'static str, body: fn(&Fixture<'_>)) -> Test {
    Test { name, setup: std::convert::identity, body }
}

/// The key layout that the clients use.
#[derive(Clone, Copy, Default)]
pub(super) struct Layout {
    /// The query string of the clients' URLs.
    pub(super) query: &'static str,
    /// The key prefix that `query` configures.
    pub(super) prefix: &'static str,
}

pub(super) struct Fixture<'s> {
    pub(super) server: &'s RedisServer,
    pub(super) proxy: Proxy,
    layout: Layout,
    /// Connects through the proxy.
    pub(super) client: Client,
    /// Connects directly, so proxy faults do not affect it.
    pub(super) other: Client,
}

/// Receives the reason and the time of a lease's loss.
pub(super) type LossReceiver = Receiver<(LostReason, BootTime)>;

impl<'s> Fixture<'s> {
    pub(super) fn new(server: &'s RedisServer, proxy: Proxy, layout: Layout) -> Self {
        let client = connect(&(proxy.url(&server.url()) + layout.query));
        let other = connect(&(server.url() + layout.query));
        Self { server, proxy, layout, client, other }
    }

    /// Creates another client that connects through the proxy.
    pub(super) fn new_client(&self) -> Client {
        connect(&(self.proxy.url(&self.server.url()) + self.layout.query))
    }

    /// Silently drops all traffic on the existing connections. New connections work.
    pub(super) fn blackhole_connections(&self) {
        for number in 1..=self.proxy.stats().accepted {
            for direction in Direction::BOTH {
                self.proxy.set(Selector::Number(number), direction, Fault::BlackHole);
            }
        }
    }

    /// Connects both clients and loads the scripts, so that each later operation is one request.
    pub(super) fn warm_up(&self) {
        for client in [&self.client, &self.other] {
            let lease = client.lock("warm").acquire_blocking().expect("acquire");
            block_on(lease.extend(LONG_TTL)).expect("request succeeds");
            block_on(lease.release());
        }
    }

    /// Returns the lock's Redis key.
    pub(super) fn key(&self, name: &str) -> String {
        format!("{}{name}", self.layout.prefix)
    }

    /// Returns the value of the lock's key, which identifies the holder. Empty if the lock is free.
    pub(super) fn lock_value(&self, name: &str) -> String {
        self.server.admin(&["GET", &self.key(name)]).text()
    }

    /// Returns the remaining ttl of the lock's key.
    pub(super) fn store_ttl(&self, name: &str) -> Duration {
        let remaining = self.server.admin(&["PTTL", &self.key(name)]).integer();
        Duration::from_millis(u64::try_from(remaining).unwrap_or_default())
    }

    /// Returns the internal keys of a lock.
    pub(super) fn keys(&self, name: &str) -> LockKeys {
        let url = self.server.url() + self.layout.query;
        let config = leasehold_testkit::backend::redis_url(&url).config();
        LockKeys::new(&config.prefix, config.dialect, &Name::new(name).expect("valid name"))
    }

    /// Whether the server has a queue or tombstones for the lock.
    pub(super) fn has_queue(&self, name: &str) -> bool {
        let LockKeys { queue, tombstones, .. } = self.keys(name);
        self.server.admin(&["EXISTS", &queue, &tombstones]) != Reply::Integer(0)
    }

    /// Acquires the lock with a plain `SET NX`, as another lock library would.
    pub(super) fn set_foreign_lock(&self, name: &str) {
        let reply =
            self.server.admin(&["SET", &self.key(name), "foreign-owner", "NX", "PX", "60000"]);
        assert_eq!(reply, Reply::Status("OK".to_owned()));
    }

    /// Waits until the lock has exactly `count` waiters.
    pub(super) fn wait_for_waiters(&self, name: &str, count: u64) {
        self.wait_for_state(name, &format!("has {count} waiters"), |info| {
            info.waiter_count == count
        });
    }

    /// Waits until the lock has no holder and no waiters.
    pub(super) fn wait_until_free(&self, name: &str) {
        self.wait_for_state(name, "is free", |info| {
            info.holder.is_none() && info.waiter_count == 0
        });
    }

    fn wait_for_state(
        &self,
        name: &str,
        condition: &str,
        done: impl Fn(&leasehold::LockInfo) -> bool,
    ) {
        eventually(&format!("lock {name} {condition}"), || {
            done(&block_on(self.other.inspect(name)).expect("inspect"))
        });
    }

    /// Asserts that the direct client can acquire the lock without waiting.
    pub(super) fn assert_free(&self, name: &str) {
        let lease = block_on(self.other.lock(name).try_acquire()).expect("request succeeds");
        let lease = lease.unwrap_or_else(|_| panic!("lock {name} is still held"));
        block_on(lease.release());
    }
}

/// Creates a client with its own connections.
pub(super) fn connect(url: &str) -> Client {
    leasehold::connect(url).expect("create a client")
}

pub(super) fn now() -> BootTime {
    BootClock.now()
}

/// Registers a loss callback on `lease`. Pass the result to [`recv_loss`].
pub(super) fn watch_loss(lease: &Lease) -> LossReceiver {
    let (sender, receiver) = channel();
    lease.on_lost(move |reason| {
        let _ = sender.send((reason, now()));
    });
    receiver
}

/// Waits for the loss callback, and returns the reason and the time of the call.
pub(super) fn recv_loss(receiver: &LossReceiver) -> (LostReason, BootTime) {
    receiver.recv_timeout(TIMEOUT).expect("the loss is reported")
}

/// Polls the lease until it is no longer held, and returns the latest deadline that it reported.
pub(super) fn wait_for_expiry(lease: &Lease) -> BootTime {
    let mut deadline = now();
    loop {
        let (before, remaining) = (now(), lease.remaining());
        if remaining.is_zero() {
            assert!(!lease.is_held());
            return deadline;
        }
        deadline = deadline.max(before + remaining);
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Polls until `done` returns true. Panics after [`TIMEOUT`].
pub(super) fn eventually(condition: &str, done: impl Fn() -> bool) {
    let deadline = now() + TIMEOUT;
    while !done() {
        assert!(now() < deadline, "timed out waiting until {condition}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Prints a measurement in the test's output.
pub(super) fn report(message: &str) {
    println!("    {message}");
}
