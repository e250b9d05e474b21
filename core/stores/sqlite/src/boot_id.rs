//! Distinguishes a reboot from a client that merely has a different boot id.
//!
//! Stored times are valid only within one boot, so leases are deleted when the boot id changes.
//! However, systemd-nspawn and LXC give each container its own boot id. Comparing ids alone would
//! make a container delete the live leases of its host.
//!
//! Every client therefore holds a shared lock on a file named after the database's boot id. If a
//! client finds another id in the database and that file is locked, it runs on the same kernel as
//! the lock's holder, and adopts the stored id.

use std::fs;

use leasehold_engine::{Error, Result};

use super::file::{Location, db_error};
use crate::sys::lock_file::LockFile;

/// One client's shared lock on the boot file. It is kept while the connection is closed for a fork.
pub(super) struct BootLock(LockFile);

impl BootLock {
    /// Locks the file of the boot `id`. The caller must hold the writer lock and block forks.
    pub(super) fn join(location: &Location<'_>, id: &str) -> Result<Self> {
        let file = location.open_lock_file(&suffix(id))?;
        file.lock_shared().map_err(|cause| cannot_lock(location, cause))?;
        Ok(Self(file))
    }

    /// Returns whether the file was deleted, in which case other clients cannot see this lock.
    pub(super) fn is_deleted(&self) -> bool {
        self.0.is_deleted()
    }

    /// Returns whether any client has locked the file of the boot `id`, and deletes the file if
    /// not. The caller must hold the writer lock and block forks.
    pub(super) fn is_in_use(location: &Location<'_>, id: &str) -> Result<bool> {
        let file = location.open_lock_file(&suffix(id))?;
        // An error must not be treated as "unused", which would delete live leases.
        let in_use = !file.try_lock().map_err(|cause| cannot_lock(location, cause))?;
        // Windows cannot delete an open file.
        drop(file);
        let path = location.file(&suffix(id));
        if !in_use && fs::metadata(&path).is_ok_and(|found| found.len() == 0) {
            // The file belongs to an earlier boot, or its clients have all exited.
            let _ = fs::remove_file(path);
        }
        Ok(in_use)
    }
}

fn cannot_lock(location: &Location<'_>, cause: std::io::Error) -> Error {
    db_error(location.path, "cannot be opened: locking its boot file failed").with_source(cause)
}

/// The id may come from another user's database, and must not lead out of the directory.
fn suffix(id: &str) -> String {
    format!("-boot-{}", id.replace(std::path::is_separator, "_"))
}
