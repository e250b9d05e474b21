//! The rows of the memory store: maps, and nothing left behind for a name that nobody holds or
//! waits for.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;

use crate::store::queue::rules::{
    CapacityRecord, EXPIRED_TOMBSTONE_TTL, HolderTotals, LeaseRecord, LockTable, QueueHead,
    TombstoneReason, Transaction, WaiterRecord,
};
use crate::store::{LockMode, WaitEdge};
use crate::sys::{AttemptId, BootTime};
use crate::{Error, Name, Owner, Result};

/// Where a waiter stands: readers last, larger priority first, then arrival.
type QueueKey = (bool, i64, u64);

/// All locks of one memory store. Also the state that property tests run the rules over.
#[derive(Default, Debug)]
pub struct Locks {
    locks: BTreeMap<Name, Lock>,
    tombs: HashMap<AttemptId, (TombstoneReason, BootTime)>,
    tomb_ends: BTreeSet<(BootTime, AttemptId)>,
    /// Semaphores whose number of permits was changed.
    capacities: HashMap<Name, CapacityRecord>,
    /// The waiters that have an owner.
    owned: HashMap<Owner, HashMap<AttemptId, Name>>,
    last_token: u64,
    last_seq: u64,
    /// With so many names it is time to look for what is over.
    sweep_at: usize,
}

/// Below this many names nothing is swept.
const FEW: usize = 64;

#[derive(Default, Debug)]
struct Lock {
    /// The one tenure of a lock that is held exclusively: apart from the others, for a map of one
    /// costs an allocation with each grant.
    alone: Option<LeaseRecord>,
    /// Those of a lock that several may hold.
    shared: BTreeMap<AttemptId, LeaseRecord>,
    queue: BTreeMap<QueueKey, WaiterRecord>,
    places: HashMap<AttemptId, QueueKey>,
}

impl Locks {
    /// Names that are held or waited for at `now`, after `after`, that start with `prefix`.
    pub fn names<'a>(
        &'a self,
        prefix: &'a str,
        after: Option<&Name>,
        now: BootTime,
    ) -> impl Iterator<Item = &'a Name> {
        let from = match after {
            Some(name) if name.as_str() >= prefix => Bound::Excluded(name.as_str().to_owned()),
            _ => Bound::Included(prefix.to_owned()),
        };
        self.locks
            .range::<str, _>((from.as_ref().map(String::as_str), Bound::Unbounded))
            .map(|(name, _)| name)
            .take_while(move |name| name.as_str().starts_with(prefix))
            .filter(move |name| {
                let (leases, queue) = self.look(name, now);
                !leases.is_empty() || !queue.is_empty()
            })
    }

    /// The live part of a lock: tenures, and the queue in order.
    #[must_use]
    pub fn look(&self, name: &Name, now: BootTime) -> (Vec<&LeaseRecord>, Vec<&WaiterRecord>) {
        match self.locks.get(name) {
            None => (Vec::new(), Vec::new()),
            Some(lock) => (
                lock.leases().filter(|lease| lease.until > now).collect(),
                lock.queue.values().filter(|waiter| waiter.alive_until > now).collect(),
            ),
        }
    }

    /// What the live waiters of `owner` wait for.
    #[must_use]
    pub fn wants(&self, owner: Owner, now: BootTime) -> Vec<WaitEdge> {
        let own = self.owned.get(&owner).into_iter().flatten();
        own.filter_map(|(attempt_id, name)| {
            let lock = self.locks.get(name)?;
            let waiter = lock.queue.get(lock.places.get(attempt_id)?)?;
            let holders = lock.leases().filter(|lease| lease.until > now);
            (waiter.alive_until > now).then(|| WaitEdge::of(name, waiter, holders, now))
        })
        .collect()
    }

    /// Forgets tenures that ran out under names that nobody asked for again, each time that there are twice as many
    /// names as were left the last time.
    pub(super) fn sweep(&mut self, now: BootTime) {
        if self.locks.len() < self.sweep_at.max(FEW) {
            return;
        }
        let over = |lease: &LeaseRecord| lease.until + EXPIRED_TOMBSTONE_TTL <= now;
        self.locks.retain(|_, lock| {
            lock.alone.take_if(|lease| over(lease));
            lock.shared.retain(|_, lease| !over(lease));
            !lock.is_idle()
        });
        self.sweep_at = self.locks.len() * 2;
    }

    /// Rows of locks and their holders, queue entries and tombstones that are kept: what a leak would
    /// grow.
    #[must_use]
    pub fn kept(&self) -> (usize, usize, usize) {
        let waiting = self.locks.values().map(|lock| lock.queue.len()).sum();
        let held = self.locks.values().map(|lock| lock.leases().count().max(1)).sum();
        (held, waiting, self.tombs.len())
    }
}

impl Transaction for Locks {
    type Error = Error;
    type LockTable<'a> = MemoryLockTable<'a>;

