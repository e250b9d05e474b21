//! The reference model of one lock: its holders, waiters and tombstones, and the grant order.
//!
//! The model follows the store contract and shares no logic with the state machine. Where the
//! contract allows a choice, such as the position of an expired waiter that returns, the snapshot
//! after the operation selects among the allowed results.

use std::time::Duration;

use leasehold::LockMode;
use leasehold::raw::queue::rules::MAX_FENCING_TOKEN;
use leasehold::raw::{BootTime, QueueOptions, Timestamp};

use super::op::ATTEMPT_COUNT;
use super::spec::{CheckResult, MIN_TOMBSTONE_TTL, ensure};
use super::sut::{HolderSnapshot, LockSnapshot};

#[derive(Debug, Default)]
pub(super) struct LockModel {
    pub(super) holders: Vec<Lease>,
    /// The mode of the lease that ended most recently.
    pub(super) last_ended_mode: Option<LockMode>,
    pub(super) waiters: Vec<Waiter>,
    /// Waiters that missed their heartbeat. The store may have removed them or kept their
    /// positions.
    pub(super) expired_waiters: Vec<Waiter>,
    /// The greatest fencing token or reader epoch so far.
    pub(super) last_token: u64,
    /// The attempt that was granted most recently.
    pub(super) last_holder: Option<usize>,
    /// Whether the lock was ever held in a non-exclusive mode.
    pub(super) ever_shared: bool,
    pub(super) tombstones: [Tombstone; ATTEMPT_COUNT],
    /// The latest resize.
    pub(super) resized: Option<ResizeRecord>,
}

/// A semaphore resize. It never expires, because histories are shorter than its retention time.
#[derive(Clone, Debug)]
pub(super) struct ResizeRecord {
    pub(super) capacity: u32,
    /// Earlier capacities. A request that specifies one of them uses the current capacity.
    previous: Vec<u32>,
    pub(super) version: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Lease {
    pub(super) attempt: usize,
    pub(super) mode: LockMode,
    pub(super) token: u64,
    pub(super) expires_at: BootTime,
    pub(super) provisional: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Waiter {
    pub(super) attempt: usize,
    pub(super) mode: LockMode,
    priority: i32,
    /// Bounds on the waiter's arrival number. They differ if it expired and then returned.
    earliest: u64,
    latest: u64,
    pub(super) expires_at: BootTime,
    /// How long the lease lasts that a hand-off grants, and whether it is provisional.
    handoff: (Duration, bool),
    token_count: u32,
}

/// The periods during which the store rejects an attempt.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tombstone {
    /// A cancelled or force-released attempt is rejected until exactly this time.
    pub(super) expires_at: BootTime,
    /// After a force release, renewals report `Revoked` until this time.
    pub(super) revoked_until: BootTime,
    /// When the lease expired. The attempt is rejected for at least `MIN_TOMBSTONE_TTL` afterwards.
    lease_expired_at: Option<BootTime>,
}

/// The attempt whose acquire request is being checked.
#[derive(Clone, Copy, Debug)]
pub(super) struct Caller {
    pub(super) attempt: usize,
    pub(super) mode: LockMode,
    /// The priority with which it would join the queue, or `None` if it does not wait.
    pub(super) priority: Option<i32>,
    /// Whether the store granted the request. This resolves an uncertain queue position.
    pub(super) granted: bool,
}

/// Whether the store must, may or must not grant the caller, after granting the waiters ahead of
/// it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum GrantDecision {
    Must,
    May,
    MustNot,
}

impl LockModel {
    /// Expires leases and waiters.
    pub(super) fn expire(&mut self, now: BootTime) {
        let (held, expired) = std::mem::take(&mut self.holders)
            .into_iter()
            .partition::<Vec<_>, _>(|lease| lease.expires_at > now);
        self.holders = held;
        for lease in expired {
            self.tombstones[lease.attempt].lease_expired_at = Some(lease.expires_at);
            self.last_ended_mode = Some(lease.mode);
        }
        let (live, expired) = std::mem::take(&mut self.waiters)
            .into_iter()
            .partition::<Vec<_>, _>(|waiter| waiter.expires_at > now);
        self.waiters = live;
        self.expired_waiters.extend(expired);
    }

