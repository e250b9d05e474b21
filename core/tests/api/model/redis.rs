//! Runs histories against the production Lua scripts on a simulated Redis server.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use leasehold::raw::queue::AcquireResponse;
use leasehold::raw::{
    BatchMode, CurrentHolder, QueueOptions, RenewResponse, ResizeResponse, Timestamp,
};
use leasehold::{ForceReleaseResult, LockMode, LostReason};
use leasehold_testkit::contract::{SimRedisHarness, StoreHarness};
use leasehold_testkit::model::{
    AcquireOp, LockSnapshot, Op, Outcome, RulesSut, StoreSut, SystemUnderTest, attempt_of,
    run_history,
};

use super::{STEPS, for_each_mix};

#[test]
fn redis_store_matches_state_machine() {
    for_each_mix("Redis", STEPS, |history| check_history(&SimRedisHarness::new(1), history, &[]));
}

/// The clock offsets of the nodes between which a lock moves, in milliseconds.
pub(super) const CLOCK_OFFSETS: &[u64] = &[10_000, 0, 300_000, 299_900, 40, 7_200_000, 500];

#[test]
fn migrations_between_clocks_change_nothing() {
    for_each_mix("migrating Redis", STEPS, |history| {
        check_history(&SimRedisHarness::new(1), history, CLOCK_OFFSETS)
    });
}

/// Checks a history against the specification and the state machine. Before each step, the keys migrate to
/// the next of `clock_offsets`, if there are any.
pub(super) fn check_history(
    harness: &SimRedisHarness,
    history: &[Op],
    clock_offsets: &[u64],
) -> Result<(), String> {
    let history = adapt_for_redis(history);
    let expected = run_history(&mut RulesSut::default(), &history)?;
    let store = StoreSut::new(harness, RulesSut::default().timestamp());
    let clock_offsets = clock_offsets.iter().cycle();
    let actual = run_history(&mut Migrating { harness, store, clock_offsets }, &history)?;
    check_equivalent_traces(&history, &actual, &expected)?;
    // A waiter can live for a day, and so does the record of a resize.
    harness.advance(Duration::from_secs(26 * 3600));
    let keys = keys_of_names(harness);
    if keys.is_empty() { Ok(()) } else { Err(format!("leaked keys: {keys:?}")) }
}

struct Migrating<'a> {
    harness: &'a SimRedisHarness,
    store: StoreSut<'a>,
    clock_offsets: std::iter::Cycle<std::slice::Iter<'a, u64>>,
}

impl SystemUnderTest for Migrating<'_> {
    fn apply(&mut self, op: &Op, expected: Option<u64>) -> Outcome {
        if let Some(offset) = self.clock_offsets.next() {
            self.harness.migrate(Duration::from_millis(*offset));
        }
        self.store.apply(op, expected)
    }

    fn snapshot(&mut self, name: usize) -> LockSnapshot {
        self.store.snapshot(name)
    }

    fn timestamp(&self) -> Timestamp {
        self.store.timestamp()
    }
}

/// Covers a full queue of expired waiters that a new waiter replaces, and a sole waiter that is
/// granted the lock but never confirms it.
#[test]
fn abandoned_keys_expire() {
    let acquire = |attempt, mode, waits: bool| {
        let millis = Duration::from_millis;
        let wait = QueueOptions {
            waiter_ttl: millis(250),
            handoff_ttl: millis(150),
            direct_handoff: false,
            heartbeat_interval: millis(100),
            max_queue: 2,
            priority: 0,
            token_count: 1,
            backlog: 0,
        };
        let wait = waits.then_some(wait);
        let (ttl, lock_delay) = (millis(500), millis(100));
        Op::Acquire(
            vec![AcquireOp { name: 1, attempt, mode, ttl, lock_delay, wait }],
            BatchMode::Independent,
        )
    };
    let expire_waiters = Op::Advance(Duration::from_millis(250));
    let release = Op::Release { name: 1, attempt: 4, tombstone_ttl: None };
    let exclusive = |attempt, wait| acquire(attempt, LockMode::Exclusive, wait);
    let permit = LockMode::Permits { count: 1, capacity: 4 };
    let all_permits = LockMode::Permits { count: 4, capacity: 4 };
    for history in [
        vec![
            exclusive(4, false),
            exclusive(0, true),
            exclusive(1, true),
            expire_waiters,
            exclusive(5, true),
        ],
        vec![exclusive(4, false), acquire(0, LockMode::Shared, true), release.clone()],
        vec![acquire(4, all_permits, false), acquire(0, permit, true), release],
    ] {
        assert_no_leaked_keys(&history);
    }
}

