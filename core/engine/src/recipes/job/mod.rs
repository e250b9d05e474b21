//! A scheduled job, of which each tick starts on at most one process.
//!
//! A lock keeps runs from overlapping. It cannot keep a tick from running twice, because a short run
//! may end before a slower clock reaches the tick. The holder therefore also claims the tick, with a
//! compare-and-set that advances the last scheduled time in the job's record. Clocks decide only
//! when a process tries, so skew can make a tick early or late, but cannot repeat it.

mod claim;
mod cron_variants;
mod info;
mod schedule;
mod state;
mod tick;

use std::convert::Infallible;
use std::fmt::{self, Display};
use std::str::FromStr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::client::KvClient;
use crate::sys::ForkSafeOnce;
use crate::{Busy, Client, Error, ErrorKind, Lock, LockOptions, Name, Result};
use claim::Claimer;
use state::JobRecord;

pub use info::JobInfo;
pub use schedule::Schedule;
pub use state::{JobRun, JobStatus};
pub use tick::Tick;

const DEFAULT_GRACE: Duration = Duration::from_secs(60);

/// What a job does about ticks that passed while no process was up, or during an earlier run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MissedTicks {
    /// Run the most recent one if it is within the [grace period](Job::grace), and skip the others.
    #[default]
    Skip,
    /// Run the most recent one, however late it is.
    Latest,
    /// Run all of them, in order.
    All,
}

impl FromStr for MissedTicks {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        match text {
            "skip" => Ok(Self::Skip),
            "latest" => Ok(Self::Latest),
            "all" => Ok(Self::All),
            _ => Err(Error::invalid_input(format!(
                "missed is {text:?}: expected \"skip\", \"latest\" or \"all\""
            ))),
        }
    }
}

/// A job that runs on a schedule. Each tick starts on at most one process, and runs do not overlap.
///
/// ```no_run
/// # async fn example(client: leasehold::Client) -> leasehold::Result<()> {
/// let schedule = leasehold::recipes::Schedule::cron_in("0 2 * * *", "Europe/Berlin")?;
/// let job = client.scheduled("report", schedule);
/// job.run(async |tick| std::fs::write("report", format!("{:?}", tick.scheduled_at()))).await
/// # }
/// ```
#[derive(Clone)]
#[must_use = "a job does nothing until it is run"]
pub struct Job {
    client: Client,
    name: String,
    schedule: Schedule,
    missed: MissedTicks,
    grace: Duration,
    lock: Lock,
    /// When the job was created, if its client belongs to a test store.
    test_start_us: Option<u64>,
    control: Arc<ForkSafeOnce<Control>>,
}

/// What the clones of a job share within one process.
#[derive(Default)]
struct Control {
    stopped: CancellationToken,
    cancelled: CancellationToken,
    /// When this schedule came into use. Earlier ticks were not missed, because they did not exist.
    since_us: OnceLock<u64>,
    /// When the job was stopped, if its client belongs to a test store.
    test_stop_us: OnceLock<u64>,
}

impl Client {
    /// Creates a handle on a scheduled job. The name has 1 to 1,000 bytes, and is validated on first use.
    pub fn scheduled(&self, name: impl AsRef<str>, schedule: Schedule) -> Job {
        // Other defaults, such as an owner or a degraded lease, could let runs overlap.
        let LockOptions { ttl, note, .. } = self.defaults().clone();
        Job {
            client: self.clone(),
            name: name.as_ref().to_owned(),
            schedule,
            missed: MissedTicks::default(),
            grace: DEFAULT_GRACE,
            lock: self.lock(name).standby().with_options(LockOptions {
                ttl,
                note,
                ..LockOptions::default()
            }),
            test_start_us: self.test_store_time().map(|time| time.wall_us),
            control: Arc::default(),
        }
    }

    /// Runs `body`, unless the job `name` is running or has started in the current `period`. Use it
    /// inside a scheduler that fires on every host. Returns `None` if `body` did not run.
    ///
    /// Periods are counted from the Unix epoch. A run that fails still uses up its period.
    ///
    /// # Errors
    /// The errors of [`Schedule::every`], [`Job::try_tick`] and [`Tick::run`].
    pub async fn run_once<T, E>(
        &self,
        name: &str,
        period: Duration,
        body: impl AsyncFnOnce(&Tick) -> Result<T, E>,
    ) -> Result<Option<Result<T, E>>> {
        match self.scheduled(name, Schedule::every(period)?).try_tick().await? {
            Ok(tick) => tick.run(body).await.map(Some),
            Err(Busy) => Ok(None),
        }
    }
}

impl Job {
    /// Sets the policy for missed ticks. Default: [`Skip`](MissedTicks::Skip).
    pub fn missed(mut self, policy: MissedTicks) -> Self {
        self.missed = policy;
        self
    }

    /// Sets how late a tick may start under [`Skip`](MissedTicks::Skip). Under any policy, a later
    /// tick makes the job [overdue](JobInfo::overdue_since). Default 1 minute; at least 1 s.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }

    /// Sets the time after which a run loses its lease, so that later ticks can start. Default: no
    /// limit; 10 ms to 365 days.
    pub fn max_run_time(mut self, limit: Duration) -> Self {
        self.lock = self.lock.max_hold(limit);
        self
    }

