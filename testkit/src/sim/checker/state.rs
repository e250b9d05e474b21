//! The checker's state, and the methods through which the simulator reports events.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::RECOVERY_TIME;
use super::cohort::CohortHolder;
use super::ops::{Op, OpRequest, Outcome};
use super::ownership::LockHistory;
use crate::sim::coverage::Coverage;
use crate::sim::fault::Fault;
use crate::sim::mix::LockDef;
use crate::sim::net::{AttemptId, ParsedRequest, Phase};
use crate::sim::redis::take_request;
use crate::sim::scheduler::{Incarnation, Scheduler};

/// A fault that changes the server's leases without a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StoreAnomaly {
    /// All data is lost.
    DataLoss,
    /// The most recent writes are lost.
    Rollback,
    /// The clock steps forward and leases expire early, which is a documented limitation.
    ClockForward,
    /// The clock steps back by this duration, which can revive expired leases.
    ClockBack(u64),
}

#[derive(Debug, Default)]
pub(crate) struct CheckResult {
    /// The first violation.
    pub(crate) violation: Option<String>,
    pub(crate) trace: Vec<String>,
    pub(crate) coverage: Coverage,
    pub(crate) operations: u64,
}

pub(crate) struct Checker {
    pub(super) scheduler: Arc<Scheduler>,
    pub(super) locks: Vec<LockDef>,
    /// The minimum one-way latency.
    pub(super) latency: u64,
    traced: bool,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) ops: Vec<Op>,
    /// The operations that have not ended.
    active: BTreeSet<usize>,
    pub(super) op_by_attempt: BTreeMap<AttemptId, usize>,
    /// Multi-lock attempts whose lock is not known yet, with the group's first operation and their
    /// creation time.
    unassigned: BTreeMap<AttemptId, (usize, u64)>,
    /// Each attempt's last known position in its lock's queue.
    pub(super) positions: BTreeMap<AttemptId, Vec<u8>>,
    /// When the server drops each waiter, unless it sends another heartbeat.
    pub(super) waiter_expiries: BTreeMap<AttemptId, u64>,
    pub(super) locks: Vec<LockHistory>,
    /// The local time at which each attempt last sent an acquire, heartbeat or renewal.
    pub(super) last_sent: BTreeMap<AttemptId, u64>,
    /// The time at which the server last executed such a request for each attempt.
    pub(super) last_executed: BTreeMap<AttemptId, u64>,
    /// The server time at which each attempt's tombstone was written.
    pub(super) tombstoned_ms: BTreeMap<AttemptId, i64>,
    /// The end of the latest fault that affects each node.
    pub(super) disrupted_until: Vec<u64>,
    pub(super) paused_until: Vec<u64>,
    /// Whether the next observed changes come from a [`StoreAnomaly`], and so need no request.
    pub(super) in_anomaly: bool,
    /// The total duration by which the server's clock has stepped back.
    pub(super) clock_rewind: u64,
    pub(super) has_lost_data: bool,
    pub(super) has_had_anomaly: bool,
    pub(super) cohort_holder: Option<CohortHolder>,
    /// The time of the last rollback, or 0.
    pub(super) rolled_back_at: u64,
    /// Fencing tokens are ordered only within one epoch.
    pub(super) epoch: u32,
    pub(super) server_drift_ppb: i64,
    /// A hash of all bytes that clients have sent.
    sent_bytes: DefaultHasher,
    pub(super) result: CheckResult,
}

impl Checker {
    pub(crate) fn new(
        scheduler: Arc<Scheduler>,
        locks: Vec<LockDef>,
        nodes: usize,
        latency: u64,
        traced: bool,
    ) -> Arc<Self> {
        let state = Mutex::new(State {
            locks: locks.iter().map(|_| LockHistory::default()).collect(),
            disrupted_until: vec![0; nodes],
            paused_until: vec![0; nodes],
            ..State::default()
        });
        Arc::new(Self { scheduler, locks, latency, traced, state })
    }

    pub(crate) fn set_server_drift(&self, ppb: i64) {
        self.state().server_drift_ppb = ppb;
    }

