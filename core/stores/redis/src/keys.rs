//! Key and channel names.
//!
//! The lock key is `prefix + name`. Internal keys are `prefix + "leasehold:{tag}:kind:" + name`, so
//! an ACL for the prefix covers them. A name may contain braces, so it cannot be the hash tag itself.
//! The tag is instead a short text that hashes to the lock key's slot (Redis Cluster specification,
//! "Hash tags").

use std::borrow::Cow;
use std::fmt::{self, Display};
use std::io::Write;

use leasehold_engine::raw::AttemptId;
use leasehold_engine::{Error, Name, Owner, Result};
use once_cell::race::OnceBox;
use redis::{RedisWrite, ToRedisArgs};
use smallvec::SmallVec;

use super::{Dialect, RedisConfig, ServerMode};

pub(super) const SLOTS: usize = 16_384;
/// Every internal key has this after the client's prefix.
pub(super) const INTERNAL: &str = "leasehold:{";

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

/// A key as its parts, which are joined only in the command that it is written to.
pub(crate) struct Key<'a>(SmallVec<[&'a str; 9]>);

impl<'a> Key<'a> {
    fn new<const N: usize>(parts: [&'a str; N]) -> Self {
        Self(SmallVec::from_slice(&parts))
    }
}

impl ToRedisArgs for Key<'_> {
    fn write_redis_args<W: RedisWrite + ?Sized>(&self, out: &mut W) {
        let mut argument = out.writer_for_next_arg();
        for part in &self.0 {
            // The command is in memory, so a write cannot fail.
            let _ = argument.write_all(part.as_bytes());
        }
    }
}

