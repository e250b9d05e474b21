//! A scheduled job, of which each tick starts on at most one process.
//!
//! A lock keeps runs from overlapping. It cannot keep a tick from running twice, because a short run
//! may end before a slower clock reaches the tick. The holder therefore also claims the tick, with a
//! compare-and-set that advances the last scheduled time in the job's record. Clocks decide only
//! when a process tries, so skew can make a tick early or late, but cannot repeat it.

mod schedule;
mod state;
mod tick;

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use crate::client::{KvClient, UpdateAction};
use crate::runtime::run_unless;
use crate::sys::Env;
use crate::sys::wall_time;
use crate::{Client, Error, ErrorKind, Lease, Lock, LockOptions, Name, Result};
use state::JobRecord;

pub use schedule::Schedule;
pub(super) use state::RECORD_TAG;
pub use state::{JobRun, JobStatus};
pub use tick::Tick;

const DEFAULT_GRACE: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The longest sleep between readings of the wall clock, which can jump.
const MAX_SLEEP: Duration = Duration::from_secs(15);
/// How early [`Job::try_tick`] may claim a tick, in microseconds.
const MAX_EARLY_US: u64 = 1_000_000;

/// What a job does about ticks that passed while no process was up, or during an earlier run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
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
#[derive(Clone, Debug)]
#[must_use = "a job does nothing until it is run"]
pub struct Job {
    client: Client,
    name: String,
    schedule: Schedule,
    missed: MissedTicks,
    grace: Duration,
    lock: Lock,
}

impl Client {
    /// Creates a handle on a scheduled job. The name is validated on first use.
    pub fn scheduled(&self, name: impl AsRef<str>, schedule: Schedule) -> Job {
        // Other defaults, such as an owner or a degraded lease, could let runs overlap.
        let LockOptions { ttl, note, .. } = self.defaults().clone();
        Job {
            client: self.clone(),
            name: name.as_ref().to_owned(),
            schedule,
            missed: MissedTicks::default(),
            grace: DEFAULT_GRACE,
            lock: self.lock(name).with_options(LockOptions { ttl, note, ..LockOptions::default() }),
        }
    }

    /// Runs `body`, unless the job `name` is running or has started in the current `period`. Use it
    /// inside a scheduler that fires on every host. Returns `None` if `body` did not run.
    ///
    /// Periods are counted from the Unix epoch. A run that fails still uses up its period.
    ///
    /// # Errors
    /// The errors of [`Schedule::every`], [`Job::try_tick`] and [`Tick::run`].
    pub async fn run_once<T, E: Display>(
        &self,
        name: &str,
        period: Duration,
        body: impl AsyncFnOnce(&Tick) -> Result<T, E>,
    ) -> Result<Option<Result<T, E>>> {
        match self.scheduled(name, Schedule::every(period)?).try_tick().await? {
            Some(tick) => tick.run(body).await.map(Some),
            None => Ok(None),
        }
    }
}

impl Job {
    /// Sets the policy for missed ticks. Default: [`Skip`](MissedTicks::Skip).
    pub fn missed(mut self, policy: MissedTicks) -> Self {
        self.missed = policy;
        self
    }

    /// Sets how late a tick may start under [`Skip`](MissedTicks::Skip). Default 1 minute; at least
    /// 1 s.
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
        let (name, options) = (Name::from_caller(&self.name)?, self.lock.options());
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

