//! Checks the database's location, and opens its side files.

use std::fs;
use std::io::ErrorKind as Io;
use std::path::{Path, PathBuf};

use leasehold_engine::{Error, ErrorKind, Result};

use crate::sys::lock_file::LockFile;
use crate::sys::{file, volume};

/// Returns a `StoreFailed` error with the message "the database `path` `problem`".
pub(super) fn db_error(path: &Path, problem: &str) -> Error {
    Error::new(ErrorKind::StoreFailed, format!("the database {} {problem}", path.display()))
}

/// Returns `path` with `suffix` appended to the file name.
pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// Returns the target, if `path` is a symlink. The WAL and the side files must be next to it, so that
/// clients find them through any path. SQLite does that for its WAL only on Unix.
pub(super) fn resolve_symlink(path: &Path) -> PathBuf {
    let Ok(target) = fs::read_link(path) else { return path.to_owned() };
    match fs::canonicalize(path) {
        // The target does not exist yet. A symlink loop gives a different error, so this
        // terminates.
        Err(cause) if cause.kind() == Io::NotFound => resolve_symlink(&path.with_file_name(target)),
        found => found.unwrap_or_else(|_| path.to_owned()),
    }
}

/// Creates the database's directory with mode 0700 if it is missing, and rejects a path that cannot
/// safely hold the database.
pub(super) fn prepare_path(path: &Path) -> Result<()> {
    let resolved = resolve_symlink(path);
    let dir = resolved.parent().unwrap_or_else(|| Path::new("/"));
    let failed = |cause: std::io::Error| {
        let problem = format!("cannot be opened: its directory {} is unusable", dir.display());
        db_error(path, &problem).with_source(cause)
    };
    match file::private_directories().recursive(true).create(dir) {
        Err(cause) if cause.kind() == Io::AlreadyExists && dir.is_dir() => {}
        result => result.map_err(failed)?,
    }
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => return Err(db_error(path, "is a directory")),
        Ok(found) if !found.is_file() => return Err(db_error(path, "is not a regular file")),
        Err(cause) if cause.kind() != Io::NotFound => {
            return Err(db_error(path, "cannot be accessed").with_source(cause));
        }
        _ => {}
    }
    // Each container would have its own WAL and side files, so all of them could hold the same lock.
    if volume::is_mounted_file(&resolved) {
        return Err(db_error(path, "is mounted as a single file: mount its directory instead"));
    }
    reject_network_fs(path, dir)
}

pub(super) fn reject_network_fs(path: &Path, dir: &Path) -> Result<()> {
    let shared = volume::shared_file_system(dir)
        .map_err(|cause| db_error(path, "is on an unknown file system").with_source(cause))?;
    let Some(name) = shared else { return Ok(()) };
    let problem = format!(
        "is on a network file system ({name}), where two hosts could both hold a lock: use a local \
         path or redis://host"
    );
    Err(db_error(path, &problem))
}

/// Opens or creates a side file next to the database at `path`. The caller must block forks.
pub(super) fn open_side_file(path: &Path, suffix: &str) -> Result<LockFile> {
    let side_path = with_suffix(&resolve_symlink(path), suffix);
    LockFile::open(&side_path, path).map_err(|cause| {
        let problem =
            format!("cannot be opened: its side file {} is unusable", side_path.display());
        db_error(path, &problem).with_source(cause)
    })
}
