//! The demo's script. All contenders compete for the lock. A Rust holder is killed. A Python holder
//! is paused for longer than its ttl and then resumed. Finally, the survivors compete again.
//!
//! The contenders' events drive each phase, and a timeout fails a phase that makes no progress.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::contender::{Contender, Event, Program, State};
use crate::screen::Screen;

/// The name of the lock.
pub(crate) const LOCK: &str = "demo";
/// The ttl that every contender uses.
pub(crate) const TTL: Duration = Duration::from_secs(2);
const CONTENDERS_PER_LANGUAGE: usize = 2;
/// How long a holder normally keeps the lock.
const HOLD_TIME: Duration = Duration::from_millis(100);
/// How long a holder keeps the lock before it is killed or paused. A hand-off grants only a short
/// provisional lease, so this leaves time for the first renewal to extend it to the full ttl.
const FAULT_DELAY: Duration = Duration::from_secs(1);
/// The minimum duration of the pause.
const MIN_PAUSE: Duration = Duration::from_millis(2_500);
/// How many times each contender must hold the lock before the first fault.
const INITIAL_ROUNDS: u32 = 2;
/// The demo fails if a phase takes longer than this.
const PHASE_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason why the demo stopped early.
#[derive(Debug)]
pub(crate) enum DemoError {
    Interrupted,
    Failed(String),
}

impl From<io::Error> for DemoError {
    fn from(cause: io::Error) -> Self {
        Self::Failed(cause.to_string())
    }
}

/// Observations made outside the library, for the final checks.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    /// The time from the kill to the next grant.
    pub(crate) after_kill: Duration,
    /// The time from the start of the pause to the next grant.
    pub(crate) after_pause: Duration,
    /// The duration of the pause.
    pub(crate) paused_for: Duration,
    /// The paused holder's fencing token, and its response to the `write` command.
    pub(crate) paused: Option<(u64, Event)>,
    /// An error message for each contender that exited with a failure.
    pub(crate) failed: Vec<String>,
    /// How many times each language held the lock.
    pub(crate) held: Vec<(&'static str, u32)>,
}

pub(crate) struct Scenario {
    contenders: Vec<Contender>,
    events: UnboundedReceiver<(usize, Event)>,
    /// When to send `write` to each current holder, and the holder's index.
    pending_writes: Vec<(Instant, usize)>,
    screen: Screen,
    observed: Observed,
    /// Set during shutdown, when contenders no longer get `take` commands.
    closing: bool,
    _readers: JoinSet<()>,
}

impl Scenario {
    pub(crate) fn start(
        programs: &[Program],
        url: &str,
        dir: &Path,
        screen: Screen,
    ) -> Result<Self, DemoError> {
        let (sender, events) = unbounded_channel();
        let mut readers = JoinSet::new();
        let arguments: Vec<OsString> = vec![LOCK.into(), url.into(), dir.into()];
        let mut contenders = Vec::new();
        for number in 1..=CONTENDERS_PER_LANGUAGE {
            for program in programs {
                let index = contenders.len();
                let started = Contender::start(
                    program,
                    number,
                    &arguments,
                    index,
                    sender.clone(),
                    &mut readers,
                );
                contenders.push(started.map_err(|cause| {
                    DemoError::Failed(format!(
                        "cannot start the {} contender: {cause}",
                        program.language
                    ))
                })?);
            }
        }
        Ok(Self {
            contenders,
            events,
            pending_writes: Vec::new(),
            screen,
            observed: Observed::default(),
            closing: false,
            _readers: readers,
        })
    }

    /// Runs all phases.
    pub(crate) async fn run(&mut self) -> Result<Observed, DemoError> {
        for contender in &mut self.contenders {
            contender.send("take").await;
        }
        self.contend(INITIAL_ROUNDS).await?;
        self.kill("rust").await?;
        self.pause("python").await?;
        let rounds = self
            .contenders
            .iter()
            .filter(|contender| contender.running())
            .map(|contender| contender.held)
            .min();
        self.contend(rounds.unwrap_or_default() + 1).await?;
        self.shut_down().await?;
        for contender in &self.contenders {
            let languages = &mut self.observed.held;
            match languages.iter_mut().find(|(language, _)| *language == contender.language) {
                Some((_, held)) => *held += contender.held,
                None => languages.push((contender.language, contender.held)),
            }
        }
        Ok(std::mem::take(&mut self.observed))
    }

