//! Decides when a pool may connect again after a failure.
//!
//! A failed connect costs the server a process or thread and a log line, and MySQL blocks a host for all
//! of its programs after `max_connect_errors` failed handshakes.

use std::time::Duration;

use leasehold_engine::raw::runtime::Backoff;
use leasehold_engine::raw::{BootTime, Env};
use leasehold_engine::{Error, ErrorKind, Result};

use crate::connector::Role;

const MIN_DELAY: Duration = Duration::from_millis(50);
/// The longest delay after a rejected password or certificate.
const MAX_DELAY: Duration = Duration::from_secs(10);
const MAX_OUTAGE_DELAY: Duration = Duration::from_secs(1);
/// It counts towards the outage that a lease survives.
const MAX_RENEWAL_DELAY: Duration = Duration::from_millis(200);
/// The least delay while other connections are in use. The server has then reached its limit.
const CONNECTION_LIMIT_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Reconnect {
    role: Role,
    backoff: Backoff,
    failure: Option<FailedConnect>,
}

struct FailedConnect {
    error: Error,
    at: BootTime,
    retry_at: BootTime,
}

impl Reconnect {
    pub(super) fn new(role: Role) -> Self {
        Self { role, backoff: Backoff::new(MIN_DELAY, MAX_DELAY), failure: None }
    }

    /// Returns the last error, unless it is time for another try.
    pub(super) fn check(&self, now: BootTime, has_connection: bool) -> Result<()> {
        let Some(FailedConnect { error, at, retry_at }) = &self.failure else { return Ok(()) };
        if now < *retry_at || (has_connection && now < *at + CONNECTION_LIMIT_DELAY) {
            return Err(error.clone());
        }
        Ok(())
    }

    /// Records the outcome of a connect. Concurrent failures count as one.
    pub(super) fn record(&mut self, env: &Env, error: Option<&Error>) {
        let Some(error) = error.cloned() else { return *self = Self::new(self.role) };
        let now = env.now();
        if self.check(now, false).is_err() {
            return;
        }
        let limit = match (self.role, error.kind()) {
            (Role::Renewals, _) => MAX_RENEWAL_DELAY,
            (_, ErrorKind::StoreUnavailable) => MAX_OUTAGE_DELAY,
            _ => MAX_DELAY,
        };
        let retry_at = self.backoff.next(env).min(now + env.jitter(limit));
        self.failure = Some(FailedConnect { error, at: now, retry_at });
    }
}
