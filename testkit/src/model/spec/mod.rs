//! The executable specification of a store, written from the contract and independently of the
//! implementation.
//!
//! It checks every response and snapshot for these properties:
//!
//! - A lock has one exclusive holder, only readers, or permits within its capacity.
//! - Fencing tokens increase.
//! - An attempt has at most one lease, and cannot change another attempt's lease.
//! - Expired holders and waiters disappear.
//! - The next request on a free lock hands it off to the first live waiter. Readers and writers
//!   alternate in phases, and permits are granted by priority and arrival.
//!
//! The contract leaves two things open, and so does the specification: the position of an expired
//! waiter that returns, and how long a tombstone lasts beyond the first minute.

mod acquire;

use std::time::Duration;

use leasehold::raw::queue::HeartbeatResponse;
use leasehold::raw::{
    BatchMode, BootTime, ReleaseResponse, RenewResponse, ResizeResponse, Timestamp,
};
use leasehold::{ForceReleaseResult, LockMode, LostReason};

use super::Op;
use super::op::{ATTEMPT_COUNT, LOCK_COUNT};
use super::reference::{Lease, LockModel};
use super::rules_sut::LOCK_DELAY;
use super::sut::{LockSnapshot, Outcome, attempt_id, attempt_of};

pub(super) type CheckResult = Result<(), String>;

/// The minimum time for which an expired or force-released attempt is rejected.
pub(super) const MIN_TOMBSTONE_TTL: Duration = Duration::from_secs(60);

/// Checks the operations of one history against the reference model.
#[derive(Debug)]
pub struct Spec {
    at: Timestamp,
    arrivals: u64,
    locks: [LockModel; LOCK_COUNT],
}

macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+));
        }
    };
}

pub(super) use ensure;

impl Spec {
    /// Creates a model in which all locks are free at time `at`.
    #[must_use]
    pub fn new(at: Timestamp) -> Self {
        Self { at, arrivals: 0, locks: std::array::from_fn(|_| LockModel::default()) }
    }

    /// Returns the latest fencing token of the lock `name`.
    #[must_use]
    pub fn last_token(&self, name: usize) -> Option<u64> {
        Some(self.locks[name].last_token)
    }

    /// Returns the version of the latest resize of the lock `name`, or 0 if there was none.
    #[must_use]
    pub fn resize_version(&self, name: usize) -> Option<u64> {
        Some(self.locks[name].resized.as_ref().map_or(0, |resized| resized.version))
    }

    /// Checks the outcome of `op` and the snapshots taken after it, and updates the model.
    ///
    /// # Errors
    /// Describes the violation.
    pub fn check(
        &mut self,
        op: &Op,
        outcome: &Outcome,
        snapshots: &[LockSnapshot],
        at: Timestamp,
    ) -> CheckResult {
        ensure!(!matches!(outcome, Outcome::Error(_)), "no operation in a history may fail");
        self.at = at;
        for lock in &mut self.locks {
            lock.expire(at.now);
        }
        match (op, outcome) {
            (Op::Acquire(requests, BatchMode::Independent), Outcome::Acquire(responses)) => {
                ensure!(requests.len() == responses.len(), "expected one response per request");
                for (request, response) in requests.iter().zip(responses) {
                    self.check_acquire(request, response, snapshots)?;
                }
            }
            (Op::Acquire(requests, BatchMode::Convert), Outcome::Acquire(responses)) => {
                ensure!(requests.len() == responses.len(), "expected one response per request");
                for (request, response) in requests.iter().zip(responses) {
                    self.check_convert(request, response, snapshots)?;
                }
            }
            (Op::Acquire(requests, BatchMode::Atomic), Outcome::Acquire(responses)) => {
                self.check_atomic_batch(requests, responses, snapshots)?;
            }
            (Op::Heartbeat { name, attempts, waiter_ttl }, Outcome::Heartbeat(response)) => {
                self.check_heartbeat(*name, attempts, *waiter_ttl, response, snapshots)?;
            }
            (Op::Renew { name, attempt, mode, ttl }, Outcome::Renew(response)) => {
                self.check_renew(*name, (*attempt, *mode), *ttl, response)?;
                self.check_optional_handoff(*name, snapshots)?;
            }
            (Op::Release { name, attempt, tombstone_ttl }, Outcome::Release(response)) => {
                self.check_release(*name, *attempt, *tombstone_ttl, *response, snapshots)?;
            }
            (Op::ForceRelease { name, check_token }, Outcome::ForceRelease(response)) => {
                self.check_force_release(*name, *check_token, response, snapshots)?;
            }
            (Op::Resize { name, from, to, latest_version }, Outcome::Resize(response)) => {
                self.check_resize(*name, (*from, *to), *latest_version, *response, snapshots)?;
            }
            (Op::Advance(_) | Op::StepWallClock(_), Outcome::ClockChanged) => {}
            _ => return Err("the response does not match the operation".to_owned()),
        }
        for (name, snapshot) in snapshots.iter().enumerate() {
            let lock = &self.locks[name];
            lock.check_snapshot(snapshot, at.now)
                .map_err(|violation| format!("lock {name}: {violation}"))?;
        }
        Ok(())
    }

