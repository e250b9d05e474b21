//! Re-entry: a second acquire of a lock by the owner that holds it.
//!
//! Decided here, in one client, and never in the store: the count of a store would drift with each
//! retry whose answer was lost (hazard 36), and two processes that were given one owner's number by
//! mistake would both be let in. Every lease of one tenure has the same fence; the store knows of one.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::sync::Notify;

use crate::runtime::timeout_at;
use crate::sys::{BootTime, Env};
use crate::watchdog::LeaseState;
use crate::{Name, Owner};

/// Below this many entries nothing is swept.
const FEW: usize = 64;

/// Which locks the owners of one client hold or are about to.
#[derive(Default)]
pub(crate) struct ReentrancyTable {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    leases: HashMap<(Name, Owner), Entry>,
    sweep_at: usize,
}

#[derive(Default)]
struct Entry {
    held: Weak<LeaseState>,
    /// The fence of the last tenure, if there was one. (A reader's may be 0.)
    fencing_token: Option<u64>,
    /// Rung when an acquire of this owner is over; there while one is under way.
    in_flight: Option<Arc<Notify>>,
}

/// What an owner that asks for a lock is to do.
pub(crate) enum EnterResult<'r> {
    /// It holds the lock: this is one more lease of the tenure.
    Again(Arc<LeaseState>),
    /// It asks the store, and tells what came of it.
    First(FirstAcquireGuard<'r>),
    /// Another acquire of the same owner was under way for too long.
    TimedOut,
}

/// An acquire that others of the same owner wait for.
pub(crate) struct FirstAcquireGuard<'r> {
    reentrancy: &'r ReentrancyTable,
    key: (Name, Owner),
}

impl ReentrancyTable {
    /// Enters the lock `name` for `owner`; at `give_up` at the latest.
    pub(crate) async fn enter(
        &self,
        env: &Env,
        name: &Name,
        owner: Owner,
        give_up: BootTime,
    ) -> EnterResult<'_> {
        let key = (name.clone(), owner);
        loop {
            let known = {
                let mut state = self.state();
                state.sweep();
                state.leases.get(&key).map(|entry| entry.held.clone()).unwrap_or_default()
            };
            // Outside the mutex: a look can end a tenure, and then its listeners are called.
            if let Some(held) = known.upgrade()
                && held.enter()
            {
                return EnterResult::Again(held);
            }
            let bell = {
                let mut state = self.state();
                let entry = state.leases.entry(key.clone()).or_default();
                match &entry.in_flight {
                    Some(bell) => Arc::clone(bell).notified_owned(),
                    // Another tenure began meanwhile.
                    None if !entry.held.ptr_eq(&known) => continue,
                    None => {
                        entry.in_flight = Some(Arc::default());
                        return EnterResult::First(FirstAcquireGuard { reentrancy: self, key });
                    }
                }
            };
            if timeout_at(env, give_up, bell).await.is_none() {
                return EnterResult::TimedOut;
            }
        }
    }

    /// An owner's reader has the lock to itself now.
    pub(crate) fn holds(&self, held: &Arc<LeaseState>) {
        let Some(owner) = held.owner() else { return };
        let mut state = self.state();
        state.sweep();
        let entry = state.leases.entry((held.lease_ref().name.clone(), owner)).or_default();
        // The owner may have let go of it and taken the lock anew before it looked at this answer.
        if entry.fencing_token.is_none_or(|last| last < held.fencing_token()) {
            (entry.held, entry.fencing_token) = (Arc::downgrade(held), Some(held.fencing_token()));
        }
    }

    /// Whether that was a tenure of `owner` here and is over, whatever the store still has of it.
    pub(crate) fn is_over(&self, name: &Name, owner: Owner, fencing_token: u64) -> bool {
        let held = match self.state().leases.get(&(name.clone(), owner)) {
            Some(entry) if entry.fencing_token == Some(fencing_token) => entry.held.upgrade(),
            _ => return false,
        };
        // Outside the mutex: a look can end a tenure, and then its listeners are called.
        held.is_none_or(|held| !held.is_held())
    }

    /// A tenure of `owner` was over before anybody here had it: its answer came too late.
    pub(crate) fn was_over(&self, name: &Name, owner: Owner, fencing_token: u64) {
        if let Some(entry) = self.state().leases.get_mut(&(name.clone(), owner)) {
            (entry.held, entry.fencing_token) = (Weak::new(), Some(fencing_token));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Forgets what is over, each time that there is twice as much as was left the last time.
    fn sweep(&mut self) {
        if self.leases.len() >= self.sweep_at.max(FEW) {
            let kept = |entry: &Entry| entry.in_flight.is_some() || entry.held.strong_count() > 0;
            self.leases.retain(|_, entry| kept(entry));
            self.sweep_at = self.leases.len() * 2;
        }
    }
}

impl FirstAcquireGuard<'_> {
    /// The lock was granted.
    pub(crate) fn held(self, held: &Arc<LeaseState>) {
        if let Some(entry) = self.reentrancy.state().leases.get_mut(&self.key) {
            (entry.held, entry.fencing_token) = (Arc::downgrade(held), Some(held.fencing_token()));
        }
    }
}

impl Drop for FirstAcquireGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.reentrancy.state();
        let Some(entry) = state.leases.get_mut(&self.key) else { return };
        let bell = entry.in_flight.take();
        // What had a tenure is kept until the next sweep: the store may know of it for a while.
        if entry.fencing_token.is_none() {
            state.leases.remove(&self.key);
        }
        drop(state);
        if let Some(bell) = bell {
            bell.notify_waiters();
        }
    }
}

#[cfg(all(test, feature = "native"))]
mod tests {
    use super::*;
    use crate::runtime::{block_on, native_env};

    /// Names used once leave nothing behind.
    #[test]
    fn an_acquire_that_came_to_nothing_is_forgotten() {
        let (env, reentrancy) = (native_env().unwrap(), ReentrancyTable::default());
        for index in 0..1000_u32 {
            let name = Name::new(index.to_string()).unwrap();
            let owner = Owner::from_number(u128::from(index));
            let first = block_on(reentrancy.enter(&env, &name, owner, env.now()));
            assert!(matches!(first, EnterResult::First(_)));
            let second = block_on(reentrancy.enter(&env, &name, owner, env.now()));
            assert!(matches!(second, EnterResult::TimedOut), "one at a time");
            drop(first);
        }
        assert!(reentrancy.state().leases.is_empty());
    }
}
