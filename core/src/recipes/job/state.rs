//! A job's state in the KV store, and the status of its last run.

use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::client::UpdateAction;
use crate::recipes::record;
use crate::store::KvEntry;
use crate::sys::wall_time;
use crate::{Client, ClientInfo, Name, Result};

pub(in crate::recipes) const RECORD_TAG: &str = "job";

/// The state of a run of a scheduled job.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum JobStatus {
    /// The run holds the job's lock.
    Running,
    /// The run reported success.
    Succeeded,
    /// The run reported an error.
    Failed,
    /// The run reached the maximum run time.
    TimedOut,
    /// The run was cancelled, or its client was closed before it had finished.
    Cancelled,
    /// The run's lease ended without a report, for example because its process crashed.
    Abandoned,
}

impl JobStatus {
    pub(super) fn code(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::TimedOut => "timed_out",
            Self::Cancelled => "cancelled",
            Self::Abandoned => "abandoned",
        }
    }
}

/// A run of a scheduled job. Times are by the clock of the process that ran it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobRun {
    /// The time of the tick.
    #[serde(rename = "scheduled_us", with = "wall_time")]
    pub scheduled_at: SystemTime,
    /// When the run started.
    #[serde(rename = "started_us", with = "wall_time")]
    pub started_at: SystemTime,
    /// When the run ended, if that is known.
    #[serde(rename = "finished_us", with = "wall_time::optional")]
    pub finished_at: Option<SystemTime>,
    /// Whether the run is in progress, or how it ended.
    pub status: JobStatus,
    /// The type of a failed run's error. Its text is only logged, because it may contain secrets.
    pub error: Option<String>,
    /// The fencing token of the run's lease.
    pub fencing_token: u64,
    /// The process that ran it.
    pub client_info: ClientInfo,
}

/// The record never expires, because a process with a slow clock could then repeat a tick.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct JobRecord {
    /// Only later ticks can be claimed. This is the last tick that was claimed or missed, or the job's
    /// creation time.
    pub(super) after_us: u64,
    /// The schedule of the process that started last, and since when it has been in use.
    schedule: Option<String>,
    pub(super) since_us: u64,
    pub(super) run: Option<JobRun>,
}

impl JobRecord {
    pub(super) fn new(now_us: u64) -> Self {
        Self { after_us: now_us, schedule: None, since_us: now_us, run: None }
    }

    pub(super) fn use_schedule(&mut self, schedule: String, now_us: u64) {
        if self.schedule.as_ref() != Some(&schedule) {
            self.schedule = Some(schedule);
            self.since_us = now_us;
        }
    }

    pub(super) fn read(name: &Name, entry: Option<&KvEntry>) -> Result<Option<Self>> {
        Ok(record::read(RECORD_TAG, name, entry)?.map(|(record, _)| record))
    }

    pub(super) fn write<T>(&self, result: T) -> Result<UpdateAction<T>> {
        Ok(UpdateAction::Write(record::write(RECORD_TAG, self, b"")?, None, result))
    }
}

impl Client {
    /// Returns the most recent run of the scheduled job `name`, or `None` if it has never run.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if the name is invalid or another recipe
    /// uses it, [`Unsupported`](crate::ErrorKind::Unsupported) if the store has no KV support, or
    /// any store error.
    pub async fn last_run(&self, name: &str) -> Result<Option<JobRun>> {
        let (name, kv_client) = super::open_record(self, name)?;
        let mut ended_token = None;
        loop {
            let record = JobRecord::read(&name, kv_client.get(&name).await?.as_ref())?;
            let run = match record.and_then(|record| record.run) {
                Some(run) if run.status == JobStatus::Running => run,
                other => return Ok(other),
            };
            if ended_token == Some(run.fencing_token) {
                return Ok(Some(JobRun { status: JobStatus::Abandoned, ..run }));
            }
            let holder = kv_client.inspect(&name).await?.holder;
            if holder.is_some_and(|holder| holder.fencing_token == Some(run.fencing_token)) {
                return Ok(Some(run));
            }
            // Read again, because the run may have reported and released since the first read.
            ended_token = Some(run.fencing_token);
        }
    }
}
