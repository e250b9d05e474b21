//! `leasehold request-release`: sends a release request to a lock's holder.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use leasehold::recipes::{RequestReleaseOptions, RequestReleaseResult};

use crate::exit::{Exit, Failure, code};
use crate::{output, table, value_parsers};

/// Asks the holder of a lock to release it, and waits for the release
///
/// The request reaches only holders that listen for release requests, and they may ignore it. `run`
/// and `elect` do not listen. All readers or permit holders are asked. To end a lease without the
/// holder's cooperation, use force-release.
///
/// Exit status: 0 if the lock was released in time, 1 if it was not held, 75 if it is still held.
#[derive(Debug, Args)]
pub(crate) struct RequestReleaseArgs {
    /// The lock name
    #[arg(value_parser = value_parsers::text())]
    name: String,
    /// How long the holder has to release the lock
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = value_parsers::duration())]
    grace_period: Duration,
    /// Asks only the holder with this fencing token, as printed by `show`
    #[arg(long, value_name = "TOKEN")]
    fencing_token: Option<u64>,
    /// The reason, which is passed to the holder; at most 256 bytes
    #[arg(long, value_name = "TEXT", value_parser = value_parsers::text())]
    reason: String,
    /// Appends audit events to this file as JSON lines. Default: $LEASEHOLD_AUDIT
    #[arg(long, value_name = "FILE")]
    audit: Option<PathBuf>,
}

pub(crate) fn execute(args: RequestReleaseArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let client = crate::store::client_with_audit(store, args.audit)?;
    let mut options = RequestReleaseOptions::new(args.reason, args.grace_period);
    options.fencing_token = args.fencing_token;
    match leasehold::block_on(client.request_release(&args.name, &options))? {
        RequestReleaseResult::Released { fencing_token, client_info, .. } => {
            let line = output::escape(&format!(
                "released by {} (fencing token {})",
                table::client_name(&client_info),
                table::format_token(fencing_token)
            ));
            output::write_stdout(format!("{line}\n").as_bytes())?;
            Ok(Exit::Code(0))
        }
        RequestReleaseResult::NotHeld => {
            output::print_error(&crate::store::not_held_message(&client, &args.name));
            Ok(Exit::Code(1))
        }
        RequestReleaseResult::StillHeld { fencing_token, client_info, .. } => {
            let message = format!(
                "lock {:?} is still held by {} (fencing token {})",
                args.name,
                table::client_name(&client_info),
                table::format_token(fencing_token)
            );
            output::print_error(&message);
            Ok(Exit::Code(code::TEMPORARY_FAILURE))
        }
        other => unreachable!("unknown result {other:?}"),
    }
}
