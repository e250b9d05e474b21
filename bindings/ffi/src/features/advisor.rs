//! Recommendations for a store and its settings.

use std::str::FromStr;

use leasehold::manager::advisor::{self, Requirements};
use leasehold::{Error, Result};
use macro_rules_attribute::apply;

use crate::Handle;
use crate::message::{Request, Visitor, input, record};
use crate::values::{DurationText, optional};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.request::<Advise>();
}

/// Recommends a store and its settings. It needs no client, and does no I/O.
#[apply(input)]
struct Advise {
    /// The peak number of acquires per second. Default 100.
    concurrency: Option<u32>,
    /// `eventual`, `session` (default) or `strong`.
    consistency: Option<String>,
    /// `normal` (default), `important` or `mission-critical`.
    criticality: Option<String>,
    /// `single-host`, `single-dc` (default), `multi-dc` or `global`.
    geography: Option<String>,
    /// The target for the 99th percentile of an uncontended acquire.
    latency: Option<DurationText>,
    /// `acceptable` (default), `minimal` or `zero-downtime`.
    failure_tolerance: Option<String>,
    /// Any of `sox`, `pci-dss` and `gdpr`.
    compliance: Vec<String>,
    /// `low`, `medium` (default) or `high`.
    cost: Option<String>,
    /// How many callers may hold one lock together. Default 1.
    holders: Option<u32>,
    /// Whether most callers only read the resource. Default false.
    read_mostly: Option<bool>,
}

/// A recommended store and its settings.
#[apply(record)]
struct Advice {
    /// The store: `sqlite`, `postgres`, `redis` or `etcd`.
    store: AdviceItem,
    /// The lock type: `exclusive`, `rwlock` or `semaphore`.
    lock_type: AdviceItem,
    /// The ttl, such as `30s`.
    ttl: AdviceItem,
    /// The servers to run, and their settings.
    deployment: Vec<AdviceItem>,
    /// What to monitor.
    monitoring: Vec<AdviceItem>,
    /// How to secure the store.
    security: Vec<AdviceItem>,
    /// The requirements that cannot be met together.
    conflicts: Vec<AdviceConflict>,
    /// A manager configuration in TOML. Its host names and paths are placeholders.
    config: String,
    /// All of the advice, as `leasehold advise` prints it.
    text: String,
}

/// One recommendation.
#[apply(record)]
struct AdviceItem {
    /// What to use or do.
    choice: String,
    /// Why.
    reason: String,
}

/// Requirements that contradict each other.
#[apply(record)]
struct AdviceConflict {
    /// The names of the requirements, such as `failure_tolerance`.
    requirements: Vec<String>,
    /// Why they conflict, and what the advice does about it.
    explanation: String,
}

impl Request for Advise {
    type Response = Advice;

    async fn run(self, _: Handle) -> Result<Advice> {
        let default = Requirements::default();
        let mut requirements = Requirements::default();
        requirements.concurrency = self.concurrency.unwrap_or(default.concurrency);
        requirements.consistency = parse_or(self.consistency, default.consistency)?;
        requirements.criticality = parse_or(self.criticality, default.criticality)?;
        requirements.geography = parse_or(self.geography, default.geography)?;
        requirements.latency = optional("latency", self.latency.as_ref())?;
        requirements.failure_tolerance =
            parse_or(self.failure_tolerance, default.failure_tolerance)?;
        requirements.compliance =
            self.compliance.iter().map(|it| it.parse()).collect::<Result<_>>()?;
        requirements.cost = parse_or(self.cost, default.cost)?;
        requirements.holders = self.holders.unwrap_or(default.holders);
        requirements.read_mostly = self.read_mostly.unwrap_or(default.read_mostly);
        advisor::advise(&requirements).map(Advice::from)
    }
}

fn parse_or<T: FromStr<Err = Error>>(text: Option<String>, default: T) -> Result<T> {
    text.map_or(Ok(default), |text| text.parse())
}

impl From<advisor::Advice> for Advice {
    fn from(advice: advisor::Advice) -> Self {
        let item = |advisor::Recommendation { choice, reason, .. }| AdviceItem { choice, reason };
        let conflict = |advisor::Conflict { requirements, explanation, .. }| AdviceConflict {
            requirements: requirements.into_iter().map(str::to_owned).collect(),
            explanation,
        };
        Self {
            text: advice.to_string(),
            store: item(advice.store),
            lock_type: item(advice.lock_type),
            ttl: item(advice.ttl),
            deployment: advice.deployment.into_iter().map(item).collect(),
            monitoring: advice.monitoring.into_iter().map(item).collect(),
            security: advice.security.into_iter().map(item).collect(),
            conflicts: advice.conflicts.into_iter().map(conflict).collect(),
            config: advice.config,
        }
    }
}
