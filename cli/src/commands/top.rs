//! `leasehold top`: a live view of locks in the terminal.

use std::ffi::OsStr;
use std::io::IsTerminal;

use clap::Args;

use crate::exit::{Exit, Failure, code};
use crate::monitor::{Monitor, MonitorArgs};
use crate::value_parsers;

/// Shows locks, their holders and their waiters, and keeps the view up to date
#[derive(Debug, Args)]
#[command(after_long_help = "\
Keys:
  up, down, page up, page down, home, end   select a lock; also k and j
  /           filter by name, client or note; enter keeps the filter, escape clears it
  n, h, t, w  sort by name, hold time, remaining ttl or waiters; press again to reverse
  space       freeze the view
  q           quit")]
pub(crate) struct TopArgs {
    /// Shows only locks whose names start with this prefix
    #[arg(value_parser = value_parsers::text(), default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    monitor: MonitorArgs,
}

pub(crate) fn execute(args: TopArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let monitor = Monitor::new(&args.monitor, store, None, args.prefix)?;
    if !std::io::stdout().is_terminal() {
        return Err(Failure::new(code::USAGE, "top needs a terminal: use `leasehold ls` instead"));
    }
    crate::supervise::event_loop()?.block_on(crate::top::run(&monitor))
}
