//! Derives each lock's history of grants from the server's keys, and checks that a request
//! justifies every change (O1, O2, O3, O7, O8).

use super::cause::Cause;
use super::keys::{self, Holder, Holders, LockKeys};
use super::ops::Op;
use super::state::{Checker, State};
use crate::sim::MS;
use crate::sim::mix::{LockDef, Mode};
use crate::sim::net::{AttemptId, ParsedRequest, Phase};
use crate::sim::redis::Engine;

/// The time for which the server rejects a cancelled attempt.
const TOMBSTONE_TTL_MS: i64 = 10_000;
/// The time for which the server rejects an attempt whose lease has expired.
const EXPIRED_TOMBSTONE_TTL_MS: i64 = 60_000;

/// One lock's state and history on the server.
#[derive(Default)]
pub(super) struct LockHistory {
    pub(super) holders: Holders,
    /// The time at which a holder last left.
    pub(super) last_vacated: u64,
    /// The time at which the set of holders last changed.
    pub(super) last_changed: u64,
    /// The mode of the last lease that ended. It is `None` initially and after data loss.
    pub(super) last_mode: Option<Mode>,
    /// Whether a rollback has restored a state whose previous mode is unknown.
    pub(super) last_mode_unknown: bool,
    /// The last time at which a writer was known to wait for the lock or hold it.
    pub(super) readers_blocked_at: u64,
    /// The time at which a store anomaly last revived a lease.
    pub(super) revived_at: u64,
    pub(super) keys: Option<LockKeys>,
    /// The lock's last fencing token when its holders last changed.
    pub(super) stored_token: Option<u64>,
    pub(super) grants: Vec<Grant>,
}

/// A period in which one attempt held a lock in one mode.
pub(super) struct Grant {
    pub(super) attempt: AttemptId,
    pub(super) mode: Mode,
    /// The token that the client received, or `None` if the client has not seen the grant.
    pub(super) fencing_token: Option<u64>,
    began: u64,
    /// The server time at which the end was observed.
    ended_ms: Option<i64>,
    pub(super) epoch: u32,
    /// Whether a store anomaly may have erased this grant, so that the server may repeat it.
    pub(super) uncertain: bool,
}

impl LockHistory {
    pub(super) fn mark_uncertain(&mut self) {
        self.grants.iter_mut().for_each(|grant| grant.uncertain = true);
    }

    pub(super) fn was_granted(&self, attempt: &[u8]) -> bool {
        self.grants.iter().any(|grant| grant.attempt == attempt)
    }

    /// Returns the time of the grant if `attempt` holds the lock.
    pub(super) fn held_since(&self, attempt: &[u8]) -> Option<u64> {
        let grant = self.grants.iter().rfind(|grant| grant.attempt == attempt)?;
        self.holders.contains_key(attempt).then_some(grant.began)
    }
}

impl Checker {
    /// Checks the changes to each lock since the last call. Returns the held locks, each with the
    /// server time in milliseconds at which its first lease expires.
    pub(crate) fn check_store(
        &self,
        engine: &Engine,
        cause: Option<&Cause<'_>>,
    ) -> Vec<(usize, i64)> {
        self.collect_attempt_ids();
        let (now, now_ms) = (self.scheduler.now(), engine.now_ms());
        let (mut expiries, mut violations) = (Vec::new(), Vec::new());
        let mut state = self.state();
        if let Some(cause) = cause {
            state.record_keys(&self.locks, cause.request);
        }
        let held_before = cause.map_or(0, |cause| state.count_holding(cause.request));
        for (lock, LockDef { name, lock_type }) in self.locks.iter().enumerate() {
            let keys = state.locks[lock].keys.as_ref();
            let (holders, inconsistency) = keys::holders(&engine.db, name.as_bytes(), keys, now_ms);
            // An anomaly can leave keys inconsistent. For example, a clock that steps back revives
            // only some of the holders.
            let mut found = Vec::from_iter(
                inconsistency.filter(|_| state.clock_rewind == 0 && !state.has_lost_data),
            );
            if let Some(expiry) = holders.values().filter_map(|holder| holder.expires_ms).min() {
                expiries.push((lock, expiry));
            }
            let history = &mut state.locks[lock];
            if holders != history.holders {
                let modes: Vec<_> = holders.values().map(|holder| holder.mode).collect();
                let old = std::mem::replace(&mut history.holders, holders);
                let keys = history.keys.as_ref();
                history.stored_token =
                    keys.and_then(|keys| keys::last_fencing_token(&engine.db, keys, now_ms));
                found.extend(state.check_change(lock, &old, now, now_ms, cause));
                if !lock_type.allows(&modes) {
                    found.push(format!("O1: the server has conflicting holders {modes:?}"));
                }
                if !state.in_anomaly {
                    found.extend(state.check_grant_order(lock, &old, cause, engine, now));
                }
            }
            violations.extend(found.into_iter().map(|message| format!("{message} (lock {name})")));
        }
        if let Some(cause) = cause {
            let mut of_names = engine.db.live(now_ms).filter(|(key, _)| !key.ends_with(b"}:token"));
            if let Some((key, _)) = of_names.find(|(_, it)| it.expires_ms.is_none()) {
                let (key, phase) = (key.escape_ascii(), cause.phase.label());
                violations.push(format!("O8: {phase} left {key} without an expiry"));
            }
            let (total, held) = (cause.request.attempts.len(), state.count_holding(cause.request));
            if cause.request.is_atomic && held > held_before && held < total {
                violations.push(format!("O3: an atomic batch acquired {held} of {total} locks"));
            }
            state.record_execution(cause, engine, now);
        }
        state.in_anomaly = false;
        drop(state);
        violations.into_iter().for_each(|message| self.fail(message));
        expiries
    }
}

