//! Checks the responses to acquire requests.

use leasehold::LockMode;
use leasehold::raw::Timestamp;
use leasehold::raw::queue::AcquireResponse;

use super::{CheckResult, Spec, ensure, has_capacity};
use crate::model::op::LOCK_COUNT;
use crate::model::reference::{Caller, GrantDecision, Lease, LockModel};
use crate::model::{AcquireOp, LockSnapshot};

impl Spec {
    /// Checks an upgrade or downgrade, which requires an existing lease.
    pub(super) fn check_convert(
        &mut self,
        request: &AcquireOp,
        response: &AcquireResponse,
        snapshots: &[LockSnapshot],
    ) -> CheckResult {
        let at = self.at;
        let lock = &mut self.locks[request.name];
        if lock.lease(request.attempt).is_some() {
            return self.check_acquire(request, response, snapshots);
        }
        ensure!(
            *response == AcquireResponse::Cancelled,
            "attempt {} has no lease to convert, but got {response:?}",
            request.attempt
        );
        lock.grant_waiters(None, &snapshots[request.name], &at).map(drop)
    }

    pub(super) fn check_acquire(
        &mut self,
        request: &AcquireOp,
        response: &AcquireResponse,
        snapshots: &[LockSnapshot],
    ) -> CheckResult {
        let at = self.at;
        let attempt = request.attempt;
        let snapshot = &snapshots[request.name];
        let lock = &mut self.locks[request.name];
        let (mode, capacity_conflict) = lock.resolve_capacity(request.mode);
        let request = &AcquireOp { mode, ..request.clone() };
        if *response == AcquireResponse::Cancelled {
            ensure!(
                lock.tombstones[attempt].may_reject(at.now),
                "attempt {attempt} was rejected without a tombstone"
            );
            return lock.grant_waiters(None, snapshot, &at).map(drop);
        }
        ensure!(
            !lock.tombstones[attempt].must_reject(at.now),
            "attempt {attempt} has a tombstone, but was not rejected"
        );
        if let Some(existing) = lock.lease(attempt).cloned() {
            if existing.mode != LockMode::Exclusive {
                lock.grant_waiters(None, snapshot, &at)?;
            }
            return check_reacquire(lock, &existing, request, response, snapshot, &at);
        }
        if let Some(waiting_mode) = lock.waiting_mode(attempt).filter(|mode| *mode != request.mode)
        {
            let conflict = matches!(response, AcquireResponse::ModeConflict { .. });
            let holder_conflict =
                lock.holders.iter().any(|lease| !lease.mode.is_compatible(request.mode));
            let dequeued =
                !holder_conflict || !snapshot.queue.iter().any(|(other, _)| *other == attempt);
            if *response == (AcquireResponse::ModeConflict { current: waiting_mode }) && dequeued {
                lock.remove_waiter(attempt);
                return lock.grant_waiters(None, snapshot, &at).map(drop);
            }
            ensure!(
                conflict || request.wait.is_none(),
                "expected a mode conflict because the attempt waits for {waiting_mode:?}"
            );
        }
        let granted = matches!(response, AcquireResponse::Granted { .. });
        let priority = request.wait.map(|wait| wait.priority);
        let caller = Caller { attempt, mode: request.mode, priority, granted };
        let decision = lock.grant_waiters(Some(caller), snapshot, &at)?;
        if let AcquireResponse::ModeConflict { current } = response {
            let was_expired = lock
                .expired_waiters
                .iter()
                .any(|waiter| waiter.attempt == attempt && waiter.mode == *current);
            let held = lock.holders.iter().any(|held| held.mode.is_compatible(*current));
            let held = held && !current.is_compatible(request.mode);
            let resized = capacity_conflict
                && has_capacity(*current, lock.resized.as_ref().map(|resized| resized.capacity));
            ensure!(
                was_expired || resized || held,
                "reported a conflict with {current:?}, which is not in use"
            );
            if was_expired {
                // The expired waiter loses its position, unless a holder may have caused the
                // conflict.
                if !held {
                    lock.remove_waiter(attempt);
                }
                lock.grant_waiters(None, snapshot, &at)?;
            }
            return Ok(());
        }
        if let Some(other) = lock.holders.iter().find(|held| !held.mode.is_compatible(request.mode))
        {
            return Err(format!(
                "expected a conflict between held mode {:?} and {:?}",
                other.mode, request.mode
            ));
        }
        ensure!(!capacity_conflict, "expected a conflict with the resized capacity");
        let waiting_mode = lock.waiting_mode(attempt).filter(|mode| *mode != request.mode);
        ensure!(
            !granted || waiting_mode.is_none(),
            "granted while the attempt waits for {waiting_mode:?}"
        );
        ensure!(decision != GrantDecision::Must || granted, "an eligible request was not granted");
        ensure!(
            decision != GrantDecision::MustNot || !granted,
            "an ineligible request was granted"
        );
        let AcquireResponse::Granted { fencing_token: token, granted_ttl } = response else {
            return self.check_not_granted(request, response);
        };
        ensure!(*granted_ttl >= request.ttl, "the granted ttl is less than requested");
        // The request may have caused a hand-off to its own waiter, which it does not shorten.
        let handed = lock.handoff_ttl(attempt).filter(|ttl| {
            snapshot.holders.iter().any(|it| it.attempt == attempt && it.store_ttl == *ttl)
        });
        lock.remove_waiter(attempt);
        let store_ttl = (request.ttl + request.lock_delay).max(handed.unwrap_or_default());
        let expires_at = at.now + store_ttl;
        lock.check_token_block(
            request.mode,
            *token,
            request.wait.map_or(1, |wait| wait.token_count),
        )?;
        lock.start_lease(attempt, request.mode, *token, expires_at, false, &at)?;
        lock.grant_waiters(None, snapshot, &at).map(drop)
    }

