//! Reentrancy: acquiring a lock again as the owner that already holds it.
//!
//! The client tracks this, never the store. A count in the store would drift with every retry after
//! a lost response, and two processes that were given the same owner by mistake would
//! both get the lock. All reentrant handles share one lease in the store, and one fencing token.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::sync::Notify;

use crate::runtime::timeout_at;
use crate::sys::{BootTime, Env};
use crate::watchdog::LeaseState;
use crate::{Name, Owner};

/// The table is not swept while it has fewer entries than this.
const MIN_SWEEP_LEN: usize = 64;

/// The locks that the owners of one client hold or are acquiring.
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
    lease: Weak<LeaseState>,
    /// The fencing token of the latest lease, if there was one. A reader's token may be 0.
    fencing_token: Option<u64>,
    /// Set while this owner is acquiring the lock from the store, and notified when that ends.
    in_flight: Option<Arc<Notify>>,
}

/// The result of [`ReentrancyTable::enter`].
pub(crate) enum EnterResult<'r> {
    /// The owner holds the lock, and a new handle has been counted for this lease.
    Again(Arc<LeaseState>),
    /// The caller must acquire the lock from the store, and report a grant through the guard.
    First(FirstAcquireGuard<'r>),
    /// The deadline passed while another acquire by the same owner was in flight.
    TimedOut,
}

/// Makes other acquires of the same lock by the same owner wait until it is dropped.
pub(crate) struct FirstAcquireGuard<'r> {
    reentrancy: &'r ReentrancyTable,
    key: (Name, Owner),
}

impl ReentrancyTable {
    /// Re-enters lock `name` if `owner` holds it. If another acquire by the same owner is in
    /// flight, waits for its outcome until `deadline`. A degraded lease counts only if the caller
    /// `accepts_degraded`.
    pub(crate) async fn enter(
        &self,
        env: &Env,
        name: &Name,
        owner: Owner,
        accepts_degraded: bool,
        deadline: BootTime,
    ) -> EnterResult<'_> {
        let key = (name.clone(), owner);
        loop {
            let known = {
                let mut state = self.state();
                state.sweep();
                state.leases.get(&key).map(|entry| entry.lease.clone()).unwrap_or_default()
            };
            // Outside the mutex, because checking a lease can mark it as lost and wake other tasks.
            if let Some(lease) = known.upgrade()
                && (accepts_degraded || !lease.is_degraded())
                && lease.enter()
            {
                return EnterResult::Again(lease);
            }
            let notified = {
                let mut state = self.state();
                let entry = state.leases.entry(key.clone()).or_default();
                match &entry.in_flight {
                    Some(notify) => Arc::clone(notify).notified_owned(),
                    // The owner was granted a new lease in the meantime.
                    None if !entry.lease.ptr_eq(&known) => continue,
                    None => {
                        entry.in_flight = Some(Arc::default());
                        return EnterResult::First(FirstAcquireGuard { reentrancy: self, key });
                    }
                }
            };
            if timeout_at(env, deadline, notified).await.is_none() {
                return EnterResult::TimedOut;
            }
        }
    }

    /// Records a lease that was upgraded to exclusive, so that its owner can re-enter it.
    pub(crate) fn record_upgrade(&self, lease: &Arc<LeaseState>) {
        let Some(owner) = lease.owner() else { return };
        let mut state = self.state();
        state.sweep();
        let entry = state.leases.entry((lease.lease_ref().name.clone(), owner)).or_default();
        // The owner may have released this lease and acquired a newer one during the upgrade.
        if entry.fencing_token.is_none_or(|last| last < lease.fencing_token()) {
            (entry.lease, entry.fencing_token) =
                (Arc::downgrade(lease), Some(lease.fencing_token()));
        }
    }

    /// Returns whether this client knows that the lease with `fencing_token` has ended, even if the
    /// store still lists it.
    pub(crate) fn has_ended(&self, name: &Name, owner: Owner, fencing_token: u64) -> bool {
        let lease = match self.state().leases.get(&(name.clone(), owner)) {
            Some(entry) if entry.fencing_token == Some(fencing_token) => entry.lease.upgrade(),
            _ => return false,
        };
        // Outside the mutex, because checking a lease can mark it as lost and wake other tasks.
        lease.is_none_or(|lease| !lease.is_held())
    }

    /// Records a lease that had already expired when its grant arrived.
    pub(crate) fn record_expired(&self, name: &Name, owner: Owner, fencing_token: u64) {
        if let Some(entry) = self.state().leases.get_mut(&(name.clone(), owner)) {
            (entry.lease, entry.fencing_token) = (Weak::new(), Some(fencing_token));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Removes the entries of dropped leases whenever the table has doubled since the last sweep.
    fn sweep(&mut self) {
        if self.leases.len() >= self.sweep_at.max(MIN_SWEEP_LEN) {
            let kept = |entry: &Entry| entry.in_flight.is_some() || entry.lease.strong_count() > 0;
            self.leases.retain(|_, entry| kept(entry));
            self.sweep_at = self.leases.len() * 2;
        }
    }
}

impl FirstAcquireGuard<'_> {
    /// Records the granted lease.
    pub(crate) fn granted(self, lease: &Arc<LeaseState>) {
        if let Some(entry) = self.reentrancy.state().leases.get_mut(&self.key) {
            (entry.lease, entry.fencing_token) =
                (Arc::downgrade(lease), Some(lease.fencing_token()));
        }
    }
}

impl Drop for FirstAcquireGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.reentrancy.state();
        let Some(entry) = state.leases.get_mut(&self.key) else { return };
        let notify = entry.in_flight.take();
        // Keep an entry that had a lease until the next sweep, because the store may still list it.
        if entry.fencing_token.is_none() {
            state.leases.remove(&self.key);
        }
        drop(state);
        if let Some(notify) = notify {
            notify.notify_waiters();
        }
    }
}

#[cfg(all(test, feature = "native"))]
mod tests {
    use super::*;
    use crate::runtime::{block_on, default_env};

    #[test]
    fn failed_acquire_leaves_no_entry() {
        let env = default_env().unwrap();
        let reentrancy = ReentrancyTable::default();
        for index in 0..1000_u32 {
            let name = Name::new(index.to_string()).unwrap();
            let owner = Owner::from_id(u128::from(index));
            let first = block_on(reentrancy.enter(&env, &name, owner, false, env.now()));
            assert!(matches!(first, EnterResult::First(_)));
            let second = block_on(reentrancy.enter(&env, &name, owner, false, env.now()));
            assert!(matches!(second, EnterResult::TimedOut), "one at a time");
            drop(first);
        }
        assert!(reentrancy.state().leases.is_empty());
    }
}
