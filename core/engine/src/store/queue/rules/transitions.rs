//! The state transitions of a lock: acquire, convert, renew, release and force release.
//!
//! Each public function runs in one transaction and handles every lock mode. `grant_policy` decides
//! which waiters are granted. The transitions maintain these invariants (see docs/concepts/hazards.md):
//! * An attempt gets at most one lease, by direct grant or by hand-off. It is never granted while
//!   it has a tombstone, and the end of its lease removes the only record that could grant it.
//! * A transition that finds an eligible waiter grants it before serving a new request, so no order
//!   of operations loses a wake-up.
//! * A dead waiter causes no delay once its heartbeat has lapsed. If it is chosen before that, it
//!   delays the queue by one lease, which is provisional unless its client could be reached.
//! * Expiry is strict: a lease ends at `until`, and a renewal at that instant is too late.
//! * Every holder has its own lease, which other holders can neither extend nor end.

use std::sync::Arc;
use std::time::Duration;

use super::grant_policy::{
    QueueState, allocate_tokens, can_grant, grant, grant_readers, grant_waiters, live_head,
};
use super::resize::resolve_capacity;
use super::table::{HandOff, LeaseRecord, LockTable, TombstoneReason, WaiterRecord};
use crate::store::issued_token;
use crate::store::queue::AcquireResponse;
use crate::store::{
    AcquireRequest, CurrentHolder, ForceReleaseOptions, ForceReleaseResult, LeaseRef, LockMode,
    ReleaseResponse, RenewResponse,
};
use crate::sys::Timestamp;
use crate::sys::{AttemptId, BootTime};
use crate::{LostReason, Name};

/// How long an attempt is rejected after its lease expired. This is longer than any request can be
/// in flight.
pub const EXPIRED_TOMBSTONE_TTL: Duration = Duration::from_secs(60);

