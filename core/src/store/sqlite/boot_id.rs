//! Whose boot a database counts its times in: that of all who use it now.
//!
//! The trap is a container that has a boot id of its own, as systemd-nspawn and LXC give each: to go by the id alone
//! is to take the host for an earlier boot, and to delete what it holds. So who uses a database keeps a lock on a
//! file that is named after its boot. Who finds another boot in the database and that file locked is on the same
//! kernel, hence of the same boot, and joins it.

use std::fs;
use std::io::{self, ErrorKind as Io};
use std::path::Path;

use rustix::fs::{FlockOperation, flock, fstat};
use rustix::io::retry_on_intr;

use super::file::{beside, real, side_file, unusable};
use crate::Result;
use crate::sys::fork::CloseOnForkFd;

/// The part that one client has in a boot. Kept also while a fork has the connection closed.
pub(super) struct Boot(CloseOnForkFd);

impl Boot {
    /// Takes part in the boot `id`. In the client's turn and under a pass.
    pub(super) fn join(path: &Path, id: &str) -> Result<Self> {
        let file = side_file(path, &suffix(id))?;
        retry_on_intr(|| flock(file.file(), FlockOperation::LockShared)).map_err(|cause| {
            unusable(path, "can't be locked").with_source(io::Error::from(cause))
        })?;
        Ok(Self(file))
    }

    /// Whether the file was deleted: others would not see who takes part.
    pub(super) fn is_lost(&self) -> bool {
        fstat(self.0.file()).is_ok_and(|found| found.st_nlink == 0)
    }

    /// Whether anybody takes part in the boot `id`. In the client's turn and under a pass.
    pub(super) fn lives(path: &Path, id: &str) -> Result<bool> {
        let side = beside(&real(path), &suffix(id));
        let file = match fs::File::open(&side) {
            // Nothing else may pass for nobody: it would cost the others what they hold.
            Err(cause) if cause.kind() == Io::NotFound => return Ok(false),
            file => {
                file.map_err(|cause| unusable(path, "can't be looked at").with_source(cause))?
            }
        };
        let lives =
            retry_on_intr(|| flock(&file, FlockOperation::NonBlockingLockExclusive)).is_err();
        if !lives {
            // Of no use to a later boot either.
            let _ = fs::remove_file(side);
        }
        Ok(lives)
    }
}

fn suffix(id: &str) -> String {
    format!("-boot-{id}")
}
