//! What a client knows about its keys. An entry exists as long as its key may exist.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, Mutex};

use super::session::Session;
use crate::options::TOMBSTONE_TTL;
use crate::sys::{AttemptId, BootTime, lock};

/// A holder or waiter of this client.
#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) key: String,
    /// The entry in the owner's index of waits, if one may have been written.
    pub(super) wait_key: Option<String>,
    /// The session with which the key is created.
    pub(super) origin: Arc<Session>,
    /// The session that renewals attach the key to. It changes if the ttl is extended.
    pub(super) session: Arc<Session>,
    /// Known once the key has been seen.
    pub(super) create_revision: Option<i64>,
    /// The number of requests that would create the key and have had no response.
    pub(super) puts_in_doubt: u32,
    pub(super) granted: bool,
}

/// The attempts of one client.
#[derive(Default)]
pub(super) struct Attempts(Mutex<State>);

#[derive(Default)]
struct State {
    active: HashMap<AttemptId, Attempt>,
    /// Attempts that were released while their acquire call may still be running.
    ended: HashSet<AttemptId>,
    ended_by_age: VecDeque<(BootTime, AttemptId)>,
}

impl Attempts {
    pub(super) fn get(&self, id: AttemptId) -> Option<Attempt> {
        lock(&self.0).active.get(&id).cloned()
    }

    /// Adds an attempt, and returns it. Returns `None` if it has ended.
    pub(super) fn insert(
        &self,
        id: AttemptId,
        key: String,
        session: Arc<Session>,
    ) -> Option<Attempt> {
        let (origin, wait_key, create_revision) = (Arc::clone(&session), None, None);
        let attempt = Attempt {
            key,
            wait_key,
            origin,
            session,
            create_revision,
            puts_in_doubt: 0,
            granted: false,
        };
        let mut state = lock(&self.0);
        (!state.ended.contains(&id)).then(|| state.active.entry(id).or_insert(attempt).clone())
    }

    /// Changes an attempt. Returns false if it has ended.
    pub(super) fn update(&self, id: AttemptId, change: impl FnOnce(&mut Attempt)) -> bool {
        let mut state = lock(&self.0);
        !state.ended.contains(&id) && state.active.get_mut(&id).map(change).is_some()
    }

    /// Prevents further requests of an attempt.
    pub(super) fn end(&self, id: AttemptId, now: BootTime) {
        let mut state = lock(&self.0);
        while let Some(&(ended_at, old)) = state.ended_by_age.front()
            && now.since(ended_at) > TOMBSTONE_TTL
        {
            state.ended_by_age.pop_front();
            state.ended.remove(&old);
        }
        if state.ended.insert(id) {
            state.ended_by_age.push_back((now, id));
        }
    }

    pub(super) fn remove(&self, id: AttemptId) {
        let _attempt = lock(&self.0).active.remove(&id);
    }

    /// Returns the attempts whose keys are, or will be, attached to a session.
    pub(super) fn on_session(&self, session_id: i64) -> Vec<AttemptId> {
        let state = lock(&self.0);
        let attempts = state.active.iter().filter(|(_, attempt)| attempt.session.id == session_id);
        attempts.map(|(id, _)| *id).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        lock(&self.0).active.is_empty()
    }
}

impl Attempt {
    pub(super) fn may_have_key(&self) -> bool {
        self.create_revision.is_some() || self.puts_in_doubt > 0
    }
}