    /// Appends a line to the trace, if tracing is enabled.
    pub(crate) fn trace(&self, message: impl FnOnce() -> String) {
        if self.traced {
            let line = format!("{:>11.6} {}", self.scheduler.now() as f64 / 1e9, message());
            self.state().result.trace.push(line);
        }
    }

    /// Records a violation.
    pub(crate) fn fail(&self, message: String) {
        self.trace(|| format!("!!! {message}"));
        let at = self.scheduler.now() as f64 / 1e9;
        self.state().result.violation.get_or_insert_with(|| format!("{message} (at {at:.6} s)"));
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.state().result.violation.is_some()
    }

    pub(crate) fn take_result(&self) -> CheckResult {
        std::mem::take(&mut self.state().result)
    }

    /// Returns values that identify the history, including every byte that the clients sent.
    pub(crate) fn history_digest(&self) -> Vec<u64> {
        let state = self.state();
        let times = |op: &Op| {
            let ended = op.ended.map_or(0, |(at, _)| at);
            [op.started, op.held_since, ended, op.deadline.unwrap_or_default()]
        };
        state.ops.iter().flat_map(times).chain([state.sent_bytes.finish()]).collect()
    }

    pub(crate) fn record_fault(&self, fault: Fault, phase: Phase) {
        self.state().result.coverage.record_fault(fault, phase);
    }

    pub(crate) fn count_operation(&self) {
        self.state().result.operations += 1;
    }

    /// Records a fault that may affect any node until time `until`.
    pub(crate) fn on_disruption(&self, until: u64) {
        self.state().disrupted_until.iter_mut().for_each(|end| *end = until.max(*end));
    }

    /// Records a fault that affects `node` until time `until`.
    pub(crate) fn on_node_disruption(&self, node: usize, until: u64) {
        let end = &mut self.state().disrupted_until[node];
        *end = until.max(*end);
    }

    pub(crate) fn on_faults_stopped(&self, now: u64) {
        self.state().disrupted_until.fill(now);
        self.trace(|| "--- faults have stopped".to_owned());
    }

    /// Records that `node` is paused until time `until`. The current time ends a pause early.
    pub(crate) fn on_pause(&self, node: usize, until: u64) {
        let end = &mut self.state().paused_until[node];
        *end = if until > self.scheduler.now() { until.max(*end) } else { until };
    }

    pub(crate) fn on_store_anomaly(&self, anomaly: StoreAnomaly) {
        let mut state = self.state();
        state.locks.iter_mut().for_each(LockHistory::mark_uncertain);
        state.has_had_anomaly = true;
        state.in_anomaly |= anomaly != StoreAnomaly::ClockForward;
        // Fencing tokens keep increasing after data loss (because of the clock) and after a step
        // back (because of the stored token). After both they may not, so a new epoch starts.
        if let StoreAnomaly::ClockBack(step) = anomaly {
            state.epoch += u32::from(state.has_lost_data);
            state.clock_rewind += step;
            return;
        }
        state.ops.iter_mut().filter(|op| op.ended.is_none()).for_each(|op| op.exempt = true);
        state.tombstoned_ms.clear();
        if anomaly == StoreAnomaly::ClockForward {
            return;
        }
        let is_rollback = anomaly == StoreAnomaly::Rollback;
        if is_rollback {
            state.rolled_back_at = self.scheduler.now();
        }
        state.has_lost_data = true;
        state.epoch += u32::from(state.clock_rewind > 0);
        for lock in &mut state.locks {
            (lock.last_mode, lock.last_mode_unknown) = (None, is_rollback);
        }
    }

    /// Returns the total duration by which the server's clock has stepped back.
    pub(crate) fn clock_rewind(&self) -> u64 {
        self.state().clock_rewind
    }

    pub(crate) fn on_crash(&self, process: Incarnation) {
        let now = self.scheduler.now();
        let mut state = self.state();
        let State { ops, active, .. } = &mut *state;
        active.retain(|id| {
            let op = &mut ops[*id];
            let crashed = op.process == process;
            if crashed {
                op.ended = Some((now, Outcome::Crashed));
                op.held = false;
            }
            !crashed
        });
    }

