//! Scheduled jobs.
//!
//! A wrapper opens a job with `OpenJob`, and repeats `JobNextTick` until that returns no lease. For
//! `run_once`, it opens a job with `every` and sends `JobTryTick` once. With each lease, it sends
//! `JobDescribeTick`, and runs the user's function as `outcome.rs` describes.

use leasehold::recipes::{Job, Schedule, Tick};
use leasehold::{Client, Error, Result};
use macro_rules_attribute::apply;

use super::inspect::ClientInfo;
use crate::lease::{Acquired, Selection};
use crate::message::{Acquisition, Request, Spec, Visitor, input, record};
use crate::values::unknown_variant;
use crate::values::{DurationText, Timestamp, optional};
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.spec::<OpenJob>();
    visitor.acquisition::<JobNextTick>();
    visitor.acquisition::<JobTryTick>();
    visitor.request::<JobDescribeTick>();
    visitor.request::<JobStop>();
    visitor.request::<JobCancel>();
    visitor.request::<JobLastRun>();
}

/// Opens a scheduled job on a client, and validates all options. Give either `cron` or `every`.
#[apply(input)]
struct OpenJob {
    name: String,
    /// Five fields, six with leading seconds, or an alias such as `@daily`.
    cron: Option<String>,
    /// The time zone of `cron`: a name, an offset such as `+05:30`, or a POSIX rule. Default: UTC.
    timezone: Option<String>,
    /// The period between ticks, counted from the Unix epoch.
    every: Option<DurationText>,
    /// The policy for missed ticks: `skip` (the default), `latest` or `all`.
    missed: Option<String>,
    /// How late a tick may start under `skip`. Default: 1 minute.
    grace: Option<DurationText>,
    /// The time after which a run loses its lease. Default: no limit.
    max_run_time: Option<DurationText>,
    /// The ttl of a run's lease. Default: the client's.
    ttl: Option<DurationText>,
}

impl Spec for OpenJob {
    fn open(self, parent: &Handle) -> Result<Handle> {
        let schedule = match (&self.cron, &self.timezone, &self.every) {
            (Some(cron), zone, None) => Schedule::cron_in(cron, zone.as_deref().unwrap_or("UTC"))?,
            (None, None, Some(every)) => Schedule::every(every.parse("every")?)?,
            _ => {
                return Err(Error::invalid_input(format!(
                    "job {:?} needs either cron, with an optional timezone, or every",
                    self.name
                )));
            }
        };
        let mut job = parent.get::<Client>()?.scheduled(self.name, schedule);
        if let Some(missed) = self.missed {
            job = job.missed(missed.parse()?);
        }
        if let Some(grace) = optional("grace", self.grace.as_ref())? {
            job = job.grace(grace);
        }
        if let Some(limit) = optional("max_run_time", self.max_run_time.as_ref())? {
            job = job.max_run_time(limit);
        }
        if let Some(ttl) = optional("ttl", self.ttl.as_ref())? {
            job = job.ttl(ttl);
        }
        job.validate()?;
        Ok(parent.with(job))
    }
}

impl Acquired for Tick {
    fn selection(&self) -> Selection<'_> {
        Selection::One(self.lease())
    }
}

/// Waits until this process has claimed a tick of a job, also through store outages. Returns no lease
/// once the job is stopped or the client is closed. An error is permanent.
#[apply(input)]
struct JobNextTick {}

impl Acquisition for JobNextTick {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        Ok(handle.get::<Job>()?.next_tick().await?.map(LeaseHandle::new))
    }
}

/// Claims a job's most recent tick. Returns no lease if it has been claimed or a run is in progress.
#[apply(input)]
struct JobTryTick {}

impl Acquisition for JobTryTick {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        Ok(handle.get::<Job>()?.try_tick().await?.ok().map(LeaseHandle::new))
    }
}

fn tick(handle: &Handle) -> Result<&Tick> {
    handle.get::<LeaseHandle>()?.downcast("the lease of a job's tick")
}

/// Returns the scheduled time of a tick, through its lease. It does not contact the store.
#[apply(input)]
struct JobDescribeTick {}

impl Request for JobDescribeTick {
    type Response = Timestamp;

    async fn run(self, handle: Handle) -> Result<Timestamp> {
        Ok(tick(&handle)?.scheduled_at().into())
    }
}

/// Ends a job's schedule, and lets a run in progress finish. It does not contact the store.
#[apply(input)]
struct JobStop {}

impl Request for JobStop {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        handle.get::<Job>()?.stop();
        Ok(())
    }
}

/// Like `JobStop`, but a run in progress is told that its lease is lost.
#[apply(input)]
struct JobCancel {}

impl Request for JobCancel {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        handle.get::<Job>()?.cancel();
        Ok(())
    }
}

/// The state of a run of a scheduled job.
#[apply(record)]
enum JobStatus {
    /// The run holds the job's lock.
    Running,
    /// The job's function returned.
    Succeeded,
    /// The job's function failed.
    Failed,
    /// The run reached the maximum run time.
    TimedOut,
    /// The run was cancelled, or its client was closed before it had finished.
    Cancelled,
    /// The run's lease ended without an outcome, for example because its process crashed.
    Abandoned,
}

/// A run of a scheduled job. Times are by the clock of the process that ran it.
#[apply(record)]
struct JobRun {
    /// The time of the tick.
    scheduled_at: Timestamp,
    /// When the run started.
    started_at: Timestamp,
    /// When the run ended, if that is known.
    finished_at: Option<Timestamp>,
    /// Whether the run is in progress, or how it ended.
    status: JobStatus,
    /// The type of a failed run's error. Its text is only logged, because it may contain secrets.
    error: Option<String>,
    /// The fencing token of the run's lease.
    fencing_token: u64,
    /// The process that ran it.
    client: ClientInfo,
}

impl From<leasehold::recipes::JobRun> for JobRun {
    fn from(run: leasehold::recipes::JobRun) -> Self {
        Self {
            scheduled_at: run.scheduled_at.into(),
            started_at: run.started_at.into(),
            finished_at: run.finished_at.map(Timestamp::from),
            status: match run.status {
                leasehold::recipes::JobStatus::Running => JobStatus::Running,
                leasehold::recipes::JobStatus::Succeeded => JobStatus::Succeeded,
                leasehold::recipes::JobStatus::Failed => JobStatus::Failed,
                leasehold::recipes::JobStatus::TimedOut => JobStatus::TimedOut,
                leasehold::recipes::JobStatus::Cancelled => JobStatus::Cancelled,
                leasehold::recipes::JobStatus::Abandoned => JobStatus::Abandoned,
                other => unknown_variant(other),
            },
            error: run.error,
            fencing_token: run.fencing_token,
            client: (&run.client_info).into(),
        }
    }
}

/// Returns the most recent run of a job, if it has run, through a client or a job.
#[apply(input)]
struct JobLastRun {
    name: String,
}

impl Request for JobLastRun {
    type Response = Option<JobRun>;
    const CANCELLABLE: bool = true;

    async fn run(self, handle: Handle) -> Result<Option<JobRun>> {
        Ok(handle.get::<Client>()?.last_run(&self.name).await?.map(JobRun::from))
    }
}
