//! The keyspace of a server.
//!
//! As in Redis, a key expires one millisecond *after* its expiry time, measured on the server's
//! wall clock. Expired keys are removed lazily on access, so reads take `&mut self`.

use std::collections::BTreeMap;

use super::{Reply, Value};

/// Keys, values and expiries.
#[derive(Clone, Debug, Default)]
pub struct Db {
    keys: BTreeMap<Vec<u8>, Entry>,
}

/// The value and expiry time of a key.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The stored value.
    pub value: Value,
    /// The expiry time, in Unix milliseconds on the server's clock.
    pub expires_ms: Option<i64>,
}

const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// The error for a command on a key of another type.
#[must_use]
pub(super) fn wrong_type() -> Reply {
    Reply::error(WRONG_TYPE)
}

macro_rules! typed_accessors {
    ($get:ident, $get_or_create:ident, $variant:ident, $type:ty) => {
        /// Returns the value of `key`, if the key exists.
        ///
        /// # Errors
        /// WRONGTYPE if the key has another type.
        pub fn $get(&mut self, key: &[u8], now_ms: i64) -> Result<Option<&mut $type>, Reply> {
            match self.get(key, now_ms).map(|entry| &mut entry.value) {
                None => Ok(None),
                Some(Value::$variant(value)) => Ok(Some(value)),
                Some(_) => Err(wrong_type()),
            }
        }

        /// Returns the value of `key`, creating an empty one if necessary.
        ///
        /// # Errors
        /// WRONGTYPE if the key has another type.
        pub fn $get_or_create(&mut self, key: &[u8], now_ms: i64) -> Result<&mut $type, Reply> {
            self.remove_if_expired(key, now_ms);
            let entry = self.keys.entry(key.to_vec()).or_insert_with(|| Entry {
                value: Value::$variant(<$type>::default()),
                expires_ms: None,
            });
            match &mut entry.value {
                Value::$variant(value) => Ok(value),
                _ => Err(wrong_type()),
            }
        }
    };
}

impl Db {
    /// Returns the entry for `key`, or removes it if it has expired.
    pub fn get(&mut self, key: &[u8], now_ms: i64) -> Option<&mut Entry> {
        self.remove_if_expired(key, now_ms);
        self.keys.get_mut(key)
    }

    /// Returns the entry for `key` unless it has expired. Never removes it.
    #[must_use]
    pub fn peek(&self, key: &[u8], now_ms: i64) -> Option<&Entry> {
        self.keys.get(key).filter(|entry| !entry.expired(now_ms))
    }

    /// Replaces the value and expiry time of `key`.
    pub fn put(&mut self, key: &[u8], value: Value, expires_ms: Option<i64>) {
        self.keys.insert(key.to_vec(), Entry { value, expires_ms });
    }

    /// Removes `key` and returns whether it existed.
    pub fn remove(&mut self, key: &[u8], now_ms: i64) -> bool {
        self.remove_if_expired(key, now_ms);
        self.keys.remove(key).is_some()
    }

    /// Removes `key` if its value is an empty collection.
    pub fn remove_if_empty(&mut self, key: &[u8]) {
        if self.keys.get(key).is_some_and(|entry| entry.value.is_empty()) {
            self.keys.remove(key);
        }
    }

    /// Iterates over the unexpired keys in byte order.
    pub fn live(&self, now_ms: i64) -> impl Iterator<Item = (&Vec<u8>, &Entry)> {
        self.keys.iter().filter(move |(_, entry)| !entry.expired(now_ms))
    }

    /// Moves every expiry time, as a migration to a server with another clock does.
    pub fn shift_expiries(&mut self, shift_ms: i64) {
        for expires_ms in self.keys.values_mut().filter_map(|entry| entry.expires_ms.as_mut()) {
            *expires_ms += shift_ms;
        }
    }

    /// Removes all keys.
    pub fn clear(&mut self) {
        self.keys.clear();
    }

    fn remove_if_expired(&mut self, key: &[u8], now_ms: i64) {
        if self.keys.get(key).is_some_and(|entry| entry.expired(now_ms)) {
            self.keys.remove(key);
        }
    }

    typed_accessors!(hash, hash_mut, Hash, super::value::Hash);
    typed_accessors!(sorted, sorted_mut, Sorted, super::value::Sorted);
    typed_accessors!(list, list_mut, List, std::collections::VecDeque<Vec<u8>>);
    typed_accessors!(set, set_mut, Set, std::collections::BTreeSet<Vec<u8>>);
    typed_accessors!(string, string_mut, String, Vec<u8>);
}

impl Entry {
    /// Returns whether the key has expired at `now_ms`.
    #[must_use]
    pub fn expired(&self, now_ms: i64) -> bool {
        self.expires_ms.is_some_and(|at| now_ms > at)
    }
}
