//! Owners are not checked, because a new file inherits its directory's access list.

use std::ffi::OsStr;
use std::fs::Metadata;
use std::io;
use std::path::Path;

use leasehold_engine::raw::sys::Directory;

pub(crate) struct Owner;

impl Owner {
    pub(crate) fn of(
        directory: &Directory,
        name: &OsStr,
        database: Option<&Metadata>,
    ) -> io::Result<Self> {
        if let Some(file) = database {
            Self.check_file(directory, name, file)?;
        }
        Ok(Self)
    }

    pub(crate) fn may_be_planted(&self) -> bool {
        false
    }

    pub(crate) fn check_file(
        &self,
        directory: &Directory,
        name: &OsStr,
        file: &Metadata,
    ) -> io::Result<()> {
        if file.is_file() {
            return Ok(());
        }
        Err(io::Error::other(format!("{} is not a regular file", directory.join(name).display())))
    }

    pub(crate) fn check_directory(&self, _directory: &Directory) -> io::Result<()> {
        Ok(())
    }

    pub(crate) fn adopt_directory(&self, _path: &Path) {}
}
