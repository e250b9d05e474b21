//! A claimed tick, and the report of its outcome.

use std::any::{Any, type_name};
use std::fmt;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use futures_util::FutureExt;
use tokio_util::sync::CancellationToken;

use super::state::{JobRecord, JobStatus};
use crate::client::{KvClient, UpdateAction};
use crate::runtime::run_unless;
use crate::{Error, Lease, LostReason, Name, ReleaseStatus, Result};

const MAX_ERROR_BYTES: usize = 256;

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
    /// The key of the job's record.
    key: Name,
    scheduled_at: SystemTime,
    /// Whether an outcome has been logged and counted.
    is_counted: Arc<AtomicBool>,
}

impl Tick {
    pub(super) fn new(
        lease: Lease,
        kv_client: KvClient,
        key: Name,
        scheduled_at: SystemTime,
        cancelled: CancellationToken,
    ) -> Self {
        lease.set_callback("job");
        let state = Arc::clone(lease.state());
        // Every language already stops a function whose lease is lost.
        kv_client.runtime.env.spawn(Box::pin(async move {
            if run_unless(state.finished(), cancelled.cancelled()).await.is_ok() {
                state.lose_but_keep();
            }
        }));
        let name = lease.name().clone();
        let reporter = Reporter { kv_client, name, key, scheduled_at, is_counted: Arc::default() };
        let on_loss = reporter.clone();
        // A run that is stuck cannot report its own timeout.
        lease.on_lost_inline(move |reason| {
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

    /// Records success, or failure with an error of the type `error_type`. Only the first report
    /// counts. If the lease was lost, the run is recorded as timed out, cancelled or abandoned instead.
    ///
    /// Everyone who can read the store sees `error_type`, so log the error's text instead of passing it.
    /// A store error is logged and not returned, because the work is done either way. The run then
    /// appears as abandoned.
    pub async fn report(&self, error_type: Option<&str>) {
        let status = if error_type.is_some() { JobStatus::Failed } else { JobStatus::Succeeded };
        self.report_unless_lost(status, error_type).await;
    }

    /// Like [`report`](Self::report), for a run that its caller has cancelled.
    pub async fn report_cancelled(&self) {
        self.report_unless_lost(JobStatus::Cancelled, None).await;
    }

    /// Like [`report`](Self::report), for a caller that stopped the work itself ahead of the
    /// maximum run time.
    pub async fn report_timeout(&self) {
        self.reporter.write(JobStatus::TimedOut, None).await;
    }

    /// Runs `body`, reports its result, and releases the lease. If the lease is lost, `body` is
    /// cancelled at its current await point. A panic is recorded as a failure, and then resumed.
    ///
    /// # Errors
    /// [`Lost`](crate::ErrorKind::Lost) if the lease was lost, or reached the maximum run time.
    pub async fn run<T, E>(
        self,
        body: impl AsyncFnOnce(&Self) -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        self.run_catching(body).await.unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Like [`run`](Self::run), but returns a panic of `body`.
    pub(super) async fn run_catching<T, E>(
        self,
        body: impl AsyncFnOnce(&Self) -> Result<T, E>,
    ) -> Result<Result<Result<T, E>>, Box<dyn Any + Send>> {
        let work = AssertUnwindSafe(async { body(&self).await }).catch_unwind();
        let result = self.lease.while_held(self.lease.scope(work)).await;
        let error_type = match &result {
            Ok(Ok(Err(_))) => Some(type_name::<E>()),
            Ok(Err(_)) => Some("panic"),
            Ok(Ok(Ok(_))) | Err(_) => None,
        };
        self.report(error_type).await;
        match (result, self.lease.release().await) {
            (Ok(Err(panic)), _) => Err(panic),
            (Err(reason), _) | (_, ReleaseStatus::Lost(reason)) => {
                Ok(Err(Error::lost(self.lease.name(), reason)))
            }
            (Ok(Ok(result)), _) => Ok(Ok(result)),
        }
    }

    async fn report_unless_lost(&self, status: JobStatus, error_type: Option<&str>) {
        let (status, error_type) = match self.lease.lost_reason() {
            None => (status, error_type),
            Some(LostReason::MaxHold) => (JobStatus::TimedOut, None),
            Some(LostReason::Shutdown) => (JobStatus::Cancelled, None),
            Some(_) => (JobStatus::Abandoned, None),
        };
        self.reporter.write(status, error_type).await;
    }
}

impl Drop for Tick {
    /// Warns of a tick without an outcome. A loss has its own warning.
    fn drop(&mut self) {
        if self.lease.lost_reason().is_none() {
            self.reporter.count(JobStatus::Abandoned);
        }
    }
}

impl Reporter {
    fn count(&self, status: JobStatus) {
        let Self { kv_client, name, is_counted, .. } = self;
        if is_counted.swap(true, Ordering::AcqRel) {
            return;
        }
        kv_client.monitor.job_run_ended(name, status.code());
        match status {
            JobStatus::Succeeded => tracing::info!(%name, "the job succeeded"),
            // The caller logs it, because it has the error and its stack trace.
            JobStatus::Failed => {}
            _ => {
                let name = name.clone();
                kv_client.runtime.env.log(move || {
                    tracing::warn!(%name, status = %status.code(), "the job's run did not finish");
                });
            }
        }
    }

    async fn write(&self, status: JobStatus, error: Option<&str>) {
        self.count(status);
        let Self { kv_client, name, key, scheduled_at, .. } = self;
        let finished_at = Some(kv_client.runtime.env.timestamp().wall());
        let error = error.map(|text| text[..text.floor_char_boundary(MAX_ERROR_BYTES)].to_owned());
        let update = kv_client.update(key, |entry| {
            let Some(mut record) = JobRecord::read(key, entry)? else {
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
            let name = name.clone();
            kv_client.runtime.env.log(move || {
tracing::warn!(%name, %error, ?status, "could not record the outcome of the job's run");
});
        }
    }
}

impl fmt::Debug for Tick {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tick").field(&self.scheduled_at()).field(&self.lease).finish()
    }
}
