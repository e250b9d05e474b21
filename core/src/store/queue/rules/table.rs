//! The rows that the rules read and write: one lock, inside one atomic step of its store.
//!
//! A trait and not a struct, so that a store with 10,000 waiters in a lock's queue reads only the
//! one at its head. An implementation stores and finds; it decides nothing.

use std::sync::Arc;
use std::time::Duration;

use super::resize::CapacityRecord;
use crate::store::LockMode;
use crate::sys::{AttemptId, BootTime};
use crate::{ClientInfo, Name, Owner};

/// One holder's tenure of a lock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeaseRecord {
    /// The attempt that holds it.
    pub attempt_id: AttemptId,
    /// How it holds it.
    pub mode: LockMode,
    /// Its fence; of a reader its epoch, of permits their number.
    pub fencing_token: u64,
    /// Until when the store keeps it.
    pub until: BootTime,
    /// Until when the holder believes it at most.
    pub holder_deadline: BootTime,
    /// Granted by hand-off and not yet confirmed.
    pub provisional: bool,
    /// The holder's owner, if it has one.
    pub owner: Option<Owner>,
    /// For people.
    pub client_info: Arc<ClientInfo>,
}

/// One entry of a lock's queue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WaiterRecord {
    /// The attempt that waits.
    pub attempt_id: AttemptId,
    /// How it wants to hold the lock.
    pub mode: LockMode,
    /// Larger goes first.
    pub priority: i32,
    /// The place among equals, by arrival.
    pub seq: u64,
    /// Dead after this, unless it asks again.
    pub alive_until: BootTime,
    /// How long it has to confirm a hand-off.
    pub handoff_ttl: Duration,
    /// How many fences its tenure is to have.
    pub token_count: u32,
    /// Where to tell it: the store's own address of the waiting client.
    pub channel: u64,
    /// The waiter's owner, if it has one.
    pub owner: Option<Owner>,
    /// For people.
    pub client_info: Arc<ClientInfo>,
}

/// The waiter that goes first, and who stands behind it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueHead {
    /// The first.
    pub waiter: WaiterRecord,
    /// Whether readers are in the queue, itself included.
    pub readers: bool,
}

/// What the tenures of a lock come to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HolderTotals {
    /// Tenures.
    pub leases: u64,
    /// Permits in them.
    pub permits: u64,
    /// When the first of them ends.
    pub first_end: BootTime,
    /// When the last of them ends.
    pub last_end: BootTime,
}

/// Why a token may never hold again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TombstoneReason {
    /// Its attempt gave up.
    Cancelled,
    /// Its tenure was ended from outside.
    Revoked,
    /// Its tenure ran out and the lock went on to another.
    Expired,
}

/// A grant that the step made to a waiter: to be told to it once the step is committed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HandOff {
    /// The lock.
    pub name: Name,
    /// The waiter that holds the lock now.
    pub attempt_id: AttemptId,
    /// Its fence.
    pub fencing_token: u64,
    /// When its claim ends.
    pub until: BootTime,
    /// Where to tell it.
    pub channel: u64,
}

/// The rows of one lock within one step.
pub trait LockTable {
    /// What reading or writing can fail with.
    type Error: From<crate::Error>;

    /// The lock's name.
    fn name(&self) -> &Name;

    /// One of the tenures, expired or not: of several the one with the smallest token.
    fn holder(&mut self) -> Result<Option<LeaseRecord>, Self::Error>;
    /// This token's tenure, expired or not.
    fn lease(&mut self, attempt_id: &AttemptId) -> Result<Option<LeaseRecord>, Self::Error>;
    /// What all tenures come to, expired or not.
    fn totals(&mut self) -> Result<HolderTotals, Self::Error>;
    /// Adds a tenure, or replaces that of its token.
    fn set_lease(&mut self, lease: &LeaseRecord) -> Result<(), Self::Error>;
    /// Removes this token's tenure.
    fn remove_lease(&mut self, attempt_id: &AttemptId) -> Result<(), Self::Error>;
    /// Removes the tenures that ended by `now`, and answers whose they were, and when each ended.
    fn take_expired(&mut self, now: BootTime) -> Result<Vec<(AttemptId, BootTime)>, Self::Error>;
    /// Confirms and prolongs the tenure of `attempt_id` if it is live at `now`, and says whether it is;
    /// never shortens. Apart from the above because it is what a store does most.
    fn extend(
        &mut self,
        attempt_id: &AttemptId,
        until: BootTime,
        holder_deadline: BootTime,
        now: BootTime,
    ) -> Result<bool, Self::Error>;

    /// The waiter that goes first: readers after all others, then by largest priority, then by
    /// smallest `seq`.
    fn head(&mut self) -> Result<Option<QueueHead>, Self::Error>;
    /// The readers in the queue, alive or dead, in their order.
    fn readers(&mut self) -> Result<Vec<WaiterRecord>, Self::Error>;
    /// This token's entry.
    fn waiter(&mut self, attempt_id: &AttemptId) -> Result<Option<WaiterRecord>, Self::Error>;
    /// Adds or replaces an entry.
    fn set_waiter(&mut self, waiter: &WaiterRecord) -> Result<(), Self::Error>;
    /// Removes this token's entry; whether there was one.
    fn remove_waiter(&mut self, attempt_id: &AttemptId) -> Result<bool, Self::Error>;
    /// Whether `limit` or more live waiters are in the queue. Must not cost O(n) while the queue is
    /// far from the limit.
    fn is_queue_full(&mut self, limit: u64, now: BootTime) -> Result<bool, Self::Error>;
    /// A number larger than that of every entry of this priority, among the readers or the others.
    fn next_seq(&mut self, mode: LockMode, priority: i32) -> Result<u64, Self::Error>;

    /// What the semaphore's number of permits was changed to, if that is still remembered at `now`.
    fn capacity(&mut self, now: BootTime) -> Result<Option<CapacityRecord>, Self::Error>;
    /// Remembers it. Removes what was forgotten by `now`.
    fn set_capacity(&mut self, capacity: &CapacityRecord, now: BootTime)
    -> Result<(), Self::Error>;
    /// Has the tenures and entries, alive or dead, that are of `from` permits be of `to`, and removes
    /// the entries that ask for more than that.
    fn update_capacity(&mut self, from: u32, to: u32) -> Result<(), Self::Error>;

    /// This token's tombstone, if it still stands at `now`.
    fn tombstone(
        &mut self,
        attempt_id: &AttemptId,
        now: BootTime,
    ) -> Result<Option<TombstoneReason>, Self::Error>;
    /// Puts up a tombstone; never shortens one. Removes those that ended by `now`.
    fn put_tombstone(
        &mut self,
        attempt_id: &AttemptId,
        tombstone: TombstoneReason,
        now: BootTime,
        until: BootTime,
    ) -> Result<(), Self::Error>;

    /// The largest fence ever granted here.
    fn last_token(&mut self) -> Result<u64, Self::Error>;
    /// Remembers the fence just granted.
    fn set_last_token(&mut self, fencing_token: u64) -> Result<(), Self::Error>;
}