/// The locks are reused more than a minute after their leases would have expired. A leftover
/// tombstone would keep the scripts from taking their fast path.
#[test]
fn rarely_used_lock_has_no_queue_or_tombstones() {
    let request = |name, attempt| {
        let (ttl, lock_delay) = (Duration::from_secs(30), Duration::from_millis(100));
        AcquireOp { name, attempt, mode: LockMode::Exclusive, ttl, lock_delay, wait: None }
    };
    let use_once = |first, second, batch_mode| {
        let release = |name, attempt| Op::Release { name, attempt, tombstone_ttl: None };
        let acquire = Op::Acquire(vec![request(0, first), request(1, second)], batch_mode);
        [acquire, release(0, first), release(1, second), Op::Advance(Duration::from_secs(91))]
    };
    for batch_mode in [BatchMode::Atomic, BatchMode::Independent] {
        let history = [use_once(0, 1, batch_mode), use_once(2, 3, batch_mode)].concat();
        let harness = SimRedisHarness::new(1);
        run_history(&mut StoreSut::new(&harness, RulesSut::default().timestamp()), &history)
            .expect("history satisfies the spec");
        let keys = harness.keys();
        let blocks_fast_path =
            |key: &String| key.contains(":queue:") || key.contains(":tombstones:");
        assert!(!keys.iter().any(blocks_fast_path), "{batch_mode:?}: {keys:?}");
    }
}

fn assert_no_leaked_keys(history: &[Op]) {
    let harness = SimRedisHarness::new(1);
    run_history(&mut StoreSut::new(&harness, RulesSut::default().timestamp()), history)
        .expect("history satisfies the spec");
    harness.advance(Duration::from_secs(180));
    assert_eq!(keys_of_names(&harness), [""; 0]);
}

/// Returns all keys but the slots' last tokens, which never expire.
fn keys_of_names(harness: &SimRedisHarness) -> Vec<String> {
    harness.keys().into_iter().filter(|key| !key.ends_with("}:token")).collect()
}

/// Adapts a history to the known differences between Redis and the state machine.
///
/// - Redis has one clock, with millisecond precision. Durations are truncated, and wall clock steps
///   are dropped.
/// - A release without waiters may leave a record of the lease, so that reusing the attempt id is
///   rejected as if the lease had expired. Real clients never reuse ids. An attempt that acquires
///   again therefore releases twice.
/// - That record does not reflect renewals. A renewed attempt therefore stops acquiring after its
///   release, or one minute after its first renewal.
/// - A request that finds the queue full removes expired waiters, which lose their positions. So
///   either waiters never expire or the queue never fills.
/// - Expired waiters also disappear with the lock's keys, after two minutes at the earliest. A history
///   whose waiters can expire ends before that.
/// - An atomic batch of one request is treated as an independent request.
fn adapt_for_redis(history: &[Op]) -> Vec<Op> {
    let truncate =
        |duration: &Duration| Duration::from_millis(u64::try_from(duration.as_millis()).unwrap());
    let acquires_again = |rest: &[Op], lock: usize, id: usize| {
        rest.iter().any(|op| match op {
            Op::Acquire(requests, _) => {
                requests.iter().any(|request| (request.name, request.attempt) == (lock, id))
            }
            _ => false,
        })
    };
    // Half of the histories keep their short queues and get long-lived waiters.
    let short_queue = history.len().is_multiple_of(2);
    let adjust_queue = |request: &AcquireOp| {
        let wait = request.wait.map(|wait| match wait.max_queue {
            _ if short_queue => QueueOptions { waiter_ttl: Duration::from_secs(86_400), ..wait },
            0 => wait,
            _ => QueueOptions { max_queue: 10_000, ..wait },
        });
        AcquireOp { wait, ..request.clone() }
    };
    let renewed = |until: usize, lock: usize, id: usize| {
        let is_renewal = |op: &Op| matches!(op, Op::Renew { name, attempt, .. } if (*name, *attempt) == (lock, id));
        history[..until].iter().any(is_renewal)
    };
    let (mut steps, mut retired) = (Vec::new(), HashSet::new());
    let (mut now, mut renewed_at) = (Duration::ZERO, HashMap::new());
    for (index, op) in history.iter().enumerate() {
        match op {
            Op::Advance(duration) => {
                now += truncate(duration);
                if !short_queue && now >= Duration::from_secs(120) {
                    break;
                }
                steps.push(Op::Advance(truncate(duration)));
            }
            Op::StepWallClock(_) => {}
            Op::Heartbeat { name, attempts, .. } if short_queue => {
                let (name, attempts) = (*name, attempts.clone());
                steps.push(Op::Heartbeat {
                    name,
                    attempts,
                    waiter_ttl: Duration::from_secs(86_400),
                });
            }
            Op::Acquire(requests, batch_mode) => {
                let batch_mode =
                    if requests.len() == 1 { BatchMode::Independent } else { *batch_mode };
                let is_allowed = |request: &&AcquireOp| {
                    let key = (request.name, request.attempt);
                    let is_recent = |at: &Duration| now < *at + Duration::from_secs(60);
                    !retired.contains(&key) && renewed_at.get(&key).is_none_or(is_recent)
                };
                let requests: Vec<AcquireOp> =
                    requests.iter().filter(is_allowed).map(adjust_queue).collect();
                if !requests.is_empty() {
                    steps.push(Op::Acquire(requests, batch_mode));
                }
            }
            Op::Release { name, attempt, tombstone_ttl: None }
                if renewed(index, *name, *attempt) =>
            {
                retired.insert((*name, *attempt));
                steps.push(op.clone());
            }
            Op::Release { name, attempt, tombstone_ttl: None }
                if acquires_again(&history[index..], *name, *attempt) =>
            {
                steps.extend([op.clone(), op.clone()]);
            }
            other => {
                if let Op::Renew { name, attempt, .. } = other {
                    renewed_at.entry((*name, *attempt)).or_insert(now);
                }
                steps.push(other.clone());
            }
        }
    }
    steps
}