    /// Grants every eligible waiter except `caller`, and decides whether `caller` is eligible.
    pub(super) fn grant_waiters(
        &mut self,
        caller: Option<Caller>,
        snapshot: &LockSnapshot,
        at: &Timestamp,
    ) -> Result<GrantDecision, String> {
        let caller_attempt = caller.map(|caller| caller.attempt);
        loop {
            if self.holders.iter().any(|held| held.mode == LockMode::Exclusive) {
                return Ok(GrantDecision::MustNot);
            }
            let is_semaphore = match self.holders.first() {
                Some(held) => held.mode != LockMode::Shared,
                None => self.waiters.iter().any(|waiter| is_permits(waiter.mode)),
            };
            if !is_semaphore {
                return self.grant_by_phase(caller, snapshot, at);
            }
            let heads = self.candidates(|_| true);
            let caller_queued = caller_attempt.is_some_and(|attempt| heads.contains(&attempt));
            // If the queue order is uncertain, the fencing tokens show the order of the grants.
            let token_of = |candidate: usize| {
                snapshot
                    .holders
                    .iter()
                    .find(|holder| holder.attempt == candidate)
                    .map(|holder| holder.token)
            };
            let next = heads.iter().filter(|candidate| {
                caller_attempt != Some(**candidate) && self.is_new_holder(**candidate, snapshot)
            });
            let next = next.min_by_key(|candidate| token_of(**candidate));
            match caller {
                Some(caller)
                    if heads.is_empty()
                        || (caller_queued && heads.len() == 1)
                        || (caller_queued
                            && caller.granted
                            && next
                                .is_none_or(|next| token_of(*next) > token_of(caller.attempt))) =>
                {
                    let has_room = self.has_room_for(caller.mode);
                    return Ok(if has_room { GrantDecision::Must } else { GrantDecision::MustNot });
                }
                None if heads.is_empty() => return Ok(GrantDecision::MustNot),
                _ => {}
            }
            let Some(next) = next else {
                let is_blocked = |candidate: &usize| {
                    caller_attempt == Some(*candidate)
                        || !self.has_room_for(self.requested_mode(*candidate))
                };
                ensure!(
                    heads.iter().any(is_blocked),
                    "lost wake-up: there are enough permits for one of {heads:?}"
                );
                let is_eligible = caller
                    .is_some_and(|it| self.outranks_waiters(it) && self.has_room_for(it.mode));
                return Ok(if is_eligible { GrantDecision::Must } else { GrantDecision::MustNot });
            };
            ensure!(
                self.has_room_for(self.requested_mode(*next)),
                "attempt {next} was granted without enough permits"
            );
            self.grant(*next, snapshot, at)?;
        }
    }

    /// Returns whether `caller` has a higher priority than every live waiter.
    fn outranks_waiters(&self, caller: Caller) -> bool {
        self.waiters.iter().all(|waiter| caller.priority > Some(waiter.priority))
    }

    /// Implements `grant_waiters` for readers and writers, which alternate in phases.
    fn grant_by_phase(
        &mut self,
        caller: Option<Caller>,
        snapshot: &LockSnapshot,
        at: &Timestamp,
    ) -> Result<GrantDecision, String> {
        let caller_attempt = caller.map(|caller| caller.attempt);
        let is_reader = caller.is_some_and(|caller| caller.mode == LockMode::Shared);
        let has_caller = |waiters: &[Waiter]| {
            waiters.iter().any(|waiter| {
                caller_attempt == Some(waiter.attempt) && waiter.mode == LockMode::Shared
            })
        };
        let (caller_queued, caller_expired) =
            (has_caller(&self.waiters), has_caller(&self.expired_waiters));
        let others = self.waiters.iter().filter(|waiter| waiter.mode == LockMode::Shared);
        let readers: Vec<usize> = others
            .map(|waiter| waiter.attempt)
            .filter(|candidate| caller_attempt != Some(*candidate))
            .collect();
        let writers_wait = self.waiters.iter().any(|waiter| waiter.mode != LockMode::Shared);
        let held = !self.holders.is_empty();
        let read_phase =
            !writers_wait || (!held && self.last_ended_mode == Some(LockMode::Exclusive));
        if read_phase && (!readers.is_empty() || (caller_queued && is_reader) || !writers_wait) {
            for reader in &readers {
                ensure!(
                    self.is_new_holder(*reader, snapshot),
                    "reader {reader} still waits in a read phase"
                );
                self.grant(*reader, snapshot, at)?;
            }
            return Ok(match caller {
                Some(_) if is_reader && (caller_queued || !writers_wait) => GrantDecision::Must,
                Some(_) if is_reader && caller_expired => GrantDecision::May,
                Some(_) if self.holders.is_empty() => GrantDecision::Must,
                _ => GrantDecision::MustNot,
            });
        }
        if read_phase && is_reader && caller_expired && caller.is_some_and(|caller| caller.granted)
        {
            return Ok(GrantDecision::May);
        }
        if held {
            return Ok(GrantDecision::MustNot);
        }
        let heads = self.candidates(|waiter| waiter.mode != LockMode::Shared);
        if let Some(caller) = caller
            && heads.contains(&caller.attempt)
            && (caller.granted || heads.len() == 1)
        {
            return Ok(GrantDecision::Must);
        }
        let next = heads.iter().find(|candidate| {
            caller_attempt != Some(**candidate) && self.is_new_holder(**candidate, snapshot)
        });
        let next =
            next.ok_or_else(|| format!("lost wake-up: the lock is free while {heads:?} wait"))?;
        self.grant(*next, snapshot, at)?;
        Ok(GrantDecision::MustNot)
    }

