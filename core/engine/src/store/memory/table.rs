//! The memory store's lock tables. A lock's entry is removed when it has no leases or waiters.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;

use crate::store::queue::rules::{
    CapacityRecord, EXPIRED_TOMBSTONE_TTL, HolderTotals, LeaseRecord, LockTable, QueueHead,
    TombstoneReason, Transaction, WaiterRecord,
};
use crate::store::{LockInfo, LockMode, QueueOptions, WaitEdge};
use crate::sys::{AttemptId, BootTime};
use crate::{Error, Name, Owner, Result};

/// A waiter's sort key: readers last, then by descending priority, then by arrival.
type QueueKey = (bool, i64, u64);

/// All locks of one memory store. The SQL store and property tests run the state machine on it too.
#[derive(Default, Debug)]
pub struct Locks {
    locks: BTreeMap<Name, Lock>,
    tombstones: HashMap<AttemptId, (TombstoneReason, BootTime)>,
    tombstone_expiries: BTreeSet<(BootTime, AttemptId)>,
    /// The capacities of semaphores that have been resized.
    capacities: HashMap<Name, CapacityRecord>,
    /// An index of waiters by owner, for deadlock detection.
    waiters_by_owner: HashMap<Owner, HashMap<AttemptId, Name>>,
    last_token: u64,
    /// The sequence number of the last waiter that joined a queue.
    pub last_seq: u64,
    /// How many live waiters the SQL store has left in the database. It loads one lock per table.
    pub unloaded_waiters: u64,
    /// The number of locks at which the next sweep runs.
    sweep_threshold: usize,
}

/// No sweep runs while there are fewer locks than this.
const MIN_SWEEP_THRESHOLD: usize = 64;

#[derive(Default, Debug)]
struct Lock {
    /// The exclusive lease. It is stored outside the map to avoid an allocation per grant.
    exclusive: Option<LeaseRecord>,
    /// The leases of readers or of permit holders.
    shared: BTreeMap<AttemptId, LeaseRecord>,
    queue: BTreeMap<QueueKey, WaiterRecord>,
    queue_keys: HashMap<AttemptId, QueueKey>,
}

impl Locks {
    /// Returns, in order, the names that start with `prefix`, sort after `after`, and are held or
    /// waited for at `now`.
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
                let (leases, queue) = self.live_records(name, now);
                !leases.is_empty() || !queue.is_empty()
            })
    }

    /// Returns a lock's live leases, and its live waiters in queue order.
    #[must_use]
    pub fn live_records(
        &self,
        name: &Name,
        now: BootTime,
    ) -> (Vec<&LeaseRecord>, Vec<&WaiterRecord>) {
        match self.locks.get(name) {
            None => (Vec::new(), Vec::new()),
            Some(lock) => (
                lock.leases().filter(|lease| lease.until > now).collect(),
                lock.queue.values().filter(|waiter| waiter.alive_until > now).collect(),
            ),
        }
    }

    /// Returns a snapshot of a lock.
    #[must_use]
    pub fn snapshot(&self, name: &Name, now: BootTime) -> LockInfo {
        let (leases, queue) = self.live_records(name, now);
        let holder_count = leases.len() as u64;
        let waiter_count = queue.iter().map(|waiter| 1 + u64::from(waiter.backlog)).sum();
        LockInfo::of(name, now, (leases, holder_count), (queue, waiter_count))
    }

    /// Returns all tombstones with their expiries, in the order of expiry.
    pub fn tombstones(&self) -> impl Iterator<Item = (AttemptId, TombstoneReason, BootTime)> {
        self.tombstone_expiries.iter().map(|&(until, id)| (id, self.tombstones[&id].0, until))
    }

    /// Returns a wait-for edge for each live waiter of `owner`.
    #[must_use]
    pub fn wait_edges(&self, owner: Owner, now: BootTime) -> Vec<WaitEdge> {
        let own = self.waiters_by_owner.get(&owner).into_iter().flatten();
        own.filter_map(|(attempt_id, name)| {
            let lock = self.locks.get(name)?;
            let waiter = lock.queue.get(lock.queue_keys.get(attempt_id)?)?;
            let holders = lock.leases().filter(|lease| lease.until > now);
            (waiter.alive_until > now).then(|| WaitEdge::of(name, waiter, holders, now))
        })
        .collect()
    }

    /// Removes expired leases of locks that were never requested again. It runs only when the
    /// number of locks has doubled since the last sweep, which amortises its cost.
    pub(super) fn sweep(&mut self, now: BootTime) {
        if self.locks.len() < self.sweep_threshold.max(MIN_SWEEP_THRESHOLD) {
            return;
        }
        let is_stale = |lease: &LeaseRecord| lease.until + EXPIRED_TOMBSTONE_TTL <= now;
        self.locks.retain(|_, lock| {
            lock.exclusive.take_if(|lease| is_stale(lease));
            lock.shared.retain(|_, lease| !is_stale(lease));
            !lock.is_idle()
        });
        self.sweep_threshold = self.locks.len() * 2;
    }

    /// Returns the number of stored leases, waiters and tombstones, for leak tests. A stored lock
    /// without a lease counts as one lease.
    #[must_use]
    pub fn record_counts(&self) -> (usize, usize, usize) {
        let waiting = self.locks.values().map(|lock| lock.queue.len()).sum();
        let held = self.locks.values().map(|lock| lock.leases().count().max(1)).sum();
        (held, waiting, self.tombstones.len())
    }
}

