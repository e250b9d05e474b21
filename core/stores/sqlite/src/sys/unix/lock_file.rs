//! Files that exist only to be locked, with `flock`.

use std::ffi::OsStr;
use std::io;
use std::os::unix::fs::OpenOptionsExt;

use leasehold_engine::raw::sys::Directory;
use leasehold_engine::raw::sys::fork::CloseOnForkFd;
use rustix::fs::{FlockOperation, OFlags, flock, fstat};
use rustix::io::{Errno, retry_on_intr};

use super::file::private_options;
use super::owner::Owner;

/// An open file. Its lock ends when it is dropped or the process ends.
pub(crate) struct LockFile(CloseOnForkFd);

impl LockFile {
    /// Opens the file, or creates it for `owner`.
    ///
    /// The caller must block forks. A child that was forked before the descriptor is registered for
    /// closing would keep its copy.
    pub(crate) fn open(directory: &Directory, name: &OsStr, owner: &Owner) -> io::Result<Self> {
        let path = directory.join(name);
        let mut options = private_options();
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
        options.read(true).write(true).custom_flags(flags.bits().cast_signed());
        let file = match options.clone().create_new(true).open(&path) {
            Err(cause) if cause.kind() == io::ErrorKind::AlreadyExists => options.open(&path)?,
            created => created.inspect(|file| owner.adopt(file))?,
        };
        owner.check_file(directory, name, &file.metadata()?)?;
        Ok(Self(CloseOnForkFd::new(file.into())))
    }

    pub(crate) fn lock(&self) -> io::Result<()> {
        Ok(self.flock(FlockOperation::LockExclusive)?)
    }

    pub(crate) fn try_lock(&self) -> io::Result<bool> {
        match self.flock(FlockOperation::NonBlockingLockExclusive) {
            Err(Errno::WOULDBLOCK) => Ok(false),
            result => Ok(result.map(|()| true)?),
        }
    }

    pub(crate) fn lock_shared(&self) -> io::Result<()> {
        Ok(self.flock(FlockOperation::LockShared)?)
    }

    pub(crate) fn unlock(&self) {
        // This fails only for an invalid descriptor, which holds no lock.
        let _ = self.flock(FlockOperation::Unlock);
    }

    /// Returns whether the file was deleted, in which case other processes lock a new one.
    pub(crate) fn is_deleted(&self) -> bool {
        fstat(self.0.file()).is_ok_and(|found| found.st_nlink == 0)
    }

    fn flock(&self, operation: FlockOperation) -> rustix::io::Result<()> {
        retry_on_intr(|| flock(self.0.file(), operation))
    }
}
