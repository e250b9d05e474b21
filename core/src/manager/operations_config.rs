//! The `[operations]` section of a configuration: the policies that `leasehold serve` runs.

use std::collections::BTreeMap;
use std::time::Duration;

use derive_setters::Setters;
use leasehold_engine::raw::limits::{MAX_WAIT, MIN_TTL};
use leasehold_engine::raw::quote_truncated;
use serde::{Deserialize, Deserializer};

use super::Permissions;
use super::lock_config::duration;
use crate::{Error, Result};

/// Policies for automatic operations. A [`Manager`](super::Manager) only validates them.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize, Setters)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct OperationsConfig {
    /// Whether actions are only audited, and not performed. The default is `true`.
    pub dry_run: bool,
    /// The policies for name prefixes. The empty prefix matches every name.
    pub prefix: BTreeMap<String, Policy>,
}

/// The automatic operations for the locks with one prefix.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize, Setters)]
#[serde(deny_unknown_fields, default)]
#[setters(strip_option)]
#[non_exhaustive]
pub struct Policy {
    /// The hold time after which the holder is asked to release the lock. By default, it never is.
    #[serde(deserialize_with = "duration")]
    pub release_after: Option<Duration>,
    /// How long the holder has to comply, from 10 ms to 365 days. The default is 30 s.
    #[serde(deserialize_with = "required_duration")]
    pub grace_period: Duration,
    /// Whether a lease that outlasts the grace period is force-released. This requires
    /// [`Permissions::force_release`]. The default is `false`.
    pub force_release: bool,
    /// The number of leases that must expire within an hour for a longer ttl to be recommended. The
    /// default is 3, and 0 turns recommendations off.
    pub recommend_ttl_after: u16,
}

impl Default for OperationsConfig {
    fn default() -> Self {
        Self { dry_run: true, prefix: BTreeMap::new() }
    }
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            release_after: None,
            grace_period: Duration::from_secs(30),
            force_release: false,
            recommend_ttl_after: 3,
        }
    }
}

impl OperationsConfig {
    /// Returns the longest prefix that matches `name`, and its policy.
    #[must_use]
    pub fn policy(&self, name: &str) -> Option<(&str, &Policy)> {
        // A prefix sorts before its extensions, so the last match is the longest.
        let found = self.prefix.iter().rfind(|(prefix, _)| name.starts_with(prefix.as_str()));
        found.map(|(prefix, policy)| (prefix.as_str(), policy))
    }

    pub(super) fn validate(&self, permissions: Permissions) -> Result<()> {
        for (prefix, policy) in &self.prefix {
            let problem = if prefix.contains('*') {
                "a prefix is not a pattern; remove the *"
            } else if policy.release_after == Some(Duration::ZERO) {
                "release_after must be greater than 0; omit it to never request a release"
            } else if !(MIN_TTL..=MAX_WAIT).contains(&policy.grace_period) {
                "grace_period must be between 10 ms and 365 days"
            } else if policy.force_release && policy.release_after.is_none() {
                "force_release requires release_after"
            } else if policy.force_release && !permissions.force_release {
                "force_release requires permissions.force_release"
            } else {
                continue;
            };
            let prefix = quote_truncated(prefix);
            return Err(Error::invalid_input(format!("operations.prefix {prefix}: {problem}")));
        }
        Ok(())
    }
}

fn required_duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    duration(deserializer).map(Option::unwrap_or_default)
}
