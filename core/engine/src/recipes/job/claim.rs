//! Finds the tick that is due, and claims it.
//!
//! A process never queues for the job's lock. It would stay there for the whole of another's run,
//! and a lock with a long hold and waiters looks stuck to monitoring.

use std::sync::Arc;
use std::time::Duration;

use super::state::{JobRecord, Plan};
use super::{Control, Job, JobRun, JobStatus, MissedTicks, Tick, open_record};
use crate::client::{KvClient, UpdateAction};
use crate::lease::Scope;
use crate::recipes::refusal::RefusalRetry;
use crate::runtime::run_unless;
use crate::sys::wall_time;
use crate::{Error, ErrorKind, Lease, Name, Result};

/// The delay after a store error, and the longest one between two looks at a busy lock.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The longest sleep between readings of the wall clock, which can jump.
const MAX_SLEEP: Duration = Duration::from_secs(15);
/// How early [`Job::try_tick`] may claim a tick, in microseconds.
const MAX_EARLY_US: u64 = 1_000_000;

pub(super) struct Claimer<'a> {
    job: &'a Job,
    control: Arc<Control>,
    name: Name,
    /// The key of the job's record.
    key: Name,
    kv_client: KvClient,
}

/// A tick to claim.
struct Due {
    tick_us: u64,
    /// The number of earlier ticks that the claim skips.
    missed: u64,
}

/// Warns if a claim is dropped while its write is in flight.
struct ClaimGuard<'a> {
    name: &'a Name,
    is_in_flight: bool,
}

impl Drop for ClaimGuard<'_> {
    fn drop(&mut self) {
        if self.is_in_flight {
            tracing::warn!(name = %self.name, "the job was cancelled while it claimed a tick, which may not run");
        }
    }
}

impl<'a> Claimer<'a> {
    pub(super) fn new(job: &'a Job) -> Result<Self> {
        job.validate()?;
        let (name, kv_client) = open_record(&job.client, &job.name)?;
        Scope::current().reject_own_lock(&kv_client, &name)?;
        kv_client.monitor.job_scheduled(&name);
        let key = JobRecord::key(&name)?;
        Ok(Self { job, control: job.control(), name, key, kv_client })
    }

    /// See [`Job::next_tick`].
    pub(super) async fn next_tick(&self) -> Result<Option<Tick>> {
        let shutdown = self.kv_client.attempts.shutdown.token();
        let claim = run_unless(shutdown.cancelled(), self.claim_with_retries()).await;
        claim.ok().transpose()
    }

    /// See [`Job::try_tick`].
    pub(super) async fn try_tick(&self) -> Result<Option<Tick>> {
        let schedule = &self.job.schedule;
        let now_us = self.now_us();
        let around = schedule.latest(now_us).zip(schedule.next(now_us));
        let early_us = around.map_or(0, |(last, next)| next.saturating_sub(last) / 100);
        let latest = schedule.latest(now_us + early_us.min(MAX_EARLY_US));
        let due = |record: Option<&JobRecord>| {
            let after_us = record.map_or(0, |record| record.after_us);
            latest.filter(|tick| *tick > after_us).map(|tick_us| Due { tick_us, missed: 0 })
        };
        // Read first, so that a caller with nothing to run does not keep another from the lock.
        let entry = self.kv_client.get(&self.key).await?;
        let record = JobRecord::read(&self.key, entry.as_ref())?;
        if due(record.as_ref()).is_none() {
            if let Some(record) = record.filter(|record| record.is_ahead(Some(schedule), now_us)) {
                self.report_ahead(&record);
            }
            return Ok(None);
        }
        let Ok(lease) = self.job.lock.clone().try_acquire().await? else { return Ok(None) };
        self.claim(lease, due).await
    }

    async fn claim_with_retries(&self) -> Result<Tick> {
        let mut refusals = RefusalRetry::new(&self.kv_client, &self.name, self.job.lock.options());
        loop {
            match self.wait_and_claim().await {
                Ok(Some(tick)) => return Ok(tick),
                Ok(None) => {}
                Err(error) if error.kind().is_retryable() || error.kind() == ErrorKind::Lost => {
                    let name = &self.name;
                    tracing::warn!(%name, %error, "could not claim the job's tick; retrying");
                    let delay = async {
                        self.sleep(RETRY_DELAY).await;
                        Ok(())
                    };
                    self.unless_stopped(delay).await?;
                }
                Err(error) => self.unless_stopped(refusals.backoff(error)).await?,
            }
        }
    }

