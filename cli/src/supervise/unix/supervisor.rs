//! Runs the program and releases the lock. It handles signals, child events and lease changes one at
//! a time on the main thread.
//!
//! The program must exit *before* the lease deadline, because another client may hold the lock
//! after it. Every renewal moves the deadline, so each check reads it again.

use std::time::Duration;

use leasehold::raw::{BootClock, BootTime, Clock};
use leasehold::recipes::Tick;
use leasehold::{Lease, ReleaseStatus};
use leasehold_process as child;
use rustix::process::Signal;

use super::group::{drain_group, wait_for_group_exit};
use super::killer::Killer;
use super::process::{ChildEvent, Process, exit_from_status, signal_group};
use super::signals::{Signals, TERMINATING};
use super::terminal::Terminal;
use crate::exit::{Exit, Failure};
use crate::output;
use crate::supervise::program::{
    EXIT_TIMEOUT, KILL_MARGIN, MAX_SLEEP, describe_ending, describe_loss, lost_before_start, report,
};
use crate::supervise::target::{Acquired, LockTarget, RunConfig, RunOutcome, Unstarted};

pub(in crate::supervise) async fn run_program(
    config: &RunConfig,
    acquired: &Acquired,
    acquired_at: BootTime,
    signals: &mut Signals,
) -> Result<RunOutcome, Failure> {
    let lease = acquired.lease();
    let tick = acquired.tick();
    let unstarted = Unstarted(lease);
    signals.listen_as_parent()?;
    child::adopt_orphans();
    let mut terminal = Terminal::open();
    let killer = Killer::start()?;
    if !lease.is_held() {
        killer.stop();
        return Ok(lost_before_start(lease));
    }
    let process = match Process::start(&config.command, lease, tick, &killer, terminal.as_mut()) {
        Ok(process) => process,
        Err(failure) => {
            killer.stop();
            if let Some(terminal) = &mut terminal {
                terminal.reclaim(None);
            }
            return Err(failure);
        }
    };
    unstarted.disarm();
    tracing::info!(name = %lease.name(), fencing_token = lease.fencing_token().ok(), group = ?process.group(), "running");
    let supervisor = Supervisor {
        config,
        lease,
        tick,
        process,
        killer,
        terminal,
        acquired_at,
        killer_deadline: BootTime::default(),
        next_check: BootTime::NEVER,
        renewal_deadline: BootTime::default(),
        interrupted: false,
        stop_requested: false,
        loss: None,
        sigterm_sent_at: BootTime::default(),
        terminating: false,
        killed: false,
    };
    supervisor.supervise(signals).await
}

struct Supervisor<'a> {
    config: &'a RunConfig,
    lease: &'a Lease,
    tick: Option<&'a Tick>,
    process: Process,
    killer: Killer,
    terminal: Option<Terminal>,
    acquired_at: BootTime,
    /// The deadline that was last sent to the killer.
    killer_deadline: BootTime,
    /// When the next lease check is scheduled.
    next_check: BootTime,
    /// After a process stall, SIGTERM is deferred until this time to allow an overdue renewal.
    renewal_deadline: BootTime,
    /// Whether the supervisor received SIGINT.
    interrupted: bool,
    /// Whether the supervisor received SIGTERM or SIGINT.
    stop_requested: bool,
    /// The message to report, if the program was signalled because the lease was ending.
    loss: Option<String>,
    /// When SIGTERM was sent because the lease was ending.
    sigterm_sent_at: BootTime,
    /// Whether that termination is still in progress. A late renewal cancels it.
    terminating: bool,
    killed: bool,
}