/// Grants the lock to `request`, queues the request, or rejects it.
///
/// If the request is queued, a later hand-off is notified on `channel`. Grants to other waiters are
/// appended to `handoffs`.
///
/// # Errors
/// Any error of the table, or of [`next_token`](super::next_token).
pub fn acquire<T: LockTable>(
    table: &mut T,
    request: &AcquireRequest,
    channel: u64,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<AcquireResponse, T::Error> {
    let (request, capacity_conflict) = resolve_capacity(table, request, at)?;
    let request = &*request;
    let (holder, ended) = live_holder(table, at.now)?;
    if table.tombstone(&request.attempt_id, at.now)?.is_some() {
        grant_waiters(table, holder, ended, None, at, handoffs)?;
        return Ok(AcquireResponse::Cancelled);
    }
    if let Some(own) = find_lease(table, holder.as_ref(), &request.attempt_id)? {
        grant_waiters(table, holder, ended, None, at, handoffs)?;
        return reacquire(table, own, request, at, handoffs);
    }
    let state = grant_waiters(table, holder, ended, Some(&request.attempt_id), at, handoffs)?;
    if let Some(current) = state.conflicting_queued_mode(request) {
        dequeue_conflicting(table, state, ended, request, at, handoffs)?;
        return Ok(AcquireResponse::ModeConflict { current });
    }
    if let Some(lease) =
        state.holder.as_ref().filter(|lease| !lease.mode.is_compatible(request.mode))
    {
        return Ok(AcquireResponse::ModeConflict { current: lease.mode });
    }
    if let Some(current) = capacity_conflict {
        return Ok(AcquireResponse::ModeConflict { current });
    }
    if !can_grant(table, &state, request)? {
        return enqueue_or_busy(table, request, channel, &state, at);
    }
    let was_queued = state.queued_mode(request).is_some();
    if was_queued {
        table.remove_waiter(&request.attempt_id)?;
    }
    let epoch = state.holder.map(|lease| lease.fencing_token);
    let lease = grant(table, request, epoch, at)?;
    let response = granted(&lease, request);
    if was_queued {
        // The waiters behind it may be able to hold the lock concurrently.
        grant_waiters(table, Some(lease), None, None, at, handoffs)?;
    }
    Ok(response)
}

/// Upgrades or downgrades the attempt's lease to the requested mode. If the attempt has no lease,
/// returns [`AcquireResponse::Cancelled`] instead of creating one.
///
/// # Errors
/// Any error of the table, or of [`next_token`](super::next_token).
pub fn convert<T: LockTable>(
    table: &mut T,
    request: &AcquireRequest,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<AcquireResponse, T::Error> {
    let (request, _) = resolve_capacity(table, request, at)?;
    let (holder, ended) = live_holder(table, at.now)?;
    let own = find_lease(table, holder.as_ref(), &request.attempt_id)?;
    grant_waiters(table, holder, ended, None, at, handoffs)?;
    match own {
        Some(own) => reacquire(table, own, &request, at, handoffs),
        None => Ok(AcquireResponse::Cancelled),
    }
}

/// Returns the response that rejects `request`, or `None` if it can be granted now.
///
/// Atomic batches call this for every request before they grant any. It does not grant the request,
/// but it does hand the lock off to eligible waiters.
///
/// # Errors
/// Any error of the table, or of [`next_token`](super::next_token).
pub fn check_grantable<T: LockTable>(
    table: &mut T,
    request: &AcquireRequest,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<Option<AcquireResponse>, T::Error> {
    let (request, capacity_conflict) = resolve_capacity(table, request, at)?;
    let request = &*request;
    let (holder, ended) = live_holder(table, at.now)?;
    let queued = table.waiter(&request.attempt_id)?.filter(|entry| entry.alive_until > at.now);
    if let Some(entry) = queued.filter(|entry| entry.mode != request.mode) {
        // Otherwise a waiting reader could be granted below and then upgrade, overtaking the
        // writers that arrived before it.
        table.remove_waiter(&request.attempt_id)?;
        grant_waiters(table, holder, ended, None, at, handoffs)?;
        return Ok(Some(AcquireResponse::ModeConflict { current: entry.mode }));
    }
    // If this attempt is itself an eligible waiter, it receives the lock by hand-off here.
    let state = grant_waiters(table, holder, ended, None, at, handoffs)?;
    if table.tombstone(&request.attempt_id, at.now)?.is_some() {
        return Ok(Some(AcquireResponse::Cancelled));
    }
    let Some(lease) = &state.holder else {
        if let Some(current) = capacity_conflict {
            return Ok(Some(AcquireResponse::ModeConflict { current }));
        }
        return Ok(
            (!can_grant(table, &state, request)?).then_some(AcquireResponse::Busy { holder: None })
        );
    };
    if let Some(own) = find_lease(table, Some(lease), &request.attempt_id)? {
        return Ok(match (own.mode, request.mode) {
            (LockMode::Exclusive, LockMode::Shared) => None,
            (LockMode::Shared, LockMode::Exclusive) if table.totals()?.leases == 1 => None,
            (held, requested) if held == requested => None,
            (held, requested) if held.is_compatible(requested) => {
                Some(AcquireResponse::Busy { holder: None })
            }
            (current, _) => Some(AcquireResponse::ModeConflict { current }),
        });
    }
    Ok(match (lease.mode, capacity_conflict) {
        (current, _) if !current.is_compatible(request.mode) => {
            Some(AcquireResponse::ModeConflict { current })
        }
        (_, Some(current)) => Some(AcquireResponse::ModeConflict { current }),
        _ if can_grant(table, &state, request)? => None,
        _ => Some(AcquireResponse::Busy { holder: Some(current_holder(table, lease, at.now)?) }),
    })
}

/// Extends a live lease, or reports why it was lost.
///
/// # Errors
/// Any error of the table.
pub fn renew<T: LockTable>(
    table: &mut T,
    lease: &LeaseRef,
    at: Timestamp,
) -> Result<RenewResponse, T::Error> {
    let until = at.now + lease.ttl + lease.lock_delay;
    let holder_deadline = at.now + lease.ttl;
    if table.extend(&lease.attempt_id, until, holder_deadline, at.now)? {
        return Ok(RenewResponse::Renewed { granted_ttl: lease.ttl + lease.lock_delay });
    }
    Ok(RenewResponse::Lost(match table.tombstone(&lease.attempt_id, at.now)? {
        Some(TombstoneReason::Revoked) => LostReason::Revoked,
        _ if is_superseded(table, lease, at.now)? => LostReason::Superseded,
        _ => LostReason::Expired,
    }))
}

/// Releases the attempt's lease or removes it from the queue, then grants the eligible waiters.
///
/// With `tombstone_ttl`, later requests of the attempt are rejected for that long.
///
/// # Errors
/// Any error of the table, or of [`next_token`](super::next_token).
pub fn release<T: LockTable>(
    table: &mut T,
    attempt_id: &AttemptId,
    tombstone_ttl: Option<Duration>,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<ReleaseResponse, T::Error> {
    if let Some(ttl) = tombstone_ttl {
        table.put_tombstone(attempt_id, TombstoneReason::Cancelled, at.now, at.now + ttl)?;
    }
    let was_queued = table.remove_waiter(attempt_id)?;
    let (mut holder, mut ended) = live_holder(table, at.now)?;
    let own = find_lease(table, holder.as_ref(), attempt_id)?;
    if let Some(own) = &own {
        table.remove_lease(attempt_id)?;
        ended = Some(own.mode);
        // `holder` may be the lease that was just removed, so look up another.
        holder = if own.mode == LockMode::Exclusive { None } else { table.holder()? };
    }
    grant_waiters(table, holder, ended, None, at, handoffs)?;
    Ok(match (own.is_some(), was_queued) {
        (true, _) => ReleaseResponse::Released,
        (false, true) => ReleaseResponse::Dequeued,
        (false, false) => ReleaseResponse::NotHeld,
    })
}

/// Ends all leases of a lock, or only those with the fencing token in `options`.
///
/// Their attempts get tombstones, the fencing token advances, and eligible waiters are granted.
///
/// # Errors
/// Any error of the table, or of [`next_token`](super::next_token).
pub fn force_release<T: LockTable>(
    table: &mut T,
    options: &ForceReleaseOptions,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<ForceReleaseResult, T::Error> {
    let (mut holder, ended) = live_holder(table, at.now)?;
    let mut kept = Vec::new();
    let mut first: Option<LeaseRecord> = None;
    while let Some(lease) = holder {
        table.remove_lease(&lease.attempt_id)?;
        let exclusive = lease.mode == LockMode::Exclusive;
        if options.fencing_token.is_none_or(|fencing_token| fencing_token == lease.fencing_token) {
            // The tombstone must last until the next renewal, which is far off for a long ttl.
            let until = lease.until.max(at.now + EXPIRED_TOMBSTONE_TTL);
            table.put_tombstone(&lease.attempt_id, TombstoneReason::Revoked, at.now, until)?;
            first.get_or_insert(lease);
        } else {
            kept.push(lease);
        }
        holder = if exclusive { None } else { table.holder()? };
    }
    for lease in &kept {
        table.set_lease(lease)?;
    }
    let Some(lease) = first else {
        grant_waiters(table, kept.into_iter().next(), ended, None, at, handoffs)?;
        return Ok(ForceReleaseResult::NotHeld);
    };
    allocate_tokens(table, 1, at)?;
    grant_waiters(table, kept.into_iter().next(), Some(lease.mode), None, at, handoffs)?;
    Ok(ForceReleaseResult::Released {
        fencing_token: issued_token(lease.fencing_token),
        client_info: lease.client_info,
    })
}

/// Dequeues an attempt that is queued in one mode but now requests another, and grants the waiters
/// that it was blocking.
fn dequeue_conflicting<T: LockTable>(
    table: &mut T,
    state: QueueState,
    ended: Option<LockMode>,
    request: &AcquireRequest,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<(), T::Error> {
    table.remove_waiter(&request.attempt_id)?;
    grant_waiters(table, state.holder, ended, None, at, handoffs).map(drop)
}

/// Handles a request from an attempt that already holds the lock. It is a retry, the confirmation
/// of a hand-off, or an upgrade or downgrade.
fn reacquire<T: LockTable>(
    table: &mut T,
    mut own: LeaseRecord,
    request: &AcquireRequest,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<AcquireResponse, T::Error> {
    let before = own.mode;
    match (before, request.mode) {
        (LockMode::Shared, LockMode::Exclusive) => {
            let totals = table.totals()?;
            if totals.leases > 1 {
                let cycle = upgrade_cycle(&request.name, totals.leases - 1);
                return Ok(AcquireResponse::Deadlock { cycle });
            }
            own.fencing_token = allocate_tokens(table, request.token_count(), at)?;
        }
        (LockMode::Exclusive, LockMode::Shared) => {}
        (held, requested) if held == requested => {}
        _ => return Ok(AcquireResponse::ModeConflict { current: before }),
    }
    own.mode = request.mode;
    own.until = (at.now + request.ttl + request.lock_delay).max(own.until);
    own.holder_deadline = own.holder_deadline.max(at.now + request.ttl);
    own.provisional = false;
    table.set_lease(&own)?;
    let response = granted(&own, request);
    if (before, request.mode) == (LockMode::Exclusive, LockMode::Shared) {
        // A downgrade ends the write phase, so the waiting readers are granted.
        grant_readers(table, Some(&own), None, at, handoffs)?;
    }
    Ok(response)
}

/// Describes the deadlock of a reader that tries to upgrade while `others` readers hold the lock.
pub fn upgrade_cycle(name: &Name, others: u64) -> Vec<String> {
    vec![
        format!("a reader of lock {name} that is upgrading to a write lock"),
        format!("{others} other readers, which block the upgrade"),
    ]
}

/// Queues a request that cannot be granted, or returns `Busy` if it does not wait.
fn enqueue_or_busy<T: LockTable>(
    table: &mut T,
    request: &AcquireRequest,
    channel: u64,
    state: &QueueState,
    at: Timestamp,
) -> Result<AcquireResponse, T::Error> {
    let Some(lease) = &state.holder else { return Ok(AcquireResponse::Busy { holder: None }) };
    let holder = current_holder(table, lease, at.now)?;
    let Some(wait) = request.wait else {
        return Ok(AcquireResponse::Busy { holder: Some(holder) });
    };
    let existing = table.waiter(&request.attempt_id)?;
    if let Some(entry) = existing.as_ref().filter(|entry| entry.mode != request.mode) {
        table.remove_waiter(&request.attempt_id)?;
        return Ok(AcquireResponse::ModeConflict { current: entry.mode });
    }
    if existing.is_none() && table.is_queue_full(u64::from(wait.max_queue), at.now)? {
        return Ok(AcquireResponse::QueueFull { limit: wait.max_queue });
    }
    let (priority, seq) = match &existing {
        Some(entry) => (entry.priority, entry.seq),
        None => (wait.priority, table.next_seq(request.mode, wait.priority)?),
    };
    table.set_waiter(&WaiterRecord {
        priority,
        seq,
        ..WaiterRecord::of(request, &wait, channel, at.now)
    })?;
    let is_head =
        live_head(table, at.now)?.is_some_and(|head| head.waiter.attempt_id == request.attempt_id);
    Ok(AcquireResponse::Queued {
        is_head,
        retry_after: retry_delay(is_head, holder.expires_in, wait.heartbeat_interval),
    })
}

/// Returns when a waiter's next heartbeat is due: after `interval`, or when a lease expires.
///
/// Waiters behind the head also check, because they are not notified when they become the head.
/// Their checks are spaced out, so that a stream of expiring permits cannot cause a busy loop.
pub fn retry_delay(is_head: bool, expires_in: Option<Duration>, interval: Duration) -> Duration {
    const MIN_FOLLOWER_DELAY: Duration = Duration::from_millis(100);
    let floor = if is_head { Duration::ZERO } else { MIN_FOLLOWER_DELAY };
    expires_in.map_or(interval, |left| left.max(floor).min(interval))
}

/// Removes expired leases. Returns a live lease, if any, and the mode of the expired ones.
///
/// Expired attempts get tombstones, so that a waiter that missed its provisional lease cannot be
/// granted a second one.
pub(super) fn live_holder<T: LockTable>(
    table: &mut T,
    now: BootTime,
) -> Result<(Option<LeaseRecord>, Option<LockMode>), T::Error> {
    let Some(lease) = table.holder()? else { return Ok((None, None)) };
    if lease.mode == LockMode::Exclusive {
        if lease.until > now {
            return Ok((Some(lease), None));
        }
        table.remove_lease(&lease.attempt_id)?;
        tombstone_expired(table, &lease.attempt_id, lease.until, now)?;
        return Ok((None, Some(lease.mode)));
    }
    let expired = table.take_expired(now)?;
    if expired.is_empty() {
        return Ok((Some(lease), None));
    }
    for (attempt_id, until) in &expired {
        tombstone_expired(table, attempt_id, *until, now)?;
    }
    Ok((table.holder()?, Some(lease.mode)))
}

/// Writes the tombstone for a lease that expired at `until`, unless it would have expired too.
fn tombstone_expired<T: LockTable>(
    table: &mut T,
    attempt_id: &AttemptId,
    until: BootTime,
    now: BootTime,
) -> Result<(), T::Error> {
    let tombstone_until = until + EXPIRED_TOMBSTONE_TTL;
    if tombstone_until > now {
        table.put_tombstone(attempt_id, TombstoneReason::Expired, now, tombstone_until)
    } else {
        Ok(())
    }
}

/// Returns the lease of `attempt_id`, given the result of [`live_holder`].
pub(super) fn find_lease<T: LockTable>(
    table: &mut T,
    holder: Option<&LeaseRecord>,
    attempt_id: &AttemptId,
) -> Result<Option<LeaseRecord>, T::Error> {
    match holder {
        Some(lease) if lease.attempt_id == *attempt_id => Ok(Some(lease.clone())),
        Some(lease) if lease.mode != LockMode::Exclusive => table.lease(attempt_id),
        _ => Ok(None),
    }
}

/// Returns whether another holder has replaced the `lost` lease. A holder that could have held the
/// lock concurrently with it does not count.
fn is_superseded<T: LockTable>(
    table: &mut T,
    lost: &LeaseRef,
    now: BootTime,
) -> Result<bool, T::Error> {
    Ok(match table.holder()? {
        Some(lease) if lease.mode == LockMode::Exclusive => lease.attempt_id != lost.attempt_id,
        // The lease that was found may be the caller's own, so check that one is still live.
        Some(_) => lost.mode == LockMode::Exclusive && table.totals()?.last_end > now,
        None => false,
    })
}

fn granted(lease: &LeaseRecord, request: &AcquireRequest) -> AcquireResponse {
    AcquireResponse::Granted {
        fencing_token: lease.fencing_token,
        granted_ttl: request.ttl + request.lock_delay,
    }
}

/// Describes the holders for a `Busy` or `Queued` response. The expiry is the time when the request
/// may next fit: that of the last reader, or of the first permit holder.
pub(super) fn current_holder<T: LockTable>(
    table: &mut T,
    lease: &LeaseRecord,
    now: BootTime,
) -> Result<CurrentHolder, T::Error> {
    let until = match lease.mode {
        LockMode::Exclusive => lease.until,
        LockMode::Shared => table.totals()?.last_end,
        LockMode::Permits { .. } => table.totals()?.first_end,
    };
    Ok(CurrentHolder {
        expires_in: Some(until.since(now)),
        client_info: Some(Arc::clone(&lease.client_info)),
    })
}