    /// Starts one operation for each lock of a call, and returns their ids.
    pub(crate) fn begin_ops(&self, process: Incarnation, requests: &[OpRequest]) -> Range<usize> {
        let now = self.scheduler.now();
        let local_now = self.scheduler.local_now(process.node).as_nanos();
        let mut state = self.state();
        let group = state.ops.len()..state.ops.len() + requests.len();
        for request in requests {
            state.ops.push(Op::new(process, *request, group.clone(), now, local_now));
            state.block_readers(request.lock, request.mode, now);
        }
        state.active.extend(group.clone());
        drop(state);
        for (id, request) in group.clone().zip(requests) {
            let name = &self.locks[request.lock].name;
            self.trace(|| format!("n{} op{id} requests {name} {request:?}", process.node));
        }
        group
    }

    pub(crate) fn end_op(&self, id: usize, outcome: Outcome) {
        let now = self.scheduler.now();
        let mut state = self.state();
        let op = &mut state.ops[id];
        if op.ended.is_some() {
            return;
        }
        op.ended = Some((now, outcome));
        op.held = false;
        let OpRequest { lock, mode, .. } = op.request;
        state.block_readers(lock, mode, now);
        state.active.remove(&id);
        drop(state);
        self.trace(|| format!("op{id} ends: {outcome:?}"));
    }

    pub(crate) fn on_leaked(&self, id: usize) {
        self.trace(|| format!("op{id} is leaked"));
        let op = &mut self.state().ops[id];
        op.leaked = true;
        op.held &= op.lost_at.is_none();
    }

    /// Records that a worker extends a lease to `ttl`, which may be shorter or longer than before.
    pub(crate) fn on_extend(&self, id: usize, ttl: u64) {
        let mut state = self.state();
        let attempt = state.ops[id].attempt().cloned();
        for op in state.ops.iter_mut().filter(|op| op.attempt() == attempt.as_ref()) {
            op.request.ttl = op.request.ttl.max(ttl);
            op.min_ttl = op.min_ttl.min(ttl);
        }
    }

    /// Records that a client writes `bytes` to a connection.
    pub(crate) fn on_sent(&self, process: Incarnation, bytes: &[u8]) {
        self.collect_attempt_ids();
        let local_now = self.scheduler.local_now(process.node).as_nanos();
        let mut state = self.state();
        state.sent_bytes.write(bytes);
        let mut bytes = bytes.to_vec();
        while let Ok(Some(args)) = take_request(&mut bytes) {
            let request = ParsedRequest::new(&args);
            let is_lease_request = |attempt: &&AttemptId| {
                let phase = request.phase_of(attempt);
                matches!(phase, Some(Phase::Acquire | Phase::Heartbeat | Phase::Renew))
            };
            for (attempt, keys) in request.attempts.iter().zip(&request.keys) {
                if is_lease_request(&attempt) {
                    state.assign_attempt(&self.locks, attempt, &keys[0]);
                }
            }
            let attempts = request.attempts.iter().filter(is_lease_request);
            state.last_sent.extend(attempts.map(|id| (id.clone(), local_now)));
        }
    }

    /// Records that a proxy will send `request` a second time.
    pub(crate) fn on_duplicated(&self, request: &ParsedRequest) {
        self.for_each_op(request, |op, _| op.duplicated = true);
    }

    /// Records that a proxy forwards the first reply to a duplicated request. If only the second
    /// copy was granted, the client finds out only if it waits and so sends another request. See
    /// docs/stores/redis.md.
    pub(crate) fn on_first_reply_forwarded(&self, request: &ParsedRequest, is_error: bool) {
        let now = self.scheduler.now();
        self.for_each_op(request, |op, granted_at| {
            let will_retry = op.request.queues && !op.is_multi_lock() && !is_error;
            op.grant_hidden |= granted_at == Some(now) && !will_retry;
        });
    }