    /// Checks the response to a request for a lock that other attempts hold.
    fn check_not_granted(
        &mut self,
        request: &AcquireOp,
        response: &AcquireResponse,
    ) -> CheckResult {
        let now = self.at.now;
        let lock = &mut self.locks[request.name];
        let ends = lock.holders.iter().map(|lease| lease.expires_at);
        let end = match lock.holders.first().map(|lease| lease.mode) {
            None => return Err("a free lock was not handed off to a live waiter".to_owned()),
            Some(LockMode::Permits { .. }) => ends.min(),
            Some(_) => ends.max(),
        };
        let remaining = end.unwrap_or_default().since(now);
        let Some(wait) = request.wait else {
            let AcquireResponse::Busy { holder: Some(holder) } = response else {
                return Err("expected Busy with a holder".to_owned());
            };
            ensure!(
                holder.expires_in == Some(remaining),
                "expected the holder to expire in {remaining:?}"
            );
            return Ok(());
        };
        let position = lock.waiters.iter().position(|waiter| waiter.attempt == request.attempt);
        let was_expired =
            lock.expired_waiters.iter().any(|waiter| waiter.attempt == request.attempt);
        let full = lock.waiters.len() >= wait.max_queue as usize;
        match response {
            AcquireResponse::QueueFull { limit } => {
                ensure!(*limit == wait.max_queue, "QueueFull reports the wrong limit");
                ensure!(position.is_none(), "a live waiter got QueueFull");
                ensure!(full, "QueueFull with only {} live waiters", lock.waiters.len());
            }
            AcquireResponse::Queued { is_head, retry_after } => {
                ensure!(
                    position.is_some() || was_expired || !full,
                    "a new waiter joined a full queue"
                );
                ensure!(
                    *retry_after <= wait.heartbeat_interval,
                    "retry_after exceeds the heartbeat interval"
                );
                self.arrivals += 1;
                let lock = &mut self.locks[request.name];
                lock.enqueue(
                    (request.attempt, request.mode),
                    (&wait, request.ttl + request.lock_delay),
                    self.arrivals,
                    now,
                );
                let existing = lock.waiters.iter().find(|waiter| waiter.attempt == request.attempt);
                let existing = existing.ok_or("the waiter is missing from the model")?;
                let mut rest =
                    lock.waiters.iter().filter(|waiter| waiter.attempt != request.attempt);
                if *is_head {
                    ensure!(
                        !rest.any(|other| other.precedes(existing)),
                        "is_head is true, but another waiter is ahead"
                    );
                    ensure!(
                        !lock.has_room_for(request.mode),
                        "lost wake-up: the new head of the queue could have been granted"
                    );
                } else {
                    ensure!(
                        !rest.all(|other| existing.precedes(other)),
                        "is_head is false, but no waiter is ahead"
                    );
                }
            }
            _ => return Err("expected Queued or QueueFull".to_owned()),
        }
        Ok(())
    }

