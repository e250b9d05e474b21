//! The bundle of clock, randomness and executor that a client carries.

use std::fmt;
#[cfg(feature = "native")]
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
#[cfg(feature = "native")]
use std::task::{Context, Poll};
use std::time::Duration;

#[cfg(feature = "native")]
use super::fork::generation;

use super::{AttemptId, BootTime, Clock, Executor, Rng, Timestamp};

/// Time, randomness and spawning, as one cheap handle.
#[derive(Clone)]
pub struct Env {
    clock: Arc<dyn Clock>,
    random: Arc<dyn Rng>,
    executor: Arc<dyn Executor>,
    jitter: Arc<AtomicU64>,
}

impl Env {
    /// A system of the caller's own parts: a simulator, a test, a WebAssembly host.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>, random: Arc<dyn Rng>, executor: Arc<dyn Executor>) -> Self {
        let mut seed = [0; 8];
        random.fill(&mut seed);
        let jitter = Arc::new(AtomicU64::new(u64::from_le_bytes(seed)));
        Self { clock, random, executor, jitter }
    }

    /// Boot time.
    #[must_use]
    pub fn now(&self) -> BootTime {
        self.clock.now()
    }

    /// Boot time and wall time.
    #[must_use]
    pub fn timestamp(&self) -> Timestamp {
        self.clock.timestamp()
    }

    /// A fresh secret token.
    #[must_use]
    pub fn attempt_id(&self) -> AttemptId {
        let mut bytes = [0; 16];
        self.random.fill(&mut bytes);
        AttemptId::from_bytes(bytes)
    }

    /// The same for an attempt of the client whose tokens begin with `client`.
    pub(crate) fn token_of(&self, client: [u8; 4]) -> AttemptId {
        AttemptId::from_bytes(self.random.attempt_id(client))
    }

    /// So many fresh secret tokens: the system is asked once.
    #[must_use]
    pub(crate) fn attempt_ids(&self, count: usize) -> Vec<AttemptId> {
        let mut bytes = vec![0; 16 * count];
        self.random.fill(&mut bytes);
        let (attempt_ids, _) = bytes.as_chunks();
        attempt_ids.iter().copied().map(AttemptId::from_bytes).collect()
    }

    /// `span` changed by up to ten percent either way, so that many clients don't move in step. No
    /// secret, so it asks the operating system only once, for a seed (SplitMix64; Steele, Lea and
    /// Flood, OOPSLA 2014).
    #[must_use]
    pub fn jitter(&self, span: Duration) -> Duration {
        const STEP: u64 = 0x9E37_79B9_7F4A_7C15;
        let mut mixed = self.jitter.fetch_add(STEP, Ordering::Relaxed);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        let share = (mixed >> 40) as f64 / (1_u64 << 24) as f64;
        span.mul_f64(0.9 + 0.2 * share)
    }

    /// The same, with background tasks run on `runtime`.
    #[cfg(feature = "native")]
    #[must_use]
    pub(crate) fn hosted(&self, runtime: tokio::runtime::Handle) -> Self {
        let (born, rest) = (generation(), Arc::clone(&self.executor));
        let executor = Arc::new(Hosted { runtime, born, rest });
        Self { executor, ..self.clone() }
    }

    /// Runs `task` in the background.
    pub fn spawn(&self, task: super::BoxFuture<'static, ()>) {
        self.executor.spawn(task);
    }

    /// Runs `task` on the lease thread.
    pub fn spawn_watchdog(&self, task: super::BoxFuture<'static, ()>) {
        self.executor.spawn_watchdog(task);
    }

    /// Has the program's log told something. A log may block, or panic where it can't be written: nothing that others
    /// wait for may do so, or end with it.
    pub(crate) fn log(&self, tell: impl FnOnce() + super::MaybeSend + 'static) {
        self.executor.log(Box::pin(async move { tell() }));
    }

    /// Completes at `until`.
    #[must_use]
    pub fn sleep_until(&self, until: BootTime) -> super::BoxFuture<'static, ()> {
        self.executor.sleep_until(until)
    }

    /// The host's name and the process id.
    pub(crate) fn process(&self) -> (String, u32) {
        self.executor.process()
    }

    /// The parts, for a store that must read time in its own transaction.
    #[must_use]
    pub fn clock(&self) -> Arc<dyn Clock> {
        Arc::clone(&self.clock)
    }
}

/// An executor with a runtime of the caller's for its background tasks, while there is one: a client may outlive it,
/// and its locks are to be given back.
#[cfg(feature = "native")]
struct Hosted {
    runtime: tokio::runtime::Handle,
    /// The process that it is in: a forked child has none of its threads.
    born: u64,
    rest: Arc<dyn Executor>,
}

/// A task that another executor has where it is dropped before it began.
#[cfg(feature = "native")]
struct Begins {
    task: Option<super::BoxFuture<'static, ()>>,
    rest: Option<Arc<dyn Executor>>,
}

#[cfg(feature = "native")]
impl Future for Begins {
    type Output = ();
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.rest = None;
        self.task.as_mut().map_or(Poll::Ready(()), |task| task.as_mut().poll(context))
    }
}

#[cfg(feature = "native")]
impl Drop for Begins {
    fn drop(&mut self) {
        if let (Some(task), Some(rest)) = (self.task.take(), self.rest.take()) {
            rest.spawn(task);
        }
    }
}

#[cfg(feature = "native")]
impl Executor for Hosted {
    #[allow(clippy::disallowed_methods, reason = "one implementation of spawning")]
    fn spawn(&self, task: super::BoxFuture<'static, ()>) {
        if self.born == generation() {
            self.runtime.spawn(Begins { task: Some(task), rest: Some(Arc::clone(&self.rest)) });
        } else {
            self.rest.spawn(task);
        }
    }

    fn spawn_watchdog(&self, task: super::BoxFuture<'static, ()>) {
        self.rest.spawn_watchdog(task);
    }

    fn log(&self, line: super::BoxFuture<'static, ()>) {
        self.rest.log(line);
    }

    fn sleep_until(&self, until: BootTime) -> super::BoxFuture<'static, ()> {
        self.rest.sleep_until(until)
    }

    fn process(&self) -> (String, u32) {
        self.rest.process()
    }
}

impl fmt::Debug for Env {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sys")
    }
}
