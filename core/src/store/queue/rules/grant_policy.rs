//! Whose turn it is: which waiters a step must grant, and whether an ask may be granted beside those
//! who hold the lock.
//!
//! Readers and writers take turns by phases (Brandenburg and Anderson, "Reader-writer synchronization
//! for shared-memory multiprocessor real-time systems", 2009): when a writer ends, all readers that
//! waited are granted together, also those behind another writer; readers that come while a writer
//! waits queue; when the last reader ends, the first writer is granted. So neither starves: a writer
//! waits for one phase of readers per writer before it, a reader for one writer.
//!
//! Permits go by arrival alone: while the first in line does not fit, nobody behind it is granted, or
//! small asks would starve a large one.

use std::sync::Arc;

use super::fencing_token;
use super::table::{HandOff, LeaseRecord, LockTable, QueueHead, WaiterRecord};
use crate::store::{AcquireRequest, LockMode};
use crate::sys::Timestamp;
use crate::sys::{AttemptId, BootTime};

/// Who holds and who is first in line, once every waiter was granted that could be.
pub(super) struct QueueState {
    /// One of the holders.
    pub(super) holder: Option<LeaseRecord>,
    /// The first live waiter; not looked for where the lock is held exclusively.
    pub(super) head: Option<WaiterRecord>,
    /// The caller is one of the readers whose phase has begun.
    pub(super) phase: bool,
}

impl QueueState {
    /// How the attempt of `request` waits, where it is its turn or the next.
    pub(super) fn waits_as(&self, request: &AcquireRequest) -> Option<LockMode> {
        if self.phase {
            return Some(LockMode::Shared);
        }
        self.head
            .as_ref()
            .filter(|head| head.attempt_id == request.attempt_id)
            .map(|head| head.mode)
    }

    /// The same, where it is not what `request` asks for.
    pub(super) fn waits_for_other(&self, request: &AcquireRequest) -> Option<LockMode> {
        self.waits_as(request).filter(|mode| *mode != request.mode)
    }
}

