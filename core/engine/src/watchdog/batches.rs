//! Groups the renewals that are due, and limits how many are in flight to one store.
//!
//! Renewals wait here, where they can be merged, and not for a store's connection. A slow store therefore
//! gets fewer and larger batches, and a lease's new deadline counts from when its batch is really sent.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use tokio::sync::{Semaphore, SemaphorePermit};

use super::LeaseState;
use crate::options::MAX_SEPARATE_RENEWALS;
use crate::runtime::timeout_at;
use crate::store::{LockMode, Store};
use crate::sys::{BootTime, Env, lock};

pub(super) const MAX_BATCH: usize = 500;
/// The slots of a store that renews in batches. The second finds out whether a connection is dead.
const BATCH_SLOTS: usize = 2;
/// A renewal waits for such a slot for this part of its lease's remaining time. The batches in flight may
/// be blocked, or belong to leases that can wait for much longer.
const PATIENCE_DIVISOR: u32 = 8;

pub(super) type Leases = Vec<Arc<LeaseState>>;

/// The queue of each store that has renewals in progress, by the store's address.
#[derive(Default)]
pub(super) struct RenewalQueues(Mutex<HashMap<usize, Weak<RenewalQueue>>>);

pub(super) struct RenewalQueue {
    store: Arc<dyn Store>,
    slots: Semaphore,
    waiting: Mutex<Leases>,
}

impl RenewalQueues {
    pub(super) fn of(&self, store: &Arc<dyn Store>) -> Arc<RenewalQueue> {
        let address = Arc::as_ptr(store).addr();
        let mut queues = lock(&self.0);
        if let Some(queue) = queues.get(&address).and_then(Weak::upgrade) {
            return queue;
        }
        let is_batched = store.capabilities().batched_renewals;
        let queue = Arc::new(RenewalQueue {
            store: Arc::clone(store),
            slots: Semaphore::new(if is_batched { BATCH_SLOTS } else { MAX_SEPARATE_RENEWALS }),
            waiting: Mutex::default(),
        });
        queues.retain(|_, queue| queue.strong_count() > 0);
        queues.insert(address, Arc::downgrade(&queue));
        queue
    }
}

impl RenewalQueue {
    /// Waits until `due` may be sent. Returns a slot and all leases that have waited, of which there are
    /// none if an earlier caller has taken them.
    pub(super) async fn admit(
        &self,
        env: &Env,
        due: Leases,
    ) -> (Option<SemaphorePermit<'_>>, Leases) {
        if !self.store.capabilities().batched_renewals {
            return (self.slots.acquire().await.ok(), due);
        }
        let now = env.now();
        let first_deadline = due.iter().map(|lease| lease.deadline()).min().unwrap_or(now);
        let latest = now + first_deadline.since(now) / PATIENCE_DIVISOR;
        let own = due[0].id();
        lock(&self.waiting).extend(due);
        let slot = timeout_at(env, latest, self.slots.acquire()).await.and_then(Result::ok);
        let mut waiting = lock(&self.waiting);
        if waiting.iter().all(|lease| lease.id() != own) {
            return (None, Vec::new());
        }
        (slot, std::mem::take(&mut *waiting))
    }
}

/// Groups leases by store. Leases that are about to expire get batches of their own, because they
/// need a shorter timeout. So do those that share their lock, whose renewal may have to wait for the
/// other holders'. The order is kept, so that simulations are reproducible.
pub(super) fn batches(mut leases: Leases, now: BootTime) -> Vec<Leases> {
    let key = |lease: &LeaseState| {
        let is_urgent = lease.deadline().since(now) < lease.ttl() / 4;
        (Arc::as_ptr(lease.store()).addr(), is_urgent, lease.mode() == LockMode::Exclusive)
    };
    let mut batches = Vec::new();
    while let Some(first) = leases.first().map(|lease| key(lease)) {
        let is_batched = leases[0].store().capabilities().batched_renewals;
        let mut group: Vec<_> = leases.extract_if(.., |lease| key(lease) == first).collect();
        if is_batched {
            batches.extend(group.chunks(MAX_BATCH).map(<[_]>::to_vec));
        } else {
            // A batch would time out as a whole if one of its requests did.
            group.sort_by(|a, b| a.lease_ref().name.cmp(&b.lease_ref().name));
            let by_lock = group.chunk_by(|a, b| a.lease_ref().name == b.lease_ref().name);
            batches.extend(by_lock.map(<[_]>::to_vec));
        }
    }
    batches
}
