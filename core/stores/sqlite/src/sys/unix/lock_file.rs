//! Files that exist only to be locked, with `flock`.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use leasehold_engine::raw::sys::fork::CloseOnForkFd;
use rustix::fs::{FlockOperation, OFlags, flock, fstat};
use rustix::io::{Errno, retry_on_intr};

use super::file::{chown_like, private_options};

/// An open file. Its lock ends when it is dropped or the process ends.
pub(crate) struct LockFile(CloseOnForkFd);

impl LockFile {
    /// Opens or creates the file, with the owner of `model`.
    ///
    /// The caller must block forks. A child that was forked before the descriptor is registered for
    /// closing would keep its copy.
    pub(crate) fn open(path: &Path, model: &Path) -> io::Result<Self> {
        let file = private_options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            // A planted symlink must not make root create or chown a file elsewhere.
            .custom_flags(OFlags::NOFOLLOW.bits().cast_signed())
            .open(path)?;
        chown_like(model, &file);
        Ok(Self(CloseOnForkFd::new(file.into())))
    }

    /// Returns whether any process has a lock on the file at `path`. The caller must block forks.
    pub(crate) fn is_locked(path: &Path) -> io::Result<bool> {
        let file = File::open(path)?;
        Ok(retry_on_intr(|| flock(&file, FlockOperation::NonBlockingLockExclusive)).is_err())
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