    /// Handles events until each running contender has held the lock `rounds` times.
    async fn contend(&mut self, rounds: u32) -> Result<(), DemoError> {
        let deadline = Instant::now() + PHASE_TIMEOUT;
        while self.contenders.iter().any(|contender| contender.running() && contender.held < rounds)
        {
            let (index, event) =
                self.next_event(deadline, "every contender to acquire the lock").await?;
            self.handle(index, event).await?;
        }
        Ok(())
    }

    /// Kills the next holder in `language` with SIGKILL, and waits for the following grant.
    async fn kill(&mut self, language: &str) -> Result<(), DemoError> {
        let (index, _) = self.next_holder(|contender| contender.language == language).await?;
        self.handle_until(Instant::now() + FAULT_DELAY).await?;
        self.contenders[index].signal(Signal::KILL)?;
        let killed = Instant::now();
        self.contenders[index].state = State::Killed;
        let text = format!("{} is killed while holding the lock", self.contenders[index].name);
        self.screen.log(&text, &self.contenders);

        let (next, _) = self.next_holder(|_| true).await?;
        self.observed.after_kill = killed.elapsed();
        self.schedule_write(next);
        Ok(())
    }

    /// Pauses the next holder in `language` until others have acquired the lock, then resumes it and
    /// sends it `write`.
    async fn pause(&mut self, language: &str) -> Result<(), DemoError> {
        let (index, token) = self.next_holder(|contender| contender.language == language).await?;
        self.handle_until(Instant::now() + FAULT_DELAY).await?;
        self.contenders[index].signal(Signal::STOP)?;
        let paused = Instant::now();
        self.contenders[index].state = State::Paused(token);
        let name = self.contenders[index].name.clone();
        self.screen.log(&format!("{name} is paused while holding the lock"), &self.contenders);

        let (next, _) = self.next_holder(|_| true).await?;
        self.observed.after_pause = paused.elapsed();
        self.schedule_write(next);
        // The others keep using the lock, so the paused holder resumes during another lease.
        self.handle_until(paused + MIN_PAUSE).await?;

        self.contenders[index].signal(Signal::CONT)?;
        self.observed.paused_for = paused.elapsed();
        self.screen.log(&format!("{name} resumes and is asked to write"), &self.contenders);
        self.contenders[index].send("write").await;
        let deadline = Instant::now() + PHASE_TIMEOUT;
        loop {
            let (source, event) =
                self.next_event(deadline, "the paused contender to respond").await?;
            if source == index && event != Event::Exited {
                let text = match &event {
                    Event::LeaseLost(token, reason) => {
                        format!("{name} refuses to write: its lease {token} is lost ({reason})")
                    }
                    other => format!("{name} responds with {other:?}"),
                };
                self.screen.log(&text, &self.contenders);
                self.observed.paused = Some((token, event));
                self.reacquire_or_exit(index).await;
                return Ok(());
            }
            self.handle(source, event).await?;
        }
    }

    /// Lets every contender finish its current lease and exit.
    async fn shut_down(&mut self) -> Result<(), DemoError> {
        self.closing = true;
        let deadline = Instant::now() + PHASE_TIMEOUT;
        while self.contenders.iter().any(Contender::running) {
            let (index, event) = self.next_event(deadline, "the contenders to exit").await?;
            self.handle(index, event).await?;
        }
        for contender in &mut self.contenders {
            let succeeded = contender.wait_success().await;
            if !succeeded && contender.state == State::Exited {
                self.observed.failed.push(format!("{} ended with an error", contender.name));
            }
        }
        Ok(())
    }