    /// A heartbeat refreshes its waiters, and names each that has left the queue.
    fn check_heartbeat(
        &mut self,
        name: usize,
        attempts: &[usize],
        waiter_ttl: Duration,
        response: &HeartbeatResponse,
        snapshots: &[LockSnapshot],
    ) -> CheckResult {
        let lock = &mut self.locks[name];
        let snapshot = &snapshots[name];
        for &attempt in attempts {
            let is_queued = snapshot.queue.iter().any(|(other, _)| *other == attempt);
            let is_named = response.repeat.contains(&attempt_id(name, attempt));
            ensure!(is_queued || is_named, "attempt {attempt} is not queued, but was not told so");
            let was_kept = is_queued || lock.is_new_holder(attempt, snapshot);
            lock.refresh(attempt, self.at.now + waiter_ttl, was_kept);
        }
        self.check_optional_handoff(name, snapshots)
    }

    fn check_renew(
        &mut self,
        name: usize,
        (attempt, mode): (usize, LockMode),
        ttl: Duration,
        response: &RenewResponse,
    ) -> CheckResult {
        let now = self.at.now;
        let lock = &mut self.locks[name];
        let tombstone = lock.tombstones[attempt];
        let existing = lock.holders.iter_mut().find(|lease| lease.attempt == attempt);
        match (existing, response) {
            (Some(lease), RenewResponse::Renewed { granted_ttl }) => {
                ensure!(*granted_ttl >= ttl, "the granted ttl is less than requested");
                lease.expires_at = lease.expires_at.max(now + ttl + LOCK_DELAY);
                lease.provisional = false;
            }
            (_, RenewResponse::Failed) => return Err("a renewal failed without a fault".to_owned()),
            (Some(_), RenewResponse::Lost(_)) => {
                return Err("a live lease was not renewed".to_owned());
            }
            (None, RenewResponse::Renewed { .. }) => {
                return Err("an attempt without a lease was renewed".to_owned());
            }
            (None, RenewResponse::Lost(reason)) => {
                let has_writer = lock.holders.iter().any(|held| held.mode == LockMode::Exclusive);
                let superseded =
                    has_writer || (mode == LockMode::Exclusive && !lock.holders.is_empty());
                let valid = match reason {
                    LostReason::Revoked => tombstone.revoked_until > BootTime::default(),
                    // This is also valid if the successor's lease has since expired.
                    LostReason::Superseded => {
                        (lock.last_holder != Some(attempt) || lock.ever_shared)
                            && tombstone.revoked_until <= now
                    }
                    LostReason::Expired => !superseded && tombstone.revoked_until <= now,
                    _ => false,
                };
                ensure!(valid, "wrong loss reason: {reason}");
            }
        }
        Ok(())
    }

    fn check_release(
        &mut self,
        name: usize,
        attempt: usize,
        tombstone_ttl: Option<Duration>,
        response: ReleaseResponse,
        snapshots: &[LockSnapshot],
    ) -> CheckResult {
        let at = self.at;
        let lock = &mut self.locks[name];
        if let Some(duration) = tombstone_ttl {
            let tombstone = &mut lock.tombstones[attempt];
            tombstone.expires_at = tombstone.expires_at.max(at.now + duration);
        }
        let held = lock.lease(attempt).map(|lease| lease.mode);
        let is_waiting = lock.waiters.iter().any(|waiter| waiter.attempt == attempt);
        let was_expired = lock.expired_waiters.iter().any(|waiter| waiter.attempt == attempt);
        let valid = match response {
            ReleaseResponse::Released => held.is_some(),
            ReleaseResponse::Dequeued => held.is_none() && (is_waiting || was_expired),
            ReleaseResponse::NotHeld => held.is_none() && !is_waiting,
            ReleaseResponse::Failed => false,
        };
        ensure!(valid, "got {response:?} with held mode {held:?}, waiting: {is_waiting}");
        lock.remove_waiter(attempt);
        if held.is_some() {
            lock.holders.retain(|lease| lease.attempt != attempt);
            lock.last_ended_mode = held;
        }
        lock.grant_waiters(None, &snapshots[name], &at).map(drop)
    }

