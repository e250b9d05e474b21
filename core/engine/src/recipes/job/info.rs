//! What operators see of jobs. It comes from the stored records, so it needs no process of the job.

use std::time::{Duration, SystemTime};

use super::state::{JobRecord, Plan};
use super::{JobRun, JobStatus, MissedTicks, Schedule, open_record};
use crate::client::{KvClient, UpdateAction};
use crate::recipes::record;
use crate::sys::wall_time::{from_micros, to_micros};
use crate::{Client, Name, Result};

/// A snapshot of a scheduled job.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct JobInfo {
    /// The job's name.
    pub name: Name,
    /// The schedule for display, such as `every 5m` or `0 2 * * * UTC`. `None` if the application's own
    /// scheduler starts the runs, as with [`Client::run_once`].
    pub schedule: Option<String>,
    /// The most recent run, which may be in progress.
    pub last_run: Option<JobRun>,
    /// The most recent run that has ended.
    pub last_finished_run: Option<JobRun>,
    /// The next tick in the future.
    pub next_tick: Option<SystemTime>,
    /// The first tick after the last run, if it is more than the [grace period](super::Job::grace) late
    /// by this client's clock. Either no process was up, or the last run is still in progress.
    ///
    /// It is the current time if a host whose clock was ahead has used up future ticks. The job then
    /// does not run until it is [retired](Client::retire_job).
    pub overdue_since: Option<SystemTime>,
    /// The number of ticks that were skipped since the job was created.
    pub missed_ticks: u64,
}

impl JobInfo {
    /// Returns whether a run is in progress.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.last_run.as_ref().is_some_and(|run| run.status == JobStatus::Running)
    }

    /// Returns whether the last finished run was a [failure](JobStatus::is_failure).
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.last_finished_run.as_ref().is_some_and(|run| run.status.is_failure())
    }

    /// Returns whether the job is overdue or [has failed](Self::has_failed).
    #[must_use]
    pub fn needs_attention(&self) -> bool {
        self.overdue_since.is_some() || self.has_failed()
    }

    fn new(name: Name, record: &JobRecord, now_us: u64) -> Self {
        let finished = record.run.as_ref().filter(|run| run.status != JobStatus::Running);
        let mut info = Self {
            name,
            schedule: record.plan.as_ref().map(|plan| plan.schedule.to_string()),
            last_run: record.run.clone(),
            last_finished_run: finished.or(record.previous_run.as_ref()).cloned(),
            next_tick: None,
            overdue_since: None,
            missed_ticks: record.missed_ticks,
        };
        let schedule = read_schedule(&info.name, record);
        if let Some((plan, schedule)) = record.plan.as_ref().zip(schedule.as_ref()) {
            info.add_ticks(record, plan, schedule, now_us);
        }
        if record.is_ahead(schedule.as_ref(), now_us) {
            info.overdue_since = Some(from_micros(now_us));
        }
        info
    }

    fn add_ticks(&mut self, record: &JobRecord, plan: &Plan, schedule: &Schedule, now_us: u64) {
        let is_late = |tick: u64| Duration::from_micros(now_us.saturating_sub(tick)) > plan.grace;
        let after_us = record.after_us.max(record.since_us);
        self.next_tick = schedule.next(after_us.max(now_us)).map(from_micros);

        // This ignores `after_us`, because a process that only skips ticks does not get the work done.
        let last_run_us = record.run.as_ref().map_or(0, |run| to_micros(run.scheduled_at));
        let expected = schedule.next(last_run_us.max(record.since_us));
        self.overdue_since = expected.filter(|tick| is_late(*tick)).map(from_micros);

        // The record lacks the ticks that were missed since a process last updated it.
        let latest = schedule.latest(now_us).unwrap_or(0);
        let missed_until_us = match plan.missed {
            MissedTicks::All => 0,
            MissedTicks::Skip if is_late(latest) => latest,
            MissedTicks::Skip | MissedTicks::Latest => latest.saturating_sub(1),
        };
        self.missed_ticks =
            self.missed_ticks.saturating_add(schedule.count(after_us, missed_until_us));
    }
}

impl Client {
    /// Returns the most recent run of the scheduled job `name`, or `None` if it has never run.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if the name is invalid,
    /// [`Unsupported`](crate::ErrorKind::Unsupported) if the store has no KV support, or any store
    /// error.
    pub async fn last_run(&self, name: &str) -> Result<Option<JobRun>> {
        let (name, kv_client) = open_record(self, name)?;
        let record = read(&kv_client, &name).await?;
        Ok(detect_abandoned_run(&kv_client, &name, record).await?.run)
    }

