//! The operations in a history.

use std::time::Duration;

use leasehold::LockMode;
use leasehold::raw::{BatchMode, QueueOptions};

/// The number of locks in a history.
pub(super) const LOCK_COUNT: usize = 2;
/// The number of attempts per lock. An attempt keeps its id for the whole history, which models
/// buggy clients and delayed requests.
pub(super) const ATTEMPT_COUNT: usize = 7;

/// A request for one lock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AcquireOp {
    /// The index of the lock.
    pub name: usize,
    /// The index of the attempt.
    pub attempt: usize,
    /// The requested mode.
    pub mode: LockMode,
    /// The requested ttl.
    pub ttl: Duration,
    /// Extra time for which the store keeps the lease.
    pub lock_delay: Duration,
    /// How to join the queue, or `None` to fail if the lock is busy.
    pub wait: Option<QueueOptions>,
}

/// One operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Op {
    /// Acquire a batch of locks.
    Acquire(Vec<AcquireOp>, BatchMode),
    /// Send one heartbeat for several attempts.
    Heartbeat {
        /// The index of the lock.
        name: usize,
        /// The indexes of the attempts, which need not be waiting.
        attempts: Vec<usize>,
        /// How long they stay alive.
        waiter_ttl: Duration,
    },
    /// Renew a lease.
    Renew {
        /// The index of the lock.
        name: usize,
        /// The index of the attempt.
        attempt: usize,
        /// The mode that the caller claims to hold.
        mode: LockMode,
        /// The new ttl.
        ttl: Duration,
    },
    /// Release a lease or leave the queue.
    Release {
        /// The index of the lock.
        name: usize,
        /// The index of the attempt.
        attempt: usize,
        /// The ttl of the tombstone, if one should be written.
        tombstone_ttl: Option<Duration>,
    },
    /// Force-release a lock.
    ForceRelease {
        /// The index of the lock.
        name: usize,
        /// Whether to release only leases with the latest fencing token.
        check_token: bool,
    },
    /// Change a semaphore's capacity.
    Resize {
        /// The index of the lock.
        name: usize,
        /// The expected current capacity.
        from: u32,
        /// The new capacity.
        to: u32,
        /// Whether to send the version of the latest resize. Otherwise a wrong version is sent.
        latest_version: bool,
    },
    /// Advance both clocks.
    Advance(Duration),
    /// Step only the wall clock, by this many seconds.
    StepWallClock(i64),
}

impl Op {
    /// Returns whether the operation can change the visible state of the lock `name`.
    pub(super) fn touches(&self, name: usize) -> bool {
        match self {
            Self::Acquire(requests, _) => requests.iter().any(|request| request.name == name),
            Self::Heartbeat { name: target, .. }
            | Self::Renew { name: target, .. }
            | Self::Release { name: target, .. }
            | Self::ForceRelease { name: target, .. }
            | Self::Resize { name: target, .. } => *target == name,
            Self::Advance(_) | Self::StepWallClock(_) => true,
        }
    }
}

/// The lock modes that a history uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ModeMix {
    /// Exclusive locks only.
    Exclusive,
    /// Readers and writers, with occasional upgrades and downgrades.
    ReadWrite,
    /// Semaphores, with occasional resizes and mismatched capacities.
    Permits,
    /// All modes on the same names, which causes mode conflicts.
    All,
}
