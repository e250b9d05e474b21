//! The user to whom a database's files must belong. Only root may use another user's database.

use std::ffi::OsStr;
use std::fs::Metadata;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use leasehold_engine::raw::sys::Directory;
use leasehold_engine::raw::sys::ownership::{foreign, is_trusted};
use rustix::fs::{Dir, Mode, OFlags};
use rustix::process::geteuid;

/// Sticky and world-writable, like `/tmp`.
const PUBLIC_MODE: u32 = 0o1002;

pub(crate) enum Owner {
    /// This user or root. A database that does not exist yet will belong to this user.
    Trusted,
    /// Another user, whose database root has opened.
    Other { user: u32, group: u32, may_be_planted: bool },
}

impl Owner {
    /// Returns the owner of the database `name`, or fails if this process must not use it.
    pub(crate) fn of(
        directory: &Directory,
        name: &OsStr,
        database: Option<&Metadata>,
    ) -> io::Result<Self> {
        let is_root = geteuid().is_root();
        let owner = match database {
            Some(file) if is_root && !is_trusted(file.uid()) => {
                let is_public = directory.join("").metadata()?.mode() & PUBLIC_MODE == PUBLIC_MODE;
                let may_be_planted = is_public || directory.check_not_planted().is_err();
                Self::Other { user: file.uid(), group: file.gid(), may_be_planted }
            }
            _ => {
                directory.check_not_planted()?;
                Self::Trusted
            }
        };
        // In a container, root often works in a directory that is mounted from a user of the host.
        if !is_root {
            owner.check_directory(directory)?;
        }
        if let Some(file) = database {
            owner.check_file(directory, name, file)?;
        }
        Ok(owner)
    }

    /// Returns whether another user owns the database, in a place where any user could have created it.
    pub(crate) fn may_be_planted(&self) -> bool {
        matches!(self, Self::Other { may_be_planted: true, .. })
    }

    /// Fails unless `file` can be one of the database's files.
    pub(crate) fn check_file(
        &self,
        directory: &Directory,
        name: &OsStr,
        file: &Metadata,
    ) -> io::Result<()> {
        directory.check_file(name, file)?;
        let is_expected = match *self {
            Self::Trusted => is_trusted(file.uid()),
            // Root's new files are empty until it gives them away. Any other was renamed by the user.
            Self::Other { user, .. } => {
                file.uid() == user || (is_trusted(file.uid()) && file.len() == 0)
            }
        };
        if is_expected { Ok(()) } else { Err(foreign(&directory.path().join(name), file.uid())) }
    }

    /// Fails if `directory` belongs to a third user.
    pub(crate) fn check_directory(&self, directory: &Directory) -> io::Result<()> {
        match *self {
            Self::Other { user, .. } if directory.owner() == user => Ok(()),
            _ if is_trusted(directory.owner()) => Ok(()),
            _ => Err(foreign(directory.path(), directory.owner())),
        }
    }

    /// Takes a file that root has just created, which would otherwise lock the owner out.
    pub(super) fn adopt(&self, file: impl AsFd) {
        if let Self::Other { user, group, .. } = *self {
            let _ = fchown(file, Some(user), Some(group));
        }
    }

    /// Takes a directory that root has just created, unless one with files has replaced it since.
    pub(crate) fn adopt_directory(&self, path: &Path) {
        const DOT_ENTRIES: usize = 2;
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        if let Ok(opened) = rustix::fs::open(path, flags, Mode::empty())
            && Dir::read_from(&opened).is_ok_and(|entries| entries.count() <= DOT_ENTRIES)
        {
            self.adopt(opened);
        }
    }
}
