//! The `leasehold` command: runs programs under locks, and inspects and releases locks.

mod advisor;
mod cli;
mod columns;
mod commands;
mod duration;
mod exit;
mod json;
mod logging;
#[cfg(any(feature = "serve", feature = "top"))]
#[cfg_attr(not(all(feature = "serve", feature = "top")), allow(dead_code, unused_imports))]
mod monitor;
mod output;
#[cfg(feature = "serve")]
mod serve;
mod store;
mod supervise;
mod table;
#[cfg(feature = "top")]
mod top;
mod value_parsers;

use std::process::ExitCode;
use std::time::Duration;

/// How long to wait for outstanding releases at exit. Any remaining leases expire in the store.
const EXIT_RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

fn main() -> ExitCode {
    #[cfg(unix)]
    if std::env::args_os().nth(1).is_some_and(|arg| arg == supervise::KILLER_ARG) {
        return supervise::killer_main();
    }
    let exit = match cli::parse() {
        Ok(cli) => cli::execute(cli).unwrap_or_else(|failure| {
            output::print_failure(&failure);
            failure.exit()
        }),
        Err(exit) => exit,
    };
    leasehold::release_all(EXIT_RELEASE_TIMEOUT);
    leasehold::internal::report_unreleased();
    exit.finish()
}
