//! Checks the location of a database that does not exist yet. Opening an existing one checks it.

use std::path::Path;

use leasehold_engine::{Finding, Result, Severity};

use super::file::{Location, cannot_open, reject_network_fs};

/// Reports whether the database could be created, without creating it or its directory.
pub(super) fn check_missing_file(path: &Path) -> Result<Finding> {
    let resolved = match Location::find(path) {
        Ok(location) => location.public_path(""),
        Err(cause) if cause.kind() == std::io::ErrorKind::NotFound => path.to_owned(),
        Err(cause) => return Err(cannot_open(path, cause)),
    };
    let dir = resolved.ancestors().find(|dir| dir.is_dir()).unwrap_or_else(|| Path::new("."));
    reject_network_fs(path, dir)?;
    let (severity, consequence, fix) = match crate::sys::file::check_writable(dir) {
        Ok(()) => (
            Severity::Info,
            "; it will be created on first use".to_owned(),
            "if other processes already use locks, check that they have the same path",
        ),
        Err(_) => (
            Severity::Error,
            format!(", and the user may not write to {}", dir.display()),
            "make the directory writable, or choose another path",
        ),
    };
    let message = format!("the database {} does not exist{consequence}", path.display());
    Ok(Finding::new(severity, "MISSING_SCHEMA", message, fix))
}
