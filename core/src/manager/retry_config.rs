//! The `[retry]` section of a configuration.

use std::time::Duration;

use derive_setters::Setters;
use serde::Deserialize;

use super::lock_config::duration;
use crate::RetryPolicy;

/// The [`RetryPolicy`] for all of a manager's stores. An unset field comes from the client options.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize, Setters)]
#[serde(deny_unknown_fields, default)]
#[setters(strip_option)]
#[non_exhaustive]
pub struct RetryConfig {
    /// [`RetryPolicy::initial_delay`].
    #[serde(deserialize_with = "duration")]
    pub initial_delay: Option<Duration>,
    /// [`RetryPolicy::max_delay`].
    #[serde(deserialize_with = "duration")]
    pub max_delay: Option<Duration>,
    /// [`RetryPolicy::breaker_threshold`].
    pub breaker_threshold: Option<u32>,
    /// [`RetryPolicy::probe_interval`].
    #[serde(deserialize_with = "duration")]
    pub probe_interval: Option<Duration>,
}

impl RetryConfig {
    /// Returns the policy for these settings, with unset fields taken from `base`.
    #[must_use]
    pub fn policy(&self, base: &RetryPolicy) -> RetryPolicy {
        let mut policy = *base;
        policy.initial_delay = self.initial_delay.unwrap_or(base.initial_delay);
        policy.max_delay = self.max_delay.unwrap_or(base.max_delay);
        policy.breaker_threshold = self.breaker_threshold.unwrap_or(base.breaker_threshold);
        policy.probe_interval = self.probe_interval.unwrap_or(base.probe_interval);
        policy
    }
}