    fn rows<'a>(&'a mut self, name: &'a Name) -> MemoryLockTable<'a> {
        MemoryLockTable { locks: self, name }
    }
}

/// One lock of [`Locks`].
#[derive(Debug)]
pub struct MemoryLockTable<'a> {
    locks: &'a mut Locks,
    name: &'a Name,
}

impl MemoryLockTable<'_> {
    fn lock(&self) -> Option<&Lock> {
        self.locks.locks.get(self.name)
    }

    fn lock_mut(&mut self) -> &mut Lock {
        self.locks.locks.entry(self.name.clone()).or_default()
    }

    fn sweep(&mut self) {
        if self.lock().is_some_and(Lock::is_idle) {
            self.locks.locks.remove(self.name);
        }
    }
}

impl Lock {
    fn leases(&self) -> impl Iterator<Item = &LeaseRecord> {
        self.alone.iter().chain(self.shared.values())
    }

    fn is_idle(&self) -> bool {
        self.alone.is_none() && self.shared.is_empty() && self.queue.is_empty()
    }
}

fn place(waiter: &WaiterRecord) -> QueueKey {
    (waiter.mode == LockMode::Shared, -i64::from(waiter.priority), waiter.seq)
}

impl LockTable for MemoryLockTable<'_> {
    type Error = Error;

    fn name(&self) -> &Name {
        self.name
    }

    fn holder(&mut self) -> Result<Option<LeaseRecord>> {
        Ok(self.lock().and_then(|lock| lock.leases().next().cloned()))
    }

    fn lease(&mut self, attempt_id: &AttemptId) -> Result<Option<LeaseRecord>> {
        let Some(lock) = self.lock() else { return Ok(None) };
        let alone = lock.alone.as_ref().filter(|lease| lease.attempt_id == *attempt_id);
        Ok(alone.or_else(|| lock.shared.get(attempt_id)).cloned())
    }

    fn totals(&mut self) -> Result<HolderTotals> {
        let mut sum = HolderTotals { first_end: BootTime::NEVER, ..HolderTotals::default() };
        for lease in self.lock().into_iter().flat_map(Lock::leases) {
            sum.leases += 1;
            if let LockMode::Permits { count, .. } = lease.mode {
                sum.permits += u64::from(count);
            }
            sum.first_end = sum.first_end.min(lease.until);
            sum.last_end = sum.last_end.max(lease.until);
        }
        Ok(sum)
    }

    fn set_lease(&mut self, lease: &LeaseRecord) -> Result<()> {
        let lock = self.lock_mut();
        if lease.mode == LockMode::Exclusive {
            lock.shared.remove(&lease.attempt_id);
            lock.alone = Some(lease.clone());
        } else {
            lock.alone.take_if(|alone| alone.attempt_id == lease.attempt_id);
            lock.shared.insert(lease.attempt_id, lease.clone());
        }
        Ok(())
    }

    fn remove_lease(&mut self, attempt_id: &AttemptId) -> Result<()> {
        if let Some(lock) = self.locks.locks.get_mut(self.name) {
            if lock.alone.take_if(|alone| alone.attempt_id == *attempt_id).is_none() {
                lock.shared.remove(attempt_id);
            }
            if lock.is_idle() {
                self.locks.locks.remove(self.name);
            }
        }
        Ok(())
    }

    fn take_expired(&mut self, now: BootTime) -> Result<Vec<(AttemptId, BootTime)>> {
        let Some(lock) = self.locks.locks.get_mut(self.name) else { return Ok(Vec::new()) };
        let ended = |lease: &LeaseRecord| lease.until <= now;
        let expired: Vec<_> = lock.leases().filter(|it| ended(it)).collect();
        let expired = expired.into_iter().map(|it| (it.attempt_id, it.until)).collect();
        lock.alone.take_if(|lease| ended(lease));
        lock.shared.retain(|_, lease| !ended(lease));
        self.sweep();
        Ok(expired)
    }

    fn extend(
        &mut self,
        attempt_id: &AttemptId,
        until: BootTime,
        told: BootTime,
        now: BootTime,
    ) -> Result<bool> {
        let Some(lock) = self.locks.locks.get_mut(self.name) else { return Ok(false) };
        let alone = lock.alone.as_mut().filter(|lease| lease.attempt_id == *attempt_id);
        let own = alone.or_else(|| lock.shared.get_mut(attempt_id));
        let Some(lease) = own.filter(|lease| lease.until > now) else { return Ok(false) };
        lease.until = lease.until.max(until);
        lease.holder_deadline = lease.holder_deadline.max(told);
        lease.provisional = false;
        Ok(true)
    }

    fn head(&mut self) -> Result<Option<QueueHead>> {
        Ok(self.lock().and_then(|lock| {
            let (_, waiter) = lock.queue.first_key_value()?;
            let readers = lock.queue.last_key_value().is_some_and(|((reads, ..), _)| *reads);
            Some(QueueHead { waiter: waiter.clone(), readers })
        }))
    }

    fn readers(&mut self) -> Result<Vec<WaiterRecord>> {
        let from = (true, i64::MIN, 0);
        let readers = self.lock().into_iter().flat_map(|lock| lock.queue.range(from..));
        Ok(readers.map(|(_, waiter)| waiter.clone()).collect())
    }

    fn waiter(&mut self, attempt_id: &AttemptId) -> Result<Option<WaiterRecord>> {
        Ok(self.lock().and_then(|lock| {
            let place = lock.places.get(attempt_id)?;
            lock.queue.get(place).cloned()
        }))
    }

    fn set_waiter(&mut self, waiter: &WaiterRecord) -> Result<()> {
        let lock = self.lock_mut();
        if let Some(old) = lock.places.insert(waiter.attempt_id, place(waiter)) {
            lock.queue.remove(&old);
        }
        lock.queue.insert(place(waiter), waiter.clone());
        if let Some(owner) = waiter.owner {
            let own = self.locks.owned.entry(owner).or_default();
            own.insert(waiter.attempt_id, self.name.clone());
        }
        Ok(())
    }

    fn remove_waiter(&mut self, attempt_id: &AttemptId) -> Result<bool> {
        let Some(lock) = self.locks.locks.get_mut(self.name) else { return Ok(false) };
        let Some(place) = lock.places.remove(attempt_id) else { return Ok(false) };
        let owner = lock.queue.remove(&place).and_then(|waiter| waiter.owner);
        if let Some((owner, own)) = owner.and_then(|it| Some((it, self.locks.owned.get_mut(&it)?)))
        {
            own.remove(attempt_id);
            if own.is_empty() {
                self.locks.owned.remove(&owner);
            }
        }
        self.sweep();
        Ok(true)
    }

    fn is_queue_full(&mut self, limit: u64, now: BootTime) -> Result<bool> {
        let Some(lock) = self.lock() else { return Ok(limit == 0) };
        if (lock.queue.len() as u64) < limit {
            return Ok(false);
        }
        let live = lock.queue.values().filter(|waiter| waiter.alive_until > now).count();
        Ok(live as u64 >= limit)
    }

    fn next_seq(&mut self, _: LockMode, _: i32) -> Result<u64> {
        self.locks.last_seq += 1;
        Ok(self.locks.last_seq)
    }

    fn capacity(&mut self, now: BootTime) -> Result<Option<CapacityRecord>> {
        Ok(self.locks.capacities.get(self.name).filter(|known| known.until > now).cloned())
    }

    fn set_capacity(&mut self, capacity: &CapacityRecord, now: BootTime) -> Result<()> {
        self.locks.capacities.retain(|_, known| known.until > now);
        self.locks.capacities.insert(self.name.clone(), capacity.clone());
        Ok(())
    }

    fn update_capacity(&mut self, from: u32, to: u32) -> Result<()> {
        let Some(lock) = self.locks.locks.get_mut(self.name) else { return Ok(()) };
        let change = |mode: &mut LockMode| match mode {
            LockMode::Permits { count, capacity } if *capacity == from => {
                *capacity = to;
                *count <= to
            }
            _ => true,
        };
        for lease in lock.shared.values_mut() {
            change(&mut lease.mode);
        }
        let mut over = Vec::new();
        for waiter in lock.queue.values_mut() {
            if !change(&mut waiter.mode) {
                over.push(waiter.attempt_id);
            }
        }
        for attempt_id in over {
            self.remove_waiter(&attempt_id)?;
        }
        Ok(())
    }

    fn tombstone(
        &mut self,
        attempt_id: &AttemptId,
        now: BootTime,
    ) -> Result<Option<TombstoneReason>> {
        let found = self.locks.tombs.get(attempt_id);
        Ok(found.filter(|(_, until)| *until > now).map(|(tombstone, _)| *tombstone))
    }

    fn put_tombstone(
        &mut self,
        attempt_id: &AttemptId,
        tombstone: TombstoneReason,
        now: BootTime,
        until: BootTime,
    ) -> Result<()> {
        let locks = &mut *self.locks;
        while let Some((end, old)) = locks.tomb_ends.first().copied()
            && end <= now
        {
            locks.tomb_ends.remove(&(end, old));
            locks.tombs.remove(&old);
        }
        let (mode, end) = match locks.tombs.get(attempt_id) {
            Some((first, end)) => {
                locks.tomb_ends.remove(&(*end, *attempt_id));
                (*first, until.max(*end))
            }
            None => (tombstone, until),
        };
        locks.tombs.insert(*attempt_id, (mode, end));
        locks.tomb_ends.insert((end, *attempt_id));
        Ok(())
    }

    fn last_token(&mut self) -> Result<u64> {
        Ok(self.locks.last_token)
    }

    fn set_last_token(&mut self, fencing_token: u64) -> Result<()> {
        self.locks.last_token = fencing_token;
        Ok(())
    }
}
