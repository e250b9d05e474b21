//! The interface to a system under test, and the loop that runs a history against it.

use std::sync::Arc;
use std::time::Duration;

use leasehold::raw::queue::{AcquireResponse, Heartbeat, HeartbeatResponse};
use leasehold::raw::{
    AcquireRequest, AttemptId, QueueOptions, ReleaseResponse, RenewResponse, ResizeRequest,
    ResizeResponse, Timestamp,
};
use leasehold::{ClientInfo, Error, ErrorKind, ForceReleaseResult, LockInfo, LockMode, Name};

use super::op::LOCK_COUNT;
use super::{AcquireOp, Op, Spec};

/// The result of one operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The responses to an acquire, one per request.
    Acquire(Vec<AcquireResponse>),
    /// The response to a heartbeat.
    Heartbeat(HeartbeatResponse),
    /// The response to a renewal.
    Renew(RenewResponse),
    /// The response to a release.
    Release(ReleaseResponse),
    /// The response to a force release.
    ForceRelease(ForceReleaseResult),
    /// The response to a resize.
    Resize(ResizeResponse),
    /// The operation failed.
    Error(ErrorKind),
    /// The operation only changed a clock.
    ClockChanged,
}

/// The visible state of one lock.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LockSnapshot {
    /// The holders, sorted by attempt.
    pub holders: Vec<HolderSnapshot>,
    /// The attempt and remaining ttl of each waiter, in queue order.
    pub queue: Vec<(usize, Duration)>,
}

/// The visible state of one holder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HolderSnapshot {
    /// The index of the attempt.
    pub attempt: usize,
    /// The mode of the lease.
    pub mode: LockMode,
    /// The fencing token.
    pub token: u64,
    /// The time until the lease expires in the store.
    pub store_ttl: Duration,
    /// Whether the lease was handed off and is not yet confirmed.
    pub provisional: bool,
}

/// A lock implementation that can run a history.
pub trait SystemUnderTest {
    /// Applies one operation. `expected` is the fencing token for a conditional force release, or
    /// the version for a resize.
    fn apply(&mut self, op: &Op, expected: Option<u64>) -> Outcome;

    /// Returns the current state of the lock `name`.
    fn snapshot(&mut self, name: usize) -> LockSnapshot;

    /// Returns the current boot time and wall time.
    fn timestamp(&self) -> Timestamp;
}

/// Runs `history` against `sut` and checks each step against the [`Spec`]. Returns the outcome and
/// the snapshots of each step.
///
/// A snapshot costs more than an operation, so a lock that the operation does not involve is
/// checked only after a clock change and after the last step. An unintended change is still visible
/// then.
///
/// # Errors
/// Describes the first violation of the specification.
pub fn run_history(
    sut: &mut dyn SystemUnderTest,
    history: &[Op],
) -> Result<Vec<(Outcome, Vec<LockSnapshot>)>, String> {
    let mut spec = Spec::new(sut.timestamp());
    let mut trace: Vec<(Outcome, Vec<LockSnapshot>)> = Vec::with_capacity(history.len());
    for (index, op) in history.iter().enumerate() {
        let expected = match op {
            Op::ForceRelease { name, check_token: true } => spec.last_token(*name),
            Op::Resize { name, latest_version: true, .. } => spec.resize_version(*name),
            _ => None,
        };
        let outcome = sut.apply(op, expected);
        let is_last = index + 1 == history.len();
        let snapshots: Vec<LockSnapshot> = (0..LOCK_COUNT)
            .map(|name| match trace.last() {
                Some((_, snapshots)) if !is_last && !op.touches(name) => snapshots[name].clone(),
                _ => sut.snapshot(name),
            })
            .collect();
        spec.check(op, &outcome, &snapshots, sut.timestamp()).map_err(|violation| {
            format!("step {index}, {op:?}: {violation}\n  outcome: {outcome:?}")
        })?;
        trace.push((outcome, snapshots));
    }
    Ok(trace)
}

