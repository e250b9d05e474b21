//! The storage interface of the state machine, and the records that it stores.
//!
//! [`LockTable`] is a trait so that a store can load records on demand: with 10,000 waiters in a
//! queue, it reads only the head. Implementations store and look up records, but make no decisions.

use std::sync::Arc;
use std::time::Duration;

use super::resize::CapacityRecord;
use crate::store::{AcquireRequest, LockMode, QueueOptions};
use crate::sys::{AttemptId, BootTime};
use crate::{ClientInfo, Name, Owner};

/// The stored state of one lease.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeaseRecord {
    /// The attempt that holds the lease.
    pub attempt_id: AttemptId,
    /// The mode in which the lock is held.
    pub mode: LockMode,
    /// The fencing token. Readers that hold the lock together have the same one.
    pub fencing_token: u64,
    /// When the lease expires in the store, including the lock-delay.
    pub until: BootTime,
    /// The latest time at which the holder can consider the lease valid.
    pub holder_deadline: BootTime,
    /// Whether the lease was granted by hand-off and the holder has not yet confirmed it.
    pub provisional: bool,
    /// The holder's owner, if it has one.
    pub owner: Option<Owner>,
    /// Describes the client, for diagnostics only.
    pub client_info: Arc<ClientInfo>,
}

/// The stored state of one waiter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WaiterRecord {
    /// The waiting attempt.
    pub attempt_id: AttemptId,
    /// The requested mode.
    pub mode: LockMode,
    /// Waiters with a higher priority are granted first.
    pub priority: i32,
    /// The arrival order among waiters of the same priority.
    pub seq: u64,
    /// When the waiter is considered dead, unless it sends a heartbeat first.
    pub alive_until: BootTime,
    /// The ttl of the provisional lease, within which the waiter must confirm a hand-off.
    pub handoff_ttl: Duration,
    /// The ttl and the lock-delay of its lease, if a hand-off may grant them in one step.
    pub direct_handoff: Option<(Duration, Duration)>,
    /// How many callers wait in its client without a record of their own.
    pub backlog: u32,
    /// The number of fencing tokens to reserve for its lease.
    pub token_count: u32,
    /// The store-specific address at which the waiter's client is notified.
    pub channel: u64,
    /// The waiter's owner, if it has one.
    pub owner: Option<Owner>,
    /// Describes the client, for diagnostics only.
    pub client_info: Arc<ClientInfo>,
}

impl WaiterRecord {
    /// Returns the record of a request that joins a queue at `now`, with `seq` 0.
    pub fn of(request: &AcquireRequest, wait: &QueueOptions, channel: u64, now: BootTime) -> Self {
        Self {
            attempt_id: request.attempt_id,
            mode: request.mode,
            priority: wait.priority,
            seq: 0,
            alive_until: now + wait.waiter_ttl,
            handoff_ttl: wait.handoff_ttl,
            direct_handoff: wait.direct_handoff.then_some((request.ttl, request.lock_delay)),
            backlog: wait.backlog,
            token_count: request.token_count(),
            channel,
            owner: request.owner,
            client_info: Arc::clone(&request.client_info),
        }
    }
}

/// The head of a lock's queue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueHead {
    /// The first waiter.
    pub waiter: WaiterRecord,
    /// Whether any waiter in the queue, including the first, is a reader.
    pub readers: bool,
}

/// Aggregates over all leases of a lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HolderTotals {
    /// The number of leases.
    pub leases: u64,
    /// The number of permits that they hold.
    pub permits: u64,
    /// The earliest expiry.
    pub first_end: BootTime,
    /// The latest expiry.
    pub last_end: BootTime,
}

/// The reason why an attempt can no longer be granted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TombstoneReason {
    /// The attempt was cancelled.
    Cancelled,
    /// Its lease was force-released.
    Revoked,
    /// Its lease expired.
    Expired,
}

/// A lease granted to a waiter, which must be notified after the transaction commits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HandOff {
    /// The lock.
    pub name: Name,
    /// The waiter that now holds the lock.
    pub attempt_id: AttemptId,
    /// The lease's fencing token.
    pub fencing_token: u64,
    /// Whether the waiter must confirm the lease.
    pub provisional: bool,
    /// The address at which to notify the waiter's client.
    pub channel: u64,
}

/// The records of one lock, within one transaction.
pub trait LockTable {
    /// The error of a failed read or write.
    type Error: From<crate::Error>;

    /// Returns the lock's name.
    fn name(&self) -> &Name;

