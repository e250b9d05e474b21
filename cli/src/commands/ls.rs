//! `leasehold ls`: the locks that are held or waited for.

use std::ffi::OsStr;

use clap::Args;
use leasehold::store::LockInfo;

use crate::exit::{Exit, Failure};
use crate::{cli, json, output, table};

/// Locks asked for in one request.
const PAGE: u32 = 500;

/// Lists the locks that have holders or waiters
#[derive(Debug, Args)]
#[command(after_long_help = "\
JSON output:
  {\"locks\": [ … ]}, sorted by name; each entry is as in `leasehold show --json`.")]
pub(crate) struct LsArgs {
    /// Lists only locks whose names start with this prefix
    #[arg(value_parser = cli::text(), default_value = "", hide_default_value = true)]
    prefix: String,
    /// Prints one JSON document
    #[arg(long)]
    json: bool,
}

pub(crate) fn execute(args: &LsArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let client = crate::store::client(store)?;
    let mut views: Vec<LockInfo> = Vec::new();
    loop {
        let after = views.last().map(|view| &view.name);
        let page = leasehold::block_on(client.list(&args.prefix, after, PAGE))?;
        let last = page.len() < PAGE as usize;
        views.extend(page);
        if last {
            break;
        }
    }
    if args.json {
        json::out(&json::Locks::of(&views))?;
    } else if views.is_empty() {
        // Which store that is may be the news.
        let place = client.url().map(|url| format!(" in {url}")).unwrap_or_default();
        output::complain(&format!("no locks have holders or waiters{place}"));
    } else {
        output::out(table::locks(&views, super::show::wall_us()?).as_bytes())?;
    }
    Ok(Exit::Code(0))
}