impl Supervisor<'_> {
    async fn supervise(mut self, signals: &mut Signals) -> Result<RunOutcome, Failure> {
        loop {
            match self.process.poll_event() {
                Ok(Some(ChildEvent::Exited { signaled })) => {
                    return self.on_exit(signaled, signals).await;
                }
                Ok(Some(ChildEvent::Stopped(signal))) => self.on_stop(signal),
                Ok(None) => {}
                Err(cause) => {
                    // The caller releases the lock next, so the program must not keep running.
                    self.process.send_to_group(Signal::KILL);
                    return Err(Failure::system("failed to wait for the program", cause));
                }
            }
            let delay = self.check_lease();
            tokio::select! {
                signal = signals.next() => self.on_signal(signal),
                reason = self.lease.lost(), if !self.killed => self.kill(describe_loss(reason).to_owned()),
                () = tokio::time::sleep(delay) => {}
            }
        }
    }

    /// Signals the program if the lease is about to expire. Returns the delay until the next check.
    fn check_lease(&mut self) -> Duration {
        let ttl = self.config.options.ttl;
        let now = BootClock.now();
        let remaining = self.lease.remaining();
        if self.killed {
            return ttl;
        }
        let margin = KILL_MARGIN.min(ttl / 20);
        if remaining <= margin {
            let reason = self.loss_message(remaining);
            self.kill(reason);
            return ttl;
        }
        self.terminating &= remaining <= self.config.kill_after;
        if remaining <= self.config.kill_after && !self.terminating {
            if now.since(std::mem::replace(&mut self.next_check, BootTime::NEVER)) > remaining / 4 {
                // The whole process stalled, including the watchdog. Give it time to renew.
                self.renewal_deadline = now + remaining / 4;
            }
            if now < self.renewal_deadline {
                return self.renewal_deadline.since(now);
            }
            (self.loss, self.sigterm_sent_at, self.terminating) =
                (Some(self.loss_message(remaining)), now, true);
            self.process.send_to_group(Signal::TERM);
            // A stopped program cannot handle the signal.
            self.process.send_to_group(Signal::CONT);
        }
        let deadline = now + remaining;
        if deadline > self.killer_deadline {
            self.killer_deadline = deadline;
            self.killer.watch(self.process.group(), deadline);
        }
        // Check often, so that a short delay here does not leave the killer with a stale deadline.
        let until_next_action =
            if self.terminating { remaining - margin } else { remaining - self.config.kill_after };
        let delay = until_next_action.min(ttl / 6).min(MAX_SLEEP).max(Duration::from_millis(1));
        self.next_check = now + delay;
        delay
    }

    fn loss_message(&self, remaining: Duration) -> String {
        describe_ending(self.config, self.lease, self.acquired_at, remaining).to_owned()
    }

    fn kill(&mut self, reason: String) {
        if !self.terminating {
            self.loss = Some(reason);
        }
        self.killed = true;
        self.process.send_to_group(Signal::KILL);
    }

    fn on_signal(&mut self, signal: Signal) {
        match signal {
            // The main loop polls the program next.
            Signal::CHILD => {
                let supervised = [self.killer.pid_if_running(), Some(self.process.group())];
                child::reap_orphans(&supervised.into_iter().flatten().collect::<Vec<_>>());
            }
            Signal::CONT => self.on_continue(),
            Signal::TSTP => self.process.send_to_group(signal),
            signal => {
                self.interrupted |= signal == Signal::INT;
                if TERMINATING.contains(&signal) {
                    self.stop_requested = true;
                    self.process.send_to_group(signal);
                    // A stopped program cannot handle the signal.
                    self.process.send_to_group(Signal::CONT);
                } else {
                    // A signal that makes a server reload its configuration may kill its workers.
                    self.process.send_to_process(signal);
                }
            }
        }
    }

    /// Handles a stop of the program. Under a shell, the supervisor stops too, so that the shell
    /// sees a stopped job. The program then resumes with the supervisor, if the lease is still
    /// held.
    fn on_stop(&mut self, stop_signal: Signal) {
        let Some(terminal) = &mut self.terminal else { return };
        let group = self.process.group();
        let needs_terminal = stop_signal == Signal::TTIN || stop_signal == Signal::TTOU;
        if needs_terminal {
            terminal.delegate(group, true);
            if terminal.is_foreground_group(group) {
                self.process.send_to_group(Signal::CONT);
                return;
            }
        }
        if !needs_terminal && stop_signal != Signal::TSTP && !terminal.is_foreground_group(group) {
            return; // Only the program was stopped, not the whole job.
        }
        if !terminal.has_parent_shell() {
            self.process.send_to_group(Signal::CONT);
            return;
        }
        // A process that ignored SIGTSTP would otherwise keep running without lease renewal.
        self.process.send_to_group(Signal::STOP);
        let delegated = terminal.delegated();
        terminal.reclaim(Some(group));
        let own_pid = rustix::process::getpid();
        // A process can always signal itself.
        let _ = if needs_terminal && !delegated && terminal.await_foreground() {
            // `await_foreground` stopped the enclosing script or pipeline too, because a shell
            // resumes only a job that is fully stopped.
            rustix::process::kill_process(own_pid, Signal::CONT)
        } else if needs_terminal && !delegated {
            // Only SIGSTOP stops an orphaned group. If the program were resumed, it would keep
            // retrying its terminal access.
            rustix::process::kill_process(own_pid, Signal::STOP)
        } else {
            // A delegated terminal signalled only the program's group. An enclosing script or
            // pipeline is in the supervisor's group, and must be stopped too.
            child::stop_as_job(delegated);
            // An orphaned group is not stopped by SIGTSTP, so the program must be resumed.
            rustix::process::kill_process(own_pid, Signal::CONT)
        };
    }

    /// Handles SIGCONT: the supervisor was resumed or moved to the foreground.
    fn on_continue(&mut self) {
        if !self.lease.is_held() {
            let reason = self.loss_message(Duration::ZERO);
            return self.kill(reason);
        }
        let group = self.process.group();
        if let Some(terminal) = &mut self.terminal {
            terminal.delegate(group, false);
        }
        self.process.send_to_group(Signal::CONT);
    }

    /// Handles the program's exit and releases the lock. `signaled` is true if a signal terminated
    /// the program. The program has not been reaped yet, so its group id cannot have been reused.
    async fn on_exit(
        mut self,
        signaled: bool,
        signals: &mut Signals,
    ) -> Result<RunOutcome, Failure> {
        // The program may exit on SIGTERM even though a late renewal saved the lease. That counts
        // as a loss, so that `elect` restarts the program. An exit more than one ttl after SIGTERM
        // counts as a normal exit.
        self.terminating &= self.lease.remaining() <= self.config.kill_after;
        let is_election = matches!(self.config.target, LockTarget::Election(_));
        let exited_on_sigterm = BootClock.now().since(self.sigterm_sent_at)
            < self.config.options.ttl
            && !self.stop_requested
            && (signaled || is_election);
        let mut loss =
            self.loss.take().filter(|_| self.killed || self.terminating || exited_on_sigterm);
        loss = loss.or_else(|| self.lease.lost_reason().map(|reason| describe_loss(reason).into()));
        let group = self.process.group();
        let killed = self.killed || !self.lease.is_held();
        let status = if (signaled || loss.is_some()) && !killed {
            let status = self.process.reap();
            if self.terminating {
                // The rest of the group already received SIGTERM, and has the same deadline.
                let margin = KILL_MARGIN.min(self.config.options.ttl / 20);
                let remaining = self.lease.remaining().saturating_sub(margin);
                if !wait_for_group_exit(group, remaining, || self.lease.is_held()).await {
                    signal_group(group, Signal::KILL);
                }
            } else {
                drain_group(group, self.lease, &mut self.killer, self.config.kill_after, signals)
                    .await;
            }
            self.killer.stop();
            status
        } else {
            if killed {
                // Kill the program's children too.
                self.process.send_to_group(Signal::KILL);
            }
            self.killer.stop();
            self.process.reap()
        };
        if signaled || loss.is_some() {
            wait_for_group_exit(group, self.lease.remaining().min(EXIT_TIMEOUT), || true).await;
        }
        if let (Some(tick), Ok(status)) = (self.tick, &status) {
            report(tick, *status, loss.as_deref()).await;
        }
        let mut detail = "the program was terminated";
        let mut is_final = self.stop_requested;
        if let (ReleaseStatus::Lost(reason), None) = (self.lease.release().await, &loss) {
            loss = Some(describe_loss(reason).to_owned());
            detail = "the program exited before the loss was detected";
            is_final = true;
        }
        let delegated = self.terminal.as_ref().is_some_and(Terminal::delegated);
        if let Some(terminal) = &mut self.terminal {
            terminal.reclaim(Some(group));
        }
        let status = status
            .map_err(|cause| Failure::system("failed to read the program's exit status", cause))?;
        let exit = exit_from_status(status);
        if let Some(terminal) = &self.terminal {
            if status.code().is_none() {
                terminal.restore_modes();
            }
            // A JVM reports Ctrl-C by exiting with 130, and a calling script must then stop. A
            // program that exits with 130 for another reason is indistinguishable, and also stops
            // the script.
            let by_ctrl_c = exit == Exit::signal(Signal::INT.as_raw()) && terminal.is_foreground();
            if by_ctrl_c && loss.is_none() && (delegated || self.interrupted) {
                return Ok(RunOutcome::Exited(Exit::Interrupted { group: delegated }));
            }
        }
        let Some(reason) = loss else { return Ok(RunOutcome::Exited(exit)) };
        output::print_error(&format!("lock {}: {reason}; {detail}", self.lease.name()));
        Ok(RunOutcome::Lost { is_final })
    }
}