    /// Runs `body` for each tick that this process claims, until the client is closed. A run that
    /// fails or loses its lease is logged and recorded, and is not repeated.
    ///
    /// # Errors
    /// The errors of [`next_tick`](Self::next_tick).
    pub async fn run<E: Display>(
        &self,
        mut body: impl AsyncFnMut(&Tick) -> Result<(), E>,
    ) -> Result<()> {
        while let Some(tick) = self.next_tick().await? {
            match tick.run(&mut body).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::warn!(name = self.name, %error, "the job failed"),
                Err(error) => tracing::warn!(name = self.name, %error, "the job was interrupted"),
            }
        }
        Ok(())
    }

    /// Waits until this process has claimed a tick, also through store outages. Returns `None` once
    /// the client begins to close.
    ///
    /// A new job starts with the first tick after this call. If the future is dropped during a claim,
    /// that tick may be abandoned.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if the name or an option is invalid or another
    /// recipe uses the name, [`Unsupported`](ErrorKind::Unsupported) if the store has no KV support,
    /// or a permanent store error.
    pub async fn next_tick(&self) -> Result<Option<Tick>> {
        let result = async {
            let (name, kv_client) = self.prepare()?;
            let shutdown = kv_client.attempts.shutdown.token();
            let claim = self.claim_with_retries(&name, &kv_client);
            run_unless(shutdown.cancelled(), claim).await.ok().transpose()
        };
        match result.await {
            Err(error) if error.kind() == ErrorKind::ShutDown => Ok(None),
            result => result,
        }
    }

    /// Claims the most recent tick, whatever the policy for missed ticks. Returns `None` if it has
    /// been claimed, or if a run is in progress.
    ///
    /// The caller's timer may fire slightly early, so a tick counts as due a hundredth of its period
    /// before its time, or 1 s if that is less.
    ///
    /// # Errors
    /// The errors of [`next_tick`](Self::next_tick), any store error, and
    /// [`Lost`](ErrorKind::Lost) if the lease was lost during the claim.
    pub async fn try_tick(&self) -> Result<Option<Tick>> {
        let (name, kv_client) = self.prepare()?;
        let now_us = kv_client.runtime.env.timestamp().wall_us;
        let around = self.schedule.latest(now_us).zip(self.schedule.next(now_us));
        let early_us = around.map_or(0, |(last, next)| next.saturating_sub(last) / 100);
        let latest = self.schedule.latest(now_us + early_us.min(MAX_EARLY_US));
        let due = |after_us| latest.filter(|tick| *tick > after_us);
        // Read first, so that a caller with nothing to run does not keep another from the lock.
        let record = JobRecord::read(&name, kv_client.get(&name).await?.as_ref())?;
        if due(record.map_or(0, |record| record.after_us)).is_none() {
            return Ok(None);
        }
        let Some(lease) = self.lock.clone().try_acquire().await? else { return Ok(None) };
        self.claim(lease, &kv_client, |after_us| due(after_us.unwrap_or(0))).await
    }

    async fn claim_with_retries(&self, name: &Name, kv_client: &KvClient) -> Result<Tick> {
        let env = &kv_client.runtime.env;
        loop {
            match self.wait_and_claim(name, kv_client).await {
                Ok(Some(tick)) => return Ok(tick),
                Ok(None) => {}
                Err(error) if error.kind().is_retryable() || error.kind() == ErrorKind::Lost => {
                    tracing::warn!(%name, %error, "could not claim the job's tick; retrying");
                    env.sleep_until(env.now() + env.jitter(RETRY_DELAY)).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Claims a tick if one is due. Otherwise sleeps until the next one, and returns `None`.
    async fn wait_and_claim(&self, name: &Name, kv_client: &KvClient) -> Result<Option<Tick>> {
        let env = &kv_client.runtime.env;
        // Closing does not interrupt the claim, because that could use the tick up without a run.
        let lease = kv_client.unless_closing(self.wait_for_lock(name, kv_client)).await?;
        let Some(lease) = lease else { return Ok(None) };
        self.claim(lease, kv_client, |after_us| self.due(after_us?, env.timestamp().wall_us)).await
    }

    /// Acquires the lock if a tick is due. Otherwise sleeps until the next one, and returns `None`.
    async fn wait_for_lock(&self, name: &Name, kv_client: &KvClient) -> Result<Option<Lease>> {
        let env = &kv_client.runtime.env;
        let read_or_create = kv_client.update(name, |entry| match JobRecord::read(name, entry)? {
            Some(record) => Ok(UpdateAction::Done(record.after_us)),
            None => {
                let after_us = env.timestamp().wall_us;
                JobRecord { after_us, run: None }.write(after_us)
            }
        });
        let after_us = read_or_create.await?;
        let now_us = env.timestamp().wall_us;
        if self.due(after_us, now_us).is_none() {
            let next_us = self.schedule.next(after_us.max(now_us)).unwrap_or(u64::MAX);
            sleep_until_wall(env, next_us).await;
            return Ok(None);
        }
        // Wait instead of trying once, because the holder may crash before it has claimed the tick.
        self.lock.clone().acquire().await.map(Some)
    }

    /// Returns the tick to run at `now_us`, if ticks up to `after_us` are used up.
    fn due(&self, after_us: u64, now_us: u64) -> Option<u64> {
        let tick = match self.missed {
            MissedTicks::All => self.schedule.next(after_us)?,
            MissedTicks::Skip | MissedTicks::Latest => self.schedule.latest(now_us)?,
        };
        let delay = Duration::from_micros(now_us.checked_sub(tick)?);
        (tick > after_us && (self.missed != MissedTicks::Skip || delay <= self.grace))
            .then_some(tick)
    }

    /// Claims the tick that `due` selects for the record's `after_us`, or releases `lease`.
    async fn claim(
        &self,
        lease: Lease,
        kv_client: &KvClient,
        due: impl Fn(Option<u64>) -> Option<u64>,
    ) -> Result<Option<Tick>> {
        let (name, fencing_token) = (lease.name(), lease.fencing_token()?);
        let client_info = self.client.client_info()?;
        let update = kv_client.update(name, |entry| {
            lease.check(Duration::ZERO)?;
            let record = JobRecord::read(name, entry)?;
            if let Some(JobRecord { run: Some(run), .. }) = &record
                && run.fencing_token == fencing_token
                && run.status == JobStatus::Running
            {
                // This is an earlier try of this claim, whose response was lost.
                return Ok(UpdateAction::Done(Some(run.scheduled_at)));
            }
            let Some(scheduled_us) = due(record.map(|record| record.after_us)) else {
                return Ok(UpdateAction::Done(None));
            };
            let scheduled_at = wall_time::from_micros(scheduled_us);
            let run = JobRun {
                scheduled_at,
                started_at: kv_client.runtime.env.timestamp().wall(),
                finished_at: None,
                status: JobStatus::Running,
                error: None,
                fencing_token,
                client_info: client_info.clone(),
            };
            JobRecord { after_us: scheduled_us, run: Some(run) }.write(Some(scheduled_at))
        });
        let claimed = lease.while_held(update).await.map_err(|it| Error::lost(name, it))??;
        let Some(scheduled_at) = claimed else {
            lease.release().await;
            return Ok(None);
        };
        lease.check(Duration::ZERO)?;
        Ok(Some(Tick::new(lease, kv_client.clone(), scheduled_at)))
    }

    fn prepare(&self) -> Result<(Name, KvClient)> {
        self.validate()?;
        open_record(&self.client, &self.name)
    }
}

/// Returns the name of a job's record, and the client for it.
fn open_record(client: &Client, name: &str) -> Result<(Name, KvClient)> {
    let (name, kv_client) = (Name::from_caller(name)?, client.kv_client()?);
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

async fn sleep_until_wall(env: &Env, until_us: u64) {
    loop {
        let time = env.timestamp();
        if time.wall_us >= until_us {
            return;
        }
        let remaining = Duration::from_micros(until_us - time.wall_us);
        env.sleep_until(time.now + remaining.min(MAX_SLEEP)).await;
    }
}