    /// Returns `None` if another process was faster.
    async fn wait_and_claim(&self) -> Result<Option<Tick>> {
        // Stopping does not interrupt the claim, because that could use the tick up without a run.
        let lease = match self.unless_stopped(self.wait_for_lock()).await {
            Err(_) if self.has_skipped_tick().await? => self.job.lock.clone().acquire().await?,
            result => result?,
        };
        let mut missed = 0;
        let due = |record: Option<&JobRecord>| {
            let after_us = self.after_us(record?);
            let tick_us = self.due(after_us, self.now_us())?;
            missed = self.job.schedule.count(after_us, tick_us - 1);
            Some(Due { tick_us, missed })
        };
        let tick = self.claim(lease, due).await?;
        if tick.is_some() {
            self.report_missed(missed);
        }
        Ok(tick)
    }

    /// Returns whether a test store had passed a tick, which has not run yet, before the job was stopped.
    async fn has_skipped_tick(&self) -> Result<bool> {
        let Control { test_stop_us, cancelled, .. } = &*self.control;
        let Some(stop_us) = test_stop_us.get().filter(|_| !cancelled.is_cancelled()) else {
            return Ok(false);
        };
        let record = self.update_record().await?;
        Ok(self.due(self.after_us(&record), *stop_us).is_some())
    }

