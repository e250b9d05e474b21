//! `leasehold force-release`: ends another client's lease.

use std::ffi::OsStr;
use std::path::PathBuf;

use clap::Args;
use leasehold::{ForceReleaseOptions, ForceReleaseResult};

use crate::exit::{Exit, Failure};
use crate::{output, table, value_parsers};

/// Releases a lock without its holder's consent, so that the next waiter acquires it
///
/// The holder finds out at its next renewal, within about a third of its ttl. Until then it may keep
/// working, and only fencing tokens protect the resource, so stop the holder first if you can. All
/// readers or permit holders are released.
#[derive(Debug, Args)]
pub(crate) struct ForceReleaseArgs {
    /// The lock name
    #[arg(value_parser = value_parsers::text())]
    name: String,
    /// Releases only the lease with this fencing token, as printed by `show`
    #[arg(long, value_name = "TOKEN")]
    fencing_token: Option<u64>,
    /// Also deletes a Redis key that leasehold did not write, such as another library's lock
    #[arg(long)]
    foreign: bool,
    /// The reason, which is recorded by --audit and -v
    #[arg(long, value_name = "TEXT", value_parser = value_parsers::text())]
    reason: String,
    /// Appends audit events to this file as JSON lines. Default: $LEASEHOLD_AUDIT
    #[arg(long, value_name = "FILE")]
    audit: Option<PathBuf>,
}

pub(crate) fn execute(args: ForceReleaseArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let client = crate::store::client_with_audit(store, args.audit)?;
    let mut options = ForceReleaseOptions::because(args.reason).foreign(args.foreign);
    options.fencing_token = args.fencing_token;
    match leasehold::block_on(client.force_release(&args.name, &options))? {
        ForceReleaseResult::Released { fencing_token, client_info, .. } => {
            let line = output::escape(&format!(
                "force-released the lease of {} (fencing token {})",
                table::client_name(&client_info),
                table::format_token(fencing_token)
            ));
            output::write_stdout(format!("{line}\n").as_bytes())?;
            Ok(Exit::Code(0))
        }
        ForceReleaseResult::NotHeld => {
            output::print_error(&crate::store::not_held_message(&client, &args.name));
            Ok(Exit::Code(1))
        }
        other => unreachable!("unknown result {other:?}"),
    }
}
