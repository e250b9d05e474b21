//! Files that exist only to be locked, with `LockFileEx`.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::windows::fs::OpenOptionsExt;
use std::path::Path;

use windows_sys::Win32::Storage::FileSystem::{FILE_SHARE_READ, FILE_SHARE_WRITE};

/// An open file. Its lock ends when it is dropped or the process ends.
pub(crate) struct LockFile(File);

impl LockFile {
    /// Opens or creates the file. It cannot be deleted while it is open.
    pub(crate) fn open(path: &Path, _model: &Path) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        options.share_mode(FILE_SHARE_READ | FILE_SHARE_WRITE).open(path).map(Self)
    }

    /// Returns whether any process has a lock on the file at `path`.
    pub(crate) fn is_locked(path: &Path) -> io::Result<bool> {
        Ok(!Self(File::open(path)?).try_lock()?)
    }

    pub(crate) fn lock(&self) -> io::Result<()> {
        self.0.lock()
    }

    pub(crate) fn try_lock(&self) -> io::Result<bool> {
        match self.0.try_lock() {
            Ok(()) => Ok(true),
            Err(TryLockError::WouldBlock) => Ok(false),
            Err(TryLockError::Error(cause)) => Err(cause),
        }
    }

    pub(crate) fn lock_shared(&self) -> io::Result<()> {
        self.0.lock_shared()
    }

    pub(crate) fn unlock(&self) {
        // This fails only if there is no lock.
        let _ = self.0.unlock();
    }

    pub(crate) fn is_deleted(&self) -> bool {
        false
    }
}