    async fn unless_stopped<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let work = self.kv_client.unless_closing(work);
        let result = run_unless(self.control.stopped.cancelled(), work).await;
        result.unwrap_or_else(|()| Err(Error::closed()))
    }

    /// Waits until a tick is due and the job's lock is free, and acquires it.
    async fn wait_for_lock(&self) -> Result<Lease> {
        let mut was_ahead = false;
        loop {
            let record = self.update_record().await?;
            let after_us = self.after_us(&record);
            let now_us = self.now_us();
            if self.due(after_us, now_us).is_none() {
                let is_ahead = record.is_ahead(Some(&self.job.schedule), now_us);
                if is_ahead && !std::mem::replace(&mut was_ahead, true) {
                    self.report_ahead(&record);
                }
                // A record that is ahead may be reset, so it is read again at each tick.
                let from_us = if is_ahead { now_us } else { after_us.max(now_us) };
                let next_us = self.job.schedule.next(from_us);
                self.sleep_until_wall(next_us.unwrap_or(u64::MAX)).await;
                continue;
            }
            // Looking first keeps an overrun out of the lock's contention metrics.
            let is_running = record.run.is_some_and(|run| run.status == JobStatus::Running)
                && self.kv_client.inspect(&self.name).await?.holder.is_some();
            if !is_running && let Ok(lease) = self.job.lock.clone().try_acquire().await? {
                return Ok(lease);
            }
            // The holder may end or crash without claiming this tick.
            self.sleep(RETRY_DELAY.min(self.job.grace / 4)).await;
        }
    }

    /// Returns the job's record, after it has created it, entered a new schedule, and used up the
    /// ticks that are too late to run. Only the process that uses them up reports them.
    async fn update_record(&self) -> Result<JobRecord> {
        let schedule = &self.job.schedule;
        let update = self.kv_client.update(&self.key, |entry| {
            let now_us = self.now_us();
            let start_us = self.job.test_start_us.unwrap_or(now_us);
            let stored = JobRecord::read(&self.key, entry)?;
            let mut record = stored.clone().unwrap_or_else(|| JobRecord::new(start_us));
            // Only once, because two schedules are in use during a rolling deployment.
            if record.plan.is_none() || self.control.since_us.get().is_none() {
                let Job { missed, grace, .. } = *self.job;
                record.use_plan(Plan { schedule: schedule.definition(), missed, grace }, start_us);
            }
            let after_us = self.after_us(&record);
            let mut missed = 0;
            if self.due(after_us, now_us).is_none()
                && let Some(latest) = schedule.latest(now_us).filter(|tick| *tick > after_us)
            {
                missed = schedule.count(after_us, latest);
                record.after_us = latest;
                record.missed_ticks = record.missed_ticks.saturating_add(missed);
            }
            if stored.as_ref() == Some(&record) {
                return Ok(UpdateAction::Done((record, missed)));
            }
            record.write((record.clone(), missed))
        });
        let (record, missed) = update.await?;
        self.kv_client.set_has_worked();
        self.control.since_us.get_or_init(|| record.since_us);
        self.report_missed(missed);
        Ok(record)
    }

    /// Returns the time after which ticks of this schedule remain to be run.
    fn after_us(&self, record: &JobRecord) -> u64 {
        // The record's time is earlier only after a reset.
        let since_us =
            self.control.since_us.get().map_or(record.since_us, |it| record.since_us.min(*it));
        record.after_us.max(since_us)
    }

    /// Returns the tick to run at `now_us`, if ticks up to `after_us` are used up.
    fn due(&self, after_us: u64, now_us: u64) -> Option<u64> {
        let Some(start_us) = self.job.test_start_us else {
            return self.due_by_policy(after_us, now_us);
        };
        // A test store skips time in which a real process would have been up.
        let skipped = self.job.schedule.next(after_us.max(start_us)).filter(|tick| *tick <= now_us);
        self.due_by_policy(after_us, start_us).or(skipped)
    }

    fn due_by_policy(&self, after_us: u64, now_us: u64) -> Option<u64> {
        let Job { schedule, missed, grace, .. } = self.job;
        let tick = match missed {
            MissedTicks::All => schedule.next(after_us)?,
            MissedTicks::Skip | MissedTicks::Latest => schedule.latest(now_us)?,
        };
        let delay = Duration::from_micros(now_us.checked_sub(tick)?);
        (tick > after_us && (*missed != MissedTicks::Skip || delay <= *grace)).then_some(tick)
    }

    /// Claims the tick that `due` selects for the record, or releases `lease`.
    async fn claim(
        &self,
        lease: Lease,
        mut due: impl FnMut(Option<&JobRecord>) -> Option<Due>,
    ) -> Result<Option<Tick>> {
        let Self { name, key, kv_client, .. } = self;
        let fencing_token = lease.fencing_token()?;
        let client_info = self.job.client.client_info()?;
        let mut guard = ClaimGuard { name, is_in_flight: false };
        let update = kv_client.update(key, |entry| {
            lease.check(Duration::ZERO)?;
            let record = JobRecord::read(key, entry)?;
            if let Some(JobRecord { run: Some(run), .. }) = &record
                && run.fencing_token == fencing_token
                && run.status == JobStatus::Running
            {
                // This is an earlier try of this claim, whose response was lost.
                return Ok(UpdateAction::Done(Some(run.scheduled_at)));
            }
            let Some(Due { tick_us, missed }) = due(record.as_ref()) else {
                return Ok(UpdateAction::Done(None));
            };
            let scheduled_at = wall_time::from_micros(tick_us);
            let mut record = record.unwrap_or_else(|| JobRecord::new(tick_us));
            record.missed_ticks = record.missed_ticks.saturating_add(missed);
            record.start(JobRun {
                scheduled_at,
                started_at: kv_client.runtime.env.timestamp().wall(),
                finished_at: None,
                status: JobStatus::Running,
                error: None,
                fencing_token,
                client_info: client_info.clone(),
            });
            guard.is_in_flight = true;
            record.write(Some(scheduled_at))
        });
        let claimed = lease.while_held(update).await;
        guard.is_in_flight = false;
        let Some(scheduled_at) = claimed.map_err(|reason| Error::lost(name, reason))?? else {
            lease.release().await;
            return Ok(None);
        };
        lease.check(Duration::ZERO)?;
        let cancelled = self.control.cancelled.clone();
        Ok(Some(Tick::new(lease, kv_client.clone(), key.clone(), scheduled_at, cancelled)))
    }

    fn report_missed(&self, count: u64) {
        if count > 0 {
            tracing::warn!(
                name = %self.name,
                count,
                "the job missed ticks, because no process was up or an earlier run was in progress"
            );
            self.kv_client.monitor.job_missed_ticks(&self.name, count);
        }
    }

    fn report_ahead(&self, record: &JobRecord) {
        let ahead_us = record.after_us.max(record.since_us).saturating_sub(self.now_us());
        tracing::warn!(
            name = %self.name,
            seconds = ahead_us / 1_000_000,
            "the job cannot run, because its last tick is in the future: correct the clock of this host \
             or of the one that ran it, and then reset the job with `leasehold cron NAME --retire`"
        );
    }

    fn now_us(&self) -> u64 {
        self.kv_client.runtime.env.timestamp().wall_us
    }

    async fn sleep(&self, delay: Duration) {
        let env = &self.kv_client.runtime.env;
        env.sleep_until(env.now() + env.jitter(delay)).await;
    }

    /// Returns early if the clock is set back, because other ticks may then come first.
    async fn sleep_until_wall(&self, until_us: u64) {
        let env = &self.kv_client.runtime.env;
        let mut previous_us = 0;
        loop {
            let time = env.timestamp();
            if time.wall_us >= until_us || time.wall_us < previous_us {
                return;
            }
            previous_us = time.wall_us;
            let remaining = Duration::from_micros(until_us - time.wall_us);
            env.sleep_until(time.now + remaining.min(MAX_SLEEP)).await;
        }
    }
}
