//! Renews a grant whose request has taken long, before its caller gets it.
//!
//! A deadline counts from before the request's wait for a connection. At the end of a burst, little or
//! nothing of the lease would be left, although the store has only just granted it.

use std::sync::Arc;

use super::QueueBackend;
use crate::options::REQUEST_TIMEOUT;
use crate::runtime::{Lanes, within_limit};
use crate::store::{AcquireRequest, Grant, LeaseRef, RenewResponse, lease_deadline};
use crate::sys::{BootTime, Env};
use crate::{Error, Result};

/// The response to a larger batch would itself be late.
const MAX_BATCH: usize = 128;

/// The renewals share one request at a time, so that they do not delay those of the watchdog.
pub(super) struct LateGrants {
    env: Env,
    backend: Arc<dyn QueueBackend>,
    lane: Lanes<(), LeaseRef, (BootTime, RenewResponse)>,
}

impl LateGrants {
    pub(super) fn new(backend: Arc<dyn QueueBackend>, env: &Env) -> Self {
        Self { env: env.clone(), backend, lane: Lanes::with_max_batch(MAX_BATCH) }
    }

    /// Returns whether the watchdog would have renewed a lease that was requested at `sent`.
    pub(super) fn is_late(request: &AcquireRequest, sent: BootTime, now: BootTime) -> bool {
        now.since(sent) > request.ttl / 3
    }

    /// Extends `grant`. It stays as it is after a failure, and expires if the store no longer has it.
    pub(super) async fn renew(&self, request: &AcquireRequest, grant: &mut Grant) {
        let env = self.env.clone();
        let backend = Arc::clone(&self.backend);
        let run = move |leases| renew_all(env.clone(), Arc::clone(&backend), leases);
        let valid_until = match self.lane.submit(&self.env, (), LeaseRef::of(request), run).await {
            Ok((sent, RenewResponse::Renewed { granted_ttl })) => {
                let ttl = request.ttl.min(granted_ttl.saturating_sub(request.lock_delay));
                lease_deadline(sent, ttl).max(grant.valid_until)
            }
            Ok((_, RenewResponse::Lost(_))) => BootTime::default(),
            Ok((_, RenewResponse::Failed)) | Err(_) => grant.valid_until,
        };
        *grant = Grant::new(grant.fencing_token, self.env.now(), valid_until);
    }
}

/// Returns each response with the time of its request.
async fn renew_all(
    env: Env,
    backend: Arc<dyn QueueBackend>,
    leases: Vec<LeaseRef>,
) -> Result<Vec<(BootTime, RenewResponse)>> {
    let sent = env.now();
    let responses = within_limit(&env, REQUEST_TIMEOUT, backend.renew(&leases)).await;
    let responses = responses.ok_or_else(Error::no_response)??;
    Ok(responses.into_iter().map(|response| (sent, response)).collect())
}
