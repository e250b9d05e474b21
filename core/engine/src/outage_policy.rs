//! The options that decide how a client behaves while its store is unavailable.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use derive_setters::Setters;

use crate::name::quote_truncated;
use crate::{Error, Result};

/// What an acquire does while the store is unavailable.
///
/// `Fail` and `Local` apply while the client's circuit breaker is open; see [`RetryPolicy`]. No
/// policy applies to a lock that is merely busy, or to an error that the store returns, such as
/// a wrong password.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum OnUnavailable {
    /// Retry until the wait expires.
    #[default]
    Wait,
    /// Fail with [`StoreUnavailable`](crate::ErrorKind::StoreUnavailable), however long the wait is.
    /// A failed request is repeated at most once.
    Fail,
    /// Grant a [degraded](crate::Lease::is_degraded) lease, which excludes only the other leases of
    /// this client. **Other processes can hold the lock at the same time.**
    ///
    /// It must be set on a single exclusive lock that is [fair](crate::LockOptions::fair), not in a
    /// client's defaults. A client that has never reached its store fails instead, because its URL
    /// may be wrong.
    Local,
}

impl OnUnavailable {
    /// Returns the policy's name, which is the same in every language.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Wait => "wait",
            Self::Fail => "fail",
            Self::Local => "local",
        }
    }

    /// Rejects `Local` in defaults, where it would weaken locks whose authors rely on exclusion.
    #[doc(hidden)]
    pub fn validate_as_default(self) -> Result<()> {
        match self {
            Self::Wait | Self::Fail => Ok(()),
            Self::Local => Err(Error::invalid_input(
                "on_unavailable=local gives up exclusion between processes, so it cannot be a \
                 default: set it on each lock that tolerates this",
            )),
        }
    }
}

impl FromStr for OnUnavailable {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let policy =
            [Self::Wait, Self::Fail, Self::Local].into_iter().find(|it| it.as_str() == text);
        policy.ok_or_else(|| {
            let text = quote_truncated(text);
            Error::invalid_input(format!("on_unavailable is {text}: expected wait, fail or local"))
        })
    }
}

impl fmt::Display for OnUnavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// How a client retries failed requests, and when its circuit breaker opens.
///
/// A call's wait limits its retries. Renewals, releases and the heartbeats of queued waiters have
/// their own schedules, and ignore both this policy and the circuit breaker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Setters)]
#[non_exhaustive]
pub struct RetryPolicy {
    /// The delay before the first retry. Each further delay is twice as long, with 10 % of jitter.
    /// Default 50 ms; 1 ms to 1 hour.
    pub initial_delay: Duration,
    /// The longest delay between retries. Default 500 ms, which leaves time to confirm a hand-off;
    /// `initial_delay` to 1 hour.
    pub max_delay: Duration,
    /// How many probe intervals must pass without a successful probe before the circuit breaker
    /// opens. Default 3; at least 1.
    pub breaker_threshold: u32,
    /// How often the circuit breaker pings a store that has stopped responding. Default 1 s; 10 ms
    /// to 1 hour.
    pub probe_interval: Duration,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            initial_delay: Duration::from_millis(50),
            max_delay: Duration::from_millis(500),
            breaker_threshold: 3,
            probe_interval: Duration::from_secs(1),
        }
    }
}

impl RetryPolicy {
    /// Validates all fields.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if a field is out of range.
    pub fn validate(&self) -> Result<()> {
        for (field, value, min) in [
            ("initial_delay", self.initial_delay, Duration::from_millis(1)),
            ("max_delay", self.max_delay, self.initial_delay),
            ("probe_interval", self.probe_interval, Duration::from_millis(10)),
        ] {
            if !(min..=Duration::from_secs(3600)).contains(&value) {
                return Err(Error::invalid_input(format!(
                    "retry.{field} is {value:?}: {min:?} to 1 hour are allowed"
                )));
            }
        }
        match self.breaker_threshold {
            0 => Err(Error::invalid_input("retry.breaker_threshold is 0: at least 1 is required")),
            _ => Ok(()),
        }
    }
}
