//! Counts the handles, waiters and holders of each lock name in this process.
//!
//! A fixed-size table would be wrong: a striped one makes two names share state, and a bounded one
//! evicts names that are still in use (Spring Integration GH-11146, GH-11044). This registry has
//! exactly one reference-counted entry per name in use, and the last user removes it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use crate::Name;
use crate::sys::Env;
use crate::sys::fork::ForkLocal;
use crate::sys::wall_time;

/// The names that one manager is using in one process.
#[derive(Default)]
pub struct UsageRegistry {
    entries: Mutex<HashMap<Name, Entry>>,
}

/// The usage of one name.
#[derive(Default)]
struct Entry {
    /// The number of users in each [`UsageState`].
    users: [usize; 3],
    last_used_us: u64,
}

/// A snapshot of how this process is using one lock name.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct LockUsage {
    /// The name of the lock.
    pub name: Name,
    /// The number of leases that are held.
    pub held: usize,
    /// The number of acquire calls in flight.
    pub waiting: usize,
    /// The number of lock handles, plus leases that have ended but were not dropped yet.
    pub idle: usize,
    /// When the lock was last requested, granted, released or lost. `None` if it has not been
    /// requested yet.
    pub last_used: Option<SystemTime>,
}

/// What a user of a name is currently doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum UsageState {
    Idle,
    Waiting,
    Held,
}

/// Counts as one user of a name until it is dropped. It is inert in a forked child.
#[derive(Debug)]
pub struct UsageGuard(ForkLocal<UsageRef>);

struct UsageRef {
    registry: Arc<UsageRegistry>,
    name: Name,
    state: AtomicU8,
    /// `None` for a lock handle, whose client may not have opened its store yet.
    env: Option<Env>,
}

impl UsageRegistry {
    /// Registers a lock handle as an idle user of `name`.
    pub fn describe(self: &Arc<Self>, name: &Name) -> UsageGuard {
        UsageGuard::new(self, name, UsageState::Idle, None)
    }

    /// Returns the usage of `name`, or `None` if it is not in use.
    pub fn usage(&self, name: &Name) -> Option<LockUsage> {
        self.entries().get(name).map(|entry| entry.snapshot(name))
    }

    /// Returns the usage of all names, sorted by name.
    pub fn list_usage(&self) -> Vec<LockUsage> {
        let mut all: Vec<_> = self.entries().iter().map(|(name, it)| it.snapshot(name)).collect();
        all.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        all
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<Name, Entry>> {
        // No critical section can panic and leave the map inconsistent.
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Entry {
    fn snapshot(&self, name: &Name) -> LockUsage {
        let [idle, waiting, held] = self.users;
        let last_used = wall_time::from_known_micros(self.last_used_us);
        LockUsage { name: name.clone(), held, waiting, idle, last_used }
    }
}

impl UsageGuard {
    fn new(
        registry: &Arc<UsageRegistry>,
        name: &Name,
        state: UsageState,
        env: Option<Env>,
    ) -> Self {
        let registry = Arc::clone(registry);
        let name = name.clone();
        let user = UsageRef { registry, name, state: AtomicU8::new(state as u8), env };
        let now = user.now_us();
        let mut entries = user.registry.entries();
        let entry = entries.entry(user.name.clone()).or_default();
        entry.users[state as usize] += 1;
        entry.last_used_us = entry.last_used_us.max(now);
        drop(entries);
        Self(ForkLocal::new(user))
    }

    /// Registers a waiting user of the same name. Returns `None` in a forked child.
    pub(crate) fn new_waiter(&self, env: &Env) -> Option<Self> {
        if self.0.forked() {
            return None;
        }
        let UsageRef { registry, name, .. } = &*self.0;
        Some(Self::new(registry, name, UsageState::Waiting, Some(env.clone())))
    }

    /// Moves this user to another state.
    pub(crate) fn set_state(&self, state: UsageState) {
        if self.0.forked() {
            return;
        }
        let user = &*self.0;
        let now = user.now_us();
        let mut entries = user.registry.entries();
        let previous = user.state.swap(state as u8, Ordering::AcqRel);
        if let Some(entry) = entries.get_mut(&user.name)
            && previous != state as u8
        {
            entry.users[usize::from(previous)] -= 1;
            entry.users[state as usize] += 1;
            entry.last_used_us = entry.last_used_us.max(now);
        }
    }
}

impl UsageRef {
    fn now_us(&self) -> u64 {
        self.env.as_ref().map_or(0, |env| env.timestamp().wall_us)
    }
}

impl Drop for UsageRef {
    fn drop(&mut self) {
        let now = self.now_us();
        let mut entries = self.registry.entries();
        let state = usize::from(self.state.load(Ordering::Acquire));
        let Some(entry) = entries.get_mut(&self.name) else { return };
        entry.users[state] -= 1;
        entry.last_used_us = entry.last_used_us.max(now);
        if entry.users == [0; 3] {
            entries.remove(&self.name);
        }
    }
}

impl std::fmt::Debug for UsageRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "UsageRef({})", self.name)
    }
}
