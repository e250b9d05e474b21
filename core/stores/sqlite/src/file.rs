//! Checks the database's location, and opens its side files.

use std::ffi::OsString;
use std::fs::{self, Metadata};
use std::io::{self, ErrorKind as Io};
use std::path::{Path, PathBuf};

use leasehold_engine::raw::sys::Directory;
use leasehold_engine::{Error, ErrorKind, Result};

use crate::sys::lock_file::LockFile;
use crate::sys::owner::Owner;
use crate::sys::{file, volume};

const SOCKETS_SUFFIX: &str = "-wake";

/// Returns a `StoreFailed` error with the message "the database `path` `problem`".
pub(super) fn db_error(path: &Path, problem: &str) -> Error {
    Error::new(ErrorKind::StoreFailed, format!("the database {} {problem}", path.display()))
}

/// Where a database's path leads. The side files are next to the target of a link, so that clients find
/// them through any path.
pub(super) struct Location<'a> {
    /// The path in the URL, for messages.
    pub(super) path: &'a Path,
    pub(super) directory: Directory,
    pub(super) name: OsString,
    pub(super) owner: Owner,
}

impl<'a> Location<'a> {
    /// Resolves `path`, and creates nothing.
    pub(super) fn find(path: &'a Path) -> io::Result<Self> {
        let (directory, name) = Directory::of_file(path, false)?;
        let database = metadata_if_exists(&directory.join(&name))?;
        let owner = Owner::of(&directory, &name, database.as_ref())?;
        Ok(Self { path, directory, name, owner })
    }

    /// Creates the database's directory with mode 0700 if it is missing, and rejects a path that cannot
    /// safely hold the database.
    pub(super) fn prepare(path: &'a Path) -> Result<Self> {
        let failed = |cause| cannot_open(path, cause);
        let (directory, name) = Directory::of_file(path, true).map_err(failed)?;
        let database = metadata_if_exists(&directory.join(&name)).map_err(failed)?;
        if database.as_ref().is_some_and(Metadata::is_dir) {
            return Err(db_error(path, "is a directory"));
        }
        let owner = Owner::of(&directory, &name, database.as_ref()).map_err(failed)?;
        // Each container would have its own WAL and side files, so all of them could hold the same lock.
        if volume::is_mounted_file(&directory.join(&name)) {
            return Err(db_error(path, "is mounted as a single file: mount its directory instead"));
        }
        reject_network_fs(path, &directory.join(""))?;
        Ok(Self { path, directory, name, owner })
    }

    /// Returns the path with which to access the file with `suffix`. It is valid while `self` exists.
    pub(super) fn file(&self, suffix: &str) -> PathBuf {
        self.directory.join(self.name_with(suffix))
    }

    /// Returns the path at which other processes find the file with `suffix`.
    pub(super) fn public_path(&self, suffix: &str) -> PathBuf {
        self.directory.path().join(self.name_with(suffix))
    }

    /// Checks the side files that SQLite opens by itself. It follows no symlink, but would overwrite
    /// any other file.
    pub(super) fn check_sqlite_files(&self) -> Result<()> {
        ["-wal", "-shm", "-journal"].into_iter().try_for_each(|suffix| {
            // On Windows, this also fails while another process is deleting the file.
            let Ok(found) = fs::symlink_metadata(self.file(suffix)) else { return Ok(()) };
            let checked = self.owner.check_file(&self.directory, &self.name_with(suffix), &found);
            checked.map_err(|cause| self.unusable(suffix, cause))
        })
    }

    /// Opens or creates a side file. The caller must block forks.
    pub(super) fn open_lock_file(&self, suffix: &str) -> Result<LockFile> {
        LockFile::open(&self.directory, &self.name_with(suffix), &self.owner)
            .map_err(|cause| self.unusable(suffix, cause))
    }

    /// Returns the directory of the clients' sockets.
    pub(super) fn sockets(&self) -> io::Result<Directory> {
        let sockets = self.directory.subdirectory(&self.name_with(SOCKETS_SUFFIX))?;
        self.owner.check_directory(&sockets)?;
        Ok(sockets)
    }

    /// Like [`sockets`](Self::sockets), but creates the directory if it is missing.
    pub(super) fn ensure_sockets(&self) -> io::Result<Directory> {
        let path = self.file(SOCKETS_SUFFIX);
        match file::private_directories().create(&path) {
            Ok(()) => self.owner.adopt_directory(&path),
            Err(cause) if cause.kind() == Io::AlreadyExists => {}
            Err(cause) => return Err(cause),
        }
        self.sockets()
    }

    /// Returns the error for a socket directory that cannot be used.
    pub(super) fn unusable_sockets(&self, cause: io::Error) -> Error {
        let sockets = self.public_path(SOCKETS_SUFFIX);
        let problem = format!(
            "cannot notify waiters: its socket directory {} is unusable",
            sockets.display()
        );
        db_error(self.path, &problem).with_source(cause)
    }

    fn unusable(&self, suffix: &str, cause: io::Error) -> Error {
        let file = self.public_path(suffix);
        let problem = format!("cannot be opened: its side file {} is unusable", file.display());
        db_error(self.path, &problem).with_source(cause)
    }

    fn name_with(&self, suffix: &str) -> OsString {
        let mut name = self.name.clone();
        name.push(suffix);
        name
    }
}

pub(super) fn cannot_open(path: &Path, cause: io::Error) -> Error {
    db_error(path, &format!("cannot be opened: {cause}")).with_source(cause)
}

fn metadata_if_exists(path: &Path) -> io::Result<Option<Metadata>> {
    match fs::symlink_metadata(path) {
        Err(cause) if cause.kind() == Io::NotFound => Ok(None),
        found => found.map(Some),
    }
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
