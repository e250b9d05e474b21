//! What running a program under a lease has in common on all systems.

use std::ffi::OsString;
use std::io;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use leasehold::raw::{BootClock, BootTime, Clock};
use leasehold::recipes::Tick;
use leasehold::{Lease, LostReason};

use super::target::{RunConfig, RunOutcome};
use crate::exit::{Failure, code};
use crate::output;
use crate::table::format_timestamp;

/// How long before the deadline the program is killed, because killing a process takes time. The margin
/// is capped at a twentieth of the ttl.
pub(super) const KILL_MARGIN: Duration = Duration::from_millis(50);

/// The longest interval between lease checks. It is short because timers stop during system
/// suspend.
pub(super) const MAX_SLEEP: Duration = Duration::from_secs(1);

/// How long to wait for killed processes to disappear before releasing the lock. The wait is
/// bounded because a zombie may never be reaped.
pub(super) const EXIT_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) fn split_command(argv: &[OsString]) -> Result<(&OsString, &[OsString]), Failure> {
    argv.split_first().ok_or_else(|| Failure::new(code::USAGE, "no program was specified"))
}

/// Tells the program about its lease.
pub(super) fn set_environment(command: &mut Command, lease: &Lease, tick: Option<&Tick>) {
    command.env("LEASEHOLD_NAME", lease.name().as_str());
    match lease.fencing_token() {
        // The lease has no fencing token. Do not pass on the token of an enclosing `run` either.
        Err(_) => command.env_remove("LEASEHOLD_FENCING_TOKEN"),
        Ok(token) => command.env("LEASEHOLD_FENCING_TOKEN", token.to_string()),
    };
    if let Some(tick) = tick {
        command.env("LEASEHOLD_TICK", format_timestamp(tick.scheduled_at()));
    }
}

/// Converts a spawn error to a failure with the exit code that a POSIX shell would use.
pub(super) fn spawn_failure(program: &OsString, cause: &io::Error) -> Failure {
    let code = match cause.kind() {
        io::ErrorKind::NotFound => code::NOT_FOUND,
        io::ErrorKind::OutOfMemory | io::ErrorKind::WouldBlock => code::OS_ERROR,
        _ => code::CANNOT_EXECUTE,
    };
    Failure::new(code, format!("failed to run {program:?}: {cause}"))
}

/// Reports a lease that has already ended, as after a system suspend just after the acquire.
pub(super) fn lost_before_start(lease: &Lease) -> RunOutcome {
    let name = lease.name();
    output::print_error(&format!("lock {name}: the lease was lost before the program started"));
    RunOutcome::Lost { is_final: false }
}

/// Describes why a lease is ending in `remaining`. The library reports a reason only after the loss, so
/// until then the reason is inferred.
pub(super) fn describe_ending(
    config: &RunConfig,
    lease: &Lease,
    acquired_at: BootTime,
    remaining: Duration,
) -> &'static str {
    let held_for = BootClock.now().since(acquired_at);
    describe_loss(lease.lost_reason().unwrap_or(match config.options.max_hold {
        // The library started counting `max_hold` slightly earlier, so allow a 10% margin.
        Some(limit) if held_for + remaining + limit / 10 >= limit => LostReason::MaxHold,
        _ => LostReason::StoreUnreachable,
    }))
}

/// Records the outcome of a scheduled run. `loss` is the message of a lease that was ending.
pub(super) async fn report(tick: &Tick, status: ExitStatus, loss: Option<&str>) {
    match loss {
        Some(loss) if loss == describe_loss(LostReason::MaxHold) => tick.report_timeout().await,
        Some(loss) => tick.report(Some(loss)).await,
        None if status.success() => tick.report(None).await,
        None => {
            output::print_error(&format!("job {} failed with {status}", tick.lease().name()));
            tick.report(Some(&status.to_string())).await;
        }
    }
}

/// Returns the message for a lost lease.
pub(super) fn describe_loss(reason: LostReason) -> &'static str {
    match reason {
        LostReason::MaxHold => "--max-hold was reached (max_hold)",
        LostReason::Revoked => "the lease was force-released (revoked)",
        LostReason::Superseded => "another client holds the lock (superseded)",
        LostReason::Overwritten => {
            "another program replaced the lock's key; if that is application data, add the same \
             ?prefix= to the URL of all clients (overwritten)"
        }
        LostReason::StoreUnreachable => "the lease could not be renewed (store_unreachable)",
        LostReason::SessionExpired => "the store session expired (session_expired)",
        LostReason::Expired => "the lease was not renewed in time (expired)",
        _ => "leasehold was shut down (shutdown)",
    }
}