impl State {
    /// Learns the names of each lock's keys from a request.
    fn record_keys(&mut self, locks: &[LockDef], request: &ParsedRequest) {
        for keys in &request.keys {
            let [name, state, holders, queue, _, last_token] = keys.as_slice() else { continue };
            if let Some(lock) = locks.iter().position(|lock| lock.name.as_bytes() == name) {
                let (state, holders, queue) = (state.clone(), holders.clone(), queue.clone());
                let last_token = last_token.clone();
                self.locks[lock].keys.get_or_insert(LockKeys { state, holders, queue, last_token });
            }
        }
    }

    /// Returns the number of a request's attempts that hold a lock.
    fn count_holding(&self, request: &ParsedRequest) -> usize {
        let holds = |id: &&AttemptId| self.locks.iter().any(|lock| lock.holders.contains_key(*id));
        request.attempts.iter().filter(holds).count()
    }

    /// Records and checks the differences between the `old` holders of a lock and the current ones.
    fn check_change(
        &mut self,
        lock: usize,
        old: &Holders,
        now: u64,
        now_ms: i64,
        cause: Option<&Cause<'_>>,
    ) -> Vec<String> {
        let new = self.locks[lock].holders.clone();
        let label = Cause::label(cause);
        let mut violations = Vec::new();
        for (attempt, before) in old {
            let is_own_request = cause.is_some_and(|cause| cause.has_attempt(attempt));
            let Some(after) = new.get(attempt) else {
                violations.extend(self.end_grant(lock, attempt, before, now, now_ms, cause));
                self.locks[lock].last_vacated = now;
                continue;
            };
            if after.mode != before.mode {
                let was_requested = cause.is_some_and(|cause| cause.acquires(attempt));
                let has_permits = before.mode.permits() + after.mode.permits() > 0;
                if !self.in_anomaly && (has_permits || !was_requested) {
                    let (from, to) = (before.mode, after.mode);
                    violations.push(format!("O7: {label} changed a mode from {from:?} to {to:?}"));
                }
                self.begin_grant(lock, attempt, after.mode, now);
                // A writer that downgrades has blocked readers until now.
                self.block_readers(lock, before.mode, now);
            } else if after.fencing_token != before.fencing_token && !self.in_anomaly {
                let (from, to) = (before.fencing_token, after.fencing_token);
                violations.push(format!("O2: {label} changed a token from {from:?} to {to:?}"));
            }
            let (from, to) = (before.expires_ms, after.expires_ms);
            if self.in_anomaly || from == to {
                continue;
            }
            if !is_own_request {
                violations.push(format!("O7: {label} changed another holder's expiry"));
            }
            if to < from {
                violations
                    .push(format!("O7: {label} shortened a lease from {from:?} to {to:?} ms"));
            }
        }
        for (attempt, holder) in new.iter().filter(|(attempt, _)| !old.contains_key(*attempt)) {
            if self.in_anomaly {
                self.locks[lock].revived_at = now;
            } else {
                let has_cause = cause.is_some();
                violations.extend(self.check_new_grant(
                    lock,
                    attempt,
                    holder.mode,
                    now_ms,
                    has_cause,
                ));
            }
            self.begin_grant(lock, attempt, holder.mode, now);
        }
        if !old.keys().eq(new.keys()) {
            self.locks[lock].last_changed = now;
        }
        violations
    }

