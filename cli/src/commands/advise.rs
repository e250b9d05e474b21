//! `leasehold advise`: recommends a store and its settings.

use std::time::Duration;

use clap::Args;
use leasehold::manager::advisor::{
    Compliance, Consistency, Cost, Criticality, FailureTolerance, Geography, Requirements, advise,
};

use crate::exit::{Exit, Failure};
use crate::{json, output, value_parsers};

/// Recommends a store, lock type, ttl, deployment, monitoring and security set-up
///
/// The output is a lock manager's TOML file. Its comments give the reason for each choice, and explain
/// requirements that contradict each other. No store is contacted.
#[derive(Debug, Args)]
pub(crate) struct AdviseArgs {
    /// The peak number of acquires per second, over all clients and names
    #[arg(long, value_name = "RATE", default_value_t = Requirements::default().concurrency)]
    concurrency: u32,
    /// What an overlap of holders does: eventual (repeats work), session (is stopped by fencing
    /// tokens) or strong (damages data)
    #[arg(long, value_name = "LEVEL", default_value_t = Requirements::default().consistency)]
    consistency: Consistency,
    /// How much depends on the locks: normal, important or mission-critical
    #[arg(long, value_name = "LEVEL", default_value_t = Requirements::default().criticality)]
    criticality: Criticality,
    /// Where the clients run: single-host, single-dc, multi-dc or global
    #[arg(long, value_name = "EXTENT", default_value_t = Requirements::default().geography)]
    geography: Geography,
    /// The target for the 99th percentile of an uncontended acquire
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::duration())]
    latency: Option<Duration>,
    /// The downtime that a failed server may cause: acceptable, minimal or zero-downtime
    #[arg(long, value_name = "LEVEL", default_value_t = Requirements::default().failure_tolerance)]
    failure_tolerance: FailureTolerance,
    /// The regulations that apply, separated by commas: sox, pci-dss, gdpr
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    compliance: Vec<Compliance>,
    /// The budget: low (one server), medium (up to nine) or high
    #[arg(long, value_name = "LEVEL", default_value_t = Requirements::default().cost)]
    cost: Cost,
    /// How many callers may hold one lock together
    #[arg(long, value_name = "COUNT", default_value_t = Requirements::default().holders)]
    holders: u32,
    /// Most callers only read the protected resource
    #[arg(long)]
    read_mostly: bool,
    /// Prints one JSON document
    #[arg(long)]
    json: bool,
}

pub(crate) fn execute(args: AdviseArgs) -> Result<Exit, Failure> {
    let mut requirements = Requirements::default()
        .concurrency(args.concurrency)
        .consistency(args.consistency)
        .criticality(args.criticality)
        .geography(args.geography)
        .failure_tolerance(args.failure_tolerance)
        .compliance(args.compliance)
        .cost(args.cost)
        .holders(args.holders)
        .read_mostly(args.read_mostly);
    requirements.latency = args.latency;
    let advice = advise(&requirements)?;
    if args.json {
        json::print(&advice)?;
    } else {
        output::write_stdout(advice.to_string().as_bytes())?;
    }
    Ok(Exit::Code(0))
}
