//! `leasehold ls`: lists the locks that have holders or waiters.

use std::ffi::OsStr;

use clap::Args;
use leasehold::{Client, LockInfo};

use crate::exit::{Exit, Failure};
use crate::{columns, json, output, table, value_parsers};

/// The number of locks fetched per request.
const PAGE_SIZE: u32 = 500;

/// Lists the locks that have holders or waiters
///
/// In a terminal, the table is shortened to fit. Through a pipe or as JSON, it is complete.
#[derive(Debug, Args)]
#[command(after_long_help = "\
JSON output:
  {\"locks\": [ … ]}, sorted by name; each entry is as in `leasehold show --json`.")]
pub(crate) struct LsArgs {
    /// Lists only locks whose names start with this prefix
    #[arg(value_parser = value_parsers::text(), default_value = "", hide_default_value = true)]
    prefix: String,
    /// Prints one JSON document
    #[arg(long)]
    json: bool,
}

pub(crate) fn execute(args: &LsArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let client = crate::store::client(store)?;
    let mut infos: Vec<LockInfo> = Vec::new();
    loop {
        let after = infos.last().map(|info| &info.name);
        let page = leasehold::block_on(client.list(&args.prefix, after, PAGE_SIZE))?;
        let is_last_page = page.len() < PAGE_SIZE as usize;
        infos.extend(page);
        if is_last_page {
            break;
        }
    }
    if args.json {
        json::print(&json::Locks::new(&infos))?;
    } else if infos.is_empty() {
        print_none(&client, "no locks have holders or waiters");
    } else {
        let table = table::format_list(&infos, super::show::now()?, columns::terminal_width());
        output::write_stdout(table.as_bytes())?;
    }
    Ok(Exit::Code(0))
}

/// Reports that nothing was found. It names the store, because the user may have selected the wrong one.
pub(super) fn print_none(client: &Client, message: &str) {
    let location = client.url().map(|url| format!(" in {url}")).unwrap_or_default();
    output::print_error(&format!("{message}{location}"));
}