    /// Sets the ttl of a run's lease, which bounds how long a crash delays later ticks. Default: the
    /// client's.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.lock = self.lock.ttl(ttl);
        self
    }

    /// Checks the name and the options, without contacting the store.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if one is invalid.
    pub fn validate(&self) -> Result<()> {
        let name = Name::from_caller(&self.name)?;
        let options = self.lock.options();
        JobRecord::key(&name)?;
        let invalid = |option, value: Duration, allowed| {
            let message = format!("{option} of job {name} is {value:?}: expected {allowed}");
            Err(Error::invalid_input(message))
        };
        if self.grace < Duration::from_secs(1) {
            return invalid("grace", self.grace, "at least 1 s");
        }
        match options.max_hold {
            Some(limit) if crate::options::validate_ttl(limit).is_err() => {
                invalid("max_run_time", limit, "10 ms to 365 days")
            }
            _ => options.validate(),
        }
    }

    /// Runs `body` for each tick that this process claims, until the job is [stopped](Self::stop) or
    /// the client is closed. A run that fails, panics or loses its lease is logged and recorded, and
    /// is not repeated. Dropping the future cancels a run in progress.
    ///
    /// # Errors
    /// The errors of [`next_tick`](Self::next_tick).
    pub async fn run<E: Display>(
        &self,
        mut body: impl AsyncFnMut(&Tick) -> Result<(), E>,
    ) -> Result<()> {
        while let Some(tick) = self.next_tick().await? {
            // The tick logs the loss of its lease.
            match tick.run_catching(&mut body).await {
                Ok(Ok(Err(error))) => tracing::warn!(name = self.name, %error, "the job failed"),
                Err(_panic) => tracing::error!(name = self.name, "the job panicked"),
                Ok(_) => {}
            }
        }
        Ok(())
    }

    /// Ends the schedule of this job and its clones for good. A run in progress continues, and
    /// [`run`](Self::run) returns after it. Other processes are not affected.
    pub fn stop(&self) {
        let control = self.control();
        if let Some(time) = self.client.test_store_time() {
            control.test_stop_us.get_or_init(|| time.wall_us);
        }
        control.stopped.cancel();
    }

    /// Like [`stop`](Self::stop), but also cancels a run in progress: its lease is reported as lost
    /// ([`Shutdown`](crate::LostReason::Shutdown)), and it is recorded as
    /// [cancelled](JobStatus::Cancelled). The lock stays held until the run has ended.
    pub fn cancel(&self) {
        self.control().cancelled.cancel();
        self.stop();
    }

    /// Waits until this process has claimed a tick, also through store outages. Returns `None` once
    /// the job is stopped or the client begins to close.
    ///
    /// A new job or schedule starts with the first tick after this call. If the future is dropped
    /// during a claim, that tick may be abandoned.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if the name or an option is invalid,
    /// [`Unsupported`](ErrorKind::Unsupported) if the store has no KV support, or
    /// [`StoreFailed`](ErrorKind::StoreFailed) if the store refuses a client that has never worked.
    pub async fn next_tick(&self) -> Result<Option<Tick>> {
        match async { Claimer::new(self)?.next_tick().await }.await {
            Err(error) if error.kind() == ErrorKind::ShutDown => Ok(None),
            result => result,
        }
    }

    /// Claims the most recent tick, whatever the policy for missed ticks. The inner result is
    /// [`Busy`] if it has been claimed, or if a run is in progress.
    ///
    /// The caller's timer may fire slightly early, so a tick counts as due a hundredth of its period
    /// before its time, or 1 s if that is less.
    ///
    /// Ignoring the refusal is a warning:
    ///
    /// ```compile_fail
    /// #![deny(unused_must_use)]
    /// async fn run(job: leasehold::recipes::Job) -> leasehold::Result<()> {
    ///     job.try_tick().await?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// The errors of [`next_tick`](Self::next_tick), any store error, and
    /// [`Lost`](ErrorKind::Lost) if the lease was lost during the claim.
    pub async fn try_tick(&self) -> Result<Result<Tick, Busy>> {
        Ok(Claimer::new(self)?.try_tick().await?.ok_or(Busy))
    }

    fn control(&self) -> Arc<Control> {
        let Ok(control) = self.control.get_or_try_init(|| Ok::<_, Infallible>(Control::default()));
        control
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job")
            .field("name", &self.name)
            .field("schedule", &self.schedule)
            .field("missed", &self.missed)
            .field("grace", &self.grace)
            .finish_non_exhaustive()
    }
}

/// Returns a job's validated name, and the client for its record.
fn open_record(client: &Client, name: &str) -> Result<(Name, KvClient)> {
    let name = Name::from_caller(name)?;
    let kv_client = client.kv_client()?;
    let capabilities = kv_client.store.capabilities();
    // Without `transfer`, there is no alternative to suggest, and the first request fails.
    if kv_client.store.kv().is_none() && capabilities.transfer {
        let message = format!(
            "the {} store has no key-value API for the ticks of job {name}: call a lock with \
             min_hold from your own scheduler instead, or use `leasehold run --min-hold`",
            capabilities.store
        );
        return Err(Error::new(ErrorKind::Unsupported, message));
    }
    Ok((name, kv_client))
}
