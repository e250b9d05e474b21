//! Keeps one client's waiters alive.

use super::grant_policy::grant_waiters;
use super::table::{HandOff, LockTable};
use super::transitions::{current_holder, live_holder, retry_delay};
use crate::store::queue::{Heartbeat, HeartbeatResponse};
use crate::sys::Timestamp;

/// Refreshes the waiters that are still queued, and advances the queue if its holder or its head has
/// died. It never adds a waiter, so a delayed heartbeat cannot undo a release.
///
/// # Errors
/// Any error of the table, or of [`next_token`](super::next_token).
pub fn heartbeat<T: LockTable>(
    table: &mut T,
    heartbeat: &Heartbeat,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<HeartbeatResponse, T::Error> {
    let mut repeat = Vec::new();
    for (attempt_id, wait) in heartbeat.options() {
        if !table.refresh_waiter(&attempt_id, at.now + wait.waiter_ttl, wait)? {
            repeat.push(attempt_id);
        }
    }
    let is_own = |attempt_id| heartbeat.attempts().any(|own| own == attempt_id);
    let earlier = handoffs.len();
    let (holder, ended) = live_holder(table, at.now)?;
    let holder = grant_waiters(table, holder, ended, None, at, handoffs)?.holder;
    repeat.extend(handoffs[earlier..].iter().map(|it| it.attempt_id).filter(|id| is_own(*id)));
    // A head that looks dead is left in place. After a stall of the store, its heartbeat may be next.
    let is_head = table.head()?.is_some_and(|head| is_own(head.waiter.attempt_id));
    let holder = holder.map(|lease| current_holder(table, &lease, at.now)).transpose()?;
    let expires_in = holder.and_then(|holder| holder.expires_in);
    let retry_after = retry_delay(is_head, expires_in, heartbeat.interval());
    Ok(HeartbeatResponse { repeat, is_head, retry_after })
}
