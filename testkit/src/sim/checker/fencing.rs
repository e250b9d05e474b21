//! Matches each lease that a client receives to a grant on the server, and checks its fencing token
//! (O1, O2).

use std::ops::Range;
use std::sync::Arc;

use leasehold::{Lease, MultiLease};

use super::keys::Holder;
use super::ops::{LeaseHandle, Op, OpRequest};
use super::ownership::{Grant, LockHistory};
use super::state::{Checker, State};
use crate::sim::mix::Mode;

/// The largest integer that JavaScript and Lua numbers represent exactly.
const MAX_FENCING_TOKEN: u64 = (1 << 53) - 1;

/// Returns the number that the store has for `lease`.
pub(crate) fn token_or_epoch(lease: &Lease) -> u64 {
    lease.epoch().unwrap_or_else(|| lease.fencing_token().unwrap())
}

impl Checker {
    /// Records that a call has returned `leases`, one for each of `ops`.
    pub(crate) fn on_granted(&self, ops: Range<usize>, leases: &Arc<MultiLease>) {
        self.collect_attempt_ids();
        let now = self.scheduler.now();
        for (index, id) in ops.clone().enumerate() {
            let (token, mode) = (token_or_epoch(&leases[index]), leases[index].mode());
            let mut state = self.state();
            // A reentrant acquisition generates no attempt id.
            let is_reentrant = state.ops[id].attempts.is_empty();
            if is_reentrant {
                state.inherit_outer_lease(id, token);
            }
            let op = &mut state.ops[id];
            op.held = true;
            // A multi-lock may have held this lock while it waited for the others.
            op.held_since = if op.is_multi_lock() { op.started } else { now };
            op.lease = LeaseHandle::new(leases, index);
            op.fencing_token = token;
            let (node, request) = (op.process.node, op.request);
            let label = match request.mode {
                _ if is_reentrant => "reentrant",
                _ if op.is_multi_lock() => "multi-lock",
                Mode::Exclusive => "exclusive",
                Mode::Shared => "shared",
                Mode::Permits(_) => "semaphore",
            };
            state.result.coverage.record_grant(label);
            state.block_readers(request.lock, request.mode, now);
            let late = self.check_grant_delay(&state, id, now);
            let violation = state.check_token(id, token, mode.into()).or(late);
            drop(state);
            self.trace(|| format!("n{node} op{id} holds with token {token}"));
            if let Some(message) = violation {
                self.fail(message);
            }
            self.check_leases(node);
        }
        ops.for_each(|id| self.check_exclusion(id));
    }

    /// Records that the lease of operation `id` has been upgraded or downgraded.
    pub(crate) fn on_converted(&self, id: usize, lease: &Lease) {
        let (token, mode) = (token_or_epoch(lease), Mode::from(lease.mode()));
        let mut state = self.state();
        state.result.coverage.record_grant(if mode == Mode::Shared {
            "downgrade"
        } else {
            "upgrade"
        });
        state.ops[id].fencing_token = token;
        let violation = state.check_token(id, token, mode);
        drop(state);
        self.trace(|| format!("op{id} is converted to {mode:?} with token {token}"));
        if let Some(message) = violation {
            self.fail(message);
        }
        self.check_exclusion(id);
    }

    /// O2: a lease keeps its token, even after it has ended.
    pub(crate) fn check_token_unchanged(&self, id: usize, token: u64) {
        let granted = self.state().ops[id].fencing_token;
        if token != granted {
            self.fail(format!("O2: the token of op{id} changed from {granted} to {token}"));
        }
    }
}

impl State {
    /// Links a reentrant operation to the attempt of its outer lease.
    fn inherit_outer_lease(&mut self, id: usize, token: u64) {
        let Op { process, request: OpRequest { lock, mode, .. }, .. } = self.ops[id];
        let earlier = &self.ops[..id];
        // Compare the mode too, because readers that join after a downgrade have the same token.
        let Some(outer) = earlier.iter().rfind(|op| {
            op.process == process
                && op.request.lock == lock
                && op.request.mode == mode
                && op.fencing_token == token
                && op.attempt().is_some()
        }) else {
            return;
        };
        let (attempts, request, min_ttl) = (outer.attempts.clone(), outer.request, outer.min_ttl);
        // An anomaly exempts only the operations that were active, so check all that share the
        // lease.
        let exempt = earlier.iter().any(|op| op.attempt() == outer.attempt() && op.exempt);
        let op = &mut self.ops[id];
        (op.attempts, op.request.ttl, op.min_ttl) = (attempts, request.ttl, min_ttl);
        op.exempt = exempt;
        op.request.renews_forever &= request.renews_forever;
    }

