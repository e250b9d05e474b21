//! A lock client that sends plain Redis commands, as a reference to test peers against.

use std::time::Duration;

use super::{Layout, Library, WakeStrategy};
use crate::server::{RedisServer, Reply};

const ACQUIRE_HASH: &str = "if redis.call('EXISTS', KEYS[1]) == 1 then return 0 end \
    redis.call('HSET', KEYS[1], ARGV[1], 1) redis.call('PEXPIRE', KEYS[1], ARGV[2]) return 1";
const RELEASE_STRING: &str = "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end \
    return redis.call('DEL', KEYS[1])";
const RELEASE_HASH: &str = "if redis.call('HEXISTS', KEYS[1], ARGV[1]) == 0 then return 0 end \
    return redis.call('DEL', KEYS[1])";

/// A client for one lock, which uses a library's key layout but not its code.
#[derive(Debug)]
pub struct RawClient<'s> {
    server: &'s RedisServer,
    library: &'static Library,
    name: &'s str,
    key: String,
    token: String,
}

impl<'s> RawClient<'s> {
    /// Creates a client that identifies itself with `token`. It does not acquire the lock.
    #[must_use]
    pub fn new(
        server: &'s RedisServer,
        library: &'static Library,
        name: &'s str,
        token: &str,
    ) -> Self {
        Self { server, library, name, key: library.key(name), token: token.to_owned() }
    }

    /// Tries once to acquire the lock.
    ///
    /// # Panics
    /// If the command fails.
    #[must_use]
    pub fn try_acquire(&self, ttl: Duration) -> bool {
        let ttl = ttl.as_millis().to_string();
        let (key, token) = (self.key.as_str(), self.token.as_str());
        match self.library.layout {
            Layout::String => {
                let reply = self.server.admin(&["SET", key, token, "NX", "PX", &ttl]);
                assert!(!reply.is_error(), "{reply:?}");
                reply != Reply::Nil
            }
            Layout::Hash => {
                self.server.admin(&["EVAL", ACQUIRE_HASH, "1", key, token, &ttl]).integer() == 1
            }
        }
    }

    /// Returns whether the server records this client as the holder.
    ///
    /// # Panics
    /// If the command fails.
    #[must_use]
    pub fn is_held(&self) -> bool {
        match self.library.layout {
            Layout::String => self.server.admin(&["GET", &self.key]).text() == self.token,
            Layout::Hash => self.server.admin(&["HEXISTS", &self.key, &self.token]).integer() == 1,
        }
    }

    /// Releases the lock without notifying waiters. Returns whether this client held it.
    ///
    /// # Panics
    /// If the command fails.
    pub fn release(&self) -> bool {
        let script = match self.library.layout {
            Layout::String => RELEASE_STRING,
            Layout::Hash => RELEASE_HASH,
        };
        self.server.admin(&["EVAL", script, "1", &self.key, &self.token]).integer() == 1
    }

    /// Sends the notification that the library sends after a release, if it has one.
    ///
    /// # Panics
    /// If the command fails.
    pub fn notify_waiters(&self) {
        let Some(target) = self.library.notification_target(self.name) else { return };
        let reply = match self.library.wake_strategy {
            WakeStrategy::Channel(_) => self.server.admin(&["PUBLISH", &target, "0"]),
            WakeStrategy::List(_) => self.server.admin(&["LPUSH", &target, "1"]),
            WakeStrategy::Poll(_) => unreachable!("a polling library has no notification target"),
        };
        assert!(!reply.is_error(), "{reply:?}");
    }
}
