//! `leasehold run`: runs a program under a lock.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use clap::Args;
use leasehold::raw::limits::{DEFAULT_TTL, MAX_TTL};
use leasehold::{LockOptions, WaitTimeout};

use crate::exit::{Exit, Failure, code};
use crate::supervise::{LockTarget, RunConfig, run};
use crate::value_parsers;

/// Acquires a lock, runs a program, and releases the lock when the program exits
///
/// The program runs in its own process group, with LEASEHOLD_NAME and, if the lease has a fencing
/// token, LEASEHOLD_FENCING_TOKEN in its environment. The lease is renewed while it runs. If the lease
/// cannot be renewed, the process group is terminated before another client can acquire the lock, even
/// if leasehold itself is stopped or killed with SIGKILL. Processes that remain after the program
/// exits normally are not protected by the lock.
#[derive(Debug, Args)]
#[command(after_long_help = AFTER_HELP)]
pub(crate) struct RunArgs {
    /// The lock name: 1 to 1,024 bytes of UTF-8
    #[arg(value_parser = value_parsers::text())]
    name: String,
    /// How long the lease lasts without a renewal, which bounds how long a crash blocks other clients.
    /// 10ms to 365 days. Default: 30s, or --min-hold if that is longer
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::duration(), allow_hyphen_values = true)]
    ttl: Option<Duration>,
    /// How long to wait for the lock; 0 does not wait. Default: forever, or 0 with --min-hold
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::duration(), allow_hyphen_values = true)]
    wait: Option<Duration>,
    /// The delay between SIGTERM and SIGKILL if the lease cannot be renewed. SIGKILL is sent by the
    /// lease deadline. At most half of --ttl and --max-hold. Default: a sixth
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::duration(), allow_hyphen_values = true)]
    kill_after: Option<Duration>,
    /// The program's maximum run time. It receives SIGTERM --kill-after before the limit, and SIGKILL
    /// at the limit. Default: no limit
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::duration(), allow_hyphen_values = true)]
    max_hold: Option<Duration>,
    /// Keeps the lock for at least this long after it was acquired, even if the program exits earlier
    ///
    /// A short job that multiple hosts start at about the same time then runs once. leasehold still
    /// exits with the program, and the lock expires in the store. If the program cannot be started, the
    /// lock is released immediately. At most --ttl. Implies --wait 0 unless --wait is given.
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::duration(), allow_hyphen_values = true)]
    min_hold: Option<Duration>,
    /// Whether to keep waiting for the lock, or to fail, if the store becomes unavailable
    // `local` is not offered: each run is a client of its own, so it would exclude nothing.
    #[arg(long, value_name = "POLICY", value_parser = ["wait", "fail"], default_value = "wait")]
    on_unavailable: String,
    /// Acquires a read lock, which is shared with other readers and excludes writers
    #[arg(long, conflicts_with = "permits")]
    shared: bool,
    /// Acquires COUNT of CAPACITY semaphore permits, such as 2/10. All users of the name must specify
    /// the same CAPACITY
    #[arg(long, value_name = "COUNT/CAPACITY", value_parser = value_parsers::permits(),
        allow_hyphen_values = true)]
    permits: Option<(u32, u32)>,
    /// Free text that is shown when the lock is inspected, at most 256 bytes
    #[arg(long, value_name = "TEXT", value_parser = value_parsers::text(), default_value = "",
        hide_default_value = true)]
    note: String,
    /// The program and its arguments, passed unchanged
    #[arg(last = true, required = true, value_name = "CMD")]
    command: Vec<OsString>,
}

const AFTER_HELP: &str = "\
Durations:
  30s, 500ms, 1h 5m; a bare number means seconds.

Exit status:
  The program's exit status, or 128 + n if signal n terminated it. Otherwise:
  64   invalid usage or input
  69   the store is unavailable
  70   the lease was lost: the program was terminated, or exited before the loss was detected
  71   operating system error or internal error
  74   the store is unusable: permission denied, disk full, not a database
  75   the lock was not acquired in time, or the queue is full: try again later
  126  the program cannot be executed
  127  the program was not found
  128 + n  signal n arrived while waiting for the lock

Signals:
  SIGINT and SIGTERM are forwarded to the program's process group; SIGHUP, SIGQUIT, SIGUSR1 and
  SIGUSR2 to the program only. Before the program starts, these signals cancel the wait. Signals that
  were ignored at startup (nohup) stay ignored.
  If a signal terminates the program, the lock is held until the rest of its group has exited. The
  group receives SIGTERM after half of --kill-after, and SIGKILL after the other half.
  On a terminal, the program runs in the foreground. Ctrl-Z stops both the program and leasehold; if
  the lease expires meanwhile, the program is killed. Without a terminal, a stopped program keeps the
  lock, up to --max-hold.
  If Ctrl-C terminates the program, leasehold also exits by SIGINT, so that a calling script stops.

Examples:
  leasehold run nightly --wait 0 --ttl 1m -- ./backup.sh --all
  leasehold run hourly-report --min-hold 5m -- ./report.sh
  leasehold run exports --permits 1/3 -- ./export.sh";

pub(crate) fn execute(args: RunArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let min_hold = args.min_hold.unwrap_or_default();
    let ttl = args.ttl.unwrap_or(DEFAULT_TTL.max(min_hold));
    if min_hold > MAX_TTL {
        // Otherwise the error would name a ttl that the user did not specify.
        let message = format!("--min-hold is {min_hold:?}, but may not exceed 365 days");
        return Err(Failure::new(code::USAGE, message));
    }
    let kill_after = kill_after(ttl, args.max_hold, args.kill_after)?;
    let client = crate::store::client(store)?;
    let wait = match args.wait {
        // A waiter would run the job a second time as soon as `min_hold` has elapsed.
        None if args.min_hold.is_some() => WaitTimeout::NoWait,
        None => WaitTimeout::Unbounded,
        Some(Duration::ZERO) => WaitTimeout::NoWait,
        Some(limit) => WaitTimeout::After(limit),
    };
    let mut options = LockOptions::default()
        .ttl(ttl)
        .wait(wait)
        .min_hold(min_hold)
        .note(args.note)
        .on_unavailable(args.on_unavailable.parse()?);
    options.max_hold = args.max_hold;
    let lock = match args.permits {
        Some((count, capacity)) => client.semaphore(&args.name, capacity).permits(count),
        None if args.shared => client.rwlock(&args.name).read(),
        None => client.lock(&args.name),
    };
    let target = LockTarget::Lock(lock.with_options(options.clone()));
    run(RunConfig { target, options, kill_after, command: args.command, startup_check: None })
}

/// Returns how long before the lease deadline the program receives SIGTERM.
///
/// The limit is half of the lease duration. Renewal is due after a third of the ttl, so a larger
/// value could terminate a program whose lease is healthy.
pub(super) fn kill_after(
    ttl: Duration,
    max_hold: Option<Duration>,
    requested: Option<Duration>,
) -> Result<Duration, Failure> {
    let lease_duration = max_hold.map_or(ttl, |limit| limit.min(ttl));
    match requested {
        None => Ok(lease_duration / 6),
        Some(kill_after) if kill_after <= lease_duration / 2 => Ok(kill_after),
        Some(kill_after) => Err(Failure::new(
            code::USAGE,
            format!(
                "--kill-after is {kill_after:?}, but may not exceed {:?} (half of --ttl and --max-hold)",
                lease_duration / 2
            ),
        )),
    }
}
