//! Changes the capacity of a semaphore that may be in use.
//!
//! Every acquire request states the capacity. A resize is a separate compare-and-set operation, so
//! one of two concurrent resizes is rejected. It is also versioned, so a delayed or repeated resize
//! has no effect. It is deliberately not "set if no permits are held", which can overwrite the
//! capacity during a brief idle moment, as Redisson's `trySetPermits` does (redisson#4678).
//!
//! Running clients keep sending the old capacity in their requests and heartbeats. The store
//! records previous capacities and maps them to the current one. Any other capacity is rejected
//! while the record exists, even if no permits are held.
//!
//! The record expires 12 to 24 hours after a previous capacity was last used. It is refreshed only
//! after half of its lifetime, so that heartbeats do not each cause a write.

use std::borrow::Cow;
use std::time::Duration;

use super::grant_policy::{allocate_tokens, grant_waiters};
use super::table::{HandOff, LockTable};
use super::transitions::live_holder;
use crate::store::{AcquireRequest, LockMode, ResizeRequest, ResizeResponse};
use crate::sys::BootTime;
use crate::sys::Timestamp;

/// How long a [`CapacityRecord`] is kept after it was last written or refreshed.
pub const RESIZE_RETENTION: Duration = Duration::from_secs(24 * 3600);
/// The number of previous capacities to keep. The oldest is dropped first.
const MAX_PREVIOUS_CAPACITIES: usize = 8;

/// The capacity of a semaphore that has been resized.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CapacityRecord {
    /// The current capacity.
    pub permits: u32,
    /// Previous capacities. A request that states one of them uses the current capacity.
    pub previous: Vec<u32>,
    /// The version of the last resize.
    pub version: u64,
    /// When this record expires.
    pub until: BootTime,
}

impl CapacityRecord {
    /// Returns the semaphore's current mode if `mode` conflicts with it.
    fn conflict(&self, mode: LockMode) -> Option<LockMode> {
        let LockMode::Permits { count, capacity } = mode else { return None };
        let fits = capacity == self.permits && count <= capacity;
        (!fits).then_some(LockMode::Permits { count: 0, capacity: self.permits })
    }
}

/// Replaces a previous capacity in `request` with the current one. Also returns the semaphore's
/// current mode if the request conflicts with it.
pub(super) fn resolve_capacity<'a, T: LockTable>(
    table: &mut T,
    request: &'a AcquireRequest,
    at: Timestamp,
) -> Result<(Cow<'a, AcquireRequest>, Option<LockMode>), T::Error> {
    let LockMode::Permits { count, capacity } = request.mode else {
        return Ok((Cow::Borrowed(request), None));
    };
    let Some(mut record) = table.capacity(at.now)? else {
        return Ok((Cow::Borrowed(request), None));
    };
    if !record.previous.contains(&capacity) {
        return Ok((Cow::Borrowed(request), record.conflict(request.mode)));
    }
    if record.until < at.now + RESIZE_RETENTION / 2 {
        record.until = at.now + RESIZE_RETENTION;
        table.set_capacity(&record, at.now)?;
    }
    let mode = LockMode::Permits { count, capacity: record.permits };
    Ok((Cow::Owned(AcquireRequest { mode, ..request.clone() }), record.conflict(mode)))
}

/// Changes a semaphore's capacity for its holders, its waiters and later requests.
///
/// Holders keep their permits, even if these exceed the new capacity. Waiters that request more
/// than the new capacity are removed. Waiters that now fit are granted and appended to `handoffs`.
///
/// # Errors
/// Any error of the table, or of [`next_token`](super::next_token), which allocates versions.
pub fn resize<T: LockTable>(
    table: &mut T,
    request: &ResizeRequest,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<ResizeResponse, T::Error> {
    let (holder, ended) = live_holder(table, at.now)?;
    let holder =
        grant_waiters(table, holder, ended, None, at, handoffs)?.holder.map(|lease| lease.mode);
    let record = table.capacity(at.now)?;
    let version = record.as_ref().map_or(0, |record| record.version);
    let current = match (&record, holder) {
        (Some(record), None | Some(LockMode::Permits { .. })) => {
            Some(LockMode::Permits { count: 0, capacity: record.permits })
        }
        (_, holder) => holder,
    };
    let from = LockMode::Permits { count: 0, capacity: request.from };
    if request.version != version || current.is_some_and(|current| !current.is_compatible(from)) {
        return Ok(ResizeResponse::Unchanged { current, version });
    }
    let version = allocate_tokens(table, 1, at)?;
    let mut previous = record.map(|record| record.previous).unwrap_or_default();
    previous.retain(|capacity| ![request.from, request.to].contains(capacity));
    previous.push(request.from);
    let excess = previous.len().saturating_sub(MAX_PREVIOUS_CAPACITIES);
    previous.drain(..excess);
    let until = at.now + RESIZE_RETENTION;
    table.update_capacity(request.from, request.to)?;
    table
        .set_capacity(&CapacityRecord { permits: request.to, previous, version, until }, at.now)?;
    let holder = table.holder()?;
    grant_waiters(table, holder, None, None, at, handoffs)?;
    Ok(ResizeResponse::Changed { version })
}
