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
use std::io::ErrorKind as Io;
use std::path::Path;

use leasehold_engine::Result;

use super::file::{db_error, open_side_file, resolve_symlink, with_suffix};
use crate::sys::lock_file::LockFile;

/// One client's shared lock on the boot file. It is kept while the connection is closed for a fork.
pub(super) struct BootLock(LockFile);

impl BootLock {
    /// Locks the file of the boot `id`. The caller must hold the writer lock and block forks.
    pub(super) fn join(path: &Path, id: &str) -> Result<Self> {
        let file = open_side_file(path, &suffix(id))?;
        file.lock_shared().map_err(|cause| {
            db_error(path, "cannot be opened: locking its boot file failed").with_source(cause)
        })?;
        Ok(Self(file))
    }

    /// Returns whether the file was deleted, in which case other clients cannot see this lock.
    pub(super) fn is_deleted(&self) -> bool {
        self.0.is_deleted()
    }

    /// Returns whether any client has locked the file of the boot `id`, and deletes the file if
    /// not. The caller must hold the writer lock and block forks.
    pub(super) fn is_in_use(path: &Path, id: &str) -> Result<bool> {
        let boot_file = with_suffix(&resolve_symlink(path), &suffix(id));
        let in_use = match LockFile::is_locked(&boot_file) {
            // Other errors must not be treated as "unused", which would delete live leases.
            Err(cause) if cause.kind() == Io::NotFound => return Ok(false),
            result => result.map_err(|cause| {
                db_error(path, "cannot be opened: its boot file is unreadable").with_source(cause)
            })?,
        };
        if !in_use {
            // The file belongs to an earlier boot, or its clients have all exited.
            let _ = fs::remove_file(boot_file);
        }
        Ok(in_use)
    }
}

fn suffix(id: &str) -> String {
    format!("-boot-{id}")
}
