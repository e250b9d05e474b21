//! The steps of a lock: acquire, renew, release, evict. For all kinds, with one queue by arrival,
//! hand-off, tombstones and fences; whose turn it is says turn.rs.
//!
//! Each function is one atomic step. What makes it right (docs/hazards.md):
//! * a token becomes holder once: by grant or hand-off, never after a tombstone, never again after
//!   its tenure ended (the tenure's end removes the only row that names it);
//! * whoever finds that a waiter can be granted grants it before anything else, so no order of steps
//!   loses a wake-up;
//! * a dead waiter costs nothing when its heartbeat lapsed, and its claim when it died after being
//!   chosen;
//! * expiry is strict: a tenure ends at `until`, and a renewal at that instant comes too late;
//! * each holder has a tenure of its own: what one does or fails to do prolongs and ends no other's.

use std::sync::Arc;
use std::time::Duration;

use super::grant_policy::{
    QueueState, allocate_tokens, can_grant, first_live, grant, grant_readers, grant_waiters,
};
use super::resize::resolve_capacity;
use super::table::{HandOff, LeaseRecord, LockTable, TombstoneReason, WaiterRecord};
use crate::store::queue::AcquireResponse;
use crate::store::{
    AcquireRequest, CurrentHolder, ForceReleaseOptions, ForceReleaseResult, LeaseRef, LockMode,
    QueueOptions, ReleaseResponse, RenewResponse,
};
use crate::sys::Timestamp;
use crate::sys::{AttemptId, BootTime};
use crate::{LostReason, Name};

/// How long the token of an ended tenure is refused: longer than any request can be on its way.
pub(crate) const EXPIRED_TOMBSTONE_TTL: Duration = Duration::from_secs(60);

