//! The reference model of one lock: what a store must hold after each operation.
//!
//! The model follows the store contract and shares no logic with the state machine. Where the contract
//! allows a choice, such as the position of an expired waiter that returns, the store's snapshot after
//! the operation selects among the allowed results.
//!
//! * `queue` has the waiters and their order.
//! * `grant_policy` says which waiters must be granted.
//! * `leases` says which fencing token a new lease may have.
//! * `snapshot` compares the model with the store.

mod grant_policy;
mod leases;
mod queue;
mod snapshot;

use leasehold::LockMode;
use leasehold::raw::BootTime;

pub(super) use self::grant_policy::{Caller, GrantDecision};
pub(super) use self::leases::Lease;
use self::queue::Waiter;
use super::op::ATTEMPT_COUNT;
use super::spec::MIN_TOMBSTONE_TTL;

#[derive(Debug, Default)]
pub(super) struct LockModel {
    pub(super) holders: Vec<Lease>,
    /// The mode of the lease that ended most recently.
    pub(super) last_ended_mode: Option<LockMode>,
    pub(super) waiters: Vec<Waiter>,
    /// Waiters that missed their heartbeat. The store may have removed them or kept their
    /// positions.
    pub(super) expired_waiters: Vec<Waiter>,
    /// The greatest fencing token or reader epoch so far.
    pub(super) last_token: u64,
    /// The attempt that was granted most recently.
    pub(super) last_holder: Option<usize>,
    /// Whether the lock was ever held in a non-exclusive mode.
    pub(super) ever_shared: bool,
    pub(super) tombstones: [Tombstone; ATTEMPT_COUNT],
    /// The latest resize.
    pub(super) resized: Option<ResizeRecord>,
}

/// A semaphore resize. It never expires, because histories are shorter than its retention time.
#[derive(Clone, Debug)]
pub(super) struct ResizeRecord {
    pub(super) capacity: u32,
    /// Earlier capacities. A request that specifies one of them uses the current capacity.
    previous: Vec<u32>,
    pub(super) version: u64,
}

/// The periods during which the store rejects an attempt.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tombstone {
    /// A cancelled or force-released attempt is rejected until exactly this time.
    pub(super) expires_at: BootTime,
    /// After a force release, renewals report `Revoked` until this time.
    pub(super) revoked_until: BootTime,
    /// When the lease expired. The attempt is rejected for at least `MIN_TOMBSTONE_TTL` afterwards.
    lease_expired_at: Option<BootTime>,
}

impl LockModel {
    /// Expires leases and waiters.
    pub(super) fn expire(&mut self, now: BootTime) {
        for lease in self.holders.extract_if(.., |lease| lease.expires_at <= now) {
            self.tombstones[lease.attempt].lease_expired_at = Some(lease.expires_at);
            self.last_ended_mode = Some(lease.mode);
        }
        let expired = self.waiters.extract_if(.., |waiter| waiter.expires_at <= now);
        self.expired_waiters.extend(expired);
    }

    /// Applies the latest resize to `mode`. Also returns whether the store must reject the result.
    pub(super) fn resolve_capacity(&self, mode: LockMode) -> (LockMode, bool) {
        let (LockMode::Permits { count, capacity }, Some(resized)) = (mode, &self.resized) else {
            return (mode, false);
        };
        let is_previous = resized.previous.contains(&capacity);
        let capacity = if is_previous { resized.capacity } else { capacity };
        let mode = LockMode::Permits { count, capacity };
        (mode, capacity != resized.capacity || count > capacity)
    }

    /// Applies a resize to holders, waiters and future requests. Removes waiters that need more
    /// permits than the new capacity.
    pub(super) fn resize(&mut self, from: u32, to: u32, version: u64) {
        let mut previous = self.resized.take().map_or_else(Vec::new, |resized| resized.previous);
        previous.retain(|old| *old != to && *old != from);
        previous.push(from);
        self.resized = Some(ResizeRecord { capacity: to, previous, version });
        let update = |mode: &mut LockMode| match mode {
            LockMode::Permits { count, capacity } if *capacity == from => {
                *capacity = to;
                *count <= to
            }
            _ => true,
        };
        for lease in &mut self.holders {
            update(&mut lease.mode);
        }
        self.waiters.retain_mut(|waiter| update(&mut waiter.mode));
        self.expired_waiters.retain_mut(|waiter| update(&mut waiter.mode));
    }
}

impl Tombstone {
    pub(super) fn must_reject(&self, now: BootTime) -> bool {
        self.expires_at > now
            || self.lease_expired_at.is_some_and(|at| at + MIN_TOMBSTONE_TTL > now)
    }

    pub(super) fn may_reject(&self, now: BootTime) -> bool {
        self.expires_at > now || self.lease_expired_at.is_some()
    }
}