    /// Records that a proxy forwards an error as the second reply to a duplicated request, although
    /// the first copy may have been granted.
    pub(crate) fn on_second_error_forwarded(&self, request: &ParsedRequest) {
        self.for_each_op(request, |op, granted_at| {
            op.grant_hidden |= !op.held && granted_at.is_some();
        });
    }

    /// Calls `update` with the operation of each attempt in `request`, and with the time of its
    /// grant if the attempt holds the lock.
    fn for_each_op(&self, request: &ParsedRequest, update: impl Fn(&mut Op, Option<u64>)) {
        let mut state = self.state();
        let State { locks, op_by_attempt, ops, .. } = &mut *state;
        for attempt in &request.attempts {
            let Some(op) = op_by_attempt.get(attempt).map(|id| &mut ops[*id]) else { continue };
            let granted_at = locks[op.request.lock].held_since(attempt);
            update(op, granted_at);
        }
    }

    /// Returns whether a node is holding, waiting or idle.
    pub(crate) fn node_phase(&self, node: usize) -> Phase {
        let state = self.state();
        let mut ops = state.active_ops().filter(|(_, op)| op.process.node == node);
        if ops.clone().any(|(_, op)| op.held) {
            Phase::Holding
        } else if ops.any(|(_, op)| op.is_waiting()) {
            Phase::Waiting
        } else {
            Phase::Idle
        }
    }

    /// Returns the name of an attempt's operation, for the trace.
    pub(crate) fn op_name(&self, attempt: &[u8]) -> String {
        self.collect_attempt_ids();
        self.state().op_name(attempt)
    }

    /// Assigns newly generated attempt ids to their operations.
    pub(super) fn collect_attempt_ids(&self) {
        for (op, bytes) in self.scheduler.take_attempt_ids() {
            let attempt = format!("{:032x}", u128::from_be_bytes(bytes)).into_bytes();
            let (now, mut state) = (self.scheduler.now(), self.state());
            if state.ops[op].is_multi_lock() {
                state.unassigned.insert(attempt, (op, now));
            } else {
                state.op_by_attempt.insert(attempt.clone(), op);
                state.ops[op].attempts.push((attempt, now));
            }
        }
    }

    /// Returns true if a lease with this ttl may expire because of normal network latency alone.
    pub(super) fn is_too_short(&self, ttl: u64) -> bool {
        ttl <= 40 * self.latency
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Assigns a multi-lock's attempt id to the operation for the lock `name`, which is known from
    /// the first request that carries the id.
    fn assign_attempt(&mut self, locks: &[LockDef], attempt: &[u8], name: &[u8]) {
        let Some((first_op, created_at)) = self.unassigned.remove(attempt) else { return };
        let mut group = self.ops[first_op].group.clone();
        if let Some(op) = group.find(|id| locks[self.ops[*id].request.lock].name.as_bytes() == name)
        {
            self.op_by_attempt.insert(attempt.to_vec(), op);
            self.ops[op].attempts.push((attempt.to_vec(), created_at));
        }
    }

    pub(super) fn op_name(&self, attempt: &[u8]) -> String {
        match self.op_by_attempt.get(attempt) {
            Some(op) => format!("op{op}"),
            None => format!("unknown attempt {}", attempt.escape_ascii()),
        }
    }

    pub(super) fn active_ops(&self) -> impl Iterator<Item = (usize, &Op)> + Clone {
        self.active.iter().map(|id| (*id, &self.ops[*id]))
    }

    /// Returns true if the operation's current attempt holds its lock in the store.
    pub(super) fn holds_in_store(&self, op: &Op) -> bool {
        op.attempt().is_some_and(|id| self.locks[op.request.lock].holders.contains_key(id))
    }

    /// Returns the end of the latest fault or pause on the operation's node.
    pub(super) fn impaired_until(&self, op: &Op) -> u64 {
        self.disrupted_until[op.process.node].max(self.paused_until[op.process.node])
    }

    /// Returns true if all nodes have recovered from all faults.
    pub(super) fn is_stable(&self, now: u64) -> bool {
        self.disrupted_until.iter().all(|end| end + RECOVERY_TIME < now)
    }
}
