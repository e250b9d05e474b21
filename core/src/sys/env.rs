//! The bundle of clock, randomness and executor that a client carries.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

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

impl fmt::Debug for Env {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sys")
    }
}
