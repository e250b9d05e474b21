//! Checks time bounds: abandoned locks become free (O4), waiters are granted available locks, and
//! calls return in time and fail only for a valid reason (O5).
//!
//! The parent module lists the codes O1 to O8. Times are in nanoseconds. An `Op` records one call
//! for one lock. It makes one or more *attempts*, each with its own id in the store.

use std::ops::Range;

use super::ops::{Op, Outcome};
use super::state::{Checker, State};
use super::{HANDOFF_TTL, RECOVERY_TIME};
use crate::sim::mix::{LockType, Mode};
use crate::sim::{MS, SECOND};

/// The longest time from the end of a fault until a retried request succeeds. It covers the timeout
/// of a lost request and the backoff before the retry.
const RETRY_BOUND: u64 = 9 * SECOND;
/// The longest time until a waiter's next heartbeat: the interval of one second, plus a margin.
const HEARTBEAT_BOUND: u64 = SECOND * 3 / 2;
/// The time after its last heartbeat at which the server drops a waiter.
const WAITER_TTL: u64 = SECOND * 5 / 2;
/// The most that a client adds to that time after a slow response.
const MAX_WAITER_ALLOWANCE: u64 = 15 * SECOND;
/// The time for which a client may delay a request to batch it.
const MAX_BATCH_DELAY: u64 = 5 * MS;
/// The time by which a call may exceed its timeout.
const TIMEOUT_SLACK: u64 = 100 * MS;

impl Checker {
    pub(crate) fn check_liveness(&self) {
        self.collect_attempt_ids();
        let now = self.scheduler.now();
        let mut state = self.state();
        let violation = self
            .check_orphans(&state, now)
            .or_else(|| self.check_waiters(&mut state, now))
            .or_else(|| self.check_multi_locks(&state, now))
            .or_else(|| self.check_overdue_calls(&state, now));
        drop(state);
        if let Some(message) = violation {
            self.fail(message);
        }
    }

    /// O4: an attempt that has ended does not keep its lock.
    fn check_orphans(&self, state: &State, now: u64) -> Option<String> {
        state.locks.iter().enumerate().find_map(|(lock, history)| {
            history.holders.keys().find_map(|attempt| self.check_orphan(state, now, lock, attempt))
        })
    }

    fn check_orphan(&self, state: &State, now: u64, lock: usize, attempt: &[u8]) -> Option<String> {
        let (history, name) = (&state.locks[lock], &self.locks[lock].name);
        let id = *state.op_by_attempt.get(attempt)?;
        let op = &state.ops[id];
        if history.holders[attempt].expires_ms.is_none() {
            return Some(format!("O4: op{id} holds {name} without an expiry"));
        }
        let (ended, outcome) = op.attempt_end(attempt)?;
        // A release may have succeeded, and then been undone by a store anomaly. A rollback also
        // revives waiters, which are handed the lock afterwards.
        let revived_at = history.revived_at.max(state.rolled_back_at);
        let is_revived = revived_at > op.released_at.map_or(ended, |at| at.min(ended));
        let disrupted_until = state.disrupted_until[op.process.node];
        // The lock-delay is the extra time for which the store keeps a lease that is not renewed.
        let lock_delay = (op.request.ttl / 10).max(SECOND / 2);
        let store_ttl = op.request.ttl.max(2 * SECOND) + lock_delay;
        let ended = ended.max(revived_at);
        // A waiter that has crashed can be handed the lock until the server drops it.
        let is_dead_waiter = outcome == Outcome::Crashed && op.fencing_token == 0;
        let allowance = if is_dead_waiter { MAX_WAITER_ALLOWANCE } else { 0 };
        let expiry_bound = store_ttl + RECOVERY_TIME + 2 * SECOND + allowance + state.clock_rewind;
        if now > ended.max(disrupted_until) + expiry_bound {
            return Some(format!("O4: op{id} has ended ({outcome:?}) but still holds {name}"));
        }
        // The tighter bound below applies only if the client is able to clean up.
        let is_running =
            self.scheduler.is_alive(op.process) && state.paused_until[op.process.node] <= now;
        // With a short ttl, a multi-lock that failed may have lost a lease that the worker never
        // received. That lease is left to expire.
        let may_be_lost =
            op.is_multi_lock() && op.fencing_token == 0 && self.is_too_short(op.request.ttl);
        if outcome == Outcome::Crashed
            || !is_running
            || is_revived
            || may_be_lost
            || op.grant_hidden
        {
            return None;
        }
        // A lost lease expires one lock-delay after the holder's deadline, or up to `HANDOFF_TTL`
        // after it if a hand-off was not confirmed. It can expire later still, because the server
        // counts the ttl from when it executed the last renewal, not from when the holder sent it.
        let renewed = state.last_executed.get(attempt).copied().unwrap_or_default();
        let due = match outcome {
            Outcome::Lost => {
                (ended + lock_delay.max(HANDOFF_TTL)).max(renewed + op.request.ttl + lock_delay)
            }
            _ => ended,
        };
        let has_recovered = disrupted_until + RECOVERY_TIME < due;
        let bound = if has_recovered { SECOND / 3 + 20 * self.latency } else { RETRY_BOUND };
        let overdue = now.saturating_sub(due.max(disrupted_until));
        // If the server's clock steps back, it can revive a lease that the client considers
        // expired.
        (overdue > bound + state.clock_rewind).then(|| {
            format!(
                "O4: op{id} has ended, but has kept {name} for {} ms without a fault",
                overdue / MS
            )
        })
    }

