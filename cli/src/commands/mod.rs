//! One file per subcommand.

pub(crate) mod advise;
pub(crate) mod completions;
pub(crate) mod cron;
pub(crate) mod doctor;
pub(crate) mod elect;
pub(crate) mod force_release;
pub(crate) mod ls;
pub(crate) mod man;
pub(crate) mod migrate;
pub(crate) mod request_release;
pub(crate) mod reshard;
pub(crate) mod run;
#[cfg(feature = "serve")]
pub(crate) mod serve;
pub(crate) mod show;
#[cfg(feature = "top")]
pub(crate) mod top;

use crate::cli::{Cli, Command};
use crate::exit::{Exit, Failure};

/// Runs the selected subcommand.
pub(crate) fn execute(cli: Cli) -> Result<Exit, Failure> {
    crate::logging::init(cli.global.verbose);
    let store = cli.global.store.as_deref();
    match cli.command {
        Command::Run(args) => run::execute(args, store),
        Command::Elect(args) => elect::execute(args, store),
        Command::Cron(args) => cron::execute(args, store),
        Command::Ls(args) => ls::execute(&args, store),
        Command::Show(args) => show::execute(&args, store),
        #[cfg(feature = "top")]
        Command::Top(args) => top::execute(args, store),
        #[cfg(feature = "serve")]
        Command::Serve(args) => serve::execute(args, store),
        Command::RequestRelease(args) => request_release::execute(args, store),
        Command::ForceRelease(args) => force_release::execute(args, store),
        Command::Doctor(args) => doctor::execute(&args, store),
        Command::Migrate(args) => migrate::execute(&args, store),
        Command::Reshard(args) => reshard::execute(&args),
        Command::Advise(args) => advise::execute(args),
        Command::Completions(args) => completions::execute(&args),
        Command::Man(args) => man::execute(&args),
    }
}
