//! Hands a lease to another process.
//!
//! Detaching moves the lease to a new attempt id, which is a hash of the whole ticket. A ticket with
//! another name, mode or ttl therefore names an attempt that no store knows. Resuming moves the lease
//! again, so the store accepts a ticket at most once.

use std::time::Duration;

use super::Lease;
use crate::options::{REQUEST_TIMEOUT, lock_delay, validate_ttl};
use crate::store::{LeaseRef, LockMode, TransferRequest};
use crate::sys::AttemptId;
use crate::{Error, ErrorKind, LostReason, Name, ReleaseStatus, Result};

const TICKET_PREFIX: &str = "leasehold1";
const CHECKSUM_DIGITS: usize = 12;

impl Lease {
    /// Ends this lease without releasing the lock, and returns a ticket with which any process can
    /// [`resume`](crate::Client::resume) it once.
    ///
    /// The lock stays held for one ttl, without renewals. Call [`extend`](Self::extend) first if the
    /// ticket may wait longer. Anyone who has the ticket and access to the store can take the lock.
    ///
    /// ```
    /// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
    /// let client = leasehold::connect("memory://")?;
    /// let ticket = client.lock("export:7").await?.detach().await?;
    /// // In a worker that received the ticket with its job:
    /// let lease = client.resume(&ticket).await?;
    /// assert!(client.resume(&ticket).await.is_err());
    /// # lease.release().await; Ok(()) }) }
    /// ```
    ///
    /// # Errors
    /// [`Unsupported`](ErrorKind::Unsupported) if the lease is degraded, is re-entered, is not
    /// [`fair`](crate::LockOptions::fair), has a pending `min_hold`, or is in a store that cannot
    /// transfer leases. The lease is then still held. [`Lost`](ErrorKind::Lost) if it has ended.
    /// After a store error, or if the future is dropped, the lock is released.
    pub async fn detach(&self) -> Result<String> {
        self.check(Duration::ZERO)?;
        self.ensure_detachable()?;
        let state = self.state();
        let context = &self.inner.context;
        let lease = state.request();
        let ticket = encode(&lease, context.runtime.env.attempt_id());
        let to = LeaseRef { attempt_id: attempt_of(&ticket), ..lease };
        let attempts = &context.attempts;
        let new_attempt = attempts.track([to.clone()], &attempts.shutdown.token())?;
        let mut old_attempt = self.begin_release().map_err(|status| match status {
            ReleaseStatus::Lost(reason) => Error::lost(self.name(), reason),
            _ => Error::new(ErrorKind::Lost, format!("lock {} was released", self.name())),
        })?;
        let request = TransferRequest { from: state.lease_ref().attempt_id, to, resumer: None };
        let deadline = context.runtime.env.now() + context.store.time_limit(REQUEST_TIMEOUT);
        if context.transfer(&request, deadline).await?.is_none() {
            self.record_loss(ReleaseStatus::Lost(LostReason::Revoked));
            return Err(Error::lost(self.name(), LostReason::Revoked));
        }
        old_attempt.disarm();
        new_attempt.disarm().then_some(ticket).ok_or_else(Error::closed)
    }

    fn ensure_detachable(&self) -> Result<()> {
        let state = self.state();
        let name = self.name();
        let capabilities = state.store().capabilities();
        let obstacle = if !capabilities.transfer {
            return Err(capabilities.unsupported("detaching leases", name));
        } else if self.is_degraded() {
            "its lease is degraded, so the store does not know it"
        } else if self.inner.successors.is_some() {
            "it was acquired with fair=false, so other local waiters share its lease"
        } else if self.runtime().env.now() < state.keep_until() {
            "its min_hold has not passed, and a ticket cannot carry it"
        } else if !state.seal() {
            "its owner has acquired it more than once"
        } else {
            return Ok(());
        };
        Err(Error::new(ErrorKind::Unsupported, format!("cannot detach lock {name}: {obstacle}")))
    }
}

/// Returns a ticket. It is ASCII without spaces, so it fits in a URL, a header or an argument.
pub(crate) fn encode(lease: &LeaseRef, secret: AttemptId) -> String {
    let secret = secret.to_hex();
    let ttl = lease.ttl.as_nanos();
    let [mode, name] = [&lease.mode.encode(), lease.name.as_str()].map(escape);
    let body = format!("{TICKET_PREFIX}.{secret}.{ttl}.{mode}.{name}");
    format!("{body}.{}", checksum(&body))
}

/// Returns the lease that a ticket names. The error does not quote the ticket, which is a secret.
pub(crate) fn decode_ticket(ticket: &str) -> Result<LeaseRef> {
    let parse = || {
        let (body, _) = ticket.rsplit_once('.').filter(|(body, sum)| *sum == checksum(body))?;
        let [TICKET_PREFIX, _secret, ttl, mode, name] = *body.split('.').collect::<Vec<_>>() else {
            return None;
        };
        let ttl = Some(Duration::from_nanos(ttl.parse().ok()?));
        let ttl = ttl.filter(|ttl| validate_ttl(*ttl).is_ok())?;
        Some(LeaseRef {
            name: Name::from_caller(unescape(name)?).ok()?,
            mode: LockMode::decode(&unescape(mode)?)?,
            attempt_id: attempt_of(ticket),
            ttl,
            lock_delay: lock_delay(ttl),
        })
    };
    let message = "the ticket is not valid: pass the string from detach() unchanged";
    parse().ok_or_else(|| Error::invalid_input(message))
}

/// Returns the attempt that holds a ticket's lease. Forging a ticket for it needs a second preimage, which
/// the known collision attacks on SHA-1 do not give.
fn attempt_of(ticket: &str) -> AttemptId {
    let [id @ .., _, _, _, _] = sha1_smol::Sha1::from(ticket).digest().bytes();
    AttemptId::from_bytes(id)
}

/// Tells a ticket that was damaged by accident from one whose lease has ended.
pub(crate) fn checksum(body: &str) -> String {
    sha1_smol::Sha1::from(body).digest().to_string()[..CHECKSUM_DIGITS].to_owned()
}

fn escape(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}

fn unescape(text: &str) -> Option<String> {
    percent_encoding::percent_decode_str(text).decode_utf8().ok().map(String::from)
}
