//! A job's record in the KV store.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::schedule::Definition;
use super::{DEFAULT_GRACE, MissedTicks, Schedule};
use crate::client::UpdateAction;
use crate::name::quote_truncated;
use crate::recipes::record;
use crate::store::KvEntry;
use crate::sys::wall_time;
use crate::{ClientInfo, Error, Name, Result};

const RECORD_TAG: &str = "job";
/// The limit for a job's name, which must fit into a [`Name`] after the prefix of its record.
const MAX_NAME_BYTES: usize = 1000;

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
    /// Returns whether the run failed, timed out or was abandoned. A cancellation is deliberate, so it
    /// is not a failure.
    #[must_use]
    pub fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::TimedOut | Self::Abandoned)
    }

    /// Returns the status in snake case, such as `timed_out`.
    #[must_use]
    pub fn code(self) -> &'static str {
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

impl JobRun {
    /// Returns the outcome of a run whose lease has ended.
    pub(super) fn ended(self) -> Self {
        match self.status {
            JobStatus::Running => Self { status: JobStatus::Abandoned, ..self },
            _ => self,
        }
    }
}

/// When a job should run. It is stored, so that a job can be found overdue while no process runs it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) schedule: Definition,
    pub(super) missed: MissedTicks,
    pub(super) grace: Duration,
}

/// The record never expires, because a process with a slow clock could then repeat a tick.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct JobRecord {
    /// Only later ticks can be claimed. This is the last tick that was claimed or missed, or the job's
    /// creation time.
    pub(super) after_us: u64,
    /// The plan of the process that started last. `None` if the caller's own scheduler starts the runs.
    pub(super) plan: Option<Plan>,
    /// Since when the plan's schedule has been in use.
    pub(super) since_us: u64,
    pub(super) run: Option<JobRun>,
    /// The run before `run`.
    pub(super) previous_run: Option<JobRun>,
    /// The number of ticks up to `after_us` that did not run.
    pub(super) missed_ticks: u64,
}

impl JobRecord {
    pub(super) fn new(now_us: u64) -> Self {
        Self {
            after_us: now_us,
            plan: None,
            since_us: now_us,
            run: None,
            previous_run: None,
            missed_ticks: 0,
        }
    }

    /// Returns the start of all records' keys, which lets a listing skip the other recipes' entries.
    pub(super) fn key_prefix() -> String {
        format!("{}{RECORD_TAG}:", Name::RESERVED_PREFIX)
    }

    /// Returns the key of the record of job `name`.
    pub(super) fn key(name: &Name) -> Result<Name> {
        let name = name.as_str();
        if name.len() > MAX_NAME_BYTES {
            return Err(Error::invalid_input(format!(
                "the job name {} has {} bytes: at most 1,000 are allowed",
                quote_truncated(name),
                name.len()
            )));
        }
        Name::new(Self::key_prefix() + name)
    }

    pub(super) fn use_plan(&mut self, plan: Plan, now_us: u64) {
        if self.plan.as_ref().is_none_or(|current| current.schedule != plan.schedule) {
            self.since_us = now_us;
        }
        self.plan = Some(plan);
    }

    /// Records `run`, whose process holds the job's lock.
    pub(super) fn start(&mut self, run: JobRun) {
        self.after_us = wall_time::to_micros(run.scheduled_at);
        self.previous_run = self.run.replace(run).map(JobRun::ended);
    }

    /// Returns whether a clock that was ahead has used up ticks that are still to come at `now_us`.
    pub(super) fn is_ahead(&self, schedule: Option<&Schedule>, now_us: u64) -> bool {
        let grace = self.plan.as_ref().map_or(DEFAULT_GRACE, |plan| plan.grace);
        let after_us = self.after_us.max(self.since_us);
        let skips_a_tick =
            |schedule: &Schedule| schedule.next(now_us).is_some_and(|it| it < after_us);
        Duration::from_micros(after_us.saturating_sub(now_us)) > grace
            && schedule.is_none_or(skips_a_tick)
    }

    /// Returns whether the record only keeps a retired job's old ticks from running again.
    pub(super) fn is_retired(&self) -> bool {
        self.plan.is_none() && self.run.is_none()
    }

    pub(super) fn read(key: &Name, entry: Option<&KvEntry>) -> Result<Option<Self>> {
        Ok(record::read(RECORD_TAG, key, entry)?.map(|(record, _)| record))
    }

    pub(super) fn write<T>(&self, result: T) -> Result<UpdateAction<T>> {
        Ok(UpdateAction::Write(record::write(RECORD_TAG, self, b"")?, None, result))
    }
}