type Trace = Vec<(Outcome, Vec<LockSnapshot>)>;

/// Checks that two traces are equal after [`normalize`].
fn check_equivalent_traces(history: &[Op], actual: &Trace, expected: &Trace) -> Result<(), String> {
    let mut previous: Vec<LockSnapshot> = Vec::new();
    for (index, (actual, expected)) in actual.iter().zip(expected).enumerate() {
        let holders = expected.1.iter().chain(&previous).flat_map(|snapshot| &snapshot.holders);
        let holder_attempts: Vec<usize> = holders.map(|holder| holder.attempt).collect();
        let op = &history[index];
        let (actual, expected) =
            (normalize(op, actual, &holder_attempts), normalize(op, expected, &holder_attempts));
        if actual != expected {
            return Err(format!("step {index}: store: {actual:?}\n  state machine: {expected:?}"));
        }
        previous.clone_from(&expected.1);
    }
    Ok(())
}

/// Clears the fields that may differ between stores: token values, which the spec checks in each
/// trace, and which of multiple holders a response reports.
fn normalize(
    op: &Op,
    (outcome, snapshots): &(Outcome, Vec<LockSnapshot>),
    holder_attempts: &[usize],
) -> (Outcome, Vec<LockSnapshot>) {
    let clear_client = |holder: &mut Option<CurrentHolder>| {
        if let Some(client_info) = holder.as_mut().and_then(|holder| holder.client_info.as_mut()) {
            assert!(
                holder_attempts.contains(&attempt_of(client_info)),
                "{client_info:?} is not a holder"
            );
            *client_info = std::sync::Arc::default();
        }
    };
    let (mut outcome, mut snapshots) = (outcome.clone(), snapshots.clone());
    let is_free = matches!(op, Op::Renew { name, .. } if snapshots[*name].holders.is_empty());
    match &mut outcome {
        Outcome::Acquire(responses) => {
            for response in responses {
                match response {
                    AcquireResponse::Granted { fencing_token: token, .. } => *token = 0,
                    AcquireResponse::Busy { holder } => clear_client(holder),
                    AcquireResponse::ModeConflict { current: LockMode::Permits { count, .. } } => {
                        *count = 0
                    }
                    _ => {}
                }
            }
        }
        Outcome::ForceRelease(ForceReleaseResult::Released {
            fencing_token: token,
            client_info,
            ..
        }) => {
            assert!(
                holder_attempts.contains(&attempt_of(client_info)),
                "{client_info:?} was not a holder"
            );
            (*token, *client_info) = (None, std::sync::Arc::default());
        }
        Outcome::Resize(ResizeResponse::Changed { version }) => *version = 0,
        Outcome::Resize(ResizeResponse::Unchanged { current, version }) => {
            *version = (*version).min(1);
            if let Some(LockMode::Permits { count, .. }) = current {
                *count = 0;
            }
        }
        // If the lock is free again, the scripts may remember a later holder that the state machine
        // has forgotten.
        Outcome::Renew(RenewResponse::Lost(reason @ LostReason::Superseded)) if is_free => {
            *reason = LostReason::Expired;
        }
        _ => {}
    }
    for holder in snapshots.iter_mut().flat_map(|snapshot| &mut snapshot.holders) {
        holder.token = 0;
    }
    (outcome, snapshots)
}