    /// Returns whether `attempt` is a holder in the snapshot but not yet in the model.
    pub(super) fn is_new_holder(&self, attempt: usize, snapshot: &LockSnapshot) -> bool {
        snapshot.holders.iter().any(|holder| holder.attempt == attempt)
            && self.lease(attempt).is_none()
    }

    pub(super) fn lease(&self, attempt: usize) -> Option<&Lease> {
        self.holders.iter().find(|lease| lease.attempt == attempt)
    }

    /// Returns the mode that `attempt` waits for, if it is a live waiter.
    pub(super) fn waiting_mode(&self, attempt: usize) -> Option<LockMode> {
        self.waiters.iter().find(|waiter| waiter.attempt == attempt).map(|waiter| waiter.mode)
    }

    fn requested_mode(&self, attempt: usize) -> LockMode {
        self.waiting_mode(attempt).unwrap_or(LockMode::Exclusive)
    }

    /// Returns whether `mode` can be granted in addition to the permits already held.
    pub(super) fn has_room_for(&self, mode: LockMode) -> bool {
        let LockMode::Permits { count, capacity } = mode else { return self.holders.is_empty() };
        let held = self.holders.iter().map(|lease| match lease.mode {
            LockMode::Permits { count, .. } => count,
            _ => capacity,
        });
        held.sum::<u32>() + count <= capacity
    }

    /// Applies the latest resize to `mode`. Also returns whether the store must reject the result.
    pub(super) fn resolve_capacity(&self, mode: LockMode) -> (LockMode, bool) {
        let (LockMode::Permits { count, capacity }, Some(resized)) = (mode, &self.resized) else {
            return (mode, false);
        };
        let is_previous = resized.previous.contains(&capacity);
        let capacity = if is_previous { resized.capacity } else { capacity };
        let mode = LockMode::Permits { count, capacity };
        (mode, capacity != resized.capacity || count > capacity)
    }

    /// Applies a resize to holders, waiters and future requests. Removes waiters that need more
    /// permits than the new capacity.
    pub(super) fn resize(&mut self, from: u32, to: u32, version: u64) {
        let mut previous = self.resized.take().map_or_else(Vec::new, |resized| resized.previous);
        previous.retain(|old| *old != to && *old != from);
        previous.push(from);
        self.resized = Some(ResizeRecord { capacity: to, previous, version });
        let update = |mode: &mut LockMode| match mode {
            LockMode::Permits { count, capacity } if *capacity == from => {
                *capacity = to;
                *count <= to
            }
            _ => true,
        };
        for lease in &mut self.holders {
            update(&mut lease.mode);
        }
        self.waiters.retain_mut(|waiter| update(&mut waiter.mode));
        self.expired_waiters.retain_mut(|waiter| update(&mut waiter.mode));
    }

    /// Returns the live waiters that could be at the head of the queue.
    fn candidates(&self, filter: impl Fn(&Waiter) -> bool) -> Vec<usize> {
        let waiters: Vec<&Waiter> = self.waiters.iter().filter(|waiter| filter(waiter)).collect();
        let is_first =
            |candidate: &&&Waiter| !waiters.iter().any(|other| other.precedes(candidate));
        waiters.iter().filter(is_first).map(|waiter| waiter.attempt).collect()
    }

