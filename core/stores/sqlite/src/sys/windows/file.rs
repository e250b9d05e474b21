//! The permissions and identities of files. A new file inherits its directory's access list,
//! which in the user's profile admits only the user and administrators.

use std::fs::{self, DirBuilder, OpenOptions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::Path;

/// A hash of the resolved path. An open file cannot be replaced, but a junction that leads to it can.
pub(crate) type FileId = u64;

pub(crate) fn id(path: &Path) -> io::Result<FileId> {
    // Some RAM disks cannot resolve a path.
    let path = path.canonicalize().or_else(|_| fs::metadata(path).map(|_| path.to_owned()))?;
    let mut hasher = DefaultHasher::new();
    path.hash(&mut hasher);
    Ok(hasher.finish())
}

pub(crate) fn private_options() -> OpenOptions {
    OpenOptions::new()
}

pub(crate) fn private_directories() -> DirBuilder {
    DirBuilder::new()
}

/// Checks that this process may change a file. A directory is only checked to exist.
pub(crate) fn check_writable(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    OpenOptions::new().read(true).write(true).open(path).map(drop)
}
