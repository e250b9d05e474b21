//! `leasehold show`: prints one lock's holders and waiters.

use std::ffi::OsStr;
use std::time::SystemTime;

use clap::Args;

use crate::exit::{Exit, Failure};
use crate::{json, output, table, value_parsers};

/// Shows a lock's holders and waiters
///
/// A name that has never been used is shown as not held.
#[derive(Debug, Args)]
#[command(after_long_help = AFTER_HELP)]
pub(crate) struct ShowArgs {
    /// The lock name
    #[arg(value_parser = value_parsers::text())]
    name: String,
    /// Prints one JSON document
    #[arg(long)]
    json: bool,
}

const AFTER_HELP: &str = "\
JSON output:
  name          the lock name
  held          whether the lock is held
  holder_count  the number of holders; readers and permit holders can be many
  holders       the first 100 holders:
    fencing_token     the lease's fencing token, or null if it has none
    client            host, pid, language, note, and since: the time of the acquire request
                      (RFC 3339, by the client's clock; null for another library's lock)
    provisional       true for a hand-off that the holder has not confirmed yet
    remaining_ttl_ms  the lease time left for the holder
    store_ttl_ms      the time until the store frees the lock, including the lock-delay
  waiter_count  the number of waiters
  waiters       the first 100 waiters, in queue order:
    client            as above
    waiter_ttl_ms     the time until the waiter is dropped, unless it sends a heartbeat";

pub(crate) fn execute(args: &ShowArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let client = crate::store::client(store)?;
    let info = leasehold::block_on(client.inspect(&args.name))?;
    if args.json {
        json::print(&json::Lock::new(&info))?;
    } else {
        let store = client.url().map(ToString::to_string).unwrap_or_default();
        output::write_stdout(
            table::format_details(&info, &output::escape(&store), now()?).as_bytes(),
        )?;
    }
    Ok(Exit::Code(0))
}

/// Returns the Unix time in microseconds.
pub(super) fn now() -> Result<SystemTime, Failure> {
    Ok(leasehold::raw::default_env()?.timestamp().wall())
}