    pub(super) fn remove_waiter(&mut self, attempt: usize) {
        self.waiters.retain(|waiter| waiter.attempt != attempt);
        self.expired_waiters.retain(|waiter| waiter.attempt != attempt);
    }

    pub(super) fn enqueue(
        &mut self,
        (attempt, mode): (usize, LockMode),
        (wait, store_ttl): (&QueueOptions, Duration),
        arrival: u64,
        now: BootTime,
    ) {
        let expires_at = now + wait.waiter_ttl;
        let handoff =
            if wait.direct_handoff { (store_ttl, false) } else { (wait.handoff_ttl, true) };
        if let Some(existing) = self.waiters.iter_mut().find(|waiter| waiter.attempt == attempt) {
            existing.expires_at = expires_at;
            existing.handoff = handoff;
            return;
        }
        let old = self
            .expired_waiters
            .iter()
            .find(|waiter| waiter.attempt == attempt && waiter.mode == mode);
        let earliest = old.map_or(arrival, |waiter| waiter.earliest);
        self.remove_waiter(attempt);
        self.waiters.push(Waiter {
            attempt,
            mode,
            priority: wait.priority,
            earliest,
            latest: arrival,
            expires_at,
            handoff,
            token_count: wait.token_count,
        });
    }

    /// Returns how long a hand-off to the waiter `attempt` would last.
    pub(super) fn handoff_ttl(&self, attempt: usize) -> Option<Duration> {
        let mut waiters = self.waiters.iter().chain(&self.expired_waiters);
        waiters.find(|waiter| waiter.attempt == attempt).map(|waiter| waiter.handoff.0)
    }

    /// Records a heartbeat. An expired waiter comes back only if the store `has_kept` it.
    pub(super) fn refresh(&mut self, attempt: usize, expires_at: BootTime, has_kept: bool) {
        let is_own = |waiter: &mut Waiter| waiter.attempt == attempt;
        let expired: Vec<_> = self.expired_waiters.extract_if(.., is_own).collect();
        self.waiters.extend(expired.into_iter().filter(|_| has_kept));
        if let Some(waiter) = self.waiters.iter_mut().find(|waiter| waiter.attempt == attempt) {
            waiter.expires_at = expires_at;
        }
    }

    /// Records a hand-off to the waiter `attempt`.
    pub(super) fn grant(
        &mut self,
        attempt: usize,
        snapshot: &LockSnapshot,
        at: &Timestamp,
    ) -> CheckResult {
        let waiter = self.waiters.iter().find(|waiter| waiter.attempt == attempt);
        let Waiter { mode, handoff: (ttl, provisional), token_count, .. } =
            waiter.ok_or_else(|| format!("attempt {attempt} is not waiting"))?.clone();
        let holder = snapshot.holders.iter().find(|holder| holder.attempt == attempt);
        let holder = holder.ok_or_else(|| format!("attempt {attempt} was not granted"))?;
        // A reader may have upgraded in the same operation. The snapshot then shows its new token
        // instead of its epoch.
        let token = match self.holders.first() {
            Some(other) if holder.mode != mode && mode == LockMode::Shared => other.token,
            None if holder.mode != mode && mode == LockMode::Shared => self.last_token,
            _ => holder.token,
        };
        self.remove_waiter(attempt);
        self.check_token_block(mode, token, token_count)?;
        self.start_lease(attempt, mode, token, at.now + ttl, provisional, at)
    }

    /// Checks that the block of `count` tokens ending at `token` was not issued before.
    pub(super) fn check_token_block(&self, mode: LockMode, token: u64, count: u32) -> CheckResult {
        let is_disjoint = token.saturating_sub(self.last_token) >= u64::from(count);
        let last = self.last_token;
        ensure!(
            mode != LockMode::Exclusive || is_disjoint,
            "block of {count} tokens ending at {token} overlaps token {last}"
        );
        Ok(())
    }

