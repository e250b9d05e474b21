//! Checks the leases that clients consider valid against each other, the server and the clocks
//! (O1, O6).

use leasehold::{LockMode, LostReason, ReleaseStatus};

use super::ops::{LeaseHandle, Op, Outcome};
use super::state::Checker;
use super::{HANDOFF_TTL, RECOVERY_TIME};
use crate::sim::MS;
use crate::sim::mix::Mode;

/// The longest time from a lease's deadline to the notification of its loss.
const MAX_NOTIFICATION_DELAY: u64 = 2 * MS;

impl Checker {
    /// Checks the leases of all nodes, and mutual exclusion on every held lock.
    pub(crate) fn check_all_leases(&self) {
        let nodes = self.state().paused_until.len();
        (0..nodes).for_each(|node| self.check_leases(node));
        let held: Vec<_> = {
            let state = self.state();
            state
                .active_ops()
                .filter(|(_, op)| op.held)
                .map(|(id, op)| (id, op.request.lock))
                .collect()
        };
        let mut checked = vec![false; self.locks.len()];
        for (id, lock) in held {
            if !std::mem::replace(&mut checked[lock], true) {
                self.check_exclusion(id);
            }
        }
    }

    pub(crate) fn check_leases(&self, node: usize) {
        let leases: Vec<_> = {
            let state = self.state();
            let held = state
                .active_ops()
                .filter(|(_, op)| op.held && op.process.node == node && op.lost_at.is_none());
            held.map(|(id, op)| (id, op.lease.clone())).collect()
        };
        for (id, lease) in leases {
            self.check_lease(id, &lease, node);
        }
    }

    fn check_lease(&self, id: usize, lease: &LeaseHandle, node: usize) {
        let local_now = self.scheduler.local_now(node).as_nanos();
        let (stored_mode, exempt) = {
            let state = self.state();
            let op = &state.ops[id];
            let holder = op.attempt().and_then(|id| state.locks[op.request.lock].holders.get(id));
            (holder.map(|holder| holder.mode), op.exempt)
        };
        let sample =
            lease.with(|lease| (lease.remaining(), lease.mode(), super::token_or_epoch(lease)));
        let Some((remaining, mode, token)) = sample else { return };
        if remaining.is_zero() {
            return self.check_unreported_loss(id, node);
        }
        self.check_token_unchanged(id, token);
        match stored_mode {
            _ if exempt => {}
            None => self.fail(format!("O1: op{id} is valid locally, but has ended on the server")),
            Some(stored) if mode == LockMode::Exclusive && stored != Mode::Exclusive => {
                self.fail(format!("O1: op{id} is exclusive locally, but {stored:?} on the server"));
            }
            Some(_) => {}
        }
        let deadline = local_now + u64::try_from(remaining.as_nanos()).unwrap_or(u64::MAX / 2);
        if let Some(message) = self.check_deadline(id, deadline, node) {
            self.fail(message);
        }
    }

    /// O6: the watchdog reports an expired lease soon after the checker first sees the expiry, or
    /// soon after the node resumes. Sampling the lease does not trigger the notification.
    fn check_unreported_loss(&self, id: usize, node: usize) {
        let now = self.scheduler.now();
        let mut state = self.state();
        let expired_since = *state.ops[id].expired_since.get_or_insert(now);
        let delay = now.saturating_sub(expired_since.max(state.paused_until[node]));
        drop(state);
        if delay > MAX_NOTIFICATION_DELAY {
            self.fail(format!("O6: the loss of op{id} is unreported after {} µs", delay / 1000));
        }
    }

