//! `leasehold man`: generates manual pages from the same definitions as `--help`.

use clap::{Args, Command};
use clap_mangen::Man;

use crate::exit::{Exit, Failure, code};

/// Prints the manual page of leasehold or of one of its commands
///
/// To read it: leasehold man run | man -l -
#[derive(Debug, Args)]
pub(crate) struct ManArgs {
    /// The command. Default: the main page
    command: Option<String>,
}

pub(crate) fn execute(args: &ManArgs, mut root: Command) -> Result<Exit, Failure> {
    // Gives the subcommands their full names and the global options.
    root.build();
    let page = match &args.command {
        None => root,
        Some(name) => root
            .find_subcommand(name)
            .filter(|command| !command.is_hide_set())
            .cloned()
            .ok_or_else(|| {
                let message = format!("unknown command {name:?}; see `leasehold --help`");
                Failure::new(code::USAGE, message)
            })?,
    };
    let mut text = Vec::new();
    Man::new(page)
        .source(concat!("leasehold ", env!("CARGO_PKG_VERSION")))
        .manual("Leasehold Manual")
        .render(&mut text)
        .map_err(|cause| Failure::system("failed to render the manual page", cause))?;
    // clap_mangen puts the `after_long_help` text under the heading EXTRA.
    let text = String::from_utf8_lossy(&text).replace("\n.SH EXTRA\n", "\n.SH NOTES\n");
    crate::output::write_stdout(text.as_bytes())?;
    Ok(Exit::Code(0))
}
