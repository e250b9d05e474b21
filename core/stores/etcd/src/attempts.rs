//! What a client knows about one of its keys.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::raw::BootTime;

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
    /// The sessions to which the key may still be attached instead.
    pub(super) earlier_sessions: Vec<Arc<Session>>,
    /// When the last successful renewal was sent.
    renewed_at: BootTime,
    /// Known once the key has been seen.
    pub(super) create_revision: Option<i64>,
    /// The number of requests that would create the key and have had no response.
    pub(super) puts_in_doubt: u32,
    pub(super) granted: bool,
}

impl Attempt {
    pub(super) fn new(key: String, key_id: Option<u64>, session: Arc<Session>) -> Self {
        Self {
            key,
            key_id,
            wait_key: None,
            origin: Arc::clone(&session),
            session,
            earlier_sessions: Vec::new(),
            renewed_at: BootTime::default(),
            create_revision: None,
            puts_in_doubt: 0,
            granted: false,
        }
    }

    /// Returns the sessions to which the key may be attached.
    pub(super) fn sessions(&self) -> impl Iterator<Item = &Arc<Session>> + Clone {
        self.earlier_sessions.iter().chain([&self.session])
    }

    /// Returns for how long after `sent` etcd keeps the key, if all its sessions were refreshed since.
    pub(super) fn renew(&mut self, sent: BootTime) -> Option<Duration> {
        if self.sessions().any(|session| session.refreshed_at() < sent) {
            // If the key has outlived a session, the next renewal finds it without that one.
            self.earlier_sessions.retain(|session| !session.has_ended());
            return None;
        }
        self.renewed_at = self.renewed_at.max(sent);
        self.sessions().map(|session| session.ttl).min()
    }

    /// Makes `session` the one to attach the key to. Returns false if it might end before the deadline
    /// that a renewal has given to the holder, or before that of the renewal that was sent at `sent`.
    pub(super) fn begin_move(&mut self, session: &Arc<Session>, sent: BootTime) -> bool {
        let is_fresh = session.refreshed_at() >= self.renewed_at.max(sent);
        if is_fresh && !Arc::ptr_eq(session, &self.session) {
            self.earlier_sessions.push(std::mem::replace(&mut self.session, Arc::clone(session)));
        }
        is_fresh
    }

    /// Records a successful move. The requests of earlier ones can then no longer take effect.
    pub(super) fn moved_to(&mut self, session: &Arc<Session>) {
        if Arc::ptr_eq(session, &self.session) {
            self.earlier_sessions.clear();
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