    /// Records that `attempt` no longer holds the lock, and checks the reason (O7).
    fn end_grant(
        &mut self,
        lock: usize,
        attempt: &[u8],
        holder: &Holder,
        now: u64,
        now_ms: i64,
        cause: Option<&Cause<'_>>,
    ) -> Option<String> {
        let label = Cause::label(cause);
        let expired = holder.expires_ms.is_some_and(|at| now_ms > at);
        let forced = cause.is_some_and(|cause| cause.phase == Phase::ForceRelease);
        let released = cause.is_some_and(|cause| cause.releases(attempt));
        let history = &mut self.locks[lock];
        if !self.in_anomaly {
            (history.last_mode, history.last_mode_unknown) = (Some(holder.mode), false);
        }
        if let Some(grant) = history.grants.iter_mut().rfind(|grant| grant.attempt == attempt) {
            grant.ended_ms = Some(now_ms);
        }
        let id = self.op_by_attempt.get(attempt).copied();
        let id = id.filter(|id| self.ops[*id].is_current_attempt(attempt));
        if let Some(id) = id {
            self.ops[id].released_at = released.then_some(now);
        }
        if forced {
            let revoked = self.ops.iter_mut().filter(|op| op.is_current_attempt(attempt));
            revoked.for_each(|op| op.exempt = true);
        }
        if !expired && !forced && !released && !self.in_anomaly {
            return Some(format!("O7: {label} ended another holder's lease"));
        }
        let is_in_use = |op: &Op| {
            op.held && op.lost_at.is_none() && op.ended.is_none() && !op.leaked && !op.exempt
        };
        let id = id.filter(|id| released && !expired && is_in_use(&self.ops[*id]))?;
        Some(format!("O7: {label} ended the lease of op{id}, which its worker has not released"))
    }

    /// Checks that the server may grant the lock to `attempt` (O2, O3).
    fn check_new_grant(
        &self,
        lock: usize,
        attempt: &[u8],
        mode: Mode,
        now_ms: i64,
        has_cause: bool,
    ) -> Option<String> {
        let history = &self.locks[lock];
        // A waiter that never saw its grant, and was paused until the tombstone expired, may be
        // granted the lock again.
        let forbids_repeat = |grant: &Grant| {
            let has_tombstone =
                grant.ended_ms.is_none_or(|at| now_ms < at + EXPIRED_TOMBSTONE_TTL_MS);
            !grant.uncertain && (grant.fencing_token.is_some() || has_tombstone)
        };
        let is_repeat = history.grants.iter().any(|it| it.attempt == attempt && forbids_repeat(it));
        let is_cancelled =
            self.tombstoned_ms.get(attempt).is_some_and(|at| now_ms < at + TOMBSTONE_TTL_MS);
        let problem = match self.op_by_attempt.get(attempt).map(|id| self.ops[*id].request) {
            None => Some("although no operation made it"),
            Some(_) if is_repeat => Some("a second time"),
            Some(_) if is_cancelled => Some("despite its tombstone"),
            Some(_) if !has_cause => Some("without a request"),
            Some(request) if request.lock != lock => Some("but requested another lock"),
            Some(request) if request.mode != mode => Some("but requested another mode"),
            Some(_) => None,
        };
        if let Some(problem) = problem {
            return Some(format!("O3: {} is granted {mode:?} {problem}", self.op_name(attempt)));
        }
        // Concurrent readers follow the same writer, so they have the same token.
        let mut readers = history.holders.values().filter(|holder| holder.mode == Mode::Shared);
        let first = readers.next()?;
        (mode == Mode::Shared && readers.any(|other| other.fencing_token != first.fencing_token))
            .then(|| "O2: concurrent readers have different tokens".to_owned())
    }

    fn begin_grant(&mut self, lock: usize, attempt: &[u8], mode: Mode, began: u64) {
        let grants = &mut self.locks[lock].grants;
        // A revived lease continues its original grant, and keeps its position in the history.
        if self.in_anomaly
            && let Some(grant) =
                grants.iter_mut().rfind(|it| it.attempt == attempt && it.mode == mode)
        {
            (grant.began, grant.ended_ms) = (began, None);
            return;
        }
        grants.push(Grant {
            attempt: attempt.to_vec(),
            mode,
            fencing_token: None,
            began,
            ended_ms: None,
            epoch: self.epoch,
            uncertain: self.in_anomaly,
        });
    }

    /// Records the execution time, queue positions and tombstones of a request's attempts.
    fn record_execution(&mut self, cause: &Cause<'_>, engine: &Engine, now: u64) {
        if cause.is_rejected {
            return;
        }
        let now_ms = engine.now_ms();
        for attempt in &cause.request.attempts {
            if cause.acquires(attempt) || cause.phase == Phase::Renew {
                self.last_executed.insert(attempt.clone(), now);
            }
            if cause.acquires(attempt)
                && let Some(op) = self.op_by_attempt.get(attempt)
                && let Some(keys) = &self.locks[self.ops[*op].request.lock].keys
                && let Some(position) = keys::position(&engine.db, keys, attempt, now_ms)
            {
                self.positions.insert(attempt.clone(), position);
                let lifetime_ms = keys::waiter_lifetime_ms(&engine.db, keys, attempt, now_ms);
                self.waiter_expiries.insert(attempt.clone(), now + lifetime_ms.unwrap_or(0) * MS);
            }
            if cause.phase == Phase::Tombstone {
                self.tombstoned_ms.insert(attempt.clone(), now_ms);
            }
        }
    }
}
