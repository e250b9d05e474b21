//! Lets jobs, campaigns, registrations and observers outlive a store that refuses their requests for a while.
//!
//! A store does not say whether a denial is a wrong configuration, or a policy that is being replaced. It is
//! taken for the latter once the client has worked.

use std::time::Duration;

use crate::lease::ClientContext;
use crate::runtime::{Backoff, run_unless};
use crate::sys::BootTime;
use crate::{Error, ErrorKind, LockOptions, Name, OnUnavailable, Result, WaitTimeout};

const INITIAL_DELAY: Duration = Duration::from_millis(500);
const MAX_DELAY: Duration = Duration::from_secs(10);

/// The retries of one call.
pub(super) struct RefusalRetry<'a> {
    client: &'a ClientContext,
    name: &'a Name,
    until: BootTime,
    /// Whether the caller only reads, and has done so before.
    has_read: bool,
    backoff: Backoff,
}

impl<'a> RefusalRetry<'a> {
    /// Retries within the wait of `options`, which starts now.
    pub(super) fn new(client: &'a ClientContext, name: &'a Name, options: &LockOptions) -> Self {
        let env = &client.runtime.env;
        let waits =
            options.wait != WaitTimeout::NoWait && options.on_unavailable == OnUnavailable::Wait;
        let until = if waits { options.wait.until(env) } else { env.now() };
        Self {
            client,
            name,
            until,
            has_read: false,
            backoff: Backoff::new(INITIAL_DELAY, MAX_DELAY),
        }
    }

    /// Retries without a limit if the observer `has_read` its record before, and otherwise not at all.
    pub(super) fn for_observer(client: &'a ClientContext, name: &'a Name, has_read: bool) -> Self {
        let until = if has_read { BootTime::NEVER } else { BootTime::default() };
        Self { client, name, until, has_read, backoff: Backoff::new(INITIAL_DELAY, MAX_DELAY) }
    }

    /// Warns and sleeps until the call may be repeated, or returns the error that ends it.
    pub(super) async fn backoff(&mut self, error: Error) -> Result<()> {
        let env = &self.client.runtime.env;
        let has_worked = self.has_read || self.client.has_worked();
        let may_pass = error.kind() == ErrorKind::StoreFailed && has_worked;
        if !may_pass || env.now() >= self.until {
            return Err(error);
        }
        tracing::warn!(name = %self.name, %error, "the store has refused a request; retrying");
        let shutdown = self.client.attempts.shutdown.token();
        let stopped = run_unless(shutdown.cancelled(), self.client.closing.wait());
        let delay = env.sleep_until(self.backoff.next(env).min(self.until));
        run_unless(stopped, delay).await.map_err(|_| Error::closed())?;
        if env.now() < self.until { Ok(()) } else { Err(error) }
    }
}
