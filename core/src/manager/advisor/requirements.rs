//! The advisor's input.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use derive_setters::Setters;

use crate::name::quote_truncated;
use crate::{Error, Result};

/// What an application needs from its locks.
#[derive(Clone, PartialEq, Eq, Debug, Setters)]
#[setters(strip_option)]
#[non_exhaustive]
pub struct Requirements {
    /// The peak number of acquires per second, over all clients and names. Default 100.
    pub concurrency: u32,
    /// What happens if two holders overlap. Default `session`.
    pub consistency: Consistency,
    /// How much the business depends on the locks. Default `normal`.
    pub criticality: Criticality,
    /// Where the clients run. Default `single-dc`.
    pub geography: Geography,
    /// The target for the 99th percentile of an uncontended acquire. Default: none.
    pub latency: Option<Duration>,
    /// How much downtime a failed server may cause. Default `acceptable`.
    pub failure_tolerance: FailureTolerance,
    /// The regulations that apply. Default: none.
    pub compliance: Vec<Compliance>,
    /// The budget for servers. Default `medium`.
    pub cost: Cost,
    /// How many callers may hold one lock together. Default 1.
    pub holders: u32,
    /// Whether most callers only read the protected resource. Default false.
    pub read_mostly: bool,
}

impl Default for Requirements {
    fn default() -> Self {
        Self {
            concurrency: 100,
            consistency: Consistency::Session,
            criticality: Criticality::Normal,
            geography: Geography::SingleDc,
            latency: None,
            failure_tolerance: FailureTolerance::Acceptable,
            compliance: Vec::new(),
            cost: Cost::Medium,
            holders: 1,
            read_mostly: false,
        }
    }
}

impl Requirements {
    pub(super) fn validate(&self) -> Result<()> {
        Err(Error::invalid_input(match self {
            Self { concurrency: 0, .. } => {
                "concurrency is 0: expected at least 1 acquire per second"
            }
            Self { holders: 0, .. } => "holders is 0: expected at least 1",
            Self { latency: Some(latency), .. } if latency.is_zero() => {
                "latency is 0: omit it if there is no target"
            }
            _ => return Ok(()),
        }))
    }
}

/// Defines an enum that is parsed from and displayed as the given names.
macro_rules! choices {
    ($(#[$doc:meta])* $type:ident, $input:literal: $($(#[$about:meta])* $variant:ident = $text:literal,)*) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        #[non_exhaustive]
        pub enum $type {
            $($(#[$about])* $variant,)*
        }

        impl $type {
            /// All values, in declaration order.
            pub const ALL: &[Self] = &[$(Self::$variant),*];
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(Self::$variant => $text,)* })
            }
        }

        /// Ignores case, and accepts `_` for `-`.
        impl FromStr for $type {
            type Err = Error;

            fn from_str(text: &str) -> Result<Self> {
                match text.to_ascii_lowercase().replace('_', "-").as_str() {
                    $($text => Ok(Self::$variant),)*
                    _ => Err(Error::invalid_input(format!(
                        "{} is {}: expected one of {}",
                        $input,
                        quote_truncated(text),
                        [$($text),*].join(", ")
                    ))),
                }
            }
        }
    };
}

choices! {
    /// What happens if two holders overlap.
    Consistency, "consistency":
    /// Work is repeated, and nothing is damaged.
    Eventual = "eventual",
    /// The resource checks fencing tokens, so a rare overlap only fails the older holder.
    Session = "session",
    /// Data is damaged, so a failure of the store must not lose a lease.
    Strong = "strong",
}

choices! {
    /// How much the business depends on the locks.
    Criticality, "criticality":
    /// A problem can wait for working hours.
    Normal = "normal",
    /// A problem must raise an alert.
    Important = "important",
    /// A problem stops the business.
    MissionCritical = "mission-critical",
}

choices! {
    /// Where the clients run.
    Geography, "geography":
    /// On one machine.
    SingleHost = "single-host",
    /// In one data centre.
    SingleDc = "single-dc",
    /// In several data centres of one region.
    MultiDc = "multi-dc",
    /// On several continents.
    Global = "global",
}

choices! {
    /// How much downtime a failed server may cause.
    FailureTolerance, "failure_tolerance":
    /// Locks may be unavailable until the server is restarted.
    Acceptable = "acceptable",
    /// An automatic failover may take some seconds.
    Minimal = "minimal",
    /// Callers should not notice the failure.
    ZeroDowntime = "zero-downtime",
}

choices! {
    /// A regulation that applies to the application.
    Compliance, "compliance":
    /// The Sarbanes-Oxley Act.
    Sox = "sox",
    /// The Payment Card Industry Data Security Standard.
    PciDss = "pci-dss",
    /// The General Data Protection Regulation.
    Gdpr = "gdpr",
}

choices! {
    /// The budget for servers.
    Cost, "cost":
    /// At most one server, preferably an existing one.
    Low = "low",
    /// Up to nine servers.
    Medium = "medium",
    /// As many servers as needed.
    High = "high",
}
