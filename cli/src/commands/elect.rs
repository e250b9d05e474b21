//! `leasehold elect`: runs a program on the leader, or observes an election.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use clap::Args;
use leasehold::raw::limits::DEFAULT_TTL;
use leasehold::recipes::LeaderObserver;
use leasehold::{LockOptions, WaitTimeout};

use super::run::kill_after;
use crate::exit::{Exit, Failure};
use crate::supervise::{LockTarget, RETRY_DELAY, RunConfig, Signals, event_loop, run};
use crate::{json, value_parsers};

/// Campaigns in an election, and runs a program while it is the leader
///
/// The program runs as under `leasehold run`, with LEASEHOLD_NAME and LEASEHOLD_FENCING_TOKEN in its
/// environment. When it exits, leasehold resigns and returns its exit status. If leadership is lost,
/// leasehold terminates the program, campaigns again, and restarts the program once it is re-elected.
#[derive(Debug, Args)]
#[command(after_long_help = AFTER_HELP)]
pub(crate) struct ElectArgs {
    /// The election name: 1 to 1,024 bytes of UTF-8
    #[arg(value_parser = value_parsers::text())]
    name: String,
    /// Prints the current leader and every change as JSON lines, instead of running a program
    #[arg(long, conflicts_with_all = ["command", "ttl", "wait", "kill_after", "value", "note"])]
    observe: bool,
    /// The value that observers see while this process is the leader, at most 60 KiB
    #[arg(long, value_name = "TEXT", value_parser = value_parsers::text(), default_value = "",
        hide_default_value = true)]
    value: String,
    /// How long leadership lasts without a renewal, which bounds the failover time after a crash.
    /// 10ms to 365 days. Default: 30s
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::duration(), allow_hyphen_values = true)]
    ttl: Option<Duration>,
    /// How long each campaign waits for leadership; 0 does not wait. Default: forever
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::duration(), allow_hyphen_values = true)]
    wait: Option<Duration>,
    /// The delay between SIGTERM and SIGKILL if the lease cannot be renewed. SIGKILL is sent by the
    /// lease deadline. At most half of --ttl. Default: a sixth
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::duration(), allow_hyphen_values = true)]
    kill_after: Option<Duration>,
    /// Free text that is shown when the election is inspected, at most 256 bytes
    #[arg(long, value_name = "TEXT", value_parser = value_parsers::text(), default_value = "",
        hide_default_value = true)]
    note: String,
    /// The program and its arguments, passed unchanged
    #[arg(last = true, required_unless_present = "observe", value_name = "CMD")]
    command: Vec<OsString>,
}

const AFTER_HELP: &str = "\
JSON output of --observe:
  name    the election name
  leader  null if there is no leader, or:
    fencing_token  greater than that of every earlier leader
    client         host, pid, language, note, and since: the start of the campaign
                   (RFC 3339, by the leader's clock)
    value          the leader's value if it is valid UTF-8, otherwise null
    value_hex      the value in hexadecimal if it is not valid UTF-8, otherwise null
  A resignation or a new leader is reported immediately, a crash when the lease expires.

Exit status:
  As for leasehold run, except:
  69  without --wait, only at startup; later outages are retried
  70  only if leadership is lost after leasehold received SIGTERM or SIGINT, or if the program
      exited before the loss was detected; otherwise leasehold campaigns again";

pub(crate) fn execute(args: ElectArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let client = crate::store::client(store)?;
    let election = client.election(&args.name);
    if args.observe {
        return event_loop()?.block_on(async {
            // PID 1 in a container ignores signals for which it has no handler.
            let mut signals = Signals::listen()?;
            tokio::select! {
                biased;
                exit = signals.cancelled() => Ok(exit),
                result = observe(&args.name, election.observe()) => result,
            }
        });
    }
    let ttl = args.ttl.unwrap_or(DEFAULT_TTL);
    let kill_after = kill_after(ttl, None, args.kill_after)?;
    let wait = match args.wait {
        None => WaitTimeout::Unbounded,
        Some(Duration::ZERO) => WaitTimeout::NoWait,
        Some(limit) => WaitTimeout::After(limit),
    };
    let options = LockOptions::default().ttl(ttl).wait(wait).note(args.note);
    let campaign = election.campaign().value(args.value).with_options(options.clone());
    // Without `--wait`, store outages are retried forever, so check the store once at startup.
    let startup_check = args.wait.is_none().then_some(election);
    let target = LockTarget::Election(Box::new(campaign));
    run(RunConfig { target, options, kill_after, command: args.command, startup_check })
}

async fn observe(name: &str, mut observer: LeaderObserver) -> Result<Exit, Failure> {
    let mut has_reported = false;
    loop {
        match observer.recv().await {
            Ok(leader) => {
                has_reported = true;
                if !json::print(&json::LeaderJson::new(name, leader.as_ref()))? {
                    return Ok(Exit::Code(0));
                }
            }
            Err(error) if has_reported && error.kind().is_retryable() => {
                tracing::warn!(%error, "failed to observe the election; retrying");
                tokio::time::sleep(RETRY_DELAY).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
}
