//! The clock, random number generator and executor that a client uses.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::oneshot;

use super::pace::Pace;
use super::{AttemptId, BootTime, Clock, Executor, MAX_TIME_LIMIT, Rng, Timestamp, lock};

/// A cheaply cloneable handle on a clock, a random number generator and an executor.
#[derive(Clone)]
pub struct Env {
    clock: Arc<dyn Clock>,
    random: Arc<dyn Rng>,
    executor: Arc<dyn Executor>,
    jitter: Arc<AtomicU64>,
    /// It is here because the environment is the one object that all connections of a store share.
    pace: Arc<Mutex<Pace>>,
    /// Whether the clock is a test store's, whose jumps stand for time that has passed normally.
    skips_time: bool,
}

impl Env {
    /// Creates an environment from custom parts, for a simulator, a test or a WebAssembly host.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>, random: Arc<dyn Rng>, executor: Arc<dyn Executor>) -> Self {
        let mut seed = [0; 8];
        random.fill(&mut seed);
        let jitter = Arc::new(AtomicU64::new(u64::from_le_bytes(seed)));
        Self { clock, random, executor, jitter, pace: Arc::default(), skips_time: false }
    }

    #[cfg(all(test, feature = "native"))]
    pub(crate) fn with_clock(self, clock: Arc<dyn Clock>) -> Self {
        Self { clock, ..self }
    }

    pub(crate) fn for_test_store(self) -> Self {
        Self { skips_time: true, ..self }
    }

    pub(crate) fn skips_time(&self) -> bool {
        self.skips_time
    }

    /// Returns this environment for a new store, none of whose servers has replied yet.
    #[must_use]
    pub fn for_store(&self) -> Self {
        Self { pace: Arc::default(), ..self.clone() }
    }

    /// Records that a server of the store has replied, even if only that it cannot serve requests.
    pub fn record_server_reply(&self) {
        self.pace().has_replied = true;
    }

    /// Returns whether any server has ever replied to this store.
    pub fn has_server_replied(&self) -> bool {
        self.pace().has_replied
    }

    /// Records that the store has just responded to a request that was sent at `sent`.
    pub fn record_response(&self, sent: BootTime) {
        let now = self.now();
        self.pace().record(sent, now);
    }

    /// Returns the time limit of a request that gets `floor` on a fast store. On a slow one, it is four
    /// recent response times, up to 30 s.
    #[must_use]
    pub fn time_limit(&self, floor: Duration) -> Duration {
        let now = self.now();
        self.pace().limit(floor, now)
    }

    /// Records that the store has asked for a pause, of which up to 30 s are kept. Renewals ignore it.
    pub fn delay_retries(&self, delay: Duration) {
        let retry_at = self.now() + delay.min(MAX_TIME_LIMIT);
        let mut pace = self.pace();
        pace.retry_at = pace.retry_at.max(retry_at);
    }

    pub(crate) fn pace(&self) -> MutexGuard<'_, Pace> {
        lock(&self.pace)
    }

    /// Returns the boot time.
    #[must_use]
    pub fn now(&self) -> BootTime {
        self.clock.now()
    }

    /// Returns the boot time and the wall time.
    #[must_use]
    pub fn timestamp(&self) -> Timestamp {
        self.clock.timestamp()
    }

    /// Generates a random attempt id.
    #[must_use]
    pub fn attempt_id(&self) -> AttemptId {
        let mut bytes = [0; 16];
        self.random.fill(&mut bytes);
        AttemptId::from_bytes(bytes)
    }

    /// Returns `duration` changed randomly by up to 10 % in either direction, so that clients do
    /// not synchronize.
    #[must_use]
    pub fn jitter(&self, duration: Duration) -> Duration {
        duration.mul_f64(0.9 + 0.2 * self.fraction())
    }

    /// Returns a random delay of at most `limit`, for clients that have collided.
    pub fn random_up_to(&self, limit: Duration) -> Duration {
        limit.mul_f64(self.fraction())
    }

    /// Returns a number from 0 to 1. It does not need to be unpredictable, so it comes from SplitMix64
    /// (Steele, Lea and Flood, OOPSLA 2014), seeded once.
    fn fraction(&self) -> f64 {
        const STEP: u64 = 0x9E37_79B9_7F4A_7C15;
        let mut mixed = self.jitter.fetch_add(STEP, Ordering::Relaxed);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (mixed >> 40) as f64 / (1_u64 << 24) as f64
    }

    /// Runs `task` in the background.
    pub fn spawn(&self, task: super::BoxFuture<'static, ()>) {
        self.executor.spawn(task);
    }

    /// Runs `task` on the watchdog thread.
    pub fn spawn_watchdog(&self, task: super::BoxFuture<'static, ()>) {
        self.executor.spawn_watchdog(task);
    }

    /// Runs `task` through [`Executor::spawn_user_code`]. The receiver fails if it panics.
    pub(crate) fn spawn_user_code<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, result) = oneshot::channel();
        self.executor.spawn_user_code(Box::pin(async move {
            if let Ok(value) = AssertUnwindSafe(task).catch_unwind().await {
                let _ = sender.send(value);
            }
        }));
        result
    }

    /// Like [`log`](Self::log), for a message at the level `DEBUG`. Unless that is enabled, it takes no
    /// place in the queue from a warning.
    pub(crate) fn log_debug(&self, emit: impl FnOnce() + Send + 'static) {
        if tracing::level_filters::LevelFilter::current() >= tracing::Level::DEBUG {
            self.log(emit);
        }
    }

    /// Runs `emit`, which writes a log message, through [`Executor::log`]. The application's logger
    /// may block or panic, which must not affect tasks that others wait for.
    pub fn log(&self, emit: impl FnOnce() + Send + 'static) {
        self.executor.log(Box::pin(async move { emit() }));
    }

    /// Completes at `until`.
    #[must_use]
    pub fn sleep_until(&self, until: BootTime) -> super::BoxFuture<'static, ()> {
        self.executor.sleep_until(until)
    }

    /// Returns the host name and the process id.
    pub(crate) fn process(&self) -> (String, u32) {
        self.executor.process()
    }

    pub(crate) fn random(&self) -> Arc<dyn Rng> {
        Arc::clone(&self.random)
    }

    /// Returns the clock, for a store that reads the time inside its transactions.
    #[must_use]
    pub fn clock(&self) -> Arc<dyn Clock> {
        Arc::clone(&self.clock)
    }
}

impl fmt::Debug for Env {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Env")
    }
}
