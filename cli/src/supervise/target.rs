//! Acquires the lock, leadership or tick, and runs the program for as long as the target calls for it.

use std::ffi::OsString;
use std::time::Duration;

use leasehold::raw::{BootClock, BootTime, Clock};
use leasehold::recipes::{Campaign, Election, Job, Leadership, Tick};
use leasehold::{ErrorKind, Lease, Lock, LockOptions, WaitTimeout};
use tokio::runtime::{Builder, Runtime};

use super::os::{Signals, run_program};
use crate::exit::{Exit, Failure, code};

/// The program to run and the lock to run it under.
pub(crate) struct RunConfig {
    pub(crate) target: LockTarget,
    /// The options of `target`.
    pub(crate) options: LockOptions,
    /// How long before the deadline the program gets SIGTERM.
    pub(crate) kill_after: Duration,
    pub(crate) command: Vec<OsString>,
    /// An election to query before campaigning, so that an unusable store is reported at startup.
    pub(crate) startup_check: Option<Election>,
}

/// The lock, election or scheduled job that the program runs under.
pub(crate) enum LockTarget {
    Lock(Lock),
    /// If leadership is lost, the supervisor campaigns again.
    Election(Box<Campaign>),
    /// The program runs for each tick, until shutdown is requested.
    Job(Box<Job>),
}

pub(super) enum Acquired {
    Lock(Lease),
    Leadership(Leadership),
    Tick(Tick),
}

/// Drop guard for a lease whose program has not started. Unless it is disarmed, it cancels `min_hold`,
/// so that another host can run the job.
pub(super) struct Unstarted<'a>(pub(super) &'a Lease);

impl Unstarted<'_> {
    pub(super) fn disarm(self) {
        std::mem::forget(self);
    }
}

impl Drop for Unstarted<'_> {
    fn drop(&mut self) {
        self.0.cancel_min_hold();
    }
}

/// The result of one run of the program.
pub(super) enum RunOutcome {
    Exited(Exit),
    /// The program was terminated because the lease was ending, or it exited after the lease was
    /// lost.
    Lost {
        /// Whether a restart is ruled out, because shutdown was requested or the program exited by
        /// itself.
        is_final: bool,
    },
}

/// The delay between retries while the store is unavailable.
pub(crate) const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Acquires the lock or leadership, and runs the program while holding it.
pub(crate) fn run(config: RunConfig) -> Result<Exit, Failure> {
    event_loop()?.block_on(async {
        let mut signals = Signals::listen()?;
        // A candidate with no wait timeout also waits through store outages.
        let is_election = matches!(config.target, LockTarget::Election(_));
        let is_job = matches!(config.target, LockTarget::Job(_));
        let retry_forever =
            (is_election || is_job) && config.options.wait == WaitTimeout::Unbounded;
        if let Some(election) = &config.startup_check {
            tokio::select! {
                biased;
                exit = signals.cancelled() => return Ok(exit),
                result = election.leader() => drop(result?),
            }
        }
        loop {
            let (acquired, acquired_at) = tokio::select! {
                biased;
                // Dropping the attempt queues its removal from the store. `main` waits for that.
                exit = signals.cancelled() => return Ok(exit),
                acquired = acquire(&config, retry_forever) => acquired?,
            };
            let outcome = run_program(&config, &acquired, acquired_at, &mut signals).await;
            if outcome.is_err() {
                if let Some(tick) = acquired.tick() {
                    tick.report(Some("the program could not be run")).await;
                }
                acquired.lease().release().await;
            }
            let was_leader = acquired.resign_if_leader().await;
            match outcome? {
                RunOutcome::Exited(Exit::Code(_) | Exit::Status(_)) | RunOutcome::Lost { .. }
                    if is_job && !signals.stop_requested() => {}
                RunOutcome::Exited(exit) => return Ok(exit),
                RunOutcome::Lost { is_final: false } if was_leader => {}
                RunOutcome::Lost { .. } => return Ok(Exit::Code(code::LOST)),
            }
        }
    })
}

/// Creates a runtime on the calling thread. The program is killed when the thread that spawned it
/// exits, so it must be spawned from the main thread and not from a library thread.
pub(crate) fn event_loop() -> Result<Runtime, Failure> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|cause| Failure::system("failed to start the event loop", cause))
}

impl Acquired {
    pub(super) fn lease(&self) -> &Lease {
        match self {
            Self::Lock(lease) => lease,
            Self::Leadership(leadership) => leadership.lease(),
            Self::Tick(tick) => tick.lease(),
        }
    }

    pub(super) fn tick(&self) -> Option<&Tick> {
        if let Self::Tick(tick) = self { Some(tick) } else { None }
    }

    /// Resigns leadership, which notifies observers. Returns `false` for an ordinary lock.
    async fn resign_if_leader(self) -> bool {
        match self {
            Self::Lock(_) | Self::Tick(_) => false,
            Self::Leadership(leadership) => {
                leadership.resign().await;
                true
            }
        }
    }
}

/// Acquires the lock and ensures that nearly the full lease duration remains. After a slow
/// response, less than `kill_after` may be left, so the lease is extended first.
async fn acquire(
    config: &RunConfig,
    retry_forever: bool,
) -> leasehold::Result<(Acquired, BootTime)> {
    let ttl = config.options.ttl;
    let limit = config.options.max_hold.unwrap_or(config.options.ttl);
    let deadline = match config.options.wait {
        WaitTimeout::Unbounded => BootTime::NEVER,
        WaitTimeout::After(limit) => BootClock.now() + limit,
        WaitTimeout::NoWait => BootTime::default(),
    };
    loop {
        let mut options = config.options.clone();
        if let WaitTimeout::After(remaining) = &mut options.wait {
            *remaining = deadline.since(BootClock.now());
        }
        let acquired = match &config.target {
            LockTarget::Lock(lock) => {
                lock.clone().with_options(options).acquire().await.map(Acquired::Lock)
            }
            LockTarget::Election(campaign) => Campaign::clone(campaign)
                .with_options(options)
                .acquire()
                .await
                .map(Acquired::Leadership),
            LockTarget::Job(job) => job.next_tick().await.and_then(|tick| {
                let closed = || leasehold::Error::new(ErrorKind::ShutDown, "the client is closed");
                tick.map(Acquired::Tick).ok_or_else(closed)
            }),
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
                    // The lease was not extended in time. The program has not started, so it is
                    // safe to wait again.
                    Err(error) if BootClock.now() < deadline && is_transient(error.kind()) => {
                        tracing::warn!(%error, "failed to extend the lease; waiting again");
                        continue;
                    }
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };
        if !retry_forever || !is_transient(error.kind()) {
            return Err(error);
        }
        tracing::warn!(%error, "campaign failed; campaigning again");
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Returns whether an acquire that failed with `kind` may succeed on a retry.
fn is_transient(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::StoreUnavailable | ErrorKind::Lost)
}
