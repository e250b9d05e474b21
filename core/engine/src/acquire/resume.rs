//! Resumes a lease that another process has detached.

use std::sync::Arc;

use super::Attempt;
use super::request::expired_grant_error;
use crate::lease::decode_ticket;
use crate::observability::Call;
use crate::store::{LeaseRef, MAX_OUTAGE, TransferRequest};
use crate::{Error, ErrorKind, Lease, LockOptions, LostReason, Result};

impl Attempt {
    /// Takes over the lease of `ticket`. `defaults` supplies the note.
    pub(crate) async fn resume(&self, ticket: &str, defaults: &LockOptions) -> Result<Lease> {
        let detached = decode_ticket(ticket)?;
        let call = Call::begin(&self.monitor, &detached.name, None);
        let lease = self.take_over(&detached, defaults).await;
        lease.inspect_err(|error| call.failed(error))?.delivered(&call)
    }

    async fn take_over(&self, detached: &LeaseRef, defaults: &LockOptions) -> Result<Lease> {
        let env = &self.runtime.env;
        let name = &detached.name;
        let note = defaults.note.clone();
        let options = LockOptions { ttl: detached.ttl, note, ..LockOptions::default() };
        let request = TransferRequest {
            from: detached.attempt_id,
            to: LeaseRef { attempt_id: env.attempt_id(), ..detached.clone() },
            resumer: Some(Arc::new(self.process.client_info(env.timestamp(), &options))),
        };
        self.admit(None)?;
        let guard = self.attempts.track([request.to.clone()], &self.shutdown)?;
        let transfer = self.transfer(&request, env.now() + MAX_OUTAGE);
        let Some(grant) = self.until_shutdown(Box::pin(transfer)).await? else {
            guard.disarm();
            let message = format!(
                "cannot resume lock {name}: the ticket was already used or was changed, its lease has \
                 ended, or it is from another store"
            );
            return Err(Error::new(ErrorKind::Lost, message));
        };
        if grant.valid_until <= env.now() {
            return Err(expired_grant_error(name));
        }
        let state = self.register(request.to, &grant, &options);
        if !guard.disarm() {
            self.runtime.watchdog.lose(&state, LostReason::Shutdown);
            return Err(Error::closed());
        }
        Ok(Lease::new(state, self))
    }
}
