//! The `[metrics]` section of a configuration.

use std::collections::BTreeMap;
use std::time::Duration;

use derive_setters::Setters;
use serde::Deserialize;

use super::lock_config::duration;
use crate::observability::MetricsOptions;

/// The [`MetricsOptions`] of a manager. An unset field comes from the client options.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize, Setters)]
#[serde(deny_unknown_fields, default)]
#[setters(strip_option)]
#[non_exhaustive]
pub struct MetricsConfig {
    /// [`MetricsOptions::enabled`].
    pub enabled: Option<bool>,
    /// [`MetricsOptions::groups`].
    pub groups: Option<Vec<String>>,
    /// [`MetricsOptions::labels`].
    pub labels: Option<BTreeMap<String, String>>,
    /// [`MetricsOptions::report_interval`].
    #[serde(deserialize_with = "duration")]
    pub report_interval: Option<Duration>,
}

impl MetricsConfig {
    /// Returns the options for these settings, with unset fields taken from `base`.
    #[must_use]
    pub fn options(&self, base: MetricsOptions) -> MetricsOptions {
        let mut options = base.clone();
        options.enabled = self.enabled.unwrap_or(base.enabled);
        options.groups = self.groups.clone().unwrap_or(base.groups);
        options.labels = self.labels.clone().unwrap_or(base.labels);
        options.report_interval = self.report_interval.or(base.report_interval);
        options
    }
}
