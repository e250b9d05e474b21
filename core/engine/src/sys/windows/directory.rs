//! Resolves paths. Owners are not checked, so only a directory's access list keeps other users out.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The directory of a file.
#[derive(Clone)]
pub struct Directory(PathBuf);

impl Directory {
    /// Returns the directory and the name of the file that `path` leads to, which need not exist.
    pub fn of_file(path: &Path, create_missing: bool) -> io::Result<(Self, OsString)> {
        let path = resolve_symlink(path);
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(ErrorKind::IsADirectory)?;
        if create_missing {
            fs::create_dir_all(parent)?;
        }
        Ok((Self(parent.to_owned()), name.to_owned()))
    }

    /// Opens the file at `path`.
    pub fn open_file(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
        options.open(path)
    }

    /// Returns a subdirectory.
    pub fn subdirectory(&self, name: &OsStr) -> io::Result<Self> {
        Ok(Self(self.join(name)))
    }

    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the path with which to access the file `name`.
    pub fn join(&self, name: impl AsRef<Path>) -> PathBuf {
        self.0.join(name)
    }
}

fn resolve_symlink(path: &Path) -> PathBuf {
    let Ok(target) = fs::read_link(path) else { return path.to_owned() };
    match fs::canonicalize(path) {
        // The target does not exist yet. A symlink loop gives a different error, so this terminates.
        Err(cause) if cause.kind() == ErrorKind::NotFound => {
            resolve_symlink(&path.with_file_name(target))
        }
        found => found.unwrap_or_else(|_| path.to_owned()),
    }
}
