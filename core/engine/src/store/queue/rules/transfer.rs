//! Moves a lease to another attempt, without a gap and without a new fencing token.

use std::sync::Arc;

use super::grant_policy::grant_waiters;
use super::table::{HandOff, LeaseRecord, LockTable, TombstoneReason};
use super::transitions::{EXPIRED_TOMBSTONE_TTL, find_lease, live_holder};
use crate::store::TransferRequest;
use crate::sys::Timestamp;

/// Runs [`Store::transfer`](crate::store::Store::transfer), and returns the lease's fencing token.
///
/// # Errors
/// Any error of the table, or of [`next_token`](super::next_token).
pub fn transfer<T: LockTable>(
    table: &mut T,
    request: &TransferRequest,
    at: Timestamp,
    handoffs: &mut Vec<HandOff>,
) -> Result<Option<u64>, T::Error> {
    let TransferRequest { from, to, resumer } = request;
    let (holder, ended) = live_holder(table, at.now)?;
    let repeated = find_lease(table, holder.as_ref(), &to.attempt_id)?;
    let source = find_lease(table, holder.as_ref(), from)?;
    grant_waiters(table, holder, ended, None, at, handoffs)?;
    let until = at.now + to.ttl + to.lock_delay;
    let holder_deadline = at.now + to.ttl;
    if let Some(lease) = repeated {
        table.extend(&to.attempt_id, until, holder_deadline, at.now)?;
        return Ok(Some(lease.fencing_token));
    }
    let cancelled = table.tombstone(&to.attempt_id, at.now)?.is_some();
    let Some(lease) = source.filter(|_| !cancelled) else { return Ok(None) };
    table.remove_lease(from)?;
    table.put_tombstone(from, TombstoneReason::Expired, at.now, at.now + EXPIRED_TOMBSTONE_TTL)?;
    table.set_lease(&LeaseRecord {
        attempt_id: to.attempt_id,
        until,
        holder_deadline,
        provisional: false,
        owner: None,
        client_info: Arc::clone(resumer.as_ref().unwrap_or(&lease.client_info)),
        ..lease
    })?;
    Ok(Some(lease.fencing_token))
}