    /// Records `token` for the grant of operation `id`, and checks it against the other grants.
    fn check_token(&mut self, id: usize, token: u64, mode: Mode) -> Option<String> {
        let op = &self.ops[id];
        let Some(attempt) = op.attempt() else {
            return Some(format!("O1: op{id} re-entered a lease that its owner does not hold"));
        };
        let history = &mut self.locks[op.request.lock];
        let Some(index) = history.find_grant(attempt, mode, token) else {
            return (!op.exempt)
                .then(|| format!("O1: op{id} received a lease that the server never granted"));
        };
        if let Some(Holder { mode: stored_mode, fencing_token: Some(stored), .. }) =
            history.holders.get(attempt)
            && *stored_mode == mode
            && *stored != token
            && !op.exempt
        {
            return Some(format!("O2: op{id} received token {token}, but the server has {stored}"));
        }
        history.grants[index].fencing_token = Some(token);
        if let Some((other, other_token)) = history.find_misordered(index, token) {
            return Some(format!(
                "O2: token {token} of op{id} (grant {index}) is out of order with token \
                 {other_token} (grant {other})"
            ));
        }
        (token == 0 || token > MAX_FENCING_TOKEN)
            .then(|| format!("O2: token {token} is out of range"))
    }
}

impl LockHistory {
    /// Returns the index of the grant that a client has received with `token`. After a store
    /// anomaly, one attempt can have multiple grants, and the client may have received an old one.
    fn find_grant(&self, attempt: &[u8], mode: Mode, token: u64) -> Option<usize> {
        let matches = |grant: &Grant| grant.attempt == attempt && grant.mode == mode;
        let is_erased = |grant: &Grant, seen_token| {
            matches(grant) && grant.uncertain && grant.fencing_token == seen_token
        };
        let is_in_order = |index: &usize| self.find_misordered(*index, token).is_none();
        let latest = self.grants.iter().rposition(matches);
        // The server has lost the first grant, and repeated it with another token.
        let is_regranted = mode == Mode::Exclusive
            && self.holders.contains_key(attempt)
            && self.stored_token.is_some_and(|stored| stored != token);
        // A reentrant acquisition joins the grant that the client already knows.
        let reentered = self.grants.iter().rposition(|grant| is_erased(grant, Some(token)));
        // A multi-lock returns a grant late if it has waited for another lock in the meantime.
        let returned_late =
            |index: &usize| is_erased(&self.grants[*index], None) && is_in_order(index);
        reentered
            .or_else(|| latest.filter(|index| !is_regranted && is_in_order(index)))
            .or_else(|| (0..self.grants.len()).rfind(returned_late))
            .or(latest)
    }

    /// Returns the index and token of a grant that would be out of order if grant `index` had
    /// `token`. A reader's token is at least that of earlier writers, and below that of later ones.
    fn find_misordered(&self, index: usize, token: u64) -> Option<(usize, u64)> {
        let grant = &self.grants[index];
        self.grants.iter().enumerate().find_map(|(other_index, other)| {
            let other_token = other
                .fencing_token
                .filter(|_| other.epoch == grant.epoch && other_index != index)?;
            let other_is_later = other_index > index;
            let is_ordered = match (grant.mode, other.mode) {
                (Mode::Shared, Mode::Shared) => true,
                // A reader's token derives from the last writer's, which the server may have lost.
                (Mode::Shared, _) | (_, Mode::Shared) if grant.uncertain || other.uncertain => true,
                (Mode::Shared, _) => (other_token > token) == other_is_later,
                (_, Mode::Shared) => (other_token >= token) == other_is_later,
                (Mode::Permits(_), _) => other_token != token,
                _ => other_token != token && (other_token > token) == other_is_later,
            };
            (!is_ordered).then_some((other_index, other_token))
        })
    }
}
