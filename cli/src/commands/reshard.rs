//! `leasehold reshard`: changes the shard lists in the stores.

use std::path::PathBuf;

use clap::Args;
use leasehold::manager::{Config, Manager};

use crate::exit::{Exit, Failure};
use crate::{output, store};

/// Writes the shard lists of a lock manager's TOML file to its stores
///
/// Stop all clients first. Afterwards, clients with another list are rejected. Keep a store that you
/// remove from a list in the file's stores until this has run. It is safe to repeat.
#[derive(Debug, Args)]
pub(crate) struct ReshardArgs {
    /// The new configuration
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Proceeds even if locks are in use, or if the file does not define a removed store
    #[arg(long)]
    force: bool,
}

pub(crate) fn execute(args: &ReshardArgs) -> Result<Exit, Failure> {
    let config = Config::from_file(&args.config)?;
    let manager = Manager::with_options(config, store::client_options(None)?)?;
    let changed = leasehold::block_on(manager.reshard(args.force))?;
    let names: Vec<String> = changed.iter().map(|name| output::quote(name)).collect();
    let report = if names.is_empty() {
        "the shard lists are up to date\n".to_owned()
    } else {
        format!("updated the shard list in {}\n", names.join(", "))
    };
    output::write_stdout(report.as_bytes())?;
    Ok(Exit::Code(0))
}
