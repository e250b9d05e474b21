//! Files that exist only to be locked, with `LockFileEx`.

use std::ffi::OsStr;
use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::windows::fs::OpenOptionsExt;

use leasehold_engine::raw::sys::Directory;
use windows_sys::Win32::Storage::FileSystem::{FILE_SHARE_READ, FILE_SHARE_WRITE};

use super::owner::Owner;

/// An open file. Its lock ends when it is dropped or the process ends.
pub(crate) struct LockFile(File);

impl LockFile {
    /// Opens or creates the file. It cannot be deleted while it is open.
    pub(crate) fn open(directory: &Directory, name: &OsStr, _owner: &Owner) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        options.share_mode(FILE_SHARE_READ | FILE_SHARE_WRITE).open(directory.join(name)).map(Self)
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
