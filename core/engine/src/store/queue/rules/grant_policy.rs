//! Decides which waiters are granted, and whether a request can join the current holders.
//!
//! Read-write locks are phase-fair (Brandenburg and Anderson, "Reader-writer synchronization for
//! shared-memory multiprocessor real-time systems", 2009). When a writer's lease ends, all waiting
//! readers are granted together, including those that arrived after another writer. Readers that
//! arrive while a writer is waiting are queued. When the last reader's lease ends, the first writer
//! is granted. Neither side starves: a writer waits for at most one read phase per writer ahead of
//! it, and a reader waits for at most one writer.
//!
//! Permits are granted strictly in queue order. While the head of the queue does not fit, no later
//! waiter is granted, because small requests would otherwise starve a large one. A new request with a
//! higher priority goes ahead of the head, so it is granted at once if it fits.

use std::sync::Arc;
use std::time::Duration;

use super::fencing_token;
use super::table::{HandOff, LeaseRecord, LockTable, QueueHead, WaiterRecord};
use crate::store::{AcquireRequest, LockMode};
use crate::sys::Timestamp;
use crate::sys::{AttemptId, BootTime};

/// The state of a lock after all eligible waiters, other than the caller, have been granted.
pub(super) struct QueueState {
    /// One of the holders.
    pub(super) holder: Option<LeaseRecord>,
    /// The first live waiter. It is not looked up, and is `None`, if the lock is held exclusively.
    pub(super) head: Option<WaiterRecord>,
    /// Whether the caller is a waiting reader whose read phase has begun.
    pub(super) in_read_phase: bool,
}

impl QueueState {
    /// Returns the mode in which the attempt is queued, if it is the head or in the read phase.
    pub(super) fn queued_mode(&self, request: &AcquireRequest) -> Option<LockMode> {
        if self.in_read_phase {
            return Some(LockMode::Shared);
        }
        self.head
            .as_ref()
            .filter(|head| head.attempt_id == request.attempt_id)
            .map(|head| head.mode)
    }

    /// Returns the [`queued_mode`](Self::queued_mode) if it differs from the requested mode.
    pub(super) fn conflicting_queued_mode(&self, request: &AcquireRequest) -> Option<LockMode> {
        self.queued_mode(request).filter(|mode| *mode != request.mode)
    }
}

