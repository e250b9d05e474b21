//! Paths, and the data of nodes.
//!
//! | path, after the URL's | node |
//! |---|---|
//! | `<name>` | a container |
//! | `<name>/_c_<attempt id>.<mode>.-lock-<sequence>` | a holder or waiter, with a [`Record`] |
//! | `leasehold:waits/<owner>/<attempt id>-<name>` | a lock that the owner waited for |
//! | `leasehold:kv/<name>` | a key-value entry |
//!
//! A node's name has its mode, so that one listing shows which contenders hold the lock.

use std::time::Duration;

use leasehold_engine::raw::session::holder_count;
use leasehold_engine::raw::{AttemptId, ClientRecord};
use leasehold_engine::{LockMode, Name, Owner};
use percent_encoding::{percent_decode_str, percent_encode_byte};
use serde::{Deserialize, Serialize};

use super::url::is_forbidden;
use super::{ZooKeeperDialect, ZooKeeperUrl};

const SEQUENCE_DIGITS: usize = 10;

impl ZooKeeperUrl {
    pub(super) fn lock_path(&self, name: &Name) -> String {
        format!("{}/{}", self.path, escape(name))
    }

    /// Returns the path to which ZooKeeper appends the sequence number.
    pub(super) fn contender_prefix(&self, name: &Name, id: AttemptId, mode: LockMode) -> String {
        // Each library expects the sequence number immediately after its own marker.
        let marker = match self.dialect {
            ZooKeeperDialect::Curator => "-lock-",
            ZooKeeperDialect::Kazoo => "__lock__",
        };
        let lock = self.lock_path(name);
        let mode = mode.encode().replace('/', "of");
        format!("{lock}/_c_{}.{mode}.{marker}", id.to_hex())
    }

    /// Returns the parent of an owner's waits.
    pub(super) fn waits_path(&self, owner: Owner) -> String {
        format!("{}/{}waits/{:032x}", self.path, Name::RESERVED_PREFIX, owner.id())
    }

    /// Returns the parent of the key-value entries.
    pub(super) fn kv_path(&self) -> String {
        format!("{}/{}kv", self.path, Name::RESERVED_PREFIX)
    }
}

/// Returns the node name for `name`. Only what ZooKeeper forbids is percent-encoded, so that other
/// libraries use the same path for the same name.
pub(super) fn escape(name: &Name) -> String {
    let is_reserved = [".", "..", "zookeeper"].contains(&name.as_str());
    let mut escaped = String::new();
    for character in name.as_str().chars() {
        if is_reserved || matches!(character, '/' | '%') || is_forbidden(character) {
            escaped.extend(character.encode_utf8(&mut [0; 4]).bytes().map(percent_encode_byte));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Returns the name that [`escape`] turns into `node`, if there is one.
pub(super) fn unescape(node: &str) -> Option<Name> {
    Name::new(percent_decode_str(node).decode_utf8().ok()?).ok().filter(|name| escape(name) == node)
}

/// The data of a contender's node, as JSON.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Record {
    /// Differs from the mode in the node's name after a downgrade.
    pub(super) mode: String,
    /// How long the node outlives its client, and the part of that which is the lock-delay.
    pub(super) session_ttl: Duration,
    pub(super) lock_delay: Duration,
    pub(super) client: ClientRecord,
    /// How many callers wait in a waiter's client without a node of their own.
    pub(super) backlog: u32,
}

impl Record {
    pub(super) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub(super) fn decode(data: &[u8]) -> Option<Self> {
        serde_json::from_slice(data).ok()
    }

    /// Returns whether `data` is the record of a reader.
    pub(super) fn is_shared(data: &[u8]) -> bool {
        Self::decode(data).is_some_and(|record| record.mode == LockMode::Shared.encode())
    }
}

/// A holder or waiter.
#[derive(Clone)]
pub(super) struct Contender {
    pub(super) path: String,
    sequence: u64,
    /// `None` for a node that leasehold did not create. Such a contender is exclusive.
    pub(super) attempt_id: Option<AttemptId>,
    pub(super) mode: LockMode,
}

impl Contender {
    /// Parses a child of a lock. Only sequential nodes are contenders.
    fn parse(lock_path: &str, node: &str) -> Option<Self> {
        let (prefix, digits) = node.split_at_checked(node.len().checked_sub(SEQUENCE_DIGITS)?)?;
        let own = prefix.strip_prefix("_c_").and_then(|rest| {
            let mut parts = rest.split('.');
            let id = AttemptId::from_hex(parts.next()?)?;
            Some((id, LockMode::decode(&parts.next()?.replace("of", "/"))?))
        });
        let (attempt_id, mode) = own.unzip();
        let path = format!("{lock_path}/{node}");
        let sequence = digits.parse().ok()?;
        Some(Self { path, sequence, attempt_id, mode: mode.unwrap_or_default() })
    }

    /// Returns whether the lock's 32-bit counter has reached its end, so that the order is unknown.
    pub(super) fn has_overflowed(&self) -> bool {
        self.sequence >= i32::MAX as u64
    }
}

/// The contenders of one lock, oldest first.
pub(super) struct Contenders(pub(super) Vec<Contender>);

impl Contenders {
    pub(super) fn parse(lock_path: &str, children: &[String]) -> Self {
        let mut contenders: Vec<_> =
            children.iter().filter_map(|node| Contender::parse(lock_path, node)).collect();
        contenders.sort_by_key(|contender| contender.sequence);
        Self(contenders)
    }

    pub(super) fn modes(&self) -> impl Iterator<Item = LockMode> {
        self.0.iter().map(|contender| contender.mode)
    }

    /// Returns the holders and the waiters.
    pub(super) fn split(&self) -> (&[Contender], &[Contender]) {
        self.0.split_at(holder_count(self.modes()))
    }

    pub(super) fn position(&self, id: AttemptId) -> Option<usize> {
        self.0.iter().position(|contender| contender.attempt_id == Some(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_forbidden_names_are_escaped() {
        for (name, node) in [
            ("invoice:42 ä.日本", "invoice:42 ä.日本"),
            ("a/b%2F\0", "a%2Fb%252F%00"),
            ("..", "%2E%2E"),
            ("🔒", "%F0%9F%94%92"),
        ] {
            let name = Name::new(name).unwrap();
            assert_eq!((escape(&name).as_str(), unescape(node)), (node, Some(name)));
        }
        assert_eq!((unescape("zookeeper"), unescape("%61")), (None, None));
    }

    #[test]
    fn contenders_of_all_libraries_are_ordered_by_sequence() {
        let own = format!("_c_{}.2of3.-lock-", "ab".repeat(16));
        let children = [
            format!("{own}2147483647"),
            "ff__lock__0000000001".to_owned(),
            "configuration".to_owned(),
            "_c_9a0b6c1e-0000-4000-8000-000000000000-lock-0000000002".to_owned(),
            format!("{own}0000000000"),
        ];
        let parsed: Vec<_> = Contenders::parse("/x", &children)
            .0
            .iter()
            .map(|it| (it.sequence, it.attempt_id.map(|_| it.mode), it.has_overflowed()))
            .collect();
        let permits = Some(LockMode::Permits { count: 2, capacity: 3 });
        assert_eq!(
            parsed,
            [
                (0, permits, false),
                (1, None, false),
                (2, None, false),
                (2_147_483_647, permits, true)
            ]
        );
    }
}
