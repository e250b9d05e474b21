//! What a client knows about one of its keys.

use std::sync::Arc;

use super::session::Session;

/// A holder or waiter of this client.
#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) key: String,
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
    pub(super) fn new(key: String, session: Arc<Session>) -> Self {
        let (origin, wait_key, create_revision) = (Arc::clone(&session), None, None);
        Self { key, wait_key, origin, session, create_revision, puts_in_doubt: 0, granted: false }
    }

    pub(super) fn may_have_key(&self) -> bool {
        self.create_revision.is_some() || self.puts_in_doubt > 0
    }
}