/// Returns the name of the lock with index `name`.
#[must_use]
pub(super) fn lock_name(name: usize) -> Name {
    Name::new(format!("lock {name}")).expect("lock name is valid")
}

/// Returns the id of an attempt, which is the same on every call.
#[must_use]
pub(super) fn attempt_id(name: usize, attempt: usize) -> AttemptId {
    let mut bytes = [0x5A; 16];
    bytes[0] = u8::try_from(name).unwrap_or_default();
    bytes[1] = u8::try_from(attempt).unwrap_or_default();
    AttemptId::from_bytes(bytes)
}

/// Builds the store request for `op`. The client's pid carries the attempt index.
#[must_use]
pub(super) fn acquire_request(op: &AcquireOp) -> AcquireRequest {
    let mut client_info = ClientInfo::default();
    client_info.pid = op.attempt as u32;
    AcquireRequest {
        name: lock_name(op.name),
        mode: op.mode,
        attempt_id: attempt_id(op.name, op.attempt),
        ttl: op.ttl,
        lock_delay: op.lock_delay,
        auto_renew: true,
        wait: op.wait,
        owner: None,
        client_info: Arc::new(client_info),
    }
}

/// Builds the heartbeat of [`Op::Heartbeat`].
pub(super) fn heartbeat(name: usize, attempts: &[usize], waiter_ttl: Duration) -> Heartbeat {
    let wait = Some(QueueOptions {
        waiter_ttl,
        handoff_ttl: Duration::from_millis(150),
        direct_handoff: false,
        heartbeat_interval: Duration::from_millis(100),
        max_queue: 0,
        priority: 0,
        token_count: 1,
        backlog: 0,
    });
    let mode = LockMode::Exclusive;
    let ttl = Duration::ZERO;
    let lock_delay = Duration::ZERO;
    let request =
        |&attempt| acquire_request(&AcquireOp { name, attempt, mode, ttl, lock_delay, wait });
    Heartbeat { name: lock_name(name), waiters: attempts.iter().map(request).collect() }
}

/// Returns the outcome of one heartbeat. The order of its attempts is not specified.
pub(super) fn heartbeat_outcome(
    responses: leasehold::Result<Vec<leasehold::Result<HeartbeatResponse>>>,
) -> Outcome {
    match responses.and_then(|mut responses| responses.remove(0)) {
        Ok(mut response) => {
            response.repeat.sort();
            Outcome::Heartbeat(response)
        }
        Err(error) => error_outcome(&error),
    }
}

/// Returns the attempt index that `acquire_request` stored in `client_info`.
#[must_use]
pub fn attempt_of(client_info: &ClientInfo) -> usize {
    client_info.pid as usize
}

/// Builds a resize request. If `version` is `None`, the request carries a wrong version.
pub(super) fn resize_request(from: u32, to: u32, version: Option<u64>) -> ResizeRequest {
    ResizeRequest { from, to, version: version.unwrap_or(1) }
}

pub(super) fn error_outcome(error: &Error) -> Outcome {
    Outcome::Error(error.kind())
}

pub(super) fn to_snapshot(info: &LockInfo) -> LockSnapshot {
    let mut holders: Vec<HolderSnapshot> = info
        .holder
        .iter()
        .chain(&info.others)
        .map(|holder| HolderSnapshot {
            attempt: attempt_of(&holder.client_info),
            mode: holder.mode,
            token: holder.fencing_token.unwrap_or(0),
            store_ttl: holder.store_ttl,
            provisional: holder.provisional,
        })
        .collect();
    holders.sort_by_key(|holder| holder.attempt);
    LockSnapshot {
        holders,
        queue: info
            .waiters
            .iter()
            .map(|waiter| (attempt_of(&waiter.client_info), waiter.waiter_ttl))
            .collect(),
    }
}
