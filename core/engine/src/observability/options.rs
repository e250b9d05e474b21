//! The options of a client's metrics, and the mapping of lock names to groups.

use std::collections::BTreeMap;
use std::time::Duration;

use derive_setters::Setters;

use crate::name::quote_truncated;
use crate::{Error, Result};

/// The group of all names that have no other.
pub(super) const OTHER_GROUP: &str = "other";
/// The most groups that may be configured, or that are derived from names.
pub(super) const MAX_GROUPS: usize = 50;
/// A longer prefix is probably an id, and does not become a group.
const MAX_DERIVED_GROUP_BYTES: usize = 64;
const MIN_REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// The labels that the metrics have already.
const RESERVED_LABELS: [&str; 5] = ["group", "reason", "le", "job_name", "status"];

/// Options for a client's metrics and statistics.
#[derive(Clone, PartialEq, Eq, Debug, Setters)]
#[setters(strip_option)]
#[non_exhaustive]
pub struct MetricsOptions {
    /// Whether metrics and statistics are collected. Default true. Events do not depend on it.
    pub enabled: bool,
    /// Up to 50 prefixes, or patterns in which `*` matches any text. The first that matches a lock's
    /// name is its label `group`. Other names are in the group `other`.
    ///
    /// By default, the group is the part of the name up to its first colon, such as `invoice:`. Names without a colon,
    /// and all prefixes after the first 50, are in the group `other`.
    pub groups: Vec<String>,
    /// Labels that are added to every series. Default: none.
    pub labels: BTreeMap<String, String>,
    /// How often the [`Stats`](crate::observability::Stats) are logged at the level `info`, at least 100 ms.
    /// Default: never.
    pub report_interval: Option<Duration>,
}

impl Default for MetricsOptions {
    fn default() -> Self {
        Self { enabled: true, groups: Vec::new(), labels: BTreeMap::new(), report_interval: None }
    }
}

impl MetricsOptions {
    /// Validates all options.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) for an invalid group, label or interval.
    pub fn validate(&self) -> Result<()> {
        let problem = if self.groups.len() > MAX_GROUPS {
            format!("groups has {} entries: at most {MAX_GROUPS} are allowed", self.groups.len())
        } else if let Some(index) = self.groups.iter().position(String::is_empty) {
            format!(
                "groups[{index}] is empty: expected a prefix or a pattern, such as \"invoice:\""
            )
        } else if let Some(label) = self.labels.keys().find(|it| !is_valid_label(it)) {
            format!(
                "labels contains {}: expected a letter followed by letters, digits or underscores, \
                 and none of {RESERVED_LABELS:?}",
                quote_truncated(label)
            )
        } else if let Some(interval) = self.report_interval.filter(|it| *it < MIN_REPORT_INTERVAL) {
            format!("report_interval is {interval:?}: at least 100 ms are required")
        } else {
            return Ok(());
        };
        Err(Error::invalid_input(format!("metrics.{problem}")))
    }

    /// Returns the label of the group of lock `name`, regardless of the limit on derived groups.
    pub(super) fn group_of<'a>(&'a self, name: &'a str) -> &'a str {
        let group = if self.groups.is_empty() {
            name.find(':').filter(|at| *at < MAX_DERIVED_GROUP_BYTES).map(|at| &name[..=at])
        } else {
            self.groups.iter().find(|it| matches(it, name)).map(String::as_str)
        };
        group.unwrap_or(OTHER_GROUP)
    }
}

fn is_valid_label(name: &str) -> bool {
    name.starts_with(|it: char| it.is_ascii_alphabetic())
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_')
        && !RESERVED_LABELS.contains(&name)
}

/// A pattern must match the whole name. Without a `*`, it is a prefix.
fn matches(pattern: &str, name: &str) -> bool {
    let Some((start, end)) = pattern.rsplit_once('*') else { return name.starts_with(pattern) };
    let mut parts = start.split('*');
    let rest = parts.next().and_then(|first| name.strip_prefix(first));
    rest.and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some_and(|rest| rest.ends_with(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_prefix_or_pattern_is_the_group() {
        let groups = ["tenant:*:export", "tenant:", "*.csv", "ab*ba", "x*y*z*"].map(String::from);
        let options = MetricsOptions { groups: groups.into(), ..MetricsOptions::default() };
        for (name, group) in [
            ("tenant:7:export", "tenant:*:export"),
            ("tenant:7:export:2", "tenant:"),
            ("tenants", "other"),
            ("é.csv", "*.csv"),
            ("abba", "ab*ba"),
            ("aba", "other"),
            ("x1y2z3", "x*y*z*"),
            ("xzy", "other"),
            ("invoice:42", "other"),
        ] {
            assert_eq!(options.group_of(name), group, "{name}");
        }
    }

    #[test]
    fn the_default_group_is_the_first_segment() {
        let options = MetricsOptions::default();
        let long = format!("{:065}:1", 0);
        for (name, group) in [("a:b:c", "a:"), ("a", "other"), (&long, "other")] {
            assert_eq!(options.group_of(name), group, "{name}");
        }
    }
}
