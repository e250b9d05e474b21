//! How many permits a semaphore has, where that was changed.
//!
//! Each ask says how many there are. To change that number while the semaphore is in use is a step of
//! its own: compared with what is there, so that of two changes one is refused, and numbered, so that
//! one that comes late or twice does nothing. It is never "set if nobody holds any": what overwrites a
//! number in that instant is Redisson's `trySetPermits` (redisson#4678).
//!
//! Programs that are running say the old number on, with each heartbeat of a waiter and each new ask.
//! The change says what they mean by it: whoever says a former number is taken to say the present one.
//! It is remembered until nobody has said a former number for half a day at least (it is noted anew once half of the
//! day is over, or each heartbeat would be a write) and a day at most; until then any other number is
//! refused, also while nobody holds permits.

use std::borrow::Cow;
use std::time::Duration;

use super::grant_policy::{allocate_tokens, grant_waiters};
use super::table::{HandOff, LockTable};
use super::transitions::live_holder;
use crate::store::{AcquireRequest, LockMode, ResizeRequest, ResizeResponse};
use crate::sys::BootTime;
use crate::sys::Timestamp;

/// How long a change is remembered after a former number was said last.
pub const RESIZE_RETENTION: Duration = Duration::from_secs(24 * 3600);
/// The former numbers that are remembered, the latest of them.
const FORMERS: usize = 8;

/// A semaphore's number of permits, after a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CapacityRecord {
    /// So many there are.
    pub permits: u32,
    /// Whoever says one of these means that.
    pub previous: Vec<u32>,
    /// The number of the last change.
    pub version: u64,
    /// Until when it is remembered.
    pub until: BootTime,
}

impl CapacityRecord {
    /// What the semaphore is, where it is not what `mode` asks for.
    fn refuses(&self, mode: LockMode) -> Option<LockMode> {
        let LockMode::Permits { count, capacity } = mode else { return None };
        let fits = capacity == self.permits && count <= capacity;
        (!fits).then_some(LockMode::Permits { count: 0, capacity: self.permits })
    }
}

/// `request` with the number of permits that it means; and what the semaphore is, where that is not what
/// it asks for.
pub(super) fn resolve_capacity<'a, R: LockTable>(
    rows: &mut R,
    request: &'a AcquireRequest,
    at: Timestamp,
) -> Result<(Cow<'a, AcquireRequest>, Option<LockMode>), R::Error> {
    let LockMode::Permits { count, capacity } = request.mode else {
        return Ok((Cow::Borrowed(request), None));
    };
    let Some(mut known) = rows.capacity(at.now)? else { return Ok((Cow::Borrowed(request), None)) };
    if !known.previous.contains(&capacity) {
        return Ok((Cow::Borrowed(request), known.refuses(request.mode)));
    }
    if known.until < at.now + RESIZE_RETENTION / 2 {
        known.until = at.now + RESIZE_RETENTION;
        rows.set_capacity(&known, at.now)?;
    }
    let mode = LockMode::Permits { count, capacity: known.permits };
    Ok((Cow::Owned(AcquireRequest { mode, ..request.clone() }), known.refuses(mode)))
}

/// Changes the number of permits for those who hold some, wait for some and will ask. Holders keep what
/// they have, also beyond a smaller number; who waits for more than there are then loses its place;
/// whoever fits beside the others then is granted, and added to `handoffs`.
///
/// # Errors
/// As the rows fail, and where no larger version exists.
pub fn resize<R: LockTable>(
    rows: &mut R,
    change: &ResizeRequest,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<ResizeResponse, R::Error> {
    let (holder, ended) = live_holder(rows, at.now)?;
    let holder =
        grant_waiters(rows, holder, ended, None, at, handoffs)?.holder.map(|lease| lease.mode);
    let known = rows.capacity(at.now)?;
    let version = known.as_ref().map_or(0, |known| known.version);
    let used = match (&known, holder) {
        (Some(known), None | Some(LockMode::Permits { .. })) => {
            Some(LockMode::Permits { count: 0, capacity: known.permits })
        }
        (_, holder) => holder,
    };
    let from = LockMode::Permits { count: 0, capacity: change.from };
    if change.version != version || used.is_some_and(|used| !used.is_compatible(from)) {
        return Ok(ResizeResponse::Unchanged { current: used, version });
    }
    let version = allocate_tokens(rows, 1, at)?;
    let mut previous = known.map(|known| known.previous).unwrap_or_default();
    previous.retain(|former| ![change.from, change.to].contains(former));
    previous.push(change.from);
    let spare = previous.len().saturating_sub(FORMERS);
    previous.drain(..spare);
    let until = at.now + RESIZE_RETENTION;
    rows.update_capacity(change.from, change.to)?;
    rows.set_capacity(&CapacityRecord { permits: change.to, previous, version, until }, at.now)?;
    let holder = rows.holder()?;
    grant_waiters(rows, holder, None, None, at, handoffs)?;
    Ok(ResizeResponse::Changed { version })
}