    /// O5: a waiter is granted the lock soon after it becomes eligible.
    fn check_waiters(&self, state: &mut State, now: u64) -> Option<String> {
        let waiting = state.active_ops().filter(|(_, op)| op.is_waiting());
        for request in waiting.map(|(_, op)| op.request).collect::<Vec<_>>() {
            state.block_readers(request.lock, request.mode, now);
        }
        let mut queued = state.active_ops().filter(|(_, op)| op.is_waiting() && op.request.queues);
        queued.find_map(|(id, op)| {
            let (eligible_since, reason) = self.eligibility(state, id, op)?;
            let impaired_until = state.impaired_until(op);
            let waited = now.saturating_sub(op.started.max(eligible_since).max(impaired_until));
            let has_recovered = impaired_until + RECOVERY_TIME < now;
            let bound =
                if has_recovered { HEARTBEAT_BOUND + 20 * self.latency } else { RETRY_BOUND };
            let name = &self.locks[op.request.lock].name;
            (waited > bound).then(|| {
                format!("O5: op{id} has waited {} ms for {name} although {reason}", waited / MS)
            })
        })
    }

    /// Returns the time since which the waiter `op` could have been granted its lock, and the
    /// reason. Returns `None` if it still has to wait, or is part of a multi-lock.
    fn eligibility(&self, state: &State, id: usize, op: &Op) -> Option<(u64, &'static str)> {
        if op.is_multi_lock() {
            return None;
        }
        let lock = op.request.lock;
        let history = &state.locks[lock];
        if history.holders.is_empty() {
            return Some((history.last_vacated, "it is free"));
        }
        // If the server's clock has stepped back, dead waiters stay in the queue for longer.
        let slack = if state.clock_rewind > 0 { state.clock_rewind + WAITER_TTL } else { 0 };
        let crashed_waiters = state.last_expiry_of_crashed_waiters(lock);
        let mut modes = history.holders.values().map(|holder| holder.mode);
        match (self.locks[lock].lock_type, op.request.mode) {
            (LockType::ReadWrite, Mode::Shared) => {
                modes.all(|mode| mode == Mode::Shared).then(|| {
                    let since = history.readers_blocked_at.max(history.last_vacated);
                    (since.max(crashed_waiters) + slack, "only readers hold it and no writer waits")
                })
            }
            (LockType::Semaphore(capacity), Mode::Permits(count)) => {
                let used: u32 = modes.map(Mode::permits).sum();
                let position = |op: &Op| state.positions.get(op.attempt()?);
                let own = position(op)?;
                let is_head = state
                    .active_ops()
                    .filter(|(other, it)| {
                        *other != id && it.is_waiting() && it.request.lock == lock
                    })
                    .all(|(_, other)| position(other).is_none_or(|position| own <= position));
                (is_head && used + count <= capacity).then(|| {
                    // An earlier waiter that needed more permits may have left only recently.
                    let since = history.last_changed.max(state.last_end_ahead_of(lock, own));
                    (since.max(crashed_waiters) + slack, "enough permits are free")
                })
            }
            _ => None,
        }
    }

