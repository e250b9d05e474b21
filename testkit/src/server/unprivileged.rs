//! The SQL servers and pgbouncer refuse to run as root. If the tests run as root, these servers run as the
//! user `nobody`.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{Signal, geteuid};
use tempfile::TempDir;

const NOBODY_ID: u32 = 65_534;

/// Makes the server's user the owner of `path`.
pub(super) fn chown(path: &Path) {
    if geteuid().is_root() {
        std::os::unix::fs::chown(path, Some(NOBODY_ID), Some(NOBODY_ID)).expect("chown as root");
    }
}

/// Returns a command that runs `program` as a non-root user. It receives `exit_signal` when this
/// process dies.
pub(super) fn command(program: &Path, exit_signal: Signal) -> Command {
    let signal = if exit_signal == Signal::QUIT { "QUIT" } else { "KILL" };
    let mut command = Command::new("setpriv");
    if geteuid().is_root() {
        command
            .arg(format!("--reuid={NOBODY_ID}"))
            .arg(format!("--regid={NOBODY_ID}"))
            .arg("--clear-groups");
    }
    // Set the parent-death signal again, because the spawner sets SIGKILL and changing the user
    // clears the setting.
    command.args(["--pdeathsig", signal, "--"]).arg(program);
    command
}

/// Returns `bin_dir` if the server's user can access it. Otherwise (for example under `/root`),
/// copies the installation to a temporary directory, and returns the copy with its guard.
///
/// # Errors
/// If copying fails.
pub fn accessible_bin_dir(bin_dir: PathBuf) -> Result<(PathBuf, Option<TempDir>), String> {
    let is_private = |dir: &Path| {
        dir.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o001 == 0)
    };
    if !geteuid().is_root() || !bin_dir.ancestors().any(is_private) {
        return Ok((bin_dir, None));
    }
    let install_dir = bin_dir.parent().ok_or("the bin directory has no parent")?;
    let copy = crate::tempdir("binaries").map_err(|error| error.to_string())?;
    std::fs::set_permissions(copy.path(), PermissionsExt::from_mode(0o755))
        .map_err(|error| error.to_string())?;
    let output = Command::new("cp").arg("-a").arg(install_dir.join(".")).arg(copy.path()).output();
    match output {
        Ok(output) if output.status.success() => Ok((copy.path().join("bin"), Some(copy))),
        Ok(output) => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        Err(error) => Err(format!("cp: {error}")),
    }
}
