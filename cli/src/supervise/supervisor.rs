//! From the wait for the lock to its release: what happens to the program, to us and to the lease,
//! one event at a time, in the main thread.
//!
//! The trap is time. The lease's deadline moves with every renewal, so it is read anew at each
//! look; and the program is ended *before* the deadline, for at the deadline another may hold.

use std::ffi::OsString;
use std::time::Duration;

use leasehold::options::WaitTimeout;
use leasehold::sys::{BootClock, BootTime, Clock, child};
use leasehold::{
    Campaign, Election, ErrorKind, Leadership, Lease, Lock, LockOptions, LostReason, ReleaseStatus,
};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, waitid};
use tokio::runtime::{Builder, Runtime};

use super::killer::Killer;
use super::process::{ChildEvent, Process, passed_on, signal};
use super::signals::{ENDING, Signals};
use super::terminal::Terminal;
use crate::exit::{Exit, Failure, code};
use crate::output;

/// SIGKILL is sent this much before the deadline, or a twentieth of the ttl if that is less: to
/// end a process takes time too.
const KILL_AHEAD: Duration = Duration::from_millis(50);

/// What was killed has this long to be gone before the lock is given back. A process that nobody
/// reaps never is.
const LAST_BREATH: Duration = Duration::from_millis(500);

/// Between two looks, however long the lease: timers stand still while the machine is suspended.
const MAX_SLEEP: Duration = Duration::from_secs(1);

/// What is to be run, and how.
pub(crate) struct RunConfig {
    pub(crate) target: LockTarget,
    /// The options of `target`.
    pub(crate) options: LockOptions,
    /// How long before the deadline the program gets SIGTERM.
    pub(crate) kill_after: Duration,
    pub(crate) command: Vec<OsString>,
    /// Looked at before all else: a store that can't be used at all is told of then.
    pub(crate) first: Option<Election>,
}

/// What the program runs under.
pub(crate) enum LockTarget {
    Lock(Lock),
    /// The lead, for which a new campaign begins when it is lost.
    Election(Box<Campaign>),
}

enum Acquired {
    Lock(Lease),
    Leadership(Leadership),
}

/// Drop guard for a lease whose program has not started. Unless it is disarmed, it cancels `min_hold`,
/// so that another host can run the job.
struct Unstarted<'a>(&'a Lease);

impl Unstarted<'_> {
    fn disarm(self) {
        std::mem::forget(self);
    }
}

impl Drop for Unstarted<'_> {
    fn drop(&mut self) {
        self.0.cancel_min_hold();
    }
}

/// What became of the program.
enum RunOutcome {
    Ended(Exit),
    /// It was ended for the lease, or had no lease any more when it ended.
    Lost {
        /// A signal had told us to end, too, or the program had ended by itself.
        for_good: bool,
    },
}

/// Between two campaigns while the store does not answer.
pub(crate) const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Waits for the lock or the lead and runs the program under it.
pub(crate) fn run(config: RunConfig) -> Result<Exit, Failure> {
    event_loop()?.block_on(async {
        let mut signals = Signals::listen()?;
        // Who stands by for ever does so also while the store is away.
        let stands_by = matches!(config.target, LockTarget::Election(_));
        let persists = stands_by && config.options.wait == WaitTimeout::Unbounded;
        if let Some(election) = &config.first {
            tokio::select! {
                biased;
                signal = signals.next_to_end() => return Ok(ended_wait(signal)),
                looked = election.leader() => drop(looked?),
            }
        }
        loop {
            let (acquired, acquired_at) = tokio::select! {
                biased;
                // Dropping the attempt has it taken back in the store, which `main` waits for.
                signal = signals.next_to_end() => return Ok(ended_wait(signal)),
                acquired = acquire(&config, persists) => acquired?,
            };
            let done = under(&config, acquired.lease(), acquired_at, &mut signals).await;
            if done.is_err() {
                acquired.lease().release().await;
            }
            let led = acquired.end().await;
            match done? {
                RunOutcome::Ended(exit) => return Ok(exit),
                RunOutcome::Lost { for_good: false } if led => {}
                RunOutcome::Lost { .. } => return Ok(Exit::Code(code::LOST)),
            }
        }
    })
}

/// Not the library's threads: the program ends with the thread that started it, and this one lasts as long as the
/// process.
pub(crate) fn event_loop() -> Result<Runtime, Failure> {
    let made = Builder::new_current_thread().enable_all().build();
    made.map_err(|cause| Failure::system("failed to start the event loop", cause))
}