    /// O5: a multi-lock does not wait if all its missing locks are free, and two multi-locks do not
    /// deadlock.
    fn check_multi_locks(&self, state: &State, now: u64) -> Option<String> {
        let group = |op: &Op| &state.ops[op.group.clone()];
        let history = |op: &Op| &state.locks[op.request.lock];
        let held_since = |op: &Op| history(op).held_since(op.attempt()?);
        // Skip calls whose ttl is too short for the network latency. Such a call can lose one
        // lease, and request it again while it holds the others.
        let is_stable = |op: &Op| {
            state.impaired_until(op).max(op.started) + RECOVERY_TIME < now
                && group(op).iter().all(|op| !op.exempt && !self.is_too_short(op.min_ttl))
        };
        // Each call is represented by its first operation.
        let calls = state.active_ops().filter(|(id, op)| {
            op.is_multi_lock() && op.is_waiting() && op.group.start == *id && is_stable(op)
        });
        let bound = 2 * SECOND + 40 * self.latency;
        // Whether the multi-lock `holder` blocks the multi-lock `waiter`. A recent grant does not
        // count, because `holder` releases it if another lock is busy. Neither does a lock that
        // `waiter` once held and lost, because `waiter` then releases all its locks.
        let blocks = |holder: &Op, waiter: &Op| {
            let was_granted = |op: &Op| op.attempt().is_some_and(|id| history(op).was_granted(id));
            group(holder).iter().any(|held| {
                held.request.mode == Mode::Exclusive
                    && held_since(held).is_some_and(|since| since + bound < now)
                    && group(waiter)
                        .iter()
                        .any(|op| op.request.lock == held.request.lock && !was_granted(op))
            })
        };
        for (id, call) in calls.clone().filter(|(_, op)| op.request.queues) {
            let mut missing = group(call).iter().filter(|op| !state.holds_in_store(op));
            // The client requests the free locks only after it is granted the one it waited for.
            let last_grant = group(call).iter().filter_map(held_since).max().unwrap_or_default();
            if let Some(free_since) = missing.clone().map(|op| history(op).last_vacated).max()
                && missing.all(|op| history(op).holders.is_empty())
                && now > free_since.max(last_grant).max(call.started) + bound
            {
                return Some(format!("O5: op{id} still waits although its missing locks are free"));
            }
            if let Some((other, _)) =
                calls.clone().find(|(_, it)| blocks(call, it) && blocks(it, call))
            {
                return Some(format!("O5: op{id} and op{other} wait for each other's locks"));
            }
        }
        None
    }

    /// O5: a call returns by its timeout, unless it awaits its first response. That takes a few round
    /// trips after the last fault.
    fn check_overdue_calls(&self, state: &State, now: u64) -> Option<String> {
        state.active_ops().filter(|(_, op)| op.is_waiting()).find_map(|(id, op)| {
            // A multi-lock first releases the locks that it has acquired, even if its timeout
            // passed during a pause.
            let slack = TIMEOUT_SLACK + if op.is_multi_lock() { SECOND } else { 0 };
            let due = op.started_local + op.request.timeout? + slack;
            let local_now = self.scheduler.local_now(op.process.node).as_nanos();
            let recovered = state.impaired_until(op) + RECOVERY_TIME;
            let answered_by = op.started.max(recovered) + 20 * self.latency + slack;
            (local_now > due && now > answered_by).then(|| {
                format!(
                    "O5: op{id} has not returned {} ms after its timeout",
                    (local_now - due) / MS
                )
            })
        })
    }

