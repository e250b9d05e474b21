//! The definition of a saga's step.

use std::time::Duration;

use derive_setters::Setters;

use crate::name::quote_truncated;
use crate::options::{MAX_WAIT, MIN_TTL};
use crate::{Error, Result};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
/// Twice the default ttl, so that a wait outlasts the leases of a crashed process.
const DEFAULT_LOCK_WAIT: Duration = Duration::from_secs(60);

/// One step of a [`Saga`](crate::recipes::Saga): an action, and a compensation that undoes it.
#[derive(Clone, Debug)]
#[must_use]
pub struct SagaStep {
    pub(super) name: String,
    pub(super) locks: Vec<String>,
    pub(super) timeout: Duration,
    pub(super) lock_wait: Duration,
    pub(super) retry: SagaRetry,
    pub(super) compensation_retry: SagaRetry,
    pub(super) has_compensation: bool,
    pub(super) release_early: bool,
}

/// How often, and after what delays, an action or a compensation is attempted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Setters)]
#[non_exhaustive]
pub struct SagaRetry {
    /// The maximum number of attempts, at least 1. An attempt that a crash interrupts counts too.
    pub max_attempts: u32,
    /// The delay before the second attempt. Each further delay is twice as long, with 10 % of
    /// jitter. At most `max_delay`.
    pub initial_delay: Duration,
    /// The longest delay, at most 365 days.
    pub max_delay: Duration,
}

impl SagaRetry {
    /// The default for actions: 3 attempts, with delays from 100 ms to 10 s.
    pub const ACTION: Self = Self::attempts(3);
    /// The default for compensations: 10 attempts, with delays from 100 ms to 10 s.
    pub const COMPENSATION: Self = Self::attempts(10);

    /// Returns a policy of `max_attempts` attempts, with delays from 100 ms to 10 s.
    #[must_use]
    pub const fn attempts(max_attempts: u32) -> Self {
        let initial_delay = Duration::from_millis(100);
        let max_delay = Duration::from_secs(10);
        Self { max_attempts, initial_delay, max_delay }
    }

    /// Returns the delay after `failures` failed attempts. It is computed from the stored count, so
    /// that it keeps growing when another process resumes the saga.
    pub(super) fn delay(&self, failures: u32) -> Duration {
        failures.checked_sub(1).map_or(Duration::ZERO, |doublings| {
            self.initial_delay.saturating_mul(2_u32.saturating_pow(doublings)).min(self.max_delay)
        })
    }

    fn problem(&self, option: &str) -> Option<String> {
        let Self { max_attempts, initial_delay, max_delay } = *self;
        Some(if max_attempts == 0 {
            format!("{option}.max_attempts is 0: at least 1 is required")
        } else if max_delay > MAX_WAIT {
            format!("{option}.max_delay is {max_delay:?}: at most 365 days are allowed")
        } else if initial_delay > max_delay {
            format!("{option}.initial_delay is {initial_delay:?}: raise max_delay ({max_delay:?})")
        } else {
            return None;
        })
    }
}

impl SagaStep {
    /// Creates a step with a compensation and no locks. `name` must be unique within the saga.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            locks: Vec::new(),
            timeout: DEFAULT_TIMEOUT,
            lock_wait: DEFAULT_LOCK_WAIT,
            retry: SagaRetry::ACTION,
            compensation_retry: SagaRetry::COMPENSATION,
            has_compensation: true,
            release_early: false,
        }
    }

    /// Adds exclusive locks that the action and the compensation require. They are held until the
    /// saga completes or this step is compensated. For names that depend on the input, see
    /// [`Saga::with_locks`](crate::recipes::Saga::with_locks).
    pub fn locks(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.locks.extend(names.into_iter().map(Into::into));
        self
    }

    /// Releases this step's locks after its action. Its compensation acquires them again.
    pub fn release_early(mut self) -> Self {
        self.release_early = true;
        self
    }

    /// Declares that the action needs no compensation.
    pub fn without_compensation(mut self) -> Self {
        self.has_compensation = false;
        self
    }

    /// Sets the time limit of one attempt of the action or the compensation. Default 60 s; 10 ms to
    /// 365 days.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets how long an attempt waits for its locks before it fails. Default 60 s; at most 365
    /// days. It should exceed the saga's ttl, for which a crashed process keeps its locks.
    pub fn lock_wait(mut self, limit: Duration) -> Self {
        self.lock_wait = limit;
        self
    }

    /// Sets the action's retry policy. Default: [`SagaRetry::ACTION`].
    pub fn retry(mut self, retry: SagaRetry) -> Self {
        self.retry = retry;
        self
    }

    /// Sets the compensation's retry policy. Default: [`SagaRetry::COMPENSATION`].
    pub fn compensation_retry(mut self, retry: SagaRetry) -> Self {
        self.compensation_retry = retry;
        self
    }

    pub(super) fn validate(&self) -> Result<()> {
        let Self { name, timeout, lock_wait, .. } = self;
        let problem = if name.is_empty() {
            Some("the name is empty".to_owned())
        } else if !(MIN_TTL..=MAX_WAIT).contains(timeout) {
            Some(format!("timeout is {timeout:?}: 10 ms to 365 days are allowed"))
        } else if *lock_wait > MAX_WAIT {
            Some(format!("lock_wait is {lock_wait:?}: at most 365 days are allowed"))
        } else {
            self.retry.problem("retry").or(self.compensation_retry.problem("compensation_retry"))
        };
        problem.map_or(Ok(()), |problem| {
            Err(Error::invalid_input(format!("saga step {}: {problem}", quote_truncated(name))))
        })
    }
}
