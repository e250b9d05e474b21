//! Waits for replicas to acknowledge grants and renewals (`?wait_replicas=`).

use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use leasehold_engine::{BoxFuture, Error, ErrorKind, Result};
use redis::{Cmd, Value, cmd};

use super::codec::{decode, int, millis};
use super::{ConnectionRole, Transport};

/// The transport of one operation. It ends each pipeline with `WAIT`, which covers only the writes
/// of its own connection.
///
/// Too few acknowledgements do not fail the pipeline, because a reply that reports a loss or a busy
/// lock is still true.
pub(super) struct Replicated<'a> {
    transport: &'a dyn Transport,
    required: u16,
    timeout: Duration,
    /// The fewest acknowledgements of any pipeline.
    acknowledged: AtomicU16,
}

impl<'a> Replicated<'a> {
    pub(super) fn new(transport: &'a dyn Transport, required: u16, timeout: Duration) -> Self {
        Self { transport, required, timeout, acknowledged: AtomicU16::new(required) }
    }

    /// Fails if a write may not have reached enough replicas. Like a lost reply, that makes the
    /// caller repeat the request or release the lease.
    pub(super) fn ensure_acknowledged(&self) -> Result<()> {
        let Self { required, timeout, .. } = self;
        let count = self.acknowledged.load(Ordering::Relaxed);
        if count >= *required {
            return Ok(());
        }
        let message = format!(
            "{count} of {required} Redis replicas (wait_replicas) acknowledged the lease within \
             {timeout:?}"
        );
        Err(Error::new(ErrorKind::StoreUnavailable, message))
    }
}

impl Transport for Replicated<'_> {
    fn send(
        &self,
        role: ConnectionRole,
        mut commands: Vec<Cmd>,
    ) -> BoxFuture<'_, Result<Vec<Value>>> {
        if self.required == 0 {
            return self.transport.send(role, commands);
        }
        commands.push(cmd("WAIT").arg(self.required).arg(millis(self.timeout)).take());
        Box::pin(async move {
            let mut replies = self.transport.send(role, commands).await?;
            let count =
                decode("WAIT", replies.pop().unwrap_or_default(), int).map_err(|cause| {
                    // Any other kind would mean that nothing was granted.
                    Error::new(
                        ErrorKind::StoreUnavailable,
                        format!("cannot wait for replicas: {cause}"),
                    )
                })?;
            self.acknowledged.fetch_min(count, Ordering::Relaxed);
            Ok(replies)
        })
    }

    fn close(&self) {}
}
