//! Key and channel names.
//!
//! The lock key is `prefix + name`. Internal keys are `prefix + "leasehold:{tag}:kind:" + name`, so
//! an ACL for the prefix covers them. A name may contain braces, so it cannot be the hash tag itself.
//! The tag is instead a short text that hashes to the lock key's slot (Redis Cluster specification,
//! "Hash tags").

use once_cell::race::OnceBox;

use super::{Dialect, RedisConfig, ServerMode};
use crate::sys::AttemptId;
use crate::{Error, Name, Owner, Result};

pub(super) const SLOTS: usize = 16_384;
/// Every internal key has this after the client's prefix.
const INTERNAL: &str = "leasehold:{";

/// The keys of one lock. `lua/holders.lua` describes their contents.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LockKeys {
    /// The key that other libraries treat as the lock.
    pub lock: String,
    /// The records of holders and waiters.
    pub state: String,
    /// The sorted set of holders.
    pub holders: String,
    /// The sorted set of waiters.
    pub queue: String,
    /// The sorted set of ended attempts.
    pub tombstones: String,
    /// The highest fencing token of all locks in the same hash slot.
    pub last_token: String,
}

impl LockKeys {
    /// Returns the keys of `name` for a client with `prefix` and `dialect`.
    #[must_use]
    pub fn new(prefix: &str, dialect: Dialect, name: &Name) -> Self {
        KeyLayout { prefix: prefix.to_owned(), dialect, dual: None, clustered: false }
            .lock_keys(name)
    }
}

/// Maps names to the keys of one client.
pub(crate) struct KeyLayout {
    prefix: String,
    dialect: Dialect,
    dual: Option<Dialect>,
    clustered: bool,
}

impl KeyLayout {
    pub(crate) fn new(config: &RedisConfig) -> Self {
        let clustered = config.mode == ServerMode::Cluster;
        Self {
            prefix: config.prefix.clone(),
            dialect: config.dialect,
            dual: config.dual,
            clustered,
        }
    }

    pub(super) fn lock_key(&self, name: &Name) -> String {
        [self.dialect.prefix(), &self.prefix, name.as_str()].concat()
    }

    /// Rejects a name whose lock key could be an internal key of any client.
    pub(crate) fn validate(&self, name: &Name) -> Result<()> {
        if self.lock_key(name).contains(INTERNAL) {
            return Err(Error::invalid_input(format!(
                "the Redis key of lock {name} would contain {INTERNAL:?}, which is reserved for \
                 internal keys; choose another name or prefix"
            )));
        }
        Ok(())
    }

    pub(crate) fn lock_keys(&self, name: &Name) -> LockKeys {
        let lock = self.lock_key(name);
        let [state, holders, queue, tombstones] = ["state", "holders", "queue", "tombstones"]
            .map(|kind| self.internal(tag_of(&lock), kind, name.as_str()));
        let last_token = self.last_token_key(tag_of(&lock));
        LockKeys { lock, state, holders, queue, tombstones, last_token }
    }

    fn last_token_key(&self, tag: &str) -> String {
        [&self.prefix, INTERNAL, tag, "}:token"].concat()
    }

    /// Returns a lock's keys in the order in which `read_lock` reads them.
    pub(super) fn script_keys(&self, name: &Name) -> Vec<String> {
        let LockKeys { lock, state, holders, queue, tombstones, last_token } = self.lock_keys(name);
        let key = |head: &str, prefix: &str| [head, prefix, name.as_str()].concat();
        let mut keys = vec![lock];
        keys.extend(self.dialect.signal_key_prefix().map(|head| key(head, &self.prefix)));
        keys.extend([state, holders, queue, tombstones, last_token]);
        if let Some(dual) = self.dual {
            keys.push(key(dual.prefix(), ""));
            keys.extend(dual.signal_key_prefix().map(|head| key(head, "")));
        }
        keys.extend(self.absent_key(name));
        keys
    }

    /// Returns the keys of a key-value entry, of its watchers, and of its slot's last token.
    pub(super) fn kv_keys(&self, name: &Name) -> Vec<String> {
        let tag = tag_of(&self.lock_key(name));
        let keys = ["kv", "watchers"].map(|kind| self.internal(tag, kind, name.as_str()));
        keys.into_iter().chain([self.last_token_key(tag)]).chain(self.absent_key(name)).collect()
    }

    /// Returns a key that never exists, and so keeps a script from running while its slot migrates.
    /// Redis would run it if all of its keys existed, and abort it halfway if it deleted one and then
    /// wrote it again.
    fn absent_key(&self, name: &Name) -> Option<String> {
        self.clustered.then(|| self.internal(tag_of(&self.lock_key(name)), "absent", ""))
    }

    /// Returns the key of a rate limiter.
    pub(super) fn rate_key(&self, name: &Name) -> String {
        self.internal(tag_of(&self.lock_key(name)), "rate", name.as_str())
    }

    /// Returns the key of an owner's waits, which refer to locks in any slot.
    pub(super) fn waits_key(&self, owner: Owner) -> String {
        self.internal(&format!("{:032x}", owner.id()), "waits", "")
    }

    pub(super) fn channel(&self, client_id: AttemptId) -> String {
        format!("{}{INTERNAL}{}}}:notify", self.prefix, client_id.to_hex())
    }

    /// Returns the `SCAN` pattern for the state keys of names that start with `name_prefix`.
    pub(crate) fn state_pattern(&self, name_prefix: &str) -> String {
        self.pattern("state", name_prefix)
    }

