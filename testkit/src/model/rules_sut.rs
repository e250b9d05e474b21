//! Runs histories directly against the lock state machine, without a store, a clock or threads.

use std::time::Duration;

use leasehold::raw::memory::Locks;
use leasehold::raw::queue::rules::{self, HandOff, Transaction};
use leasehold::raw::{AcquireRequest, BootTime, LeaseRef, Timestamp};
use leasehold::{ForceReleaseOptions, LockInfo, LockMode};

use super::sut::{
    LockSnapshot, Outcome, SystemUnderTest, acquire_request, attempt_id, error_outcome, heartbeat,
    heartbeat_outcome, lock_name, resize_request, to_snapshot,
};
use super::{AcquireOp, Op};

/// The state machine in `store::queue::rules`, on in-memory tables.
#[derive(Debug)]
pub struct RulesSut {
    locks: Locks,
    at: Timestamp,
    steps: usize,
}

impl Default for RulesSut {
    fn default() -> Self {
        let at = Timestamp {
            now: BootTime::from_nanos(1_000_000_000_000),
            wall_us: 1_767_225_600_000_000,
        };
        Self { locks: Locks::default(), at, steps: 0 }
    }
}

impl SystemUnderTest for RulesSut {
    fn apply(&mut self, op: &Op, expected: Option<u64>) -> Outcome {
        self.steps += 1;
        // Alternate between two notification channels, as the two clients of `StoreSut` do.
        let channel = (self.steps % 2) as u64 + 1;
        let locks = &mut self.locks;
        let at = self.at;
        let mut handoffs: Vec<HandOff> = Vec::new();
        match op {
            Op::Acquire(requests, batch_mode) => {
                let requests: Vec<AcquireRequest> = requests.iter().map(acquire_request).collect();
                match rules::acquire_many(locks, &requests, *batch_mode, channel, at, &mut handoffs)
                {
                    Ok(responses) => Outcome::Acquire(responses),
                    Err(error) => error_outcome(&error),
                }
            }
            Op::Heartbeat { name, attempts, waiter_ttl } => {
                let heartbeats = [heartbeat(*name, attempts, *waiter_ttl)];
                heartbeat_outcome(rules::heartbeat_many(locks, &heartbeats, at, &mut handoffs))
            }
            Op::Renew { name, attempt, mode, ttl } => {
                let lease = lease_ref(*name, *attempt, *mode, *ttl);
                match rules::renew_many(locks, &[lease], at) {
                    Ok(responses) => Outcome::Renew(responses[0]),
                    Err(error) => error_outcome(&error),
                }
            }
            Op::Release { name, attempt, tombstone_ttl } => {
                let lease = lease_ref(*name, *attempt, LockMode::Exclusive, Duration::ZERO);
                match rules::release_many(locks, &[lease], *tombstone_ttl, at, &mut handoffs) {
                    Ok(responses) => Outcome::Release(responses[0]),
                    Err(error) => error_outcome(&error),
                }
            }
            Op::ForceRelease { name, .. } => {
                let mut options = ForceReleaseOptions::because("history");
                options.fencing_token = expected;
                match rules::force_release(
                    &mut locks.rows(&lock_name(*name)),
                    &options,
                    at,
                    &mut handoffs,
                ) {
                    Ok(result) => Outcome::ForceRelease(result),
                    Err(error) => error_outcome(&error),
                }
            }
            Op::Resize { name, from, to, .. } => {
                let request = resize_request(*from, *to, expected);
                match rules::resize(&mut locks.rows(&lock_name(*name)), &request, at, &mut handoffs)
                {
                    Ok(response) => Outcome::Resize(response),
                    Err(error) => error_outcome(&error),
                }
            }
            Op::Advance(duration) => {
                self.at.now = self.at.now + *duration;
                self.at.wall_us += duration.as_micros() as u64;
                Outcome::ClockChanged
            }
            Op::StepWallClock(seconds) => {
                self.at.wall_us = self.at.wall_us.saturating_add_signed(seconds * 1_000_000);
                Outcome::ClockChanged
            }
        }
    }

    fn snapshot(&mut self, name: usize) -> LockSnapshot {
        let name = lock_name(name);
        let now = self.at.now;
        let (leases, queue) = self.locks.live_records(&name, now);
        let holder_count = leases.len() as u64;
        let waiter_count = queue.len() as u64;
        to_snapshot(&LockInfo::of(&name, now, (leases, holder_count), (queue, waiter_count)))
    }

    fn timestamp(&self) -> Timestamp {
        self.at
    }
}

pub(super) fn lease_ref(name: usize, attempt: usize, mode: LockMode, ttl: Duration) -> LeaseRef {
    let request = acquire_request(&AcquireOp {
        name,
        attempt,
        mode,
        ttl,
        lock_delay: LOCK_DELAY,
        wait: None,
    });
    debug_assert_eq!(request.attempt_id, attempt_id(name, attempt));
    LeaseRef::of(&request)
}

/// The lock-delay of every renewal in a history.
pub(super) const LOCK_DELAY: Duration = Duration::from_millis(100);
