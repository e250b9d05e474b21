//! The key layouts of other Redis lock libraries.
//!
//! With a matching dialect, leasehold and the other library exclude each other and wake each
//! other's waiters. Both must derive the same key from a lock name, so each dialect has its
//! library's key prefix. Most libraries run `SET NX` on the name itself, which is
//! [`Dialect::Plain`].

use std::fmt;

use leasehold_engine::{Error, Result};

/// The library whose key layout the locks use.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Dialect {
    /// A string key with the lock's name, as in redis-py, redsync, node-redlock and rslock.
    #[default]
    Plain,
    /// A string at `lock:NAME`. A release also pushes to the list `lock-signal:NAME`.
    PythonRedisLock,
    /// A string at `redlock:NAME`.
    Pottery,
    /// A string at `mutex:NAME`.
    RedisSemaphore,
    /// Redisson's `RLock`: a hash with the lock's name. A release also publishes on its channel.
    Redisson,
}

impl Dialect {
    /// All dialects.
    pub const ALL: [Self; 5] =
        [Self::Plain, Self::PythonRedisLock, Self::Pottery, Self::RedisSemaphore, Self::Redisson];

    /// Returns the dialect's name in a URL.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::PythonRedisLock => "python-redis-lock",
            Self::Pottery => "pottery",
            Self::RedisSemaphore => "redis-semaphore",
            Self::Redisson => "redisson",
        }
    }

    /// Returns the dialect called `name`.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_engine::ErrorKind::InvalidInput) if the name is unknown. The message lists
    /// the valid names.
    pub fn named(name: &str) -> Result<Self> {
        let found = Self::ALL.into_iter().find(|dialect| dialect.name() == name);
        found.ok_or_else(|| {
            let all = Self::ALL.map(Self::name).join(", ");
            let name =
                leasehold_engine::raw::quote_truncated(&leasehold_engine::raw::url::redacted(name));
            Error::invalid_input(format!(
                "unknown dialect {name} in the Redis URL: expected one of {all}"
            ))
        })
    }

    /// Returns the prefix that the library adds to a lock's name to form its key.
    #[must_use]
    pub fn prefix(self) -> &'static str {
        match self {
            Self::Plain | Self::Redisson => "",
            Self::PythonRedisLock => "lock:",
            Self::Pottery => "redlock:",
            Self::RedisSemaphore => "mutex:",
        }
    }

    /// Returns the key prefix of the list that a release pushes to, if the library has one.
    #[must_use]
    pub fn signal_key_prefix(self) -> Option<&'static str> {
        (self == Self::PythonRedisLock).then_some("lock-signal:")
    }

    /// Returns the name of its key format in `lua/layouts.lua`.
    pub(super) fn layout(self) -> &'static str {
        match self {
            Self::Plain | Self::Pottery | Self::RedisSemaphore => "string",
            Self::PythonRedisLock => "signal",
            Self::Redisson => "hash",
        }
    }

    /// Rejects a `dual` dialect that would use the same keys as this dialect does with `prefix`.
    pub(super) fn check_dual(self, prefix: &str, dual: Self) -> Result<()> {
        if format!("{}{prefix}", self.prefix()) != dual.prefix() {
            return Ok(());
        }
        Err(Error::invalid_input(format!(
            "dialect={self} and dual={dual} in the Redis URL lock the same key: set a prefix that \
             no existing lock name starts with, such as prefix=leasehold:",
        )))
    }
}

impl fmt::Display for Dialect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