    /// O5: without faults, a waiter learns of its grant from a notification, not a later heartbeat.
    pub(super) fn check_grant_delay(&self, state: &State, id: usize, now: u64) -> Option<String> {
        let op = &state.ops[id];
        let granted = state.locks[op.request.lock].held_since(op.attempt()?)?;
        let is_late = now > granted + MAX_BATCH_DELAY + 40 * self.latency;
        // A multi-lock holds some locks while it waits for others. A reentrant operation starts
        // after the grant.
        (is_late && !op.is_multi_lock() && op.started < granted && state.is_stable(now))
            .then(|| format!("O5: op{id} learns of its grant after {} µs", (now - granted) / 1000))
    }

    /// O5: no deadlock is reported, because the workload has none.
    ///
    /// A false report is allowed if the store still lists the owner as a holder, in two cases:
    /// - A cancelled attempt was granted, and the cancellation has not reached the server yet.
    /// - A rollback has revived a lease that had ended.
    pub(crate) fn on_deadlock(&self, id: usize) {
        let state = self.state();
        let op = &state.ops[id];
        let is_exception = state.ops[..id].iter().any(|earlier| {
            let Some((ended, _)) = earlier.ended else { return false };
            earlier.process == op.process
                && earlier.request.lock == op.request.lock
                && (earlier.fencing_token == 0
                    || (ended <= state.rolled_back_at && state.holds_in_store(earlier)))
        });
        drop(state);
        if !is_exception {
            self.fail(format!("O5: op{id} reports a deadlock that does not exist"));
        }
    }

    /// O5: a call reports a store error only after a recent fault, or if its lease or its wait can
    /// expire before the response arrives.
    pub(crate) fn on_store_error(&self, ops: &Range<usize>) {
        let state = self.state();
        let is_unexplained = state.ops[ops.clone()].iter().all(|op| {
            // A new connection needs about four round trips until its first lock response.
            let can_connect = op.request.timeout.is_none_or(|timeout| timeout > 20 * self.latency);
            state.impaired_until(op) + RECOVERY_TIME < op.started
                && !self.is_too_short(op.min_ttl)
                && can_connect
        });
        drop(state);
        if is_unexplained {
            self.fail(format!("O5: op{} reports a store error without a fault", ops.start));
        }
    }

    /// O5: a call does not time out early, measured on its node's clock.
    pub(crate) fn on_timeout(&self, id: usize) {
        let Op { process, request, started_local, .. } = self.state().ops[id];
        let local_now = self.scheduler.local_now(process.node).as_nanos();
        if request.queues && request.timeout.is_some_and(|it| local_now + MS < started_local + it) {
            self.fail(format!("O5: op{id} timed out early"));
        }
    }
}

impl State {
    /// Returns the latest end of an attempt that was queued ahead of `position`. The server may not
    /// have been notified of that end.
    fn last_end_ahead_of(&self, lock: usize, position: &[u8]) -> u64 {
        let ahead = self.positions.iter().filter(|(_, other)| other.as_slice() < position);
        let ends = ahead.filter_map(|(attempt, _)| {
            let op = &self.ops[*self.op_by_attempt.get(attempt)?];
            op.attempt_end(attempt).filter(|_| op.request.lock == lock)
        });
        ends.map(|(at, _)| at).max().unwrap_or_default()
    }

    /// Returns when the server drops the last crashed waiter of a lock. That can be later than usual,
    /// if its client had seen a slow response.
    fn last_expiry_of_crashed_waiters(&self, lock: usize) -> u64 {
        let ends = self.waiter_expiries.iter().filter_map(|(attempt, expiry)| {
            let op = &self.ops[*self.op_by_attempt.get(attempt)?];
            let (ended, outcome) = op.attempt_end(attempt)?;
            let expiry = (ended + WAITER_TTL + MAX_WAITER_ALLOWANCE).min(*expiry);
            (op.request.lock == lock && outcome == Outcome::Crashed).then_some(expiry)
        });
        ends.max().unwrap_or_default()
    }

    /// Records that an operation in `mode` keeps new readers out until `now`, unless it is a
    /// reader.
    pub(super) fn block_readers(&mut self, lock: usize, mode: Mode, now: u64) {
        if mode != Mode::Shared {
            self.locks[lock].readers_blocked_at = now;
        }
    }
}
