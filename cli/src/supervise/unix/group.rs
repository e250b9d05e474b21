//! Waits for the program's process group to exit before the lock is released.

use std::time::Duration;

use leasehold::Lease;
use leasehold::raw::{BootClock, Clock};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, waitid};

use super::killer::Killer;
use super::process::signal_group;
use super::signals::Signals;
use crate::supervise::program::EXIT_TIMEOUT;

/// Waits for the rest of `group` to exit, because those processes still work under the lock and may
/// still be handling the signal that terminated the program.
///
/// The group receives SIGTERM after half of `kill_after`, and SIGKILL after the other half or when
/// the lease is lost. Another user's processes, such as those started by `sudo`, cannot be killed,
/// so this function waits for them.
pub(super) async fn drain_group(
    group: Pid,
    lease: &Lease,
    killer: &mut Killer,
    kill_after: Duration,
    signals: &mut Signals,
) {
    let phase_timeout = lease.remaining().min(kill_after) / 2;
    for escalation in [Signal::TERM, Signal::KILL] {
        let deadline = BootClock.now() + phase_timeout;
        let mut poll_delay = Duration::from_millis(1);
        while lease.is_held() && BootClock.now() < deadline {
            if group_has_exited(group) {
                return;
            }
            tokio::select! {
                next = signals.next() => match next {
                    Signal::CHILD | Signal::CONT => {}
                    next => signal_group(group, next),
                },
                () = tokio::time::sleep(poll_delay) => poll_delay = (poll_delay * 2).min(Duration::from_millis(50)),
            }
        }
        if !lease.is_held() {
            return signal_group(group, Signal::KILL);
        }
        signal_group(group, escalation);
    }
    // After seeing another user's process, wait for the whole group. That process may start
    // children that run as the current user.
    let deadline = BootClock.now() + EXIT_TIMEOUT;
    let mut other_user = false;
    while lease.is_held() && !group_has_exited(group) && (other_user || BootClock.now() < deadline)
    {
        other_user |= belongs_to_other_user(group);
        killer.watch(group, BootClock.now() + lease.remaining());
        tokio::time::sleep(Duration::from_millis(if other_user { 50 } else { 1 })).await;
    }
}

/// Waits for every process in `group` to exit, for at most `limit` and while `keep_waiting` returns
/// true. Returns whether the group has exited.
///
/// A killed process exits only once it is scheduled, and must not overlap with the next holder.
pub(super) async fn wait_for_group_exit(
    group: Pid,
    limit: Duration,
    keep_waiting: impl Fn() -> bool,
) -> bool {
    let deadline = BootClock.now() + limit;
    while !group_has_exited(group) {
        if BootClock.now() >= deadline || !keep_waiting() {
            return false;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    true
}

/// Returns whether every process in `group` has exited. The program itself must already be reaped.
/// Callers poll, because a process is notified only when its own children exit.
fn group_has_exited(group: Pid) -> bool {
    // Reap orphans first. The supervisor inherits them, for example as PID 1 in a container.
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG;
    while let Ok(Some(_)) = waitid(WaitId::Pgid(Some(group)), options) {}
    rustix::process::test_kill_process_group(group).is_err() && !belongs_to_other_user(group)
}

/// Returns whether all remaining processes in `group` belong to another user.
fn belongs_to_other_user(group: Pid) -> bool {
    // macOS also returns EPERM for zombies.
    cfg!(target_os = "linux")
        && rustix::process::test_kill_process_group(group) == Err(rustix::io::Errno::PERM)
}