impl Transaction for Locks {
    type Error = Error;
    type LockTable<'a> = MemoryLockTable<'a>;

    fn rows<'a>(&'a mut self, name: &'a Name) -> MemoryLockTable<'a> {
        MemoryLockTable { locks: self, name }
    }
}

/// The [`LockTable`] of one lock in [`Locks`].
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

    fn remove_if_idle(&mut self) {
        if self.lock().is_some_and(Lock::is_idle) {
            self.locks.locks.remove(self.name);
        }
    }
}

impl Lock {
    fn leases(&self) -> impl Iterator<Item = &LeaseRecord> {
        self.exclusive.iter().chain(self.shared.values())
    }

    fn is_idle(&self) -> bool {
        self.exclusive.is_none() && self.shared.is_empty() && self.queue.is_empty()
    }
}

fn queue_key(waiter: &WaiterRecord) -> QueueKey {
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
        let exclusive = lock.exclusive.as_ref().filter(|lease| lease.attempt_id == *attempt_id);
        Ok(exclusive.or_else(|| lock.shared.get(attempt_id)).cloned())
    }

    fn totals(&mut self) -> Result<HolderTotals> {
        let mut totals = HolderTotals { first_end: BootTime::NEVER, ..HolderTotals::default() };
        for lease in self.lock().into_iter().flat_map(Lock::leases) {
            totals.leases += 1;
            if let LockMode::Permits { count, .. } = lease.mode {
                totals.permits += u64::from(count);
            }
            totals.first_end = totals.first_end.min(lease.until);
            totals.last_end = totals.last_end.max(lease.until);
        }
        Ok(totals)
    }

    fn set_lease(&mut self, lease: &LeaseRecord) -> Result<()> {
        let lock = self.lock_mut();
        if lease.mode == LockMode::Exclusive {
            lock.shared.remove(&lease.attempt_id);
            lock.exclusive = Some(lease.clone());
        } else {
            lock.exclusive.take_if(|exclusive| exclusive.attempt_id == lease.attempt_id);
            lock.shared.insert(lease.attempt_id, lease.clone());
        }
        Ok(())
    }

    fn remove_lease(&mut self, attempt_id: &AttemptId) -> Result<()> {
        if let Some(lock) = self.locks.locks.get_mut(self.name) {
            if lock.exclusive.take_if(|exclusive| exclusive.attempt_id == *attempt_id).is_none() {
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
        let is_expired = |lease: &LeaseRecord| lease.until <= now;
        let expired: Vec<_> = lock.leases().filter(|it| is_expired(it)).collect();
        let expired = expired.into_iter().map(|it| (it.attempt_id, it.until)).collect();
        lock.exclusive.take_if(|lease| is_expired(lease));
        lock.shared.retain(|_, lease| !is_expired(lease));
        self.remove_if_idle();
        Ok(expired)
    }

    fn extend(
        &mut self,
        attempt_id: &AttemptId,
        until: BootTime,
        holder_deadline: BootTime,
        now: BootTime,
    ) -> Result<bool> {
        let Some(lock) = self.locks.locks.get_mut(self.name) else { return Ok(false) };
        let exclusive = lock.exclusive.as_mut().filter(|lease| lease.attempt_id == *attempt_id);
        let own = exclusive.or_else(|| lock.shared.get_mut(attempt_id));
        let Some(lease) = own.filter(|lease| lease.until > now) else { return Ok(false) };
        lease.until = lease.until.max(until);
        lease.holder_deadline = lease.holder_deadline.max(holder_deadline);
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
            let key = lock.queue_keys.get(attempt_id)?;
            lock.queue.get(key).cloned()
        }))
    }

    fn set_waiter(&mut self, waiter: &WaiterRecord) -> Result<()> {
        let lock = self.lock_mut();
        if let Some(old) = lock.queue_keys.insert(waiter.attempt_id, queue_key(waiter)) {
            lock.queue.remove(&old);
        }
        lock.queue.insert(queue_key(waiter), waiter.clone());
        self.locks.last_seq = self.locks.last_seq.max(waiter.seq);
        if let Some(owner) = waiter.owner {
            let own = self.locks.waiters_by_owner.entry(owner).or_default();
            own.insert(waiter.attempt_id, self.name.clone());
        }
        Ok(())
    }

    fn refresh_waiter(
        &mut self,
        attempt_id: &AttemptId,
        alive_until: BootTime,
        wait: &QueueOptions,
    ) -> Result<bool> {
        let lock = self.locks.locks.get_mut(self.name);
        let waiter = lock.and_then(|lock| lock.queue.get_mut(lock.queue_keys.get(attempt_id)?));
        let Some(waiter) = waiter else { return Ok(false) };
        waiter.alive_until = alive_until;
        (waiter.handoff_ttl, waiter.backlog) = (wait.handoff_ttl, wait.backlog);
        Ok(true)
    }

    /// The memory store releases the lease of a dropped client in the same transaction.
    fn is_reachable(&mut self, _: u64) -> bool {
        true
    }

    fn remove_waiter(&mut self, attempt_id: &AttemptId) -> Result<bool> {
        let Some(lock) = self.locks.locks.get_mut(self.name) else { return Ok(false) };
        let Some(key) = lock.queue_keys.remove(attempt_id) else { return Ok(false) };
        let owner = lock.queue.remove(&key).and_then(|waiter| waiter.owner);
        if let Some((owner, own)) =
            owner.and_then(|it| Some((it, self.locks.waiters_by_owner.get_mut(&it)?)))
        {
            own.remove(attempt_id);
            if own.is_empty() {
                self.locks.waiters_by_owner.remove(&owner);
            }
        }
        self.remove_if_idle();
        Ok(true)
    }

    fn is_queue_full(&mut self, limit: u64, now: BootTime) -> Result<bool> {
        let limit = limit.saturating_sub(self.locks.unloaded_waiters);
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
        Ok(self.locks.capacities.get(self.name).filter(|record| record.until > now).cloned())
    }

    fn set_capacity(&mut self, capacity: &CapacityRecord, now: BootTime) -> Result<()> {
        self.locks.capacities.retain(|_, record| record.until > now);
        self.locks.capacities.insert(self.name.clone(), capacity.clone());
        Ok(())
    }

    fn update_capacity(&mut self, from: u32, to: u32) -> Result<()> {
        let Some(lock) = self.locks.locks.get_mut(self.name) else { return Ok(()) };
        let update = |mode: &mut LockMode| match mode {
            LockMode::Permits { count, capacity } if *capacity == from => {
                *capacity = to;
                *count <= to
            }
            _ => true,
        };
        for lease in lock.shared.values_mut() {
            update(&mut lease.mode);
        }
        let mut oversized = Vec::new();
        for waiter in lock.queue.values_mut() {
            if !update(&mut waiter.mode) {
                oversized.push(waiter.attempt_id);
            }
        }
        for attempt_id in oversized {
            self.remove_waiter(&attempt_id)?;
        }
        Ok(())
    }

    fn tombstone(
        &mut self,
        attempt_id: &AttemptId,
        now: BootTime,
    ) -> Result<Option<TombstoneReason>> {
        let found = self.locks.tombstones.get(attempt_id);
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
        while let Some((end, old)) = locks.tombstone_expiries.first().copied()
            && end <= now
        {
            locks.tombstone_expiries.remove(&(end, old));
            locks.tombstones.remove(&old);
        }
        let (reason, end) = match locks.tombstones.get(attempt_id) {
            Some((first, end)) => {
                locks.tombstone_expiries.remove(&(*end, *attempt_id));
                (*first, until.max(*end))
            }
            None => (tombstone, until),
        };
        locks.tombstones.insert(*attempt_id, (reason, end));
        locks.tombstone_expiries.insert((end, *attempt_id));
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
