//! `leasehold cron`: runs a program on a schedule, on one host per tick.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use clap::{ArgGroup, Args};
use leasehold::raw::limits::DEFAULT_TTL;
use leasehold::recipes::Schedule;
use leasehold::{Client, LockOptions, block_on};

use super::run::kill_after;
use crate::exit::{Exit, Failure};
use crate::supervise::{LockTarget, RunConfig, run};
use crate::{json, output, value_parsers};

/// Runs a program on a schedule, on one host per tick
///
/// Start the same command on each host. Each tick starts on at most one of them, and runs do not
/// overlap. The program runs as under `leasehold run`, and also has the tick's time (RFC 3339) in
/// LEASEHOLD_TICK. A run that fails or loses its lease is recorded, and is not repeated.
#[derive(Debug, Args)]
#[command(after_long_help = AFTER_HELP,
    override_usage = "leasehold cron [OPTIONS] <NAME> <SCHEDULE|--every DURATION> -- <CMD>...\n       \
        leasehold cron <NAME> <--status|--retire>",
    group(ArgGroup::new("mode").required(true).args(["schedule", "every", "status", "retire"])))]
pub(crate) struct CronArgs {
    /// The job name: 1 to 1,000 bytes of UTF-8
    #[arg(value_parser = value_parsers::text())]
    name: String,
    /// A cron expression: five fields, six with leading seconds, or an alias such as @daily
    #[arg(value_parser = value_parsers::text())]
    schedule: Option<String>,
    /// Runs at every multiple of this period since the Unix epoch, instead of on a cron schedule
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::duration(), allow_hyphen_values = true)]
    every: Option<Duration>,
    /// Prints the job's state as JSON, and fails if its last finished run did
    #[arg(long, conflicts_with_all = RUN_OPTIONS)]
    status: bool,
    /// Forgets a job that was removed on purpose, so that it is no longer listed or overdue. It does
    /// not stop the job: a process that still runs it adds it again
    #[arg(long, conflicts_with_all = RUN_OPTIONS)]
    retire: bool,
    /// The time zone of the cron expression, such as Europe/Berlin or +05:30
    #[arg(long, value_name = "ZONE", value_parser = value_parsers::text(), default_value = "UTC",
        conflicts_with = "every", allow_hyphen_values = true)]
    timezone: String,
    /// Which missed ticks run: the most recent if it is within --grace, the most recent, or all
    #[arg(long, value_name = "POLICY", value_parser = ["skip", "latest", "all"], default_value = "skip")]
    missed: String,
    /// How late a tick may start with --missed skip, and before the job is overdue. At least 1s.
    /// Default: 1m
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::duration(), allow_hyphen_values = true)]
    grace: Option<Duration>,
    /// How long a run's lease lasts without a renewal, which bounds how long a crash delays later
    /// ticks. 10ms to 365 days. Default: 30s
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::duration(), allow_hyphen_values = true)]
    ttl: Option<Duration>,
    /// The maximum time of each run. The program receives SIGTERM --kill-after before the limit, and
    /// SIGKILL at the limit. Default: no limit
    #[arg(long, visible_alias = "max-run-time", value_name = "DURATION",
        value_parser = value_parsers::duration(), allow_hyphen_values = true)]
    max_hold: Option<Duration>,
    /// The delay between SIGTERM and SIGKILL if the lease is ending. At most half of --ttl and
    /// --max-hold. Default: a sixth
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::duration(), allow_hyphen_values = true)]
    kill_after: Option<Duration>,
    /// The program and its arguments, passed unchanged
    #[arg(last = true, required_unless_present_any = ["status", "retire"], value_name = "CMD")]
    command: Vec<OsString>,
}

const RUN_OPTIONS: [&str; 7] =
    ["command", "timezone", "missed", "grace", "ttl", "max_hold", "kill_after"];

const AFTER_HELP: &str = "\
JSON output of --status:
  One job, as described by `leasehold jobs --help`.

Exit status:
  leasehold runs until it receives SIGTERM or SIGINT. During a run, it forwards the signal and then
  exits as leasehold run does. It also exits if the program cannot be started (126, 127), or if the
  store is unavailable at startup (69). Later outages are retried.

  --status exits with 1 if the last run that has ended failed, timed out or was abandoned, even if
  another is in progress. --retire exits with 1 if there is no such job.

Examples:
  leasehold cron report '0 2 * * *' --timezone Europe/Berlin -- ./report.sh
  leasehold cron sync --every 5m --max-run-time 4m -- ./sync.sh
  leasehold cron report --status";

pub(crate) fn execute(args: CronArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let client = crate::store::client(store)?;
    let schedule = match (&args.schedule, args.every) {
        (Some(expression), _) => Schedule::cron_in(expression, &args.timezone)?,
        (None, Some(period)) => Schedule::every(period)?,
        (None, None) if args.retire => return retire(&client, &args.name),
        (None, None) => return print_status(&client, &args.name),
    };
    let ttl = args.ttl.unwrap_or(DEFAULT_TTL);
    let kill_after = kill_after(ttl, args.max_hold, args.kill_after)?;
    let mut job = client.scheduled(&args.name, schedule).missed(args.missed.parse()?).ttl(ttl);
    if let Some(grace) = args.grace {
        job = job.grace(grace);
    }
    if let Some(limit) = args.max_hold {
        job = job.max_run_time(limit);
    }
    job.validate()?;
    // Store outages are retried forever, so check the store once at startup.
    block_on(client.last_run(&args.name))?;
    let mut options = LockOptions::default().ttl(ttl);
    options.max_hold = args.max_hold;
    let target = LockTarget::Job(Box::new(job));
    run(RunConfig { target, options, kill_after, command: args.command, startup_check: None })
}

fn print_status(client: &Client, name: &str) -> Result<Exit, Failure> {
    let job = block_on(client.inspect_job(name))?;
    json::print(&json::job(&job))?;
    Ok(Exit::Code(job.has_failed().into()))
}

fn retire(client: &Client, name: &str) -> Result<Exit, Failure> {
    if !block_on(client.retire_job(name))? {
        super::ls::print_none(client, &format!("there is no job {name:?}"));
        return Ok(Exit::Code(1));
    }
    output::write_stdout(format!("retired the job {}\n", output::quote(name)).as_bytes())?;
    Ok(Exit::Code(0))
}