/// Grants what can be granted to those who wait, but nothing to `caller`, which decides for itself.
/// `ended` is how the tenure was held whose end the step found or made.
pub(super) fn grant_waiters<R: LockTable>(
    rows: &mut R,
    mut holder: Option<LeaseRecord>,
    ended: Option<LockMode>,
    caller: Option<&AttemptId>,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<QueueState, R::Error> {
    loop {
        if holder.as_ref().is_some_and(|lease| lease.mode == LockMode::Exclusive) {
            return Ok(QueueState { holder, head: None, phase: false });
        }
        let Some(QueueHead { waiter: head, readers }) = first_live(rows, at.now)? else {
            return Ok(QueueState { holder, head: None, phase: false });
        };
        let own = caller == Some(&head.attempt_id);
        let phase = match (&holder, head.mode) {
            (_, LockMode::Shared) => true,
            (None, LockMode::Exclusive) => readers && ended == Some(LockMode::Exclusive),
            _ => false,
        };
        if phase {
            let (granted, waits) = grant_readers(rows, holder.as_ref(), caller, at, handoffs)?;
            // Those that were in the queue may all have been dead.
            if granted.is_some() || waits {
                return Ok(QueueState {
                    holder: granted.or(holder),
                    head: Some(head),
                    phase: waits,
                });
            }
        }
        let free = match (&holder, head.mode) {
            (None, _) => true,
            (Some(lease), LockMode::Permits { count, capacity })
                if lease.mode.is_compatible(head.mode) =>
            {
                rows.totals()?.permits + u64::from(count) <= u64::from(capacity)
            }
            _ => false,
        };
        if own || !free {
            return Ok(QueueState { holder, head: Some(head), phase: false });
        }
        holder = Some(grant_to(rows, head, None, at, handoffs)?);
    }
}

/// Whether `request`, which holds nothing and waits for nothing else, may be granted at this turn.
pub(super) fn can_grant<R: LockTable>(
    rows: &mut R,
    turn: &QueueState,
    request: &AcquireRequest,
) -> Result<bool, R::Error> {
    let first = turn.head.as_ref().is_none_or(|head| head.attempt_id == request.attempt_id);
    Ok(match (&turn.holder, request.mode) {
        (Some(lease), LockMode::Shared) if lease.mode == LockMode::Shared => {
            turn.phase || turn.head.as_ref().is_none_or(|head| head.mode == LockMode::Shared)
        }
        (Some(lease), LockMode::Permits { count, capacity })
            if lease.mode.is_compatible(request.mode) =>
        {
            first && rows.totals()?.permits + u64::from(count) <= u64::from(capacity)
        }
        (Some(_), _) => false,
        (None, _) => first || turn.phase,
    })
}

/// The first waiter that is alive; the dead before it are removed.
pub(super) fn first_live<R: LockTable>(
    rows: &mut R,
    now: BootTime,
) -> Result<Option<QueueHead>, R::Error> {
    while let Some(head) = rows.head()? {
        if head.waiter.alive_until > now {
            return Ok(Some(head));
        }
        rows.remove_waiter(&head.waiter.attempt_id)?;
    }
    Ok(None)
}

/// Grants the lock to all live readers in the queue but `caller`. Answers one of them, and whether
/// the caller is in the queue.
pub(super) fn grant_readers<R: LockTable>(
    rows: &mut R,
    holder: Option<&LeaseRecord>,
    caller: Option<&AttemptId>,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<(Option<LeaseRecord>, bool), R::Error> {
    let (mut first, mut waits) = (None::<LeaseRecord>, false);
    for reader in rows.readers()? {
        if caller == Some(&reader.attempt_id) {
            waits = true;
        } else if reader.alive_until > at.now {
            let epoch = first.as_ref().or(holder).map(|lease| lease.fencing_token);
            let granted = grant_to(rows, reader, epoch, at, handoffs)?;
            first.get_or_insert(granted);
        } else {
            rows.remove_waiter(&reader.attempt_id)?;
        }
    }
    Ok((first, waits))
}

/// Hands the lock to `head`, which has its claim to confirm it.
fn grant_to<R: LockTable>(
    rows: &mut R,
    head: WaiterRecord,
    epoch: Option<u64>,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<LeaseRecord, R::Error> {
    rows.remove_waiter(&head.attempt_id)?;
    let lease = LeaseRecord {
        attempt_id: head.attempt_id,
        mode: head.mode,
        fencing_token: number(rows, head.mode, epoch, head.token_count, at)?,
        until: at.now + head.handoff_ttl,
        holder_deadline: at.now + head.handoff_ttl,
        provisional: true,
        owner: head.owner,
        client_info: head.client_info,
    };
    rows.set_lease(&lease)?;
    handoffs.push(HandOff {
        name: rows.name().clone(),
        attempt_id: lease.attempt_id,
        fencing_token: lease.fencing_token,
        until: lease.until,
        channel: head.channel,
    });
    Ok(lease)
}

/// Grants the lock to `request` itself.
pub(super) fn grant<R: LockTable>(
    rows: &mut R,
    request: &AcquireRequest,
    epoch: Option<u64>,
    at: Timestamp,
) -> Result<LeaseRecord, R::Error> {
    let lease = LeaseRecord {
        attempt_id: request.attempt_id,
        mode: request.mode,
        fencing_token: number(rows, request.mode, epoch, request.token_count(), at)?,
        until: at.now + request.ttl + request.lock_delay,
        holder_deadline: at.now + request.ttl,
        provisional: false,
        owner: request.owner,
        client_info: Arc::clone(&request.client_info),
    };
    rows.set_lease(&lease)?;
    Ok(lease)
}

/// A new fence; for a reader the epoch of those it reads with, or else the last fence there was.
fn number<R: LockTable>(
    rows: &mut R,
    mode: LockMode,
    epoch: Option<u64>,
    token_count: u32,
    at: Timestamp,
) -> Result<u64, R::Error> {
    match (mode, epoch) {
        (LockMode::Shared, Some(epoch)) => Ok(epoch),
        (LockMode::Shared, None) => rows.last_token(),
        _ => allocate_tokens(rows, token_count, at),
    }
}

pub(super) fn allocate_tokens<R: LockTable>(
    rows: &mut R,
    count: u32,
    at: Timestamp,
) -> Result<u64, R::Error> {
    let next = fencing_token::next_token_block(rows.last_token()?, count, at.wall_us)?;
    rows.set_last_token(next)?;
    Ok(next)
}
