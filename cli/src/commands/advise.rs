//! `leasehold advise`: recommends a store and its settings.

use clap::Args;

use crate::advisor::{Requirements, advise};
use crate::exit::{Exit, Failure};
use crate::{json, output};

/// Recommends a store, lock type, ttl, deployment, monitoring and security set-up
///
/// The output is a lock manager's TOML file. Its comments give the reason for each choice, and explain
/// requirements that contradict each other. No store is contacted.
#[derive(Debug, Args)]
pub(crate) struct AdviseArgs {
    #[command(flatten)]
    requirements: Requirements,
    /// Prints one JSON document
    #[arg(long)]
    json: bool,
}

pub(crate) fn execute(args: AdviseArgs) -> Result<Exit, Failure> {
    let advice = advise(&args.requirements);
    if args.json {
        json::print(&advice)?;
    } else {
        output::write_stdout(advice.to_string().as_bytes())?;
    }
    Ok(Exit::Code(0))
}
