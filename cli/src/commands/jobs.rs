//! `leasehold jobs`: lists the scheduled jobs.

use std::ffi::OsStr;
use std::time::SystemTime;

use clap::Args;
use leasehold::recipes::JobInfo;
use serde_json::{Value, json};

use crate::columns::{self, Column};
use crate::exit::{Exit, Failure};
use crate::output::{self, escape, quote};
use crate::table::{format_relative, or_dash};
use crate::{json, value_parsers};

/// Lists the scheduled jobs, with their last and next runs
///
/// A job is overdue if a tick has not started within its grace period, and no later one has either.
/// OUTCOME is that of the last run that has ended. To remove a job that no longer exists from the
/// list, use `leasehold cron NAME --retire`.
#[derive(Debug, Args)]
#[command(after_long_help = AFTER_HELP)]
pub(crate) struct JobsArgs {
    /// Lists only jobs whose names start with this prefix
    #[arg(value_parser = value_parsers::text(), default_value = "", hide_default_value = true)]
    prefix: String,
    /// Prints one JSON document
    #[arg(long)]
    json: bool,
}

const AFTER_HELP: &str = "\
JSON output:
  {\"jobs\": [ … ]}, sorted by name. Times are in RFC 3339 format.
  name               the job name
  schedule           null if the application's own scheduler starts the runs, with run_once
  next_tick          the next tick in the future, or null without a schedule
  overdue_since      the first tick that did not start, or null if the job is not overdue
  missed_ticks       the number of ticks that were skipped since the job was created
  needs_attention    whether it is overdue, or last_finished_run failed, timed out or was abandoned
  last_finished_run  the most recent run that has ended, or null; its fields are those of last_run
  last_run           the most recent run, or null:
    status           running, succeeded, failed, timed_out, cancelled or abandoned
    error            why the run failed, otherwise null
    scheduled_at, started_at, finished_at
                     by the clock of the run's host; finished_at may be null
    fencing_token, host, pid";

const COLUMNS: [Column; 8] = [
    Column::text("NAME"),
    Column::fixed("STATE"),
    Column::fixed("LAST RUN"),
    Column::fixed("OUTCOME"),
    Column::fixed("NEXT RUN"),
    Column::fixed("MISSED"),
    Column::text("SCHEDULE").optional(),
    Column::text("ERROR").optional(),
];

pub(crate) fn execute(args: &JobsArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let client = crate::store::client(store)?;
    let jobs = leasehold::block_on(client.list_jobs(&args.prefix))?;
    if args.json {
        json::print(&json!({ "jobs": jobs.iter().map(json::job).collect::<Value>() }))?;
    } else if jobs.is_empty() {
        super::ls::print_none(&client, "no jobs were found");
    } else {
        let now = super::show::now()?;
        let rows = jobs.iter().map(|job| row(job, now));
        output::write_stdout(columns::format(COLUMNS, rows, columns::terminal_width()).as_bytes())?;
    }
    Ok(Exit::Code(0))
}

fn row(job: &JobInfo, now: SystemTime) -> [String; 8] {
    let state = match (job.is_running(), job.overdue_since) {
        (true, Some(_)) => "running, overdue",
        (true, None) => "running",
        (false, Some(_)) => "overdue",
        (false, None) => "idle",
    };
    let finished = job.last_finished_run.as_ref();
    [
        quote(job.name.as_str()),
        state.to_owned(),
        or_dash(job.last_run.as_ref().map(|run| format_relative(run.started_at, now))),
        or_dash(finished.map(|run| run.status.code().to_owned())),
        or_dash(job.next_tick.map(|tick| format_relative(tick, now))),
        job.missed_ticks.to_string(),
        or_dash(job.schedule.as_deref().map(escape)),
        or_dash(finished.and_then(|run| run.error.as_deref()).map(quote)),
    ]
}
