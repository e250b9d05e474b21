//! A claimed tick, and the report of its outcome.

use std::fmt;
use std::time::SystemTime;

use super::state::{JobRecord, JobStatus};
use crate::client::{KvClient, UpdateAction};
use crate::{Error, Lease, LostReason, Name, ReleaseStatus, Result};

const MAX_ERROR_BYTES: usize = 1024;

/// A tick that this process has claimed, with the lease that keeps other runs from starting.
///
/// Do the work, [`report`](Self::report) its outcome, and release the [`lease`](Self::lease), or
/// let [`run`](Self::run) do all three. A tick that is dropped or released without a report is
/// [abandoned](JobStatus::Abandoned), and does not run again.
#[must_use = "a tick that is dropped does not run again"]
pub struct Tick {
    lease: Lease,
    reporter: Reporter,
}

/// Writes a run's outcome. It does not keep the lease alive.
#[derive(Clone)]
struct Reporter {
    kv_client: KvClient,
    name: Name,
    scheduled_at: SystemTime,
}

impl Tick {
    pub(super) fn new(lease: Lease, kv_client: KvClient, scheduled_at: SystemTime) -> Self {
        let reporter = Reporter { kv_client, name: lease.name().clone(), scheduled_at };
        let on_loss = reporter.clone();
        // A run that is stuck cannot report its own timeout.
        lease.on_lost(move |reason| {
            if reason == LostReason::MaxHold {
                let env = on_loss.kv_client.runtime.env.clone();
                env.spawn(Box::pin(async move { on_loss.write(JobStatus::TimedOut, None).await }));
            }
        });
        Self { lease, reporter }
    }

    /// Returns the time of the tick. It identifies the run.
    #[must_use]
    pub fn scheduled_at(&self) -> SystemTime {
        self.reporter.scheduled_at
    }

    /// Returns the lease on the job's lock. The run's writes should carry its fencing token.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Records success, or failure with the text of `error`. Only the first report counts. If the
    /// lease was lost, the run is recorded as timed out or abandoned instead.
    ///
    /// A store error is logged and not returned, because the work is done either way. The run then
    /// appears as abandoned.
    pub async fn report(&self, error: Option<&str>) {
        let (status, error) = match (self.lease.lost_reason(), error) {
            (Some(LostReason::MaxHold), _) => (JobStatus::TimedOut, None),
            (Some(_), _) => (JobStatus::Abandoned, None),
            (None, Some(error)) => (JobStatus::Failed, Some(error)),
            (None, None) => (JobStatus::Succeeded, None),
        };
        self.reporter.write(status, error).await;
    }

    /// Like [`report`](Self::report), for a caller that stopped the work itself ahead of the
    /// maximum run time.
    pub async fn report_timeout(&self) {
        self.reporter.write(JobStatus::TimedOut, None).await;
    }

    /// Runs `body`, reports its result, and releases the lease. If the lease is lost, `body` is
    /// cancelled at its current await point.
    ///
    /// # Errors
    /// [`Lost`](crate::ErrorKind::Lost) if the lease was lost, or reached the maximum run time.
    pub async fn run<T, E: fmt::Display>(
        self,
        body: impl AsyncFnOnce(&Self) -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        let result = self.lease.while_held(self.lease.scope(body(&self))).await;
        let error = result.as_ref().ok().and_then(|it| it.as_ref().err()).map(E::to_string);
        self.report(error.as_deref()).await;
        match (result, self.lease.release().await) {
            (Err(reason), _) | (_, ReleaseStatus::Lost(reason)) => {
                Err(Error::lost(self.lease.name(), reason))
            }
            (Ok(result), _) => Ok(result),
        }
    }
}

impl Reporter {
    async fn write(&self, status: JobStatus, error: Option<&str>) {
        let Self { kv_client, name, scheduled_at } = self;
        let finished_at = Some(kv_client.runtime.env.timestamp().wall());
        let error = error.map(|text| text[..text.floor_char_boundary(MAX_ERROR_BYTES)].to_owned());
        let update = kv_client.update(name, |entry| {
            let Some(mut record) = JobRecord::read(name, entry)? else {
                return Ok(UpdateAction::Done(()));
            };
            match &mut record.run {
                Some(run)
                    if run.scheduled_at == *scheduled_at && run.status == JobStatus::Running =>
                {
                    (run.status, run.finished_at, run.error) = (status, finished_at, error.clone());
                    record.write(())
                }
                // The run has been reported, or a later run has started.
                _ => Ok(UpdateAction::Done(())),
            }
        });
        if let Err(error) = update.await {
            tracing::warn!(%name, %error, ?status, "could not record the outcome of the job's run");
        }
    }
}

impl fmt::Debug for Tick {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tick").field(&self.scheduled_at()).field(&self.lease).finish()
    }
}
