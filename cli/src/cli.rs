//! Parses the command line, and runs the selected subcommand.
//!
//! Usage errors exit with 64 (EX_USAGE) instead of clap's 2, because programs that run under a lock
//! often exit with 2. Arguments that clap echoes are escaped, so that they cannot inject terminal
//! control sequences, and their credentials are hidden.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{Args, CommandFactory, Parser, Subcommand};

#[cfg(feature = "sql")]
use crate::commands::migrate;
use crate::commands::{
    advise, completions, cron, doctor, elect, force_release, jobs, ls, man, request_release,
    reshard, run, sagas, show,
};
use crate::exit::{Exit, Failure, code};
use crate::output;

/// Runs programs under distributed locks, and inspects and releases locks.
#[derive(Debug, Parser)]
#[command(name = "leasehold", version, propagate_version = true, after_long_help = AFTER_HELP,
    disable_help_subcommand = true)]
pub(crate) struct Cli {
    #[command(flatten)]
    global: GlobalArgs,
    #[command(subcommand)]
    command: Command,
}

/// Options that every subcommand accepts.
#[derive(Debug, Args)]
struct GlobalArgs {
    /// The store's URL, such as sqlite:///var/lib/app/locks.db
    ///
    /// Default: $LEASEHOLD_URL, or else the effective user's ~/.local/state/leasehold/locks.db, which
    /// is local to this user and host. Put a URL that contains a password in LEASEHOLD_URL, because
    /// other users can read the command line.
    #[arg(long, global = true, value_name = "URL")]
    store: Option<OsString>,
    /// Logs events to stderr, and not only warnings; -vv and -vvv add detail
    #[arg(short, long, global = true, action = clap::ArgAction::Count)]
    verbose: u8,
}

#[derive(Debug, Subcommand)]
enum Command {
    Run(run::RunArgs),
    Elect(elect::ElectArgs),
    Cron(cron::CronArgs),
    Ls(ls::LsArgs),
    Show(show::ShowArgs),
    Jobs(jobs::JobsArgs),
    Sagas(sagas::SagasArgs),
    #[cfg(feature = "top")]
    Top(crate::commands::top::TopArgs),
    #[cfg(feature = "serve")]
    Serve(crate::commands::serve::ServeArgs),
    RequestRelease(request_release::RequestReleaseArgs),
    ForceRelease(force_release::ForceReleaseArgs),
    Doctor(doctor::DoctorArgs),
    #[cfg(feature = "sql")]
    Migrate(migrate::MigrateArgs),
    Reshard(reshard::ReshardArgs),
    Advise(advise::AdviseArgs),
    Completions(completions::CompletionsArgs),
    Man(man::ManArgs),
}

const AFTER_HELP: &str = "\
Stores:
  sqlite:///path        a database file, shared by one user's processes on one host
  redis://host          Redis or Valkey; also rediss://, redis+sentinel:// and redis+cluster://
  redlock://h1,h2,h3    a majority of independent Redis servers
  postgres://user@h/db  PostgreSQL; mysql:// for MySQL and MariaDB
  etcd://h1,h2,h3       an etcd cluster (requires the build feature `etcd`)
  zookeeper://h1,h2,h3  a ZooKeeper ensemble
  kubernetes://NS       Leases in a namespace; outside a pod, add ?context=NAME
  s3://bucket/prefix    S3; for a compatible server, add ?endpoint=http://host:9000
  dynamodb://table      DynamoDB; add ?region=NAME

Exit status (run and elect return their program's):
  0   success
  1   force-release, request-release: the lock has no matching holder; doctor: a check failed;
      cron --status: the last finished run failed; cron --retire: there is no such job
  64  invalid usage or input
  69  the store is unavailable
  71  operating system error or internal error
  74  the store is unusable: permission denied, disk full, not a database
  75  request-release: the lock is still held";

impl Command {
    fn is_full_screen(&self) -> bool {
        match self {
            #[cfg(feature = "top")]
            Self::Top(_) => true,
            _ => false,
        }
    }
}

/// Runs the selected subcommand.
pub(crate) fn execute(cli: Cli) -> Result<Exit, Failure> {
    // A warning would garble a full-screen display.
    if cli.global.verbose > 0 || !cli.command.is_full_screen() {
        crate::logging::init(cli.global.verbose);
    }
    let store = cli.global.store.as_deref();
    match cli.command {
        Command::Run(args) => run::execute(args, store),
        Command::Elect(args) => elect::execute(args, store),
        Command::Cron(args) => cron::execute(args, store),
        Command::Ls(args) => ls::execute(&args, store),
        Command::Show(args) => show::execute(&args, store),
        Command::Jobs(args) => jobs::execute(&args, store),
        Command::Sagas(args) => sagas::execute(&args, store),
        #[cfg(feature = "top")]
        Command::Top(args) => crate::commands::top::execute(args, store),
        #[cfg(feature = "serve")]
        Command::Serve(args) => crate::commands::serve::execute(args, store),
        Command::RequestRelease(args) => request_release::execute(args, store),
        Command::ForceRelease(args) => force_release::execute(args, store),
        Command::Doctor(args) => doctor::execute(&args, store),
        #[cfg(feature = "sql")]
        Command::Migrate(args) => migrate::execute(&args, store),
        Command::Reshard(args) => reshard::execute(&args),
        Command::Advise(args) => advise::execute(args),
        Command::Completions(args) => completions::execute(&args, Cli::command()),
        Command::Man(args) => man::execute(&args, Cli::command()),
    }
}

/// Parses the command line. For `--help`, `--version` and usage errors, prints the message and
/// returns the exit status as `Err`.
pub(crate) fn parse() -> Result<Cli, Exit> {
    Cli::try_parse().map_err(|error| match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            // A closed stdout is not an error.
            let _ = error.print();
            Exit::Code(0)
        }
        _ => {
            let text = usage_error(error.kind());
            let lines: Vec<String> = text.trim_end().split('\n').map(output::escape).collect();
            output::write_stderr(&lines.join("\n"));
            Exit::Code(code::USAGE)
        }
    })
}

/// Returns clap's message for the command line without its credentials.
///
/// Parsing again is more reliable than editing the first message, which may repeat any part of an
/// argument, also in a tip.
fn usage_error(kind: ErrorKind) -> String {
    match Cli::try_parse_from(std::env::args_os().map(redact_argument)) {
        Err(error) => error.render().to_string(),
        Ok(_) => format!("error: {kind}"),
    }
}

fn redact_argument(argument: OsString) -> OsString {
    let text = argument.to_string_lossy();
    let redacted = leasehold::internal::redact::value(&text);
    if redacted == text { argument } else { redacted.into() }
}