impl Display for Key<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|part| f.write_str(part))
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

    pub(super) fn lock_key<'a>(&self, name: &'a Name) -> Cow<'a, str> {
        match (self.dialect.prefix(), &*self.prefix) {
            ("", "") => name.as_str().into(),
            (head, prefix) => [head, prefix, name.as_str()].concat().into(),
        }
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

    fn lock_keys(&self, name: &Name) -> LockKeys {
        let ([state, holders, queue, tombstones], last_token) = self.internal_keys(name);
        LockKeys {
            lock: self.lock_key(name).into_owned(),
            state: state.to_string(),
            holders: holders.to_string(),
            queue: queue.to_string(),
            tombstones: tombstones.to_string(),
            last_token: last_token.to_string(),
        }
    }

    /// Returns a lock's own internal keys, and the key of its slot's last token.
    fn internal_keys<'a>(&'a self, name: &'a Name) -> ([Key<'a>; 4], Key<'a>) {
        let tag = self.tag(name);
        let kinds = ["state", "holders", "queue", "tombstones"];
        (kinds.map(|kind| self.internal(tag, kind, name.as_str())), self.last_token_key(tag))
    }

    fn last_token_key<'a>(&'a self, tag: &'a str) -> Key<'a> {
        Key::new([&self.prefix, INTERNAL, tag, "}:token"])
    }

    /// Returns a lock's keys in the order in which `read_lock` reads them.
    pub(super) fn script_keys<'a>(&'a self, name: &'a Name) -> impl Iterator<Item = Key<'a>> {
        let (own, last_token) = self.internal_keys(name);
        let dual = self.dual.into_iter().flat_map(|dual| library_keys(dual, "", name));
        let keys = library_keys(self.dialect, &self.prefix, name).chain(own).chain([last_token]);
        keys.chain(dual).chain(self.absent_key(name))
    }

    /// Returns a lock's keys in the order in which a Redlock node reads them, with the tombstones of
    /// `attempts`. There is at least one.
    #[cfg(feature = "native")]
    pub(crate) fn redlock_keys<'a>(
        &'a self,
        name: &'a Name,
        attempts: &'a [&'a str],
    ) -> impl Iterator<Item = Key<'a>> {
        let tag = self.tag(name);
        let tombstone = move |attempt: &&'a str| {
            Key::new([&self.prefix, INTERNAL, tag, "}:ended:", attempt, ":", name.as_str()])
        };
        let own = [
            Key::new([&self.prefix, name.as_str()]),
            self.last_token_key(tag),
            tombstone(&attempts[0]),
            self.internal(tag, "replaced", name.as_str()),
        ];
        own.into_iter().chain(attempts[1..].iter().map(tombstone))
    }

    /// Returns the `SCAN` pattern for the lock keys of names that start with `name_prefix`.
    #[cfg(feature = "native")]
    pub(crate) fn redlock_pattern(&self, name_prefix: &str) -> String {
        format!("{}{}*", escape(&self.prefix), escape(name_prefix))
    }

    #[cfg(feature = "native")]
    pub(crate) fn name_of_redlock_key(&self, key: &str) -> Option<Name> {
        Name::new(key.strip_prefix(&self.prefix)?).ok()
    }

    /// Returns the keys of a key-value entry, of its watchers, and of its slot's last token.
    pub(super) fn kv_keys<'a>(&'a self, name: &'a Name) -> impl Iterator<Item = Key<'a>> {
        let tag = self.tag(name);
        let keys = ["kv", "watchers"].map(|kind| self.internal(tag, kind, name.as_str()));
        keys.into_iter().chain([self.last_token_key(tag)]).chain(self.absent_key(name))
    }

    /// Returns a key that never exists, and so keeps a script from running while its slot migrates.
    /// Redis would run it if all of its keys existed, and abort it halfway if it deleted one and then
    /// wrote it again.
    fn absent_key(&self, name: &Name) -> Option<Key<'_>> {
        self.clustered.then(|| self.internal(self.tag(name), "absent", ""))
    }

    /// Returns the key of a rate limiter.
    pub(super) fn rate_key<'a>(&'a self, name: &'a Name) -> Key<'a> {
        self.internal(self.tag(name), "rate", name.as_str())
    }

    /// Returns the key of an owner's waits, which refer to locks in any slot.
    pub(super) fn waits_key(&self, owner: Owner) -> String {
        self.internal(&format!("{:032x}", owner.id()), "waits", "").to_string()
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
        let kind = escape(&self.kind(kind).concat());
        format!("{}{INTERNAL}????}}:{kind}:{}*", escape(&self.prefix), escape(name_prefix))
    }

    /// Returns the name in a key that matched one of these patterns.
    pub(crate) fn name_of_key(&self, key: &str) -> Option<Name> {
        let (_, rest) = key.strip_prefix(&self.prefix)?.split_once("}:")?;
        Name::new(rest.split_once(':')?.1).ok()
    }

    fn tag(&self, name: &Name) -> &'static str {
        tag_of(&self.lock_key(name))
    }

    fn internal<'a>(&'a self, tag: &'a str, kind: &'a str, name: &'a str) -> Key<'a> {
        let [dialect, dot, kind] = self.kind(kind);
        Key::new([&self.prefix, INTERNAL, tag, "}:", dialect, dot, kind, ":", name])
    }

    /// Clients of different dialects lock different keys, so they must not share state.
    fn kind<'a>(&self, kind: &'a str) -> [&'a str; 3] {
        match self.dialect {
            Dialect::Plain => ["", "", kind],
            dialect => [dialect.name(), ".", kind],
        }
    }
}

/// Makes `text` match itself in a `SCAN` pattern.
fn escape(text: &str) -> String {
    let escaped = |c| "*?[]\\^-".contains(c).then_some('\\').into_iter().chain([c]);
    text.chars().flat_map(escaped).collect()
}

/// Returns the key that a library treats as the lock, and its signal key if it has one.
fn library_keys<'a>(
    dialect: Dialect,
    prefix: &'a str,
    name: &'a Name,
) -> impl Iterator<Item = Key<'a>> {
    let heads = [dialect.prefix()].into_iter().chain(dialect.signal_key_prefix());
    heads.map(move |head| Key::new([head, prefix, name.as_str()]))
}

/// Returns the first four-character tag that hashes to the slot of `key`.
fn tag_of(key: &str) -> &'static str {
    const ALPHABET: &[u8; 32] = b"0123456789abcdefghijklmnopqrstuv";
    static TAGS: OnceBox<Vec<[u8; 4]>> = OnceBox::new();
    let tags = TAGS.get_or_init(|| {
        let mut tags = vec![[0; 4]; SLOTS];
        let mut missing = SLOTS;
        let mut number = 0;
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
                let layout = layout(prefix, Dialect::Plain, None);
                let name = Name::new(text).unwrap();
                for key in layout.script_keys(&name).chain(layout.kv_keys(&name)) {
                    let key = key.to_string();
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
            let layout = layout(prefix, dialect, dual);
            let name = Name::new("n").unwrap();
            let mut keys: Vec<_> = layout.script_keys(&name).map(|key| key.to_string()).collect();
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
