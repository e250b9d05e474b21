//! Runs the program in a job object, and releases the lock.
//!
//! Windows cannot ask another process to exit, so the program's whole tree is terminated just before
//! the lease's deadline. Windows does the same if the supervisor dies.

use std::io;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use leasehold::raw::{BootClock, BootTime, Clock};
use leasehold::{Lease, ReleaseStatus};
use leasehold_process::ProcessTree;
use tokio::sync::oneshot;

use super::Signals;
use crate::exit::{Exit, Failure, code};
use crate::output;
use crate::supervise::program::{
    EXIT_TIMEOUT, KILL_MARGIN, MAX_SLEEP, describe_ending, describe_loss, lost_before_start,
    report, set_environment, spawn_failure, split_command,
};
use crate::supervise::target::{Acquired, RunConfig, RunOutcome, Unstarted};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

type Exited = oneshot::Receiver<io::Result<ExitStatus>>;

pub(in crate::supervise) async fn run_program(
    config: &RunConfig,
    acquired: &Acquired,
    acquired_at: BootTime,
    signals: &mut Signals,
) -> Result<RunOutcome, Failure> {
    let lease = acquired.lease();
    let unstarted = Unstarted(lease);
    if !lease.is_held() {
        return Ok(lost_before_start(lease));
    }
    let (tree, child) = start(config, acquired)?;
    unstarted.disarm();
    let mut exited = wait_in_thread(child)?;
    let mut loss = None;
    let status = loop {
        tokio::select! {
            biased;
            _ = signals.cancelled() => {}
            remaining = ending(config, lease), if loss.is_none() => {
                tree.terminate(code::LOST.into());
                loss = Some(describe_ending(config, lease, acquired_at, remaining));
            }
            status = &mut exited => break status.unwrap_or_else(|gone| Err(io::Error::other(gone))),
        }
    };
    let status =
        status.map_err(|cause| Failure::system("failed to wait for the program", cause))?;
    if status.success() && loss.is_none() && !signals.stop_requested() {
        // As on Unix, a program may leave a daemon behind. Any other status may be that of a kill.
        tree.detach();
    } else {
        // The children still work under the lock, and may be cleaning up.
        tokio::select! {
            () = wait_until_empty(&tree, lease.remaining().min(config.kill_after) / 2) => {}
            _ = lease.lost() => {}
        }
        tree.terminate(code::LOST.into());
        wait_until_empty(&tree, EXIT_TIMEOUT).await;
    }
    Ok(finish(acquired, status, loss, signals.stop_requested()).await)
}

fn start(config: &RunConfig, acquired: &Acquired) -> Result<(ProcessTree, Child), Failure> {
    let (program, arguments) = split_command(&config.command)?;
    // The standard library finds only .exe files, whereas a shell also finds npm.cmd.
    // Unlike in cmd.exe, the current directory is searched last, so that it cannot replace a program.
    let found = which::which(program).or_else(|_| which::which(Path::new(".").join(program)));
    let mut command = Command::new(found.unwrap_or_else(|_| program.into()));
    set_environment(command.args(arguments), acquired.lease(), acquired.tick());
    ProcessTree::spawn(&mut command).map_err(|cause| spawn_failure(program, &cause))
}

fn wait_in_thread(mut child: Child) -> Result<Exited, Failure> {
    let (sender, receiver) = oneshot::channel();
    leasehold::raw::sys::thread("leasehold-wait", move || drop(sender.send(child.wait())))
        .map_err(|cause| Failure::system("failed to start a thread", cause))?;
    Ok(receiver)
}

/// Waits until the lease is lost or about to expire, and returns the time that it has left.
async fn ending(config: &RunConfig, lease: &Lease) -> Duration {
    let margin = KILL_MARGIN.min(config.options.ttl / 20);
    loop {
        let remaining = lease.remaining();
        if remaining <= margin {
            return remaining;
        }
        let _ = tokio::time::timeout((remaining - margin).min(MAX_SLEEP), lease.lost()).await;
    }
}

async fn wait_until_empty(tree: &ProcessTree, limit: Duration) {
    let deadline = BootClock.now() + limit;
    while !tree.is_empty() && BootClock.now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Records the outcome and releases the lock.
async fn finish(
    acquired: &Acquired,
    status: ExitStatus,
    loss: Option<&str>,
    stop_requested: bool,
) -> RunOutcome {
    let lease = acquired.lease();
    if let Some(tick) = acquired.tick() {
        report(tick, status, loss).await;
    }
    let (reason, detail, is_final) = match (loss, lease.release().await) {
        (Some(reason), _) => (reason, "the program was terminated", stop_requested),
        (None, ReleaseStatus::Lost(reason)) => {
            (describe_loss(reason), "the program exited before the loss was detected", true)
        }
        (None, _) => {
            return RunOutcome::Exited(Exit::Status(
                status.code().unwrap_or(code::OS_ERROR.into()),
            ));
        }
    };
    output::print_error(&format!("lock {}: {reason}; {detail}", lease.name()));
    RunOutcome::Lost { is_final }
}