    fn check_force_release(
        &mut self,
        name: usize,
        check_token: bool,
        response: &ForceReleaseResult,
        snapshots: &[LockSnapshot],
    ) -> CheckResult {
        let at = self.at;
        let lock = &mut self.locks[name];
        let is_target = |held: &Lease| !check_token || held.token == lock.last_token;
        let (released, kept) = lock.holders.iter().cloned().partition::<Vec<_>, _>(is_target);
        match (released.last().map(|lease| lease.mode), response) {
            (
                Some(mode),
                ForceReleaseResult::Released { fencing_token: token, client_info, .. },
            ) => {
                let reported =
                    released.iter().find(|lease| lease.attempt == attempt_of(client_info));
                let reported = reported.ok_or("the reported client was not a released holder")?;
                ensure!(
                    token.unwrap_or(0) == reported.token,
                    "the reported token is not the holder's"
                );
                for lease in &released {
                    let tombstone = &mut lock.tombstones[lease.attempt];
                    tombstone.expires_at = tombstone.expires_at.max(at.now + MIN_TOMBSTONE_TTL);
                    tombstone.revoked_until =
                        tombstone.revoked_until.max(at.now + MIN_TOMBSTONE_TTL);
                }
                lock.holders = kept;
                lock.last_ended_mode = Some(mode);
                lock.last_token += 1;
                lock.grant_waiters(None, &snapshots[name], &at).map(drop)
            }
            (None, ForceReleaseResult::NotHeld) => self.check_optional_handoff(name, snapshots),
            (Some(_), ForceReleaseResult::NotHeld) => {
                Err("a held lock was not force-released".to_owned())
            }
            (None, ForceReleaseResult::Released { .. }) => {
                Err("force-released although no lease matched".to_owned())
            }
            (_, other) => panic!("unknown result {other:?}"),
        }
    }

    /// Checks a resize. An increase applies before waiters are granted. A decrease applies after
    /// granting the waiters that were already eligible.
    fn check_resize(
        &mut self,
        name: usize,
        (from, to): (u32, u32),
        latest_version: bool,
        response: ResizeResponse,
        snapshots: &[LockSnapshot],
    ) -> CheckResult {
        let at = self.at;
        let previous_version = self.resize_version(name).unwrap_or_default();
        let lock = &mut self.locks[name];
        let ResizeResponse::Changed { version } = response else {
            lock.grant_waiters(None, &snapshots[name], &at)?;
            let ResizeResponse::Unchanged { current, version } = response else {
                return Ok(());
            };
            ensure!(
                version == previous_version,
                "resize version is {version}, expected {previous_version}"
            );
            let capacity = lock.resized.as_ref().map(|resized| resized.capacity);
            let held = lock.holders.first().map(|lease| lease.mode);
            let valid = match (current, held) {
                (Some(current), None | Some(LockMode::Permits { .. })) if capacity.is_some() => {
                    has_capacity(current, capacity)
                }
                (current, held) => {
                    current == held || current.zip(held).is_some_and(|(a, b)| a.is_compatible(b))
                }
            };
            ensure!(
                valid,
                "reported {current:?}, but held as {held:?} and resized to {capacity:?}"
            );
            let other = current.is_some_and(|current| !has_capacity(current, Some(from)));
            ensure!(other || !latest_version, "a valid resize was rejected");
            return Ok(());
        };
        ensure!(latest_version, "a resize with a stale version succeeded");
        if to < from {
            lock.grant_waiters(None, &snapshots[name], &at)?;
        }
        let capacity = lock.resized.as_ref().map(|resized| resized.capacity);
        ensure!(
            capacity.is_none_or(|capacity| capacity == from),
            "resized from {from}, but the capacity was {capacity:?}"
        );
        let other = lock.holders.iter().find(|held| !has_capacity(held.mode, Some(from)));
        ensure!(other.is_none(), "resized from {from} despite the holder {other:?}");
        lock.resize(from, to, version);
        lock.grant_waiters(None, &snapshots[name], &at)?;
        let last = lock.last_token;
        ensure!(
            version > previous_version,
            "resize version {version} is not greater than {previous_version}"
        );
        lock.last_token = last.max(version);
        Ok(())
    }

    /// Checks the hand-off, if any, of an operation that is allowed but not required to grant
    /// waiters.
    fn check_optional_handoff(&mut self, name: usize, snapshots: &[LockSnapshot]) -> CheckResult {
        let lock = &mut self.locks[name];
        let handed_off =
            (0..ATTEMPT_COUNT).any(|attempt| lock.is_new_holder(attempt, &snapshots[name]));
        if handed_off {
            lock.grant_waiters(None, &snapshots[name], &self.at).map(drop)
        } else {
            Ok(())
        }
    }
}

/// Returns whether `mode` is a semaphore with the `expected` capacity.
fn has_capacity(mode: LockMode, expected: Option<u32>) -> bool {
    matches!(mode, LockMode::Permits { capacity, .. } if expected == Some(capacity))
}
