//! Describes each library's key layout and behaviour. An exclusion test would pass trivially if it
//! locked a different key than the peer, so `tests/peers.rs` verifies these descriptions.

use std::time::Duration;

use leasehold::internal::redis::Dialect;

use super::Peer;

/// The Redis data type of a held lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Layout {
    /// A string with a ttl. Its value is the holder's token.
    String,
    /// A hash with a ttl that maps each holder to its hold count, as in Redisson.
    Hash,
}

/// How a library's waiter learns that the lock is free.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WakeStrategy {
    /// It polls, with at most this interval.
    Poll(Duration),
    /// It blocks on a list with this prefix. If it is not notified, it retries after its own ttl.
    List(&'static str),
    /// It subscribes to a channel with this prefix. If it is not notified, it retries when the
    /// lock would have expired.
    Channel(&'static str),
}

/// A third-party lock library.
#[derive(PartialEq, Eq, Debug)]
pub struct Library {
    /// The name that selects the library in its peer program.
    pub name: &'static str,
    /// The pinned version.
    pub version: &'static str,
    pub(super) language: &'static str,
    /// The leasehold dialect that is compatible with the library.
    pub dialect: Dialect,
    /// The prefix that turns a lock name into a key.
    pub prefix: &'static str,
    /// The key's data type.
    pub layout: Layout,
    /// How waiters are woken.
    pub wake_strategy: WakeStrategy,
    /// The resolution of a ttl.
    pub ttl_resolution: Duration,
    /// Whether a lock can have no ttl.
    pub supports_no_ttl: bool,
    /// Whether a lock can be extended manually.
    pub supports_extend: bool,
    /// Whether a lock can be renewed automatically while it is held.
    pub supports_renewal: bool,
    /// Whether a release reports if the lock was still held.
    pub reports_release: bool,
}

/// The most common design: a string key without a prefix, polling, and no automatic renewal.
const DEFAULTS: Library = Library {
    name: "",
    version: "",
    language: "",
    dialect: Dialect::Plain,
    prefix: "",
    layout: Layout::String,
    wake_strategy: WakeStrategy::Poll(Duration::from_millis(300)),
    ttl_resolution: Duration::from_millis(1),
    supports_no_ttl: false,
    supports_extend: true,
    supports_renewal: false,
    reports_release: true,
};

/// Curator's `InterProcessMutex`, on ZooKeeper. The fields that describe a Redis key do not apply.
pub static CURATOR: Library =
    Library { name: "curator", version: "5.9.0", language: "jvm", ..DEFAULTS };
/// kazoo's `Lock`, on ZooKeeper. The fields that describe a Redis key do not apply.
pub static KAZOO: Library =
    Library { name: "kazoo", version: "2.11.0", language: "python", ..DEFAULTS };
/// ShedLock's `JdbcTemplateLockProvider`, on SQL. The fields that describe a Redis key do not apply.
pub static SHEDLOCK: Library =
    Library { name: "shedlock", version: "7.9.0", language: "jvm", ..DEFAULTS };

/// The libraries that leasehold is tested against.
pub static LIBRARIES: &[Library] = &[
    Library {
        name: "redis-py",
        version: "8.1.0",
        language: "python",
        wake_strategy: WakeStrategy::Poll(Duration::from_millis(100)),
        supports_no_ttl: true,
        ..DEFAULTS
    },
    Library {
        name: "python-redis-lock",
        version: "4.0.1",
        language: "python",
        dialect: Dialect::PythonRedisLock,
        prefix: "lock:",
        wake_strategy: WakeStrategy::List("lock-signal:"),
        ttl_resolution: Duration::from_secs(1),
        supports_no_ttl: true,
        supports_renewal: true,
        ..DEFAULTS
    },
    Library {
        name: "pottery",
        version: "3.0.1",
        language: "python",
        dialect: Dialect::Pottery,
        prefix: "redlock:",
        wake_strategy: WakeStrategy::Poll(Duration::from_millis(200)),
        ..DEFAULTS
    },
    Library {
        name: "redsync",
        version: "4.18.1",
        language: "go",
        wake_strategy: WakeStrategy::Poll(Duration::from_millis(250)),
        ..DEFAULTS
    },
    Library { name: "node-redlock", version: "5.0.0-beta.2", language: "node", ..DEFAULTS },
    // This version has npm's `latest` tag.
    Library { name: "node-redlock-4", version: "4.2.0", language: "node", ..DEFAULTS },
    Library {
        name: "redis-semaphore",
        version: "5.8.0",
        language: "node",
        dialect: Dialect::RedisSemaphore,
        prefix: "mutex:",
        wake_strategy: WakeStrategy::Poll(Duration::from_millis(10)),
        supports_extend: false,
        supports_renewal: true,
        reports_release: false,
        ..DEFAULTS
    },
    Library {
        name: "rslock",
        version: "0.10.0",
        language: "rust",
        wake_strategy: WakeStrategy::Poll(Duration::from_millis(200)),
        reports_release: false,
        ..DEFAULTS
    },
    Library {
        name: "redisson",
        version: "4.7.0",
        language: "jvm",
        dialect: Dialect::Redisson,
        layout: Layout::Hash,
        wake_strategy: WakeStrategy::Channel("redisson_lock__channel:"),
        supports_extend: false,
        supports_renewal: true,
        ..DEFAULTS
    },
];

impl Library {
    /// Returns the library with this name.
    ///
    /// # Panics
    /// If the name is unknown.
    #[must_use]
    pub fn by_name(name: &str) -> &'static Self {
        let found = LIBRARIES.iter().find(|library| library.name == name);
        found.unwrap_or_else(|| panic!("unknown library {name}"))
    }

    /// Returns the Redis key of the lock `name`.
    #[must_use]
    pub fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Returns the lock name that maps to `key`, or `None` if the key lacks the library's prefix.
    #[must_use]
    pub fn name_for_key<'k>(&self, key: &'k str) -> Option<&'k str> {
        key.strip_prefix(self.prefix)
    }

    /// Returns the list or channel that notifies waiters when `name` is released.
    #[must_use]
    pub fn notification_target(&self, name: &str) -> Option<String> {
        match self.wake_strategy {
            WakeStrategy::Poll(_) => None,
            WakeStrategy::List(prefix) => Some(format!("{prefix}{name}")),
            // Redisson adds a hash tag unless the name has one, to keep the key and the channel in
            // the same cluster slot.
            WakeStrategy::Channel(prefix) if name.contains('{') => Some(format!("{prefix}{name}")),
            WakeStrategy::Channel(prefix) => Some(format!("{prefix}{{{name}}}")),
        }
    }

    /// Returns the longest poll interval, or `None` if waiters rely on notifications.
    #[must_use]
    pub fn poll_interval(&self) -> Option<Duration> {
        match self.wake_strategy {
            WakeStrategy::Poll(interval) => Some(interval),
            WakeStrategy::List(_) | WakeStrategy::Channel(_) => None,
        }
    }

    /// Starts a peer process that runs this library and connects to `url`.
    ///
    /// # Errors
    /// If the library is unavailable on this machine.
    ///
    /// # Panics
    /// If the peer fails to start.
    pub fn start(&'static self, url: &str) -> Result<Peer, String> {
        Peer::start(self, url)
    }
}
