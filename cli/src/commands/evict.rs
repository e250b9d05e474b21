//! `leasehold evict`: ends a tenure from outside.

use std::ffi::OsStr;
use std::path::PathBuf;

use clap::Args;
use leasehold::store::{ForceReleaseOptions, ForceReleaseResult};

use crate::exit::{Exit, Failure};
use crate::{cli, print, table};

/// Ends the tenure of whoever holds a lock, so that the next in line is granted it
///
/// The holder is told at its next renewal, within little more than a third of its ttl. Until then it
/// may go on with what it does, and only the fence keeps it from harm: end it yourself where you can.
/// Of readers and of the holders of permits, all are ended.
#[derive(Debug, Args)]
pub(crate) struct EvictArgs {
    /// The lock
    #[arg(value_parser = cli::text())]
    name: String,
    /// Ends only what has this fence, as `show` says it: nobody else's tenure by mistake
    #[arg(long, value_name = "FENCE")]
    fence: Option<u64>,
    /// Also deletes a Redis key that leasehold did not write, such as another library's lock
    #[arg(long)]
    foreign: bool,
    /// Why, for --audit and -v
    #[arg(long, value_name = "TEXT", value_parser = cli::text())]
    why: String,
    /// Appends to this file who ended whose tenure, as lines of JSON; default: what LEASEHOLD_AUDIT names
    #[arg(long, value_name = "FILE")]
    audit: Option<PathBuf>,
}

pub(crate) fn execute(args: EvictArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let client = crate::store::audited(store, args.audit)?;
    let why =
        ForceReleaseOptions { reason: args.why, fencing_token: args.fence, foreign: args.foreign };
    match leasehold::block_on(client.force_release(&args.name, &why))? {
        ForceReleaseResult::Released { fencing_token: fence, client_info: profile } => {
            let line = print::line(&format!("ended fence {fence} of {}", table::who(&profile)));
            print::out(format!("{line}\n").as_bytes())?;
            Ok(Exit::Code(0))
        }
        ForceReleaseResult::NotHeld => {
            print::complain(&crate::store::not_held(&client, &args.name));
            Ok(Exit::Code(1))
        }
    }
}