    /// Handles events until a contender that matches `predicate` acquires the lock. That contender
    /// keeps the lock until the caller schedules its write.
    async fn next_holder(
        &mut self,
        predicate: impl Fn(&Contender) -> bool,
    ) -> Result<(usize, u64), DemoError> {
        let deadline = Instant::now() + PHASE_TIMEOUT;
        loop {
            let (index, event) = self.next_event(deadline, "a holder").await?;
            if let Event::Acquired(token) = event
                && predicate(&self.contenders[index])
            {
                self.record_grant(index, token);
                return Ok((index, token));
            }
            self.handle(index, event).await?;
        }
    }

    /// Handles events until `end`.
    async fn handle_until(&mut self, end: Instant) -> Result<(), DemoError> {
        while let Some((index, event)) = self.recv_until(end).await? {
            self.handle(index, event).await?;
        }
        Ok(())
    }

    /// Returns the next event, or fails at `deadline` with a message that names `what`.
    async fn next_event(
        &mut self,
        deadline: Instant,
        what: &str,
    ) -> Result<(usize, Event), DemoError> {
        let event = self.recv_until(deadline).await?;
        event.ok_or_else(|| {
            DemoError::Failed(format!("timed out after {PHASE_TIMEOUT:?} waiting for {what}"))
        })
    }

    /// Returns the next event, or `None` at `end`. While waiting, it sends the `write` commands that
    /// become due.
    async fn recv_until(&mut self, end: Instant) -> Result<Option<(usize, Event)>, DemoError> {
        loop {
            let done = self.pending_writes.iter().map(|(at, _)| *at).min();
            tokio::select! {
                event = timeout_at(end, self.events.recv()) => {
                    return match event {
                        Ok(Some(event)) => Ok(Some(event)),
                        Ok(None) => Err(DemoError::Failed("all contenders have exited".to_owned())),
                        Err(_) => Ok(None),
                    };
                }
                () = sleep_until(done.unwrap_or(end)), if done.is_some() => {
                    let now = Instant::now();
                    let due = self.pending_writes.extract_if(.., |(at, _)| *at <= now);
                    let due: Vec<usize> = due.map(|(_, index)| index).collect();
                    for index in due {
                        self.contenders[index].send("write").await;
                    }
                }
            }
        }
    }

    /// The default handling of an event.
    async fn handle(&mut self, index: usize, event: Event) -> Result<(), DemoError> {
        let name = self.contenders[index].name.clone();
        match event {
            Event::Waiting => {
                self.contenders[index].state = State::Waiting;
                Ok(())
            }
            Event::Acquired(token) => {
                self.record_grant(index, token);
                self.schedule_write(index);
                Ok(())
            }
            Event::Wrote(_) => {
                self.reacquire_or_exit(index).await;
                Ok(())
            }
            Event::Exited if self.contenders[index].state == State::Killed => Ok(()),
            Event::Exited if self.closing => {
                self.contenders[index].state = State::Exited;
                Ok(())
            }
            Event::Exited => Err(DemoError::Failed(format!("{name} exited unexpectedly"))),
            // Only the paused holder is expected to lose its lease.
            Event::LeaseLost(token, reason) => {
                Err(DemoError::Failed(format!("{name} lost lease {token}: {reason}")))
            }
            Event::Unknown(line) => {
                Err(DemoError::Failed(format!("unexpected output from {name}: {line:?}")))
            }
        }
    }

    fn record_grant(&mut self, index: usize, token: u64) {
        self.contenders[index].state = State::Holding(token);
        self.contenders[index].held += 1;
        let text =
            format!("{} holds the lock with fencing token {token}", self.contenders[index].name);
        self.screen.log(&text, &self.contenders);
    }

    fn schedule_write(&mut self, index: usize) {
        self.pending_writes.push((Instant::now() + HOLD_TIME, index));
    }

    async fn reacquire_or_exit(&mut self, index: usize) {
        self.contenders[index].state = State::Waiting;
        if self.closing {
            self.contenders[index].close_stdin();
        } else {
            self.contenders[index].send("take").await;
        }
    }
}