    /// Returns the lease with the smallest attempt id, even if it has expired.
    fn holder(&mut self) -> Result<Option<LeaseRecord>, Self::Error>;
    /// Returns the lease of `attempt_id`, even if it has expired.
    fn lease(&mut self, attempt_id: &AttemptId) -> Result<Option<LeaseRecord>, Self::Error>;
    /// Returns aggregates over all leases, including expired ones.
    fn totals(&mut self) -> Result<HolderTotals, Self::Error>;
    /// Adds a lease, or replaces the one with the same attempt id.
    fn set_lease(&mut self, lease: &LeaseRecord) -> Result<(), Self::Error>;
    /// Removes the lease of `attempt_id`.
    fn remove_lease(&mut self, attempt_id: &AttemptId) -> Result<(), Self::Error>;
    /// Removes the leases that have expired by `now`, and returns their attempt ids and expiries.
    fn take_expired(&mut self, now: BootTime) -> Result<Vec<(AttemptId, BootTime)>, Self::Error>;
    /// Confirms and extends the lease of `attempt_id` if it is live at `now`, and returns whether
    /// it was. It never shortens a lease.
    ///
    /// This is a separate method so that renewal, the most frequent operation, needs one write and
    /// no read.
    fn extend(
        &mut self,
        attempt_id: &AttemptId,
        until: BootTime,
        holder_deadline: BootTime,
        now: BootTime,
    ) -> Result<bool, Self::Error>;

    /// Returns the first waiter, live or dead. Readers sort last, and waiters are otherwise ordered
    /// by descending priority, then by ascending `seq`.
    fn head(&mut self) -> Result<Option<QueueHead>, Self::Error>;
    /// Returns the waiting readers, live or dead, in queue order.
    fn readers(&mut self) -> Result<Vec<WaiterRecord>, Self::Error>;
    /// Returns the waiter with `attempt_id`, live or dead.
    fn waiter(&mut self, attempt_id: &AttemptId) -> Result<Option<WaiterRecord>, Self::Error>;
    /// Adds a waiter, or replaces the one with the same attempt id.
    fn set_waiter(&mut self, waiter: &WaiterRecord) -> Result<(), Self::Error>;
    /// Sets the `alive_until` of the waiter with `attempt_id`, live or dead, and takes its
    /// `handoff_ttl` and `backlog` from `wait`. Returns whether it exists.
    fn refresh_waiter(
        &mut self,
        attempt_id: &AttemptId,
        alive_until: BootTime,
        wait: &QueueOptions,
    ) -> Result<bool, Self::Error>;
    /// Returns whether a notification on `channel` would reach a live client.
    fn is_reachable(&mut self, channel: u64) -> bool;
    /// Removes the waiter with `attempt_id`, and returns whether it existed.
    fn remove_waiter(&mut self, attempt_id: &AttemptId) -> Result<bool, Self::Error>;
    /// Returns whether the queue has at least `limit` live waiters. This must not cost O(n) while
    /// the queue is far below the limit.
    fn is_queue_full(&mut self, limit: u64, now: BootTime) -> Result<bool, Self::Error>;
    /// Returns a `seq` greater than that of every waiter with this priority. Readers may be
    /// numbered separately from other waiters.
    fn next_seq(&mut self, mode: LockMode, priority: i32) -> Result<u64, Self::Error>;

    /// Returns the record of the last resize, unless it has expired by `now`.
    fn capacity(&mut self, now: BootTime) -> Result<Option<CapacityRecord>, Self::Error>;
    /// Stores the record of a resize, and removes the records that have expired by `now`.
    fn set_capacity(&mut self, capacity: &CapacityRecord, now: BootTime)
    -> Result<(), Self::Error>;
    /// Changes the capacity from `from` to `to` in all leases and waiters, live or not, and removes
    /// the waiters that request more than `to` permits.
    fn update_capacity(&mut self, from: u32, to: u32) -> Result<(), Self::Error>;

    /// Returns the tombstone of `attempt_id`, unless it has expired by `now`.
    fn tombstone(
        &mut self,
        attempt_id: &AttemptId,
        now: BootTime,
    ) -> Result<Option<TombstoneReason>, Self::Error>;
    /// Writes a tombstone, and removes those that have expired by `now`. An existing tombstone
    /// keeps its reason and is never shortened.
    fn put_tombstone(
        &mut self,
        attempt_id: &AttemptId,
        tombstone: TombstoneReason,
        now: BootTime,
        until: BootTime,
    ) -> Result<(), Self::Error>;

    /// Returns the highest fencing token that this store has allocated.
    fn last_token(&mut self) -> Result<u64, Self::Error>;
    /// Records a newly allocated fencing token.
    fn set_last_token(&mut self, fencing_token: u64) -> Result<(), Self::Error>;
}