/// Asks for the lock; `channel` is where a later grant is to be told. Grants made to other waiters
/// are added to `handoffs`.
///
/// # Errors
/// As the rows fail, and where no larger fence exists.
pub fn acquire<R: LockTable>(
    rows: &mut R,
    request: &AcquireRequest,
    channel: u64,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<AcquireResponse, R::Error> {
    let (request, refused) = resolve_capacity(rows, request, at)?;
    let request = &*request;
    let (holder, ended) = live_holder(rows, at.now)?;
    if rows.tombstone(&request.attempt_id, at.now)?.is_some() {
        grant_waiters(rows, holder, ended, None, at, handoffs)?;
        return Ok(AcquireResponse::Cancelled);
    }
    if let Some(own) = own_tenure(rows, holder.as_ref(), &request.attempt_id)? {
        grant_waiters(rows, holder, ended, None, at, handoffs)?;
        return reacquire(rows, own, request, at, handoffs);
    }
    let turn = grant_waiters(rows, holder, ended, Some(&request.attempt_id), at, handoffs)?;
    if let Some(used) = turn.waits_for_other(request) {
        leave_for_other(rows, turn, ended, request, at, handoffs)?;
        return Ok(AcquireResponse::ModeConflict { current: used });
    }
    if let Some(lease) =
        turn.holder.as_ref().filter(|lease| !lease.mode.is_compatible(request.mode))
    {
        return Ok(AcquireResponse::ModeConflict { current: lease.mode });
    }
    if let Some(used) = refused {
        return Ok(AcquireResponse::ModeConflict { current: used });
    }
    if !can_grant(rows, &turn, request)? {
        return enqueue_or_busy(rows, request, channel, &turn, at);
    }
    let waited = turn.waits_as(request).is_some();
    if waited {
        rows.remove_waiter(&request.attempt_id)?;
    }
    let epoch = turn.holder.map(|lease| lease.fencing_token);
    let lease = grant(rows, request, epoch, at)?;
    let response = granted(&lease, request);
    if waited {
        // Others may fit beside it.
        grant_waiters(rows, Some(lease), None, None, at, handoffs)?;
    }
    Ok(response)
}

/// Has the tenure of `request`'s attempt be held as it asks; of one that has none, makes none.
///
/// # Errors
/// As the rows fail, and where no larger fence exists.
pub fn convert<R: LockTable>(
    rows: &mut R,
    request: &AcquireRequest,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<AcquireResponse, R::Error> {
    let (request, _) = resolve_capacity(rows, request, at)?;
    let (holder, ended) = live_holder(rows, at.now)?;
    let own = own_tenure(rows, holder.as_ref(), &request.attempt_id)?;
    grant_waiters(rows, holder, ended, None, at, handoffs)?;
    match own {
        Some(own) => reacquire(rows, own, &request, at, handoffs),
        None => Ok(AcquireResponse::Cancelled),
    }
}

/// Whether `request` would be granted now; grants nothing to it. For all-or-nothing calls.
///
/// # Errors
/// As the rows fail.
pub fn check_grantable<R: LockTable>(
    rows: &mut R,
    request: &AcquireRequest,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<Option<AcquireResponse>, R::Error> {
    let (request, refused) = resolve_capacity(rows, request, at)?;
    let request = &*request;
    let (holder, ended) = live_holder(rows, at.now)?;
    let waits = rows.waiter(&request.attempt_id)?.filter(|entry| entry.alive_until > at.now);
    if let Some(entry) = waits.filter(|entry| entry.mode != request.mode) {
        // Or one that waits to read would be granted that here, and go on to write before the writers
        // that came first.
        rows.remove_waiter(&request.attempt_id)?;
        grant_waiters(rows, holder, ended, None, at, handoffs)?;
        return Ok(Some(AcquireResponse::ModeConflict { current: entry.mode }));
    }
    // If it waits for this lock and its turn has come, it holds it from here on.
    let turn = grant_waiters(rows, holder, ended, None, at, handoffs)?;
    if rows.tombstone(&request.attempt_id, at.now)?.is_some() {
        return Ok(Some(AcquireResponse::Cancelled));
    }
    let Some(lease) = &turn.holder else {
        if let Some(used) = refused {
            return Ok(Some(AcquireResponse::ModeConflict { current: used }));
        }
        return Ok(
            (!can_grant(rows, &turn, request)?).then_some(AcquireResponse::Busy { holder: None })
        );
    };
    if let Some(own) = own_tenure(rows, Some(lease), &request.attempt_id)? {
        return Ok(match (own.mode, request.mode) {
            (LockMode::Exclusive, LockMode::Shared) => None,
            (LockMode::Shared, LockMode::Exclusive) if rows.totals()?.leases == 1 => None,
            (held, asked) if held == asked => None,
            (held, asked) if held.is_compatible(asked) => {
                Some(AcquireResponse::Busy { holder: None })
            }
            (used, _) => Some(AcquireResponse::ModeConflict { current: used }),
        });
    }
    Ok(match (lease.mode, refused) {
        (used, _) if !used.is_compatible(request.mode) => {
            Some(AcquireResponse::ModeConflict { current: used })
        }
        (_, Some(used)) => Some(AcquireResponse::ModeConflict { current: used }),
        _ if can_grant(rows, &turn, request)? => None,
        _ => Some(AcquireResponse::Busy { holder: Some(holding(rows, lease, at.now)?) }),
    })
}

/// Prolongs a tenure.
///
/// # Errors
/// As the rows fail.
pub fn renew<R: LockTable>(
    rows: &mut R,
    hold: &LeaseRef,
    at: Timestamp,
) -> Result<RenewResponse, R::Error> {
    let (until, handoffs) = (at.now + hold.ttl + hold.lock_delay, at.now + hold.ttl);
    if rows.extend(&hold.attempt_id, until, handoffs, at.now)? {
        return Ok(RenewResponse::Renewed { granted_ttl: hold.ttl + hold.lock_delay });
    }
    Ok(RenewResponse::Lost(match rows.tombstone(&hold.attempt_id, at.now)? {
        Some(TombstoneReason::Revoked) => LostReason::Revoked,
        _ if superseded(rows, hold, at.now)? => LostReason::Superseded,
        _ => LostReason::Expired,
    }))
}

/// Ends a tenure or leaves the queue, and grants what can then be granted.
///
/// # Errors
/// As the rows fail.
pub fn release<R: LockTable>(
    rows: &mut R,
    attempt_id: &AttemptId,
    tombstone_ttl: Option<Duration>,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<ReleaseResponse, R::Error> {
    if let Some(span) = tombstone_ttl {
        rows.put_tombstone(attempt_id, TombstoneReason::Cancelled, at.now, at.now + span)?;
    }
    let waited = rows.remove_waiter(attempt_id)?;
    let (mut holder, mut ended) = live_holder(rows, at.now)?;
    let own = own_tenure(rows, holder.as_ref(), attempt_id)?;
    if let Some(own) = &own {
        rows.remove_lease(attempt_id)?;
        ended = Some(own.mode);
        // Of several it may have been the one that stood for all.
        holder = if own.mode == LockMode::Exclusive { None } else { rows.holder()? };
    }
    grant_waiters(rows, holder, ended, None, at, handoffs)?;
    Ok(match (own.is_some(), waited) {
        (true, _) => ReleaseResponse::Released,
        (false, true) => ReleaseResponse::Dequeued,
        (false, false) => ReleaseResponse::NotHeld,
    })
}

/// Ends the tenures of a lock from outside, or those with the fence that is given: their tokens never
/// hold again, and the fence moves on.
///
/// # Errors
/// As the rows fail, and where no larger fence exists.
pub fn force_release<R: LockTable>(
    rows: &mut R,
    reason: &ForceReleaseOptions,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<ForceReleaseResult, R::Error> {
    let (mut holder, ended) = live_holder(rows, at.now)?;
    let mut kept = Vec::new();
    let mut first: Option<LeaseRecord> = None;
    while let Some(lease) = holder {
        rows.remove_lease(&lease.attempt_id)?;
        let exclusive = lease.mode == LockMode::Exclusive;
        if reason.fencing_token.is_none_or(|fencing_token| fencing_token == lease.fencing_token) {
            // For its next renewal, which a long one may be far from.
            let until = lease.until.max(at.now + EXPIRED_TOMBSTONE_TTL);
            rows.put_tombstone(&lease.attempt_id, TombstoneReason::Revoked, at.now, until)?;
            first.get_or_insert(lease);
        } else {
            kept.push(lease);
        }
        holder = if exclusive { None } else { rows.holder()? };
    }
    for lease in &kept {
        rows.set_lease(lease)?;
    }
    let Some(lease) = first else {
        grant_waiters(rows, kept.into_iter().next(), ended, None, at, handoffs)?;
        return Ok(ForceReleaseResult::NotHeld);
    };
    allocate_tokens(rows, 1, at)?;
    grant_waiters(rows, kept.into_iter().next(), Some(lease.mode), None, at, handoffs)?;
    Ok(ForceReleaseResult::Released {
        fencing_token: lease.fencing_token,
        client_info: lease.client_info,
    })
}

/// An attempt that is first in line for one thing and asks for another loses its place: it is not one
/// for what it asks now, and what it kept from others is theirs.
fn leave_for_other<R: LockTable>(
    rows: &mut R,
    turn: QueueState,
    ended: Option<LockMode>,
    request: &AcquireRequest,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<(), R::Error> {
    rows.remove_waiter(&request.attempt_id)?;
    grant_waiters(rows, turn.holder, ended, None, at, handoffs).map(drop)
}

/// The answer to an attempt that holds the lock already: asked before, handed over, or to be held
/// otherwise from now on.
fn reacquire<R: LockTable>(
    rows: &mut R,
    mut own: LeaseRecord,
    request: &AcquireRequest,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<AcquireResponse, R::Error> {
    let before = own.mode;
    match (before, request.mode) {
        (LockMode::Shared, LockMode::Exclusive) => {
            let sum = rows.totals()?;
            if sum.leases > 1 {
                let cycle = reader_among(&request.name, sum.leases - 1);
                return Ok(AcquireResponse::Deadlock { cycle });
            }
            own.fencing_token = allocate_tokens(rows, request.token_count(), at)?;
        }
        (LockMode::Exclusive, LockMode::Shared) => {}
        (held, asked) if held == asked => {}
        _ => return Ok(AcquireResponse::ModeConflict { current: before }),
    }
    own.mode = request.mode;
    own.until = (at.now + request.ttl + request.lock_delay).max(own.until);
    own.holder_deadline = own.holder_deadline.max(at.now + request.ttl);
    own.provisional = false;
    rows.set_lease(&own)?;
    let response = granted(&own, request);
    if (before, request.mode) == (LockMode::Exclusive, LockMode::Shared) {
        // The writer's phase has ended.
        grant_readers(rows, Some(&own), None, at, handoffs)?;
    }
    Ok(response)
}

/// The cycle that a reader of `name` would close which waits to write beside `others`.
pub(crate) fn reader_among(name: &Name, others: u64) -> Vec<String> {
    vec![
        format!("a reader of lock {name} that asks to write"),
        format!("{others} other readers, itself among those they exclude"),
    ]
}

/// The answer to an ask for a lock that others hold: a place in the queue, or busy.
fn enqueue_or_busy<R: LockTable>(
    rows: &mut R,
    request: &AcquireRequest,
    channel: u64,
    turn: &QueueState,
    at: Timestamp,
) -> Result<AcquireResponse, R::Error> {
    let Some(lease) = &turn.holder else { return Ok(AcquireResponse::Busy { holder: None }) };
    let holder = holding(rows, lease, at.now)?;
    let Some(wait) = request.wait else {
        return Ok(AcquireResponse::Busy { holder: Some(holder) });
    };
    let known = rows.waiter(&request.attempt_id)?;
    if let Some(entry) = known.as_ref().filter(|entry| entry.mode != request.mode) {
        rows.remove_waiter(&request.attempt_id)?;
        return Ok(AcquireResponse::ModeConflict { current: entry.mode });
    }
    if known.is_none() && rows.is_queue_full(u64::from(wait.max_queue), at.now)? {
        return Ok(AcquireResponse::QueueFull { limit: wait.max_queue });
    }
    let (priority, seq) = match &known {
        Some(entry) => (entry.priority, entry.seq),
        None => (wait.priority, rows.next_seq(request.mode, wait.priority)?),
    };
    let waiter = WaiterRecord {
        attempt_id: request.attempt_id,
        mode: request.mode,
        priority,
        seq,
        alive_until: at.now + wait.waiter_ttl,
        handoff_ttl: wait.handoff_ttl,
        token_count: request.token_count(),
        channel,
        owner: request.owner,
        client_info: Arc::clone(&request.client_info),
    };
    rows.set_waiter(&waiter)?;
    let first =
        first_live(rows, at.now)?.is_some_and(|head| head.waiter.attempt_id == request.attempt_id);
    Ok(AcquireResponse::Queued {
        is_head: first,
        retry_after: next_look(first, holder.expires_in, &wait),
    })
}

/// Returns when a waiter should repeat its request: at its heartbeat, or earlier if a lease expires.
///
/// Waiters behind the head also check, because they are not notified when they become the head.
/// Their checks are spaced out, so that a stream of expiring permits cannot cause a busy loop.
pub(crate) fn next_look(
    first: bool,
    expires_in: Option<Duration>,
    wait: &QueueOptions,
) -> Duration {
    const MIN_FOLLOWER_DELAY: Duration = Duration::from_millis(100);
    let floor = if first { Duration::ZERO } else { MIN_FOLLOWER_DELAY };
    expires_in.map_or(wait.heartbeat_interval, |left| left.max(floor).min(wait.heartbeat_interval))
}

/// One of the live tenures, and how that was held which was found to have run out. What ran out is
/// cleared away and its token buried: a waiter that slept through its claim must not come back as
/// the holder of a second tenure.
pub(super) fn live_holder<R: LockTable>(
    rows: &mut R,
    now: BootTime,
) -> Result<(Option<LeaseRecord>, Option<LockMode>), R::Error> {
    let Some(lease) = rows.holder()? else { return Ok((None, None)) };
    if lease.mode == LockMode::Exclusive {
        if lease.until > now {
            return Ok((Some(lease), None));
        }
        rows.remove_lease(&lease.attempt_id)?;
        bury_expired(rows, &lease.attempt_id, lease.until, now)?;
        return Ok((None, Some(lease.mode)));
    }
    let expired = rows.take_expired(now)?;
    if expired.is_empty() {
        return Ok((Some(lease), None));
    }
    for (attempt_id, until) in &expired {
        bury_expired(rows, attempt_id, *until, now)?;
    }
    Ok((rows.holder()?, Some(lease.mode)))
}

/// Buries the token of a tenure that ran out at `until`; not where that was found out too late to
/// matter.
fn bury_expired<R: LockTable>(
    rows: &mut R,
    attempt_id: &AttemptId,
    until: BootTime,
    now: BootTime,
) -> Result<(), R::Error> {
    let buried = until + EXPIRED_TOMBSTONE_TTL;
    if buried > now {
        rows.put_tombstone(attempt_id, TombstoneReason::Expired, now, buried)
    } else {
        Ok(())
    }
}

/// The tenure of `attempt_id`, of the live ones.
fn own_tenure<R: LockTable>(
    rows: &mut R,
    holder: Option<&LeaseRecord>,
    attempt_id: &AttemptId,
) -> Result<Option<LeaseRecord>, R::Error> {
    match holder {
        Some(lease) if lease.attempt_id == *attempt_id => Ok(Some(lease.clone())),
        Some(lease) if lease.mode != LockMode::Exclusive => rows.lease(attempt_id),
        _ => Ok(None),
    }
}

/// Whether another took the place of `hold`, whose own tenure is over: one that may be held beside it did not.
fn superseded<R: LockTable>(
    rows: &mut R,
    hold: &LeaseRef,
    now: BootTime,
) -> Result<bool, R::Error> {
    Ok(match rows.holder()? {
        Some(lease) if lease.mode == LockMode::Exclusive => lease.attempt_id != hold.attempt_id,
        // Of several the first may be its own.
        Some(_) => hold.mode == LockMode::Exclusive && rows.totals()?.last_end > now,
        None => false,
    })
}

fn granted(lease: &LeaseRecord, request: &AcquireRequest) -> AcquireResponse {
    AcquireResponse::Granted {
        fencing_token: lease.fencing_token,
        granted_ttl: request.ttl + request.lock_delay,
    }
}

/// What an ask is told of those who hold the lock. Of readers that is when the last of them ends, of
/// permits when the first does: then there may be room.
fn holding<R: LockTable>(
    rows: &mut R,
    lease: &LeaseRecord,
    now: BootTime,
) -> Result<CurrentHolder, R::Error> {
    let until = match lease.mode {
        LockMode::Exclusive => lease.until,
        LockMode::Shared => rows.totals()?.last_end,
        LockMode::Permits { .. } => rows.totals()?.first_end,
    };
    Ok(CurrentHolder {
        expires_in: Some(until.since(now)),
        client_info: Some(Arc::clone(&lease.client_info)),
    })
}
