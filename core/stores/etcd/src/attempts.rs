//! What a client knows about one of its keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::session::Session;

/// A holder or waiter of this client.
#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) key: String,
    /// The last part of the key, unless another client has chosen it.
    pub(super) key_id: Option<u64>,
    /// The entry in the owner's index of waits, if one may have been written.
    pub(super) wait_key: Option<String>,
    /// The session with which the key is created.
    pub(super) origin: Arc<Session>,
    /// The session that renewals attach the key to. It changes if the ttl is extended, and after
    /// an election.
    pub(super) session: Arc<Session>,
    /// Known once the key has been seen.
    pub(super) create_revision: Option<i64>,
    /// The number of requests that would create the key and have had no response.
    pub(super) puts_in_doubt: u32,
    pub(super) granted: bool,
}

impl Attempt {
    pub(super) fn new(key: String, key_id: Option<u64>, session: Arc<Session>) -> Self {
        let origin = Arc::clone(&session);
        let wait_key = None;
        let create_revision = None;
        Self {
            key,
            key_id,
            wait_key,
            origin,
            session,
            create_revision,
            puts_in_doubt: 0,
            granted: false,
        }
    }

    pub(super) fn may_have_key(&self) -> bool {
        self.create_revision.is_some() || self.puts_in_doubt > 0
    }
}

/// Numbers a client's keys, and reuses the numbers of deleted ones.
///
/// etcd's index keeps a deleted key until it is compacted, and a read of a prefix visits each. With a
/// new key per attempt, a lock would get slower with every use.
#[derive(Default)]
pub(super) struct KeyIds {
    next: u64,
    free: BTreeSet<u64>,
}

impl KeyIds {
    pub(super) fn take(&mut self) -> u64 {
        self.free.pop_first().unwrap_or_else(|| {
            self.next += 1;
            self.next
        })
    }

    /// The key that had this id must be gone, and no request that creates it may be in flight.
    pub(super) fn give_back(&mut self, id: u64) {
        self.free.insert(id);
    }
}