    pub(super) fn check_atomic_batch(
        &mut self,
        requests: &[AcquireOp],
        responses: &[AcquireResponse],
        snapshots: &[LockSnapshot],
    ) -> CheckResult {
        ensure!(requests.len() == responses.len(), "expected one response per request");
        let granted =
            responses.iter().filter(|response| matches!(response, AcquireResponse::Granted { .. }));
        let granted = granted.count();
        let has_duplicate = (0..LOCK_COUNT)
            .any(|name| requests.iter().filter(|request| request.name == name).count() > 1);
        if granted == requests.len() {
            ensure!(
                !has_duplicate || requests.is_empty(),
                "an atomic batch with a duplicate lock was granted"
            );
            for (request, response) in requests.iter().zip(responses) {
                self.check_acquire(request, response, snapshots)?;
            }
            return Ok(());
        }
        ensure!(granted == 0, "an atomic batch granted {granted} of {} locks", requests.len());
        let mut justified = has_duplicate;
        for (index, (request, response)) in requests.iter().zip(responses).enumerate() {
            let at = self.at;
            let lock = &mut self.locks[request.name];
            let (mode, capacity_conflict) = lock.resolve_capacity(request.mode);
            let request = &AcquireOp { mode, ..request.clone() };
            let first = !requests[..index].iter().any(|other| other.name == request.name);
            if let Some(current) = lock
                .waiting_mode(request.attempt)
                .filter(|waiting_mode| first && *waiting_mode != mode)
            {
                ensure!(
                    *response == AcquireResponse::ModeConflict { current },
                    "expected a mode conflict because the attempt waits for {current:?}"
                );
                lock.remove_waiter(request.attempt);
                lock.grant_waiters(None, &snapshots[request.name], &at)?;
                justified = true;
                continue;
            }
            self.check_optional_handoff(request.name, snapshots)?;
            let lock = &self.locks[request.name];
            let existing = lock.lease(request.attempt).map(|lease| lease.mode);
            let has_tombstone = lock.tombstones[request.attempt].may_reject(at.now);
            let held = lock.holders.iter().any(|lease| lease.attempt != request.attempt);
            let has_waiters = lock.waiters.iter().any(|waiter| waiter.attempt != request.attempt);
            let conflict = lock.holders.iter().any(|lease| !lease.mode.is_compatible(request.mode))
                || capacity_conflict
                || existing.is_some_and(|existing| existing != request.mode);
            justified |= has_tombstone || held || has_waiters || conflict;
            match response {
                AcquireResponse::Busy { .. } => {}
                AcquireResponse::Cancelled => {
                    ensure!(
                        has_tombstone,
                        "attempt {} was rejected without a tombstone",
                        request.attempt
                    )
                }
                AcquireResponse::ModeConflict { .. } => {
                    ensure!(conflict, "reported a conflict for compatible mode {:?}", request.mode)
                }
                _ => return Err("unexpected response in a failed atomic batch".to_owned()),
            }
        }
        ensure!(justified, "an atomic batch failed although every lock was free");
        Ok(())
    }
}

/// Checks the response to a retry, upgrade or downgrade by an attempt that already holds the lock.
fn check_reacquire(
    lock: &mut LockModel,
    existing: &Lease,
    request: &AcquireOp,
    response: &AcquireResponse,
    snapshot: &LockSnapshot,
    at: &Timestamp,
) -> CheckResult {
    let attempt = existing.attempt;
    let requested = request.mode;
    let is_sole_holder = lock.holders.len() == 1;
    let converts = existing.mode != requested;
    let token = match (existing.mode, requested, response) {
        (LockMode::Shared, LockMode::Exclusive, AcquireResponse::Deadlock { .. }) => {
            ensure!(!is_sole_holder, "the sole reader must be allowed to upgrade");
            return Ok(());
        }
        (current, _, AcquireResponse::ModeConflict { current: reported }) => {
            let convertible =
                current.is_compatible(requested) && !matches!(current, LockMode::Permits { .. });
            ensure!(
                converts && !convertible && *reported == current,
                "wrong mode conflict for a holder of {current:?}"
            );
            return Ok(());
        }
        (
            LockMode::Shared,
            LockMode::Exclusive,
            AcquireResponse::Granted { fencing_token: token, .. },
        ) => {
            ensure!(is_sole_holder, "a reader upgraded while other readers hold the lock");
            lock.check_token_block(
                requested,
                *token,
                request.wait.map_or(1, |wait| wait.token_count),
            )?;
            lock.issue_token(*token, at.wall_us)?;
            *token
        }
        (
            LockMode::Exclusive,
            LockMode::Shared,
            AcquireResponse::Granted { fencing_token: token, .. },
        ) if *token == existing.token => *token,
        (_, _, AcquireResponse::Granted { fencing_token: token, .. }) if !converts => {
            ensure!(
                *token == existing.token,
                "a retry changed the token from {} to {token}",
                existing.token
            );
            *token
        }
        _ => {
            return Err(format!(
                "unexpected response for attempt {attempt}, which holds {existing:?}"
            ));
        }
    };
    let AcquireResponse::Granted { granted_ttl, .. } = response else { return Ok(()) };
    ensure!(*granted_ttl >= request.ttl, "the granted ttl is less than requested");
    for lease in lock.holders.iter_mut().filter(|lease| lease.attempt == attempt) {
        lease.expires_at = lease.expires_at.max(at.now + request.ttl + request.lock_delay);
        lease.provisional = false;
        lease.mode = requested;
        lease.token = token;
    }
    if (existing.mode, requested) == (LockMode::Exclusive, LockMode::Shared) {
        // A downgrade ends the write phase, so waiting readers are granted even if writers wait.
        let waiting: Vec<usize> = lock
            .waiters
            .iter()
            .filter(|waiter| waiter.mode == LockMode::Shared)
            .map(|waiter| waiter.attempt)
            .collect();
        for reader in waiting {
            lock.hand_off(reader, snapshot, at)?;
        }
    }
    Ok(())
}