    /// Returns a snapshot of the job `name`. A job that does not exist has no schedule and no runs.
    ///
    /// # Errors
    /// The errors of [`last_run`](Self::last_run).
    pub async fn inspect_job(&self, name: &str) -> Result<JobInfo> {
        let (name, kv_client) = open_record(self, name)?;
        let record = read(&kv_client, &name).await?;
        describe(&kv_client, name, record).await
    }

    /// Lists the jobs whose names start with `prefix`, sorted by name. It writes nothing, and scans the
    /// keyspace on Redis. A damaged record is skipped with a warning.
    ///
    /// # Errors
    /// [`Unsupported`](crate::ErrorKind::Unsupported) if the store has no KV support, or any store error.
    pub async fn list_jobs(&self, prefix: &str) -> Result<Vec<JobInfo>> {
        let kv_client = self.kv_client()?;
        let mut jobs = Vec::new();
        let namespace = JobRecord::key_prefix();
        for (name, key, entry) in record::list(&kv_client, "jobs", &namespace, prefix).await? {
            match (Name::new(name), JobRecord::read(&key, Some(&entry))) {
                (Ok(name), Ok(Some(record))) if !record.is_retired() => {
                    jobs.push(describe(&kv_client, name, record).await?);
                }
                (Err(error), _) | (_, Err(error)) => tracing::warn!(%error, "cannot read a job"),
                _ => {}
            }
        }
        Ok(jobs)
    }

    /// Forgets the schedule and the runs of a job that was removed on purpose, so that it is no longer
    /// listed or overdue. Returns `false` if there is no such job.
    ///
    /// It does not stop the job: a process that still runs it adds it again at its next tick. The time
    /// of the last tick stays in the store, so that no tick can run twice. Only if that time is far in
    /// the future by this host's clock, it is set back to the present. This resets a job whose ticks a
    /// host with a wrong clock has used up.
    ///
    /// # Errors
    /// The errors of [`last_run`](Self::last_run).
    pub async fn retire_job(&self, name: &str) -> Result<bool> {
        let (name, kv_client) = open_record(self, name)?;
        let key = JobRecord::key(&name)?;
        // After a lost response, the second call finds the result of the first.
        let mut existed = false;
        let update = kv_client.update(&key, |entry| {
            let now_us = kv_client.runtime.env.timestamp().wall_us;
            let after_us = match JobRecord::read(&key, entry)? {
                Some(record) if record.is_ahead(read_schedule(&name, &record).as_ref(), now_us) => {
                    record.after_us.min(now_us)
                }
                Some(record) if !record.is_retired() => record.after_us,
                _ => return Ok(UpdateAction::Done(existed)),
            };
            existed = true;
            JobRecord::new(after_us).write(true)
        });
        update.await
    }
}

fn read_schedule(name: &Name, record: &JobRecord) -> Option<Schedule> {
    let schedule = record.plan.as_ref()?.schedule.parse();
    schedule.inspect_err(|error| tracing::warn!(%name, %error, "cannot read a schedule")).ok()
}

/// Returns the record of job `name`, or an empty one.
async fn read(kv_client: &KvClient, name: &Name) -> Result<JobRecord> {
    let key = JobRecord::key(name)?;
    let record = JobRecord::read(&key, kv_client.get(&key).await?.as_ref())?;
    Ok(record.unwrap_or_else(|| JobRecord::new(0)))
}

async fn describe(kv_client: &KvClient, name: Name, record: JobRecord) -> Result<JobInfo> {
    let record = detect_abandoned_run(kv_client, &name, record).await?;
    Ok(JobInfo::new(name, &record, kv_client.runtime.env.timestamp().wall_us))
}

/// Returns `record` or a newer one, in which a run is in progress only if it holds the job's lock.
async fn detect_abandoned_run(
    kv_client: &KvClient,
    name: &Name,
    mut record: JobRecord,
) -> Result<JobRecord> {
    let mut ended_token = None;
    while let Some(JobRun { status: JobStatus::Running, fencing_token, .. }) = record.run {
        if ended_token == Some(fencing_token) {
            record.run = record.run.map(JobRun::ended);
            break;
        }
        let holder = kv_client.inspect(name).await?.holder;
        if holder.is_some_and(|holder| holder.fencing_token == Some(fencing_token)) {
            break;
        }
        // Read again, because the run may have reported and released since the first read.
        ended_token = Some(fencing_token);
        record = read(kv_client, name).await?;
    }
    Ok(record)
}
