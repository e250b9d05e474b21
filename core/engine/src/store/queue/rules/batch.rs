//! Runs a batch of requests in one transaction.

use std::collections::HashSet;
use std::time::Duration;

use super::table::{HandOff, LockTable};
use super::transitions;
use crate::store::queue::{AcquireResponse, Heartbeat, HeartbeatResponse};
use crate::store::{AcquireRequest, BatchMode, LeaseRef, ReleaseResponse, RenewResponse};
use crate::sys::Timestamp;
use crate::{Error, ErrorKind, Name};

/// Access to the records of all locks, within one transaction.
pub trait Transaction {
    /// The error of a failed read or write.
    type Error: From<Error>;
    /// The records of one lock.
    type LockTable<'a>: LockTable<Error = Self::Error>
    where
        Self: 'a;

    /// Returns the table of the lock `name`.
    fn rows<'a>(&'a mut self, name: &'a Name) -> Self::LockTable<'a>;
}

/// Runs a batch of acquire requests, and returns one response per request. Grants to other waiters
/// are appended to `hand_offs`.
///
/// # Errors
/// [`Unsupported`](ErrorKind::Unsupported) if a request in an atomic batch waits, or any error of
/// [`acquire`](super::acquire).
pub fn acquire_many<T: Transaction>(
    txn: &mut T,
    requests: &[AcquireRequest],
    mode: BatchMode,
    channel: u64,
    at: Timestamp,
    hand_offs: &mut Vec<HandOff>,
) -> Result<Vec<AcquireResponse>, T::Error> {
    if mode == BatchMode::Atomic
        && let Some(rejections) = check_atomic_batch(txn, requests, at, hand_offs)?
    {
        return Ok(rejections);
    }
    let mut responses = Vec::with_capacity(requests.len());
    for request in requests {
        let table = &mut txn.rows(&request.name);
        responses.push(match mode {
            BatchMode::Convert => transitions::convert(table, request, at, hand_offs)?,
            BatchMode::Atomic | BatchMode::Independent => {
                transitions::acquire(table, request, channel, at, hand_offs)?
            }
        });
    }
    Ok(responses)
}

/// Runs a batch of heartbeats, and returns one response each. Grants to waiters are appended to
/// `hand_offs`.
///
/// # Errors
/// Any error of [`heartbeat`](super::heartbeat()).
pub fn heartbeat_many<T: Transaction>(
    txn: &mut T,
    heartbeats: &[Heartbeat],
    at: Timestamp,
    hand_offs: &mut Vec<HandOff>,
) -> Result<Vec<crate::Result<HeartbeatResponse>>, T::Error> {
    heartbeats
        .iter()
        .map(|it| super::heartbeat(&mut txn.rows(&it.name), it, at, hand_offs).map(Ok))
        .collect()
}

/// Renews `leases`, and returns one response per lease.
///
/// # Errors
/// Any error of [`renew`](super::renew).
pub fn renew_many<T: Transaction>(
    txn: &mut T,
    leases: &[LeaseRef],
    at: Timestamp,
) -> Result<Vec<RenewResponse>, T::Error> {
    leases.iter().map(|lease| transitions::renew(&mut txn.rows(&lease.name), lease, at)).collect()
}

/// Releases `leases`, and returns one response per lease. Grants to waiters are appended to
/// `hand_offs`.
///
/// # Errors
/// Any error of [`release`](super::release).
pub fn release_many<T: Transaction>(
    txn: &mut T,
    leases: &[LeaseRef],
    tombstone_ttl: Option<Duration>,
    at: Timestamp,
    hand_offs: &mut Vec<HandOff>,
) -> Result<Vec<ReleaseResponse>, T::Error> {
    let mut responses = Vec::with_capacity(leases.len());
    for lease in leases {
        let mut table = txn.rows(&lease.name);
        responses.push(transitions::release(
            &mut table,
            &lease.attempt_id,
            tombstone_ttl,
            at,
            hand_offs,
        )?);
    }
    Ok(responses)
}

/// Returns the error for an atomic batch in which the request for `name` waits.
pub fn atomic_batch_wait_error(name: &Name) -> Error {
    Error::new(
        ErrorKind::Unsupported,
        format!("the request for lock {name} cannot wait, because it is in an atomic batch"),
    )
}

/// Returns the responses that reject an atomic batch, or `None` if every request can be granted.
fn check_atomic_batch<T: Transaction>(
    txn: &mut T,
    requests: &[AcquireRequest],
    at: Timestamp,
    hand_offs: &mut Vec<HandOff>,
) -> Result<Option<Vec<AcquireResponse>>, T::Error> {
    if let Some(request) = requests.iter().find(|request| request.wait.is_some()) {
        return Err(atomic_batch_wait_error(&request.name).into());
    }
    let mut responses = Vec::with_capacity(requests.len());
    let mut seen = HashSet::new();
    for request in requests {
        responses.push(if seen.insert(&request.name) {
            transitions::check_grantable(&mut txn.rows(&request.name), request, at, hand_offs)?
        } else {
            Some(AcquireResponse::Busy { holder: None })
        });
    }
    if responses.iter().all(Option::is_none) {
        return Ok(None);
    }
    let busy = |response: Option<AcquireResponse>| {
        response.unwrap_or(AcquireResponse::Busy { holder: None })
    };
    Ok(Some(responses.into_iter().map(busy).collect()))
}