    /// O1: the leases on the lock of operation `id` that are valid now, each on its own node's
    /// clock, are compatible.
    pub(super) fn check_exclusion(&self, id: usize) {
        let state = self.state();
        let lock = state.ops[id].request.lock;
        let candidates: Vec<_> = state
            .active_ops()
            .filter(|(_, op)| {
                op.held && op.request.lock == lock && op.lost_at.is_none() && !op.exempt
            })
            .map(|(_, op)| (op.attempt().cloned(), op.lease.clone(), op.process.node, op.deadline))
            .collect();
        drop(state);
        let (mut attempts, mut modes) = (Vec::new(), Vec::new());
        for (attempt, lease, node, deadline) in candidates {
            if deadline.is_some_and(|at| self.scheduler.local_now(node).as_nanos() < at)
                && let Some(mode) = lease.with(|it| it.is_held().then(|| it.mode())).flatten()
                // Reentrant leases share an attempt, and count once.
                && !attempts.contains(&attempt)
            {
                attempts.push(attempt);
                modes.push(Mode::from(mode));
            }
        }
        let def = &self.locks[lock];
        if !def.lock_type.allows(&modes) {
            self.fail(format!("O1: {} has conflicting valid leases {modes:?}", def.name));
        }
    }

    /// O6: a deadline counts from the time at which the request was sent, and passes before the ttl
    /// has elapsed on the server's clock.
    fn check_deadline(&self, id: usize, deadline: u64, node: usize) -> Option<String> {
        let mut state = self.state();
        state.ops[id].deadline = Some(deadline);
        let op = &state.ops[id];
        let (attempt, ttl) = (op.attempt()?, op.request.ttl.max(HANDOFF_TTL));
        let sent = *state.last_sent.get(attempt)?;
        if deadline > sent + ttl {
            return Some(format!(
                "O6: op{id} is valid for {} ms after it sent its last request, but its ttl is {} ms",
                (deadline - sent) / MS,
                ttl / MS
            ));
        }
        let executed = *state.last_executed.get(attempt)?;
        let valid_for = self.scheduler.to_global(node, deadline).saturating_sub(executed);
        let server_rate = 1_000_000_000 + i128::from(state.server_drift_ppb);
        let excess = i128::from(valid_for) * server_rate / 1_000_000_000 - i128::from(ttl);
        (excess > 0 && !op.exempt)
            .then(|| format!("O6: op{id} is valid for {excess} ns beyond its ttl on the server"))
    }

    /// O6: a release does not report a loss if the release itself ended the lease.
    pub(crate) fn on_released(&self, id: usize, status: ReleaseStatus) {
        let Op { released_at, duplicated, ended, .. } = self.state().ops[id];
        let was_valid = ended.is_some_and(|(_, outcome)| outcome == Outcome::Clean);
        if matches!(status, ReleaseStatus::Lost(_))
            && was_valid
            && released_at.is_some()
            && !duplicated
        {
            self.fail(format!("O6: op{id} released its lease, but the result is {status:?}"));
        }
    }

    /// Records that a holder is notified of a loss. The notification must be neither late nor early
    /// (O6), and a renewed lease must not be lost without a fault (O5).
    pub(crate) fn on_lost(&self, id: usize, reason: LostReason) {
        let mut state = self.state();
        let op = &mut state.ops[id];
        if !self.scheduler.is_alive(op.process) {
            return;
        }
        let (now, node) = (self.scheduler.now(), op.process.node);
        op.lost_at = Some(now);
        op.held &= !op.leaked;
        let op = &state.ops[id];
        let is_unexpected = !op.exempt && reason != LostReason::Shutdown;
        let should_survive = op.request.renews_forever
            && state.disrupted_until[node] + RECOVERY_TIME < op.held_since
            && !self.is_too_short(op.min_ttl);
        let is_early = op.deadline.is_some_and(|at| self.scheduler.local_now(node).as_nanos() < at);
        let delay = op.deadline.map_or(0, |deadline| {
            now.saturating_sub(
                self.scheduler.to_global(node, deadline).max(state.paused_until[node]),
            )
        });
        let violation = if is_unexpected && should_survive {
            Some(format!("O5: op{id} is lost ({reason}) without a fault"))
        } else if is_unexpected
            && is_early
            && reason != LostReason::MaxHold
            && state.holds_in_store(op)
        {
            Some(format!("O6: op{id} is reported lost ({reason}) while it holds on the server"))
        } else if delay > MAX_NOTIFICATION_DELAY {
            Some(format!(
                "O6: the loss of op{id} is reported {} µs after its deadline",
                delay / 1000
            ))
        } else {
            None
        };
        drop(state);
        self.trace(|| format!("n{node} op{id} is lost: {reason}"));
        if let Some(message) = violation {
            self.fail(message);
        }
    }
}
