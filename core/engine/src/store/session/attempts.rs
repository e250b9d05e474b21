//! What a client knows about its records. An entry exists as long as its record may exist.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Mutex;

use crate::options::TOMBSTONE_TTL;
use crate::sys::{AttemptId, BootTime, lock};

/// The attempts of one client. `A` is a store's state of one holder or waiter.
pub struct Attempts<A>(Mutex<State<A>>);

struct State<A> {
    active: HashMap<AttemptId, A>,
    /// Attempts that were released while their acquire call may still be running.
    ended: HashSet<AttemptId>,
    ended_by_age: VecDeque<(BootTime, AttemptId)>,
}

impl<A> Default for Attempts<A> {
    fn default() -> Self {
        let (active, ended, ended_by_age) = Default::default();
        Self(Mutex::new(State { active, ended, ended_by_age }))
    }
}

impl<A: Clone> Attempts<A> {
    /// Returns the state of an attempt that has not ended.
    pub fn get(&self, id: AttemptId) -> Option<A> {
        lock(&self.0).active.get(&id).cloned()
    }

    /// Adds an attempt unless it exists, and returns it. Returns `None` if it has ended.
    pub fn insert(&self, id: AttemptId, attempt: A) -> Option<A> {
        let mut state = lock(&self.0);
        (!state.ended.contains(&id)).then(|| state.active.entry(id).or_insert(attempt).clone())
    }

    /// Changes an attempt. Returns false if it has ended.
    pub fn update(&self, id: AttemptId, change: impl FnOnce(&mut A)) -> bool {
        let mut state = lock(&self.0);
        !state.ended.contains(&id) && state.active.get_mut(&id).map(change).is_some()
    }

    /// Prevents further requests of an attempt.
    pub fn end(&self, id: AttemptId, now: BootTime) {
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

    /// Forgets an attempt, and returns its state.
    pub fn remove(&self, id: AttemptId) -> Option<A> {
        lock(&self.0).active.remove(&id)
    }

    /// Returns the ids of the attempts that are `selected`.
    pub fn select(&self, selected: impl Fn(&A) -> bool) -> Vec<AttemptId> {
        lock(&self.0).active.iter().filter(|(_, it)| selected(it)).map(|(id, _)| *id).collect()
    }

    /// Returns whether the client has no attempts.
    pub fn is_empty(&self) -> bool {
        lock(&self.0).active.is_empty()
    }
}
