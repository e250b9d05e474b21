//! The advisor's input, which is also the command's arguments.

use std::time::Duration;

use clap::builder::TypedValueParser;
use clap::{Args, ValueEnum, value_parser};

use crate::value_parsers;

/// What an application needs from its locks.
#[derive(Clone, Debug, Args)]
pub(crate) struct Requirements {
    /// The peak number of acquires per second, over all clients and names
    #[arg(long, value_name = "RATE", default_value = "100", value_parser = value_parser!(u32).range(1..))]
    pub(super) concurrency: u32,
    /// What an overlap of holders does
    #[arg(long, value_name = "LEVEL", default_value = "session")]
    pub(super) consistency: Consistency,
    /// How much depends on the locks
    #[arg(long, value_name = "LEVEL", default_value = "normal")]
    pub(super) criticality: Criticality,
    /// Where the clients run
    #[arg(long, value_name = "EXTENT", default_value = "single-dc")]
    pub(super) geography: Geography,
    /// The target for the 99th percentile of an uncontended acquire
    #[arg(long, value_name = "DURATION", value_parser = latency())]
    pub(super) latency: Option<Duration>,
    /// The downtime that a failed server may cause
    #[arg(long, value_name = "LEVEL", default_value = "acceptable")]
    pub(super) failure_tolerance: FailureTolerance,
    /// The regulations that apply, separated by commas
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub(super) compliance: Vec<Compliance>,
    /// The budget for servers
    #[arg(long, value_name = "LEVEL", default_value = "medium")]
    pub(super) cost: Cost,
    /// How many callers may hold one lock together
    #[arg(long, value_name = "COUNT", default_value = "1", value_parser = value_parser!(u32).range(1..))]
    pub(super) holders: u32,
    /// Most callers only read the protected resource
    #[arg(long)]
    pub(super) read_mostly: bool,
    /// A service that you already use, and that should hold the locks if it can
    #[arg(long, value_name = "SERVICE")]
    pub(super) existing: Option<Existing>,
}

fn latency() -> impl TypedValueParser<Value = Duration> {
    value_parsers::duration().try_map(|target| match target {
        Duration::ZERO => Err("omit it if there is no target"),
        target => Ok(target),
    })
}

/// What happens if two holders overlap.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub(super) enum Consistency {
    /// Work is repeated, and nothing is damaged
    Eventual,
    /// The resource checks fencing tokens, so a rare overlap only fails the older holder
    Session,
    /// Data is damaged, so a failure of the store must not lose a lease
    Strong,
}

/// How much the business depends on the locks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub(super) enum Criticality {
    /// A problem can wait for working hours
    Normal,
    /// A problem must raise an alert
    Important,
    /// A problem stops the business
    MissionCritical,
}

/// Where the clients run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub(super) enum Geography {
    /// On one machine
    SingleHost,
    /// In one data centre
    SingleDc,
    /// In several data centres of one region
    MultiDc,
    /// On several continents
    Global,
}

/// How much downtime a failed server may cause.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub(super) enum FailureTolerance {
    /// Locks may be unavailable until the server is restarted
    Acceptable,
    /// An automatic failover may take some seconds
    Minimal,
    /// Callers should not notice the failure
    ZeroDowntime,
}

/// A regulation that applies to the application.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub(super) enum Compliance {
    /// The Sarbanes-Oxley Act
    Sox,
    /// The Payment Card Industry Data Security Standard
    PciDss,
    /// The General Data Protection Regulation
    Gdpr,
}

/// The budget for servers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub(super) enum Cost {
    /// At most one server, preferably an existing one
    Low,
    /// Up to nine servers
    Medium,
    /// As many servers as needed
    High,
}

/// A service that can hold locks without a new server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(super) enum Existing {
    /// A Kubernetes cluster in which all clients run
    Kubernetes,
    /// S3, or a compatible server
    S3,
    /// DynamoDB
    Dynamodb,
}