    /// Returns the `SCAN` pattern for the entries whose names start with `name_prefix`.
    pub(super) fn kv_pattern(&self, name_prefix: &str) -> String {
        self.pattern("kv", name_prefix)
    }

    fn pattern(&self, kind: &str, name_prefix: &str) -> String {
        let escape = |text: &str| -> String {
            let escaped = |c| "*?[]\\^-".contains(c).then_some('\\').into_iter().chain([c]);
            text.chars().flat_map(escaped).collect()
        };
        let kind = escape(&self.kind(kind));
        format!("{}{INTERNAL}????}}:{kind}:{}*", escape(&self.prefix), escape(name_prefix))
    }

    /// Returns the name in a key that matched one of these patterns.
    pub(crate) fn name_of_key(&self, key: &str) -> Option<Name> {
        let (_, rest) = key.strip_prefix(&self.prefix)?.split_once("}:")?;
        Name::new(rest.split_once(':')?.1).ok()
    }

    fn internal(&self, tag: &str, kind: &str, name: &str) -> String {
        [&self.prefix, INTERNAL, tag, "}:", &self.kind(kind), ":", name].concat()
    }

    /// Clients of different dialects lock different keys, so they must not share state.
    fn kind(&self, kind: &str) -> String {
        match self.dialect {
            Dialect::Plain => kind.to_owned(),
            dialect => format!("{dialect}.{kind}"),
        }
    }
}

/// Returns the first four-character tag that hashes to the slot of `key`.
fn tag_of(key: &str) -> &'static str {
    const ALPHABET: &[u8; 32] = b"0123456789abcdefghijklmnopqrstuv";
    static TAGS: OnceBox<Vec<[u8; 4]>> = OnceBox::new();
    let tags = TAGS.get_or_init(|| {
        let (mut tags, mut missing, mut number) = (vec![[0; 4]; SLOTS], SLOTS, 0);
        while missing > 0 {
            let digit = |shift: usize| ALPHABET[(number >> shift) % 32];
            let tag = [digit(15), digit(10), digit(5), digit(0)];
            let entry = &mut tags[hash(&tag)];
            if entry[0] == 0 {
                (*entry, missing) = (tag, missing - 1);
            }
            number += 1;
        }
        Box::new(tags)
    });
    std::str::from_utf8(&tags[slot(key)]).unwrap_or_default()
}

/// Returns the cluster slot of `key`.
pub(super) fn slot(key: &str) -> usize {
    let tag = key.split_once('{').and_then(|(_, rest)| rest.split_once('}')).map(|(tag, _)| tag);
    hash(tag.filter(|tag| !tag.is_empty()).unwrap_or(key).as_bytes())
}

fn hash(bytes: &[u8]) -> usize {
    usize::from(crc16::State::<crc16::XMODEM>::calculate(bytes)) % SLOTS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(prefix: &str, dialect: Dialect, dual: Option<Dialect>) -> KeyLayout {
        KeyLayout { prefix: prefix.to_owned(), dialect, dual, clustered: false }
    }

    #[test]
    fn slots_follow_the_specification() {
        assert_eq!(slot("foo"), 12_182);
        for (key, hashed) in [
            ("{user1000}.following", "user1000"),
            ("foo{}{bar}", "foo{}{bar}"),
            ("foo{{bar}}zap", "{bar"),
            ("foo{bar}{zap}", "bar"),
        ] {
            assert_eq!(slot(key), hash(hashed.as_bytes()), "{key}");
        }
    }

    #[test]
    fn all_keys_of_a_name_share_its_prefix_and_slot() {
        for text in ["a", "{", "}", "{}", "{a}", "x{y}z", "}{", "}:a:b", "日本", "a b\r\n"] {
            for prefix in ["", "p:"] {
                let (layout, name) =
                    (layout(prefix, Dialect::Plain, None), Name::new(text).unwrap());
                for key in [layout.script_keys(&name), layout.kv_keys(&name)].concat() {
                    assert!(key.starts_with(prefix), "{key}");
                    assert_eq!(slot(&key), slot(&layout.lock_key(&name)), "{key}");
                }
                assert_eq!(layout.name_of_key(&layout.lock_keys(&name).state), Some(name));
            }
        }
    }

    #[test]
    fn a_prefix_is_matched_literally() {
        let pattern = layout("a*", Dialect::Plain, None).state_pattern("[b]?\\");
        assert_eq!(pattern, r"a\*leasehold:{????}:state:\[b\]\?\\*");
    }

    #[test]
    fn a_dialect_uses_the_keys_of_its_library() {
        let keys = |prefix, dialect, dual| {
            let mut keys = layout(prefix, dialect, dual).script_keys(&Name::new("n").unwrap());
            keys.retain(|key| !key.contains(INTERNAL));
            keys.join(" ")
        };
        let signal = Dialect::PythonRedisLock;
        assert_eq!(keys("p:", signal, None), "lock:p:n lock-signal:p:n");
        assert_eq!(keys("p:", Dialect::Pottery, None), "redlock:p:n");
        assert_eq!(keys("new:", Dialect::Plain, Some(Dialect::Redisson)), "new:n n");
        assert_eq!(keys("", Dialect::Plain, Some(signal)), "n lock:n lock-signal:n");
        assert_eq!(keys("", signal, Some(Dialect::RedisSemaphore)), "lock:n lock-signal:n mutex:n");
    }
}
