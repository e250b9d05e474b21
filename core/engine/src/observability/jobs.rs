//! What is counted for scheduled jobs.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Monitor;
use super::options::OTHER_GROUP;
use crate::Name;

/// Further jobs are counted together, because a job's name can contain an id.
const MAX_JOBS: usize = 100;

/// The values of the label `status`.
pub(super) const STATUSES: [&str; 5] =
    ["succeeded", "failed", "timed_out", "cancelled", "abandoned"];

/// The counters of each job, by name.
pub(super) type Jobs = BTreeMap<String, JobCounters>;

#[derive(Clone, Default)]
pub(super) struct JobCounters {
    /// The runs with each of [`STATUSES`].
    pub(super) runs: [u64; STATUSES.len()],
    pub(super) missed_ticks: u64,
    /// When the last successful run ended, counted from the Unix epoch.
    pub(super) last_success: Option<Duration>,
}

impl Monitor {
    /// Exports the job's counters before its first run, because Prometheus misses a series' first
    /// increase.
    pub(crate) fn job_scheduled(&self, name: &Name) {
        self.update_job(name, |_| {});
    }

    pub(crate) fn job_missed_ticks(&self, name: &Name, count: u64) {
        self.update_job(name, |job| job.missed_ticks += count);
    }

    /// Counts a run that has ended with one of [`STATUSES`].
    pub(crate) fn job_run_ended(&self, name: &Name, status: &str) {
        let Some(index) = STATUSES.iter().position(|known| *known == status) else { return };
        let now = Duration::from_micros(self.env.timestamp().wall_us);
        self.update_job(name, |job| {
            job.runs[index] += 1;
            if status == "succeeded" {
                job.last_success = Some(now);
            }
        });
    }

    fn update_job(&self, name: &Name, update: impl FnOnce(&mut JobCounters)) {
        self.with_ledger(|ledger| {
            let has_room = ledger.jobs.len() < MAX_JOBS || ledger.jobs.contains_key(name.as_str());
            let label = if has_room { name.as_str() } else { OTHER_GROUP };
            update(ledger.jobs.entry(label.to_owned()).or_default());
        });
    }
}
