//! Several asks in one atomic step of a store.

use std::collections::HashSet;
use std::time::Duration;

use super::table::{HandOff, LockTable};
use super::transitions;
use crate::store::queue::AcquireResponse;
use crate::store::{AcquireRequest, BatchMode, LeaseRef, ReleaseResponse, RenewResponse};
use crate::sys::Timestamp;
use crate::{Error, ErrorKind, Name};

/// The rows of many locks, within one step.
pub trait Transaction {
    /// What reading or writing can fail with.
    type Error: From<Error>;
    /// The rows of one lock.
    type LockTable<'a>: LockTable<Error = Self::Error>
    where
        Self: 'a;

    /// The rows of `name`.
    fn rows<'a>(&'a mut self, name: &'a Name) -> Self::LockTable<'a>;
}

/// Asks for all of `requests`; grants made to other waiters are added to `hand_offs`.
///
/// # Errors
/// As the rows fail, and where an all-or-nothing ask waits.
pub fn acquire_many<B: Transaction>(
    book: &mut B,
    requests: &[AcquireRequest],
    how: BatchMode,
    channel: u64,
    at: Timestamp,
    hand_offs: &mut Vec<HandOff>,
) -> Result<Vec<AcquireResponse>, B::Error> {
    if how == BatchMode::Atomic
        && let Some(refusal) = blocked(book, requests, at, hand_offs)?
    {
        return Ok(refusal);
    }
    let mut responses = Vec::with_capacity(requests.len());
    for request in requests {
        let rows = &mut book.rows(&request.name);
        responses.push(match how {
            BatchMode::Convert => transitions::convert(rows, request, at, hand_offs)?,
            BatchMode::Atomic | BatchMode::Independent => {
                transitions::acquire(rows, request, channel, at, hand_offs)?
            }
        });
    }
    Ok(responses)
}

/// Renews all of `holds`.
///
/// # Errors
/// As the rows fail.
pub fn renew_many<B: Transaction>(
    book: &mut B,
    holds: &[LeaseRef],
    at: Timestamp,
) -> Result<Vec<RenewResponse>, B::Error> {
    holds.iter().map(|hold| transitions::renew(&mut book.rows(&hold.name), hold, at)).collect()
}

/// Releases all of `holds`; grants made to waiters are added to `hand_offs`.
///
/// # Errors
/// As the rows fail.
pub fn release_many<B: Transaction>(
    book: &mut B,
    holds: &[LeaseRef],
    tombstone_ttl: Option<Duration>,
    at: Timestamp,
    hand_offs: &mut Vec<HandOff>,
) -> Result<Vec<ReleaseResponse>, B::Error> {
    let mut done = Vec::with_capacity(holds.len());
    for hold in holds {
        let mut rows = book.rows(&hold.name);
        done.push(transitions::release(&mut rows, &hold.attempt_id, tombstone_ttl, at, hand_offs)?);
    }
    Ok(done)
}

/// The refusal of an all-or-nothing ask that waits.
pub(crate) fn all_or_nothing_waits(name: &Name) -> Error {
    Error::new(
        ErrorKind::Unsupported,
        format!("an all-or-nothing ask can't wait in a queue (lock {name})"),
    )
}

/// The answers where not all of `requests` can be granted now.
fn blocked<B: Transaction>(
    book: &mut B,
    requests: &[AcquireRequest],
    at: Timestamp,
    hand_offs: &mut Vec<HandOff>,
) -> Result<Option<Vec<AcquireResponse>>, B::Error> {
    if let Some(request) = requests.iter().find(|request| request.wait.is_some()) {
        return Err(all_or_nothing_waits(&request.name).into());
    }
    let mut responses = Vec::with_capacity(requests.len());
    let mut seen = HashSet::new();
    for request in requests {
        responses.push(if seen.insert(&request.name) {
            transitions::check_grantable(&mut book.rows(&request.name), request, at, hand_offs)?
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