    /// Checks and records a new lease.
    pub(super) fn start_lease(
        &mut self,
        attempt: usize,
        mode: LockMode,
        token: u64,
        expires_at: BootTime,
        provisional: bool,
        at: &Timestamp,
    ) -> CheckResult {
        match self.holders.first() {
            Some(other) if mode == LockMode::Shared => {
                ensure!(
                    token == other.token,
                    "epoch {token} differs from the current epoch {}",
                    other.token
                );
            }
            None if mode == LockMode::Shared => {
                ensure!(
                    token >= self.last_token,
                    "epoch {token} is less than token {}",
                    self.last_token
                );
                self.last_token = token;
            }
            _ => self.issue_token(token, at.wall_us)?,
        }
        if let LockMode::Permits { count, capacity } = mode {
            ensure!(self.has_room_for(mode), "{count} more permits exceed the capacity {capacity}");
        }
        self.last_holder = Some(attempt);
        self.ever_shared |= mode != LockMode::Exclusive;
        self.holders.push(Lease { attempt, mode, token, expires_at, provisional });
        Ok(())
    }

    pub(super) fn issue_token(&mut self, token: u64, wall_us: u64) -> CheckResult {
        ensure!(token > self.last_token, "token {token} is not greater than {}", self.last_token);
        ensure!(token >= wall_us, "token {token} is less than the wall time {wall_us}");
        ensure!(token <= MAX_FENCING_TOKEN, "token {token} exceeds 2^53-1");
        self.last_token = token;
        Ok(())
    }

    /// Checks that `snapshot` matches the model.
    pub(super) fn check_snapshot(&self, snapshot: &LockSnapshot, now: BootTime) -> CheckResult {
        let mut held: Vec<HolderSnapshot> = self
            .holders
            .iter()
            .map(|lease| HolderSnapshot {
                attempt: lease.attempt,
                mode: lease.mode,
                token: lease.token,
                store_ttl: lease.expires_at.since(now),
                provisional: lease.provisional,
            })
            .collect();
        held.sort_by_key(|lease| lease.attempt);
        ensure!(held == snapshot.holders, "holders are {:?}, expected {held:?}", snapshot.holders);
        let exclusive = held.iter().filter(|lease| lease.mode == LockMode::Exclusive).count();
        ensure!(
            exclusive == 0 || held.len() == 1,
            "an exclusive lease overlaps another lease: {held:?}"
        );
        let shared = held.iter().filter(|lease| lease.mode == LockMode::Shared).count();
        ensure!(
            shared == 0 || shared == held.len(),
            "shared leases overlap another mode: {held:?}"
        );
        ensure!(
            self.waiters.len() == snapshot.queue.len(),
            "waiters are {:?}, expected {:?}",
            snapshot.queue,
            self.waiters
        );
        let mut ahead: Vec<&Waiter> = Vec::new();
        for (attempt, waiter_ttl) in &snapshot.queue {
            let expected = self.waiters.iter().find(|waiter| waiter.attempt == *attempt);
            let expected =
                expected.ok_or_else(|| format!("attempt {attempt} should not be in the queue"))?;
            let remaining = expected.expires_at.since(now);
            ensure!(
                remaining == *waiter_ttl,
                "attempt {attempt} has waiter ttl {waiter_ttl:?}, expected {remaining:?}"
            );
            let overtaker = ahead.iter().find(|other| expected.precedes(other));
            ensure!(overtaker.is_none(), "attempt {attempt} was overtaken by {overtaker:?}");
            ahead.push(expected);
        }
        Ok(())
    }
}

fn is_permits(mode: LockMode) -> bool {
    matches!(mode, LockMode::Permits { .. })
}

impl Waiter {
    /// Returns whether this waiter is definitely ahead of `other`. Snapshots list readers last.
    pub(super) fn precedes(&self, other: &Self) -> bool {
        let is_reader = |waiter: &Self| waiter.mode == LockMode::Shared;
        match (is_reader(self), is_reader(other)) {
            (false, true) => return true,
            (true, false) => return false,
            _ => {}
        }
        match other.priority.cmp(&self.priority) {
            std::cmp::Ordering::Less => true,
            std::cmp::Ordering::Equal => self.latest < other.earliest,
            std::cmp::Ordering::Greater => false,
        }
    }
}

impl Tombstone {
    pub(super) fn must_reject(&self, now: BootTime) -> bool {
        self.expires_at > now
            || self.lease_expired_at.is_some_and(|at| at + MIN_TOMBSTONE_TTL > now)
    }

    pub(super) fn may_reject(&self, now: BootTime) -> bool {
        self.expires_at > now || self.lease_expired_at.is_some()
    }
}