impl Acquired {
    fn lease(&self) -> &Lease {
        match self {
            Self::Lock(lease) => lease,
            Self::Leadership(leadership) => leadership.lease(),
        }
    }

    /// Ends it, and tells those who observe; whether it was the lead.
    async fn end(self) -> bool {
        match self {
            Self::Lock(_) => false,
            Self::Leadership(leadership) => {
                leadership.resign().await;
                true
            }
        }
    }
}

/// Takes the lock, with nearly all of the lease before us: a hand-off lasts only for its claim until
/// the holder has confirmed it, which is less than many a grace.
async fn acquire(config: &RunConfig, persists: bool) -> leasehold::Result<(Acquired, BootTime)> {
    let (ttl, limit) = (config.options.ttl, config.options.max_hold.unwrap_or(config.options.ttl));
    let until = match config.options.wait {
        WaitTimeout::Unbounded => BootTime::NEVER,
        WaitTimeout::After(limit) => BootClock.now() + limit,
        WaitTimeout::NoWait => BootTime::default(),
    };
    loop {
        let mut options = config.options.clone();
        if let WaitTimeout::After(left) = &mut options.wait {
            *left = until.since(BootClock.now());
        }
        let acquired = match &config.target {
            LockTarget::Lock(lock) => {
                lock.clone().options(options).acquire().await.map(Acquired::Lock)
            }
            LockTarget::Election(campaign) => {
                Campaign::clone(campaign).options(options).acquire().await.map(Acquired::Leadership)
            }
        };
        let error = match acquired {
            Ok(acquired) => {
                let acquired_at = BootClock.now();
                if acquired.lease().remaining() >= ttl.min(limit) / 10 * 9 {
                    return Ok((acquired, acquired_at));
                }
                // A signal may cancel this future during the renewal.
                let unstarted = Unstarted(acquired.lease());
                match acquired.lease().extend(ttl).await {
                    Ok(_) => {
                        unstarted.disarm();
                        return Ok((acquired, acquired_at));
                    }
                    // A hand-off that was not confirmed in time. Nothing has run: who has waited so long waits on.
                    Err(error) if BootClock.now() < until && worth_another(error.kind()) => {
                        tracing::warn!(%error, "failed to confirm the hand-off; waiting again");
                        continue;
                    }
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };
        if !persists || !worth_another(error.kind()) {
            return Err(error);
        }
        tracing::warn!(%error, "campaign failed; campaigning again");
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Whether a campaign that failed so may succeed a little later.
fn worth_another(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::StoreUnavailable | ErrorKind::Lost)
}

/// The exit for a signal that came during the wait.
pub(crate) fn ended_wait(signal: Signal) -> Exit {
    let at_terminal = signal == Signal::INT && Terminal::open().is_some_and(|tty| tty.is_ours());
    if at_terminal { Exit::Interrupted { group: false } } else { Exit::signal(signal.as_raw()) }
}

async fn under(
    config: &RunConfig,
    lease: &Lease,
    acquired_at: BootTime,
    signals: &mut Signals,
) -> Result<RunOutcome, Failure> {
    let unstarted = Unstarted(lease);
    signals.listen_as_parent()?;
    child::adopt_orphans();
    let mut terminal = Terminal::open();
    let killer = Killer::start()?;
    if !lease.is_held() {
        // As where the machine was suspended in between.
        killer.dismiss();
        output::complain(&format!(
            "lock {}: the lease was lost before the program started",
            lease.name()
        ));
        return Ok(RunOutcome::Lost { for_good: false });
    }
    let process = match Process::start(&config.command, lease, &killer, terminal.as_mut()) {
        Ok(process) => process,
        Err(failure) => {
            killer.dismiss();
            if let Some(terminal) = &mut terminal {
                terminal.take_back(None);
            }
            return Err(failure);
        }
    };
    unstarted.disarm();
    tracing::info!(name = %lease.name(), fencing_token = lease.fencing_token(), group = ?process.group(), "running");
    let supervisor = Supervisor {
        config,
        lease,
        process,
        killer,
        terminal,
        acquired_at,
        killer_deadline: BootTime::default(),
        due: BootTime::NEVER,
        turn: BootTime::default(),
        interrupted: false,
        stop_requested: false,
        lost: None,
        notified_at: BootTime::default(),
        ending: false,
        killed: false,
    };
    supervisor.supervise(signals).await
}

struct Supervisor<'a> {
    config: &'a RunConfig,
    lease: &'a Lease,
    process: Process,
    killer: Killer,
    terminal: Option<Terminal>,
    acquired_at: BootTime,
    /// The deadline that was last sent to the killer.
    killer_deadline: BootTime,
    /// When we were to look again.
    due: BootTime,
    /// Until when a renewal that we slept through may come.
    turn: BootTime,
    /// SIGINT came to us.
    interrupted: bool,
    /// So did one that means the end of it all.
    stop_requested: bool,
    /// Why the program was told to end on the lease's account.
    lost: Option<String>,
    /// When it was told so.
    notified_at: BootTime,
    /// Whether that is still so: the lease may be renewed in time after all.
    ending: bool,
    killed: bool,
}

impl Supervisor<'_> {
    async fn supervise(mut self, signals: &mut Signals) -> Result<RunOutcome, Failure> {
        loop {
            match self.process.change() {
                Ok(Some(ChildEvent::Ended { struck })) => return self.ended(struck, signals).await,
                Ok(Some(ChildEvent::Stopped(signal))) => self.stopped(signal),
                Ok(None) => {}
                Err(cause) => {
                    // The lock is given back next.
                    self.process.send(Signal::KILL);
                    return Err(Failure::system("failed to wait for the program", cause));
                }
            }
            let delay = self.look();
            tokio::select! {
                signal = signals.next() => self.signal(signal),
                reason = self.lease.lost(), if !self.killed => self.kill(why(reason).to_owned()),
                () = tokio::time::sleep(delay) => {}
            }
        }
    }

    /// Looks at the lease and does what is due; answers when to look again at the latest.
    fn look(&mut self) -> Duration {
        let ttl = self.config.options.ttl;
        let now = BootClock.now();
        let left = self.lease.remaining();
        if self.killed {
            return ttl;
        }
        let ahead = KILL_AHEAD.min(ttl / 20);
        if left <= ahead {
            let reason = self.reason(left);
            self.kill(reason);
            return ttl;
        }
        self.ending &= left <= self.config.kill_after;
        if left <= self.config.kill_after && !self.ending {
            if now.since(std::mem::replace(&mut self.due, BootTime::NEVER)) > left / 4 {
                // We stood still, and with us the thread that renews: it has its turn first.
                self.turn = now + left / 4;
            }
            if now < self.turn {
                return self.turn.since(now);
            }
            (self.lost, self.notified_at, self.ending) = (Some(self.reason(left)), now, true);
            self.process.send(Signal::TERM);
            // A stopped program can't heed it.
            self.process.send(Signal::CONT);
        }
        let deadline = now + left;
        if deadline > self.killer_deadline {
            self.killer_deadline = deadline;
            self.killer.watch(self.process.group(), deadline);
        }
        // Often enough for the killer not to act on an old deadline when we are held up.
        let due = if self.ending { left - ahead } else { left - self.config.kill_after };
        let delay = due.min(ttl / 6).min(MAX_SLEEP).max(Duration::from_millis(1));
        self.due = now + delay;
        delay
    }

    /// Why a lease ends that has `left` left. The library tells only when it is over.
    fn reason(&self, left: Duration) -> String {
        let held_for = BootClock.now().since(self.acquired_at);
        let reason = self.lease.lost_reason().unwrap_or(match self.config.options.max_hold {
            // The library's count began a little earlier.
            Some(limit) if held_for + left + limit / 10 >= limit => LostReason::MaxHold,
            _ => LostReason::StoreUnreachable,
        });
        why(reason).to_owned()
    }

    fn kill(&mut self, reason: String) {
        if !self.ending {
            self.lost = Some(reason);
        }
        self.killed = true;
        self.process.send(Signal::KILL);
    }

    fn signal(&mut self, signal: Signal) {
        match signal {
            // The loop looks at the program next.
            Signal::CHILD => {
                let own = [self.killer.running(), Some(self.process.group())];
                child::reap_orphans(&own.into_iter().flatten().collect::<Vec<_>>());
            }
            Signal::CONT => self.continued(),
            Signal::TSTP => self.process.send(signal),
            signal => {
                self.interrupted |= signal == Signal::INT;
                if ENDING.contains(&signal) {
                    self.stop_requested = true;
                    self.process.send(signal);
                    // A stopped program can't heed it.
                    self.process.send(Signal::CONT);
                } else {
                    // What has many a server read its settings anew ends the workers of some.
                    self.process.send_alone(signal);
                }
            }
        }
    }

    /// The program was stopped. Where a shell waits for us, we stop too, so that it notices; the
    /// program goes on only when we do, and only if the lease is still there.
    fn stopped(&mut self, by: Signal) {
        let Some(terminal) = &mut self.terminal else { return };
        let group = self.process.group();
        let wants = by == Signal::TTIN || by == Signal::TTOU;
        if wants {
            terminal.lend(group, true);
            if terminal.is_with(group) {
                self.process.send(Signal::CONT);
                return;
            }
        }
        if !wants && by != Signal::TSTP && !terminal.is_with(group) {
            return; // Someone stopped the program, not the job.
        }
        if !terminal.under_a_shell() {
            self.process.send(Signal::CONT);
            return;
        }
        // What ignored the polite stop would run on without its lease.
        self.process.send(Signal::STOP);
        let lent = terminal.lent();
        terminal.take_back(Some(group));
        let us = rustix::process::getpid();
        // Neither can fail for one's own process.
        let _ = if wants && !lent && terminal.await_foreground() {
            // With the script or pipeline around us: a shell continues only what is stopped as a whole.
            rustix::process::kill_process(us, Signal::CONT)
        } else if wants && !lent {
            // Where no shell looks after us only this stops us, and what can't have the terminal
            // would ask for it again and again.
            rustix::process::kill_process(us, Signal::STOP)
        } else {
            // A terminal that was lent has told only the program's group; a script or pipeline
            // around us is part of ours.
            child::stop_as_job(lent);
            // Where no shell looks after us we were not stopped, and the program must go on, too.
            rustix::process::kill_process(us, Signal::CONT)
        };
    }

    /// We were continued, or put into the foreground.
    fn continued(&mut self) {
        if !self.lease.is_held() {
            let reason = self.reason(Duration::ZERO);
            return self.kill(reason);
        }
        let group = self.process.group();
        if let Some(terminal) = &mut self.terminal {
            terminal.lend(group, false);
        }
        self.process.send(Signal::CONT);
    }

    /// The program ended, perhaps `struck` by a signal, and is not reaped: its group's number is still its own.
    async fn ended(mut self, struck: bool, signals: &mut Signals) -> Result<RunOutcome, Failure> {
        // Where the lease was renewed in time, one that was told to end may have heeded it all the same: whoever stands by
        // starts it anew. One that has gone on for a while since has ended by itself.
        self.ending &= self.lease.remaining() <= self.config.kill_after;
        let stands_by = matches!(self.config.target, LockTarget::Election(_));
        let heeds = BootClock.now().since(self.notified_at) < self.config.options.ttl
            && !self.stop_requested
            && (struck || stands_by);
        let mut lost = self.lost.take().filter(|_| self.killed || self.ending || heeds);
        lost = lost.or_else(|| self.lease.lost_reason().map(|reason| why(reason).into()));
        let (group, killed) = (self.process.group(), self.killed || !self.lease.is_held());
        let status = if (struck || lost.is_some()) && !killed {
            let status = self.process.reap();
            if self.ending {
                // They were told with the program, and have what it had.
                let ahead = KILL_AHEAD.min(self.config.options.ttl / 20);
                let left = self.lease.remaining().saturating_sub(ahead);
                if !gone(group, left, || self.lease.is_held()).await {
                    signal(group, Signal::KILL);
                }
            } else {
                see_off(group, self.lease, &mut self.killer, self.config.kill_after, signals).await;
            }
            self.killer.dismiss();
            status
        } else {
            if killed {
                // Its children too.
                self.process.send(Signal::KILL);
            }
            self.killer.dismiss();
            self.process.reap()
        };
        if struck || lost.is_some() {
            gone(group, self.lease.remaining().min(LAST_BREATH), || true).await;
        }
        let (mut known, mut for_good) = ("the program was terminated", self.stop_requested);
        if let (ReleaseStatus::Lost(reason), None) = (self.lease.release().await, &lost) {
            lost = Some(why(reason).to_owned());
            known = "the program exited before the loss was detected";
            for_good = true;
        }
        let lent = self.terminal.as_ref().is_some_and(Terminal::lent);
        if let Some(terminal) = &mut self.terminal {
            terminal.take_back(Some(group));
        }
        let status = status
            .map_err(|cause| Failure::system("failed to read the program's exit status", cause))?;
        let exit = passed_on(status);
        if let Some(terminal) = &self.terminal {
            if status.code().is_none() {
                terminal.restore();
            }
            // A JVM says so by its exit status, and a script must not go on after it. One that says it by itself ends the
            // script, too: nobody can tell.
            let by_ctrl_c = exit == Exit::signal(Signal::INT.as_raw()) && terminal.is_ours();
            if by_ctrl_c && lost.is_none() && (lent || self.interrupted) {
                return Ok(RunOutcome::Ended(Exit::Interrupted { group: lent }));
            }
        }
        let Some(reason) = lost else { return Ok(RunOutcome::Ended(exit)) };
        output::complain(&format!("lock {}: {reason}; {known}", self.lease.name()));
        Ok(RunOutcome::Lost { for_good })
    }
}

/// What ended a program may still be ending the rest of its `group`, which works under the lock: that has half the
/// grace for it, gets SIGTERM, and after the other half, or when the lease is lost, SIGKILL. What is another user's, as
/// of `sudo`, can't be ended, and is waited for.
async fn see_off(
    group: Pid,
    lease: &Lease,
    killer: &mut Killer,
    kill_after: Duration,
    signals: &mut Signals,
) {
    let half = lease.remaining().min(kill_after) / 2;
    for last in [Signal::TERM, Signal::KILL] {
        let (until, mut pause) = (BootClock.now() + half, Duration::from_millis(1));
        while lease.is_held() && BootClock.now() < until {
            if is_gone(group) {
                return;
            }
            tokio::select! {
                next = signals.next() => match next {
                    Signal::CHILD | Signal::CONT => {}
                    next => signal(group, next),
                },
                () = tokio::time::sleep(pause) => pause = (pause * 2).min(Duration::from_millis(50)),
            }
        }
        if !lease.is_held() {
            return signal(group, Signal::KILL);
        }
        signal(group, last);
    }
    // Another user's is waited for until all has ended: it may do a part of its work as our user.
    let (until, mut anothers) = (BootClock.now() + LAST_BREATH, false);
    while lease.is_held() && !is_gone(group) && (anothers || BootClock.now() < until) {
        anothers |= is_anothers(group);
        killer.watch(group, BootClock.now() + lease.remaining());
        tokio::time::sleep(Duration::from_millis(if anothers { 50 } else { 1 })).await;
    }
}

/// Waits at most `limit`, and as long as it `may`, until nothing of the `group` is left: also what was killed may still
/// have to be scheduled to die, and the next holder starts when the lock is given back. Whether nothing is.
async fn gone(group: Pid, limit: Duration, may: impl Fn() -> bool) -> bool {
    let until = BootClock.now() + limit;
    while !is_gone(group) {
        if BootClock.now() >= until || !may() {
            return false;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    true
}

/// Whether nothing of a program's `group` is left, which was reaped. Nobody is told of the end of processes that aren't
/// one's children, hence bounded polls.
fn is_gone(group: Pid) -> bool {
    // In a container we may be the first process, whose children all are that have lost their parent.
    let ended = WaitIdOptions::EXITED | WaitIdOptions::NOHANG;
    while let Ok(Some(_)) = waitid(WaitId::Pgid(Some(group)), ended) {}
    rustix::process::test_kill_process_group(group).is_err() && !is_anothers(group)
}

/// Whether all that is left of a `group` belongs to another user.
fn is_anothers(group: Pid) -> bool {
    // macOS says the same of processes that have ended and were not reaped.
    cfg!(target_os = "linux")
        && rustix::process::test_kill_process_group(group) == Err(rustix::io::Errno::PERM)
}

/// One line on a lost lease.
fn why(reason: LostReason) -> &'static str {
    match reason {
        LostReason::MaxHold => "--max-hold was reached (max_hold)",
        LostReason::Revoked => "the lease was force-released (revoked)",
        LostReason::Superseded => "another client holds the lock (superseded)",
        LostReason::StoreUnreachable => "the lease could not be renewed (store_unreachable)",
        LostReason::SessionExpired => "the store session expired (session_expired)",
        LostReason::Expired => "the lease was not renewed in time (expired)",
        _ => "leasehold was shut down (shutdown)",
    }
}
