//! `leasehold completions`: generates shell completion scripts.

use clap::{Args, Command};
use clap_complete::Shell;

use crate::exit::{Exit, Failure};

/// Prints a shell completion script
///
/// To load it into the current shell: source <(leasehold completions bash)
#[derive(Debug, Args)]
pub(crate) struct CompletionsArgs {
    /// The shell to generate the script for
    shell: Shell,
}

pub(crate) fn execute(args: &CompletionsArgs, mut root: Command) -> Result<Exit, Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut root, "leasehold", &mut script);
    crate::output::write_stdout(&script)?;
    Ok(Exit::Code(0))
}