/// Grants the lock to every eligible waiter except `caller`, whose own request is decided
/// afterwards. `ended` is the mode of the lease that this transaction released or found expired.
pub(super) fn grant_waiters<T: LockTable>(
    table: &mut T,
    mut holder: Option<LeaseRecord>,
    ended: Option<LockMode>,
    caller: Option<&AttemptId>,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<QueueState, T::Error> {
    loop {
        if holder.as_ref().is_some_and(|lease| lease.mode == LockMode::Exclusive) {
            return Ok(QueueState { holder, head: None, in_read_phase: false });
        }
        let Some(QueueHead { waiter: head, readers }) = live_head(table, at.now)? else {
            return Ok(QueueState { holder, head: None, in_read_phase: false });
        };
        let caller_is_head = caller == Some(&head.attempt_id);
        let is_read_phase = match (&holder, head.mode) {
            (_, LockMode::Shared) => true,
            (None, LockMode::Exclusive) => readers && ended == Some(LockMode::Exclusive),
            _ => false,
        };
        if is_read_phase {
            let (granted, caller_is_waiting) =
                grant_readers(table, holder.as_ref(), caller, at, handoffs)?;
            // If all waiting readers were dead, fall through to the head.
            if granted.is_some() || caller_is_waiting {
                return Ok(QueueState {
                    holder: granted.or(holder),
                    head: Some(head),
                    in_read_phase: caller_is_waiting,
                });
            }
        }
        let fits = match (&holder, head.mode) {
            (None, _) => true,
            (Some(lease), LockMode::Permits { count, capacity })
                if lease.mode.is_compatible(head.mode) =>
            {
                table.totals()?.permits + u64::from(count) <= u64::from(capacity)
            }
            _ => false,
        };
        if caller_is_head || !fits {
            return Ok(QueueState { holder, head: Some(head), in_read_phase: false });
        }
        holder = Some(hand_off(table, head, None, at, handoffs)?);
    }
}

/// Returns whether `request` can be granted now. Its attempt must not hold the lock, or be queued
/// in another mode.
pub(super) fn can_grant<T: LockTable>(
    table: &mut T,
    state: &QueueState,
    request: &AcquireRequest,
) -> Result<bool, T::Error> {
    let is_head = state.head.as_ref().is_none_or(|head| head.attempt_id == request.attempt_id);
    Ok(match (&state.holder, request.mode) {
        (Some(lease), LockMode::Shared) if lease.mode == LockMode::Shared => {
            state.in_read_phase
                || state.head.as_ref().is_none_or(|head| head.mode == LockMode::Shared)
        }
        (Some(lease), LockMode::Permits { count, capacity })
            if lease.mode.is_compatible(request.mode) =>
        {
            (is_head || would_become_head(table, state, request)?)
                && table.totals()?.permits + u64::from(count) <= u64::from(capacity)
        }
        (Some(_), _) => false,
        (None, _) => is_head || state.in_read_phase,
    })
}

/// Returns whether `request` would join the queue ahead of the head. An attempt that is already
/// queued keeps its position.
fn would_become_head<T: LockTable>(
    table: &mut T,
    state: &QueueState,
    request: &AcquireRequest,
) -> Result<bool, T::Error> {
    let (Some(wait), Some(head)) = (&request.wait, &state.head) else { return Ok(false) };
    Ok(wait.priority > head.priority && table.waiter(&request.attempt_id)?.is_none())
}

/// Returns the first live waiter, and removes the dead ones ahead of it.
pub(super) fn live_head<T: LockTable>(
    table: &mut T,
    now: BootTime,
) -> Result<Option<QueueHead>, T::Error> {
    while let Some(head) = table.head()? {
        if head.waiter.alive_until > now {
            return Ok(Some(head));
        }
        table.remove_waiter(&head.waiter.attempt_id)?;
    }
    Ok(None)
}

/// Grants the lock to all live waiting readers except `caller`. Returns the first new lease, and
/// whether `caller` is a waiting reader.
pub(super) fn grant_readers<T: LockTable>(
    table: &mut T,
    holder: Option<&LeaseRecord>,
    caller: Option<&AttemptId>,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<(Option<LeaseRecord>, bool), T::Error> {
    let mut first = None::<LeaseRecord>;
    let mut caller_is_waiting = false;
    for reader in table.readers()? {
        if caller == Some(&reader.attempt_id) {
            caller_is_waiting = true;
        } else if reader.alive_until > at.now {
            let epoch = first.as_ref().or(holder).map(|lease| lease.fencing_token);
            let granted = hand_off(table, reader, epoch, at, handoffs)?;
            first.get_or_insert(granted);
        } else {
            table.remove_waiter(&reader.attempt_id)?;
        }
    }
    Ok((first, caller_is_waiting))
}

/// Hands the lock off to `waiter`. Unless its client is known to be alive, the lease is provisional,
/// so that a dead waiter blocks the lock only briefly.
fn hand_off<T: LockTable>(
    table: &mut T,
    waiter: WaiterRecord,
    epoch: Option<u64>,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<LeaseRecord, T::Error> {
    table.remove_waiter(&waiter.attempt_id)?;
    let direct = waiter.direct_handoff.filter(|_| table.is_reachable(waiter.channel));
    let (ttl, lock_delay) = direct.unwrap_or((waiter.handoff_ttl, Duration::ZERO));
    let lease = LeaseRecord {
        attempt_id: waiter.attempt_id,
        mode: waiter.mode,
        fencing_token: token_for(table, waiter.mode, epoch, waiter.token_count, at)?,
        until: at.now + ttl + lock_delay,
        holder_deadline: at.now + ttl,
        provisional: direct.is_none(),
        owner: waiter.owner,
        client_info: waiter.client_info,
    };
    table.set_lease(&lease)?;
    handoffs.push(HandOff {
        name: table.name().clone(),
        attempt_id: lease.attempt_id,
        fencing_token: lease.fencing_token,
        provisional: lease.provisional,
        channel: waiter.channel,
    });
    Ok(lease)
}

/// Grants the lock directly to `request`, with a lease for its full ttl.
pub(super) fn grant<T: LockTable>(
    table: &mut T,
    request: &AcquireRequest,
    epoch: Option<u64>,
    at: Timestamp,
) -> Result<LeaseRecord, T::Error> {
    let lease = LeaseRecord {
        attempt_id: request.attempt_id,
        mode: request.mode,
        fencing_token: token_for(table, request.mode, epoch, request.token_count(), at)?,
        until: at.now + request.ttl + request.lock_delay,
        holder_deadline: at.now + request.ttl,
        provisional: false,
        owner: request.owner,
        client_info: Arc::clone(&request.client_info),
    };
    table.set_lease(&lease)?;
    Ok(lease)
}

/// Returns the fencing token for a new lease.
///
/// A reader gets `epoch`, the token of the current readers, or else the last allocated token. Other
/// modes get a new token.
fn token_for<T: LockTable>(
    table: &mut T,
    mode: LockMode,
    epoch: Option<u64>,
    token_count: u32,
    at: Timestamp,
) -> Result<u64, T::Error> {
    match (mode, epoch) {
        (LockMode::Shared, Some(epoch)) => Ok(epoch),
        (LockMode::Shared, None) => table.last_token(),
        _ => allocate_tokens(table, token_count, at),
    }
}

pub(super) fn allocate_tokens<T: LockTable>(
    table: &mut T,
    count: u32,
    at: Timestamp,
) -> Result<u64, T::Error> {
    let next = fencing_token::next_token_block(table.last_token()?, count, at.wall_us)?;
    table.set_last_token(next)?;
    Ok(next)
}
