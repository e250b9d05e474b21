//! Decides from owners and modes what other users can do to a file.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const GROUP_WRITE: u32 = 0o020;
const WORLD_WRITE: u32 = 0o002;
const STICKY: u32 = 0o1000;

/// Returns whether `owner` is the effective user or root.
pub fn is_trusted(owner: u32) -> bool {
    // A mobile app is alone in its sandbox, whose ancestors belong to the system's accounts.
    let is_app = !cfg!(any(target_os = "linux", target_os = "macos"));
    is_app
        || owner == 0
        || owner == rustix::process::geteuid().as_raw()
        // In a user namespace, root's files appear under another id.
        || fs::metadata("/").is_ok_and(|root| root.uid() == owner)
}

/// Returns whether another user can create files in `directory`.
pub(super) fn is_shared(directory: &Metadata) -> bool {
    directory.mode() & (GROUP_WRITE | WORLD_WRITE) != 0 || !is_trusted(directory.uid())
}

/// Returns whether another user can replace `entry`, or owns it and can replace its content.
pub(super) fn can_be_replaced(directory: &Metadata, entry: &Metadata) -> bool {
    let protects_entries = directory.mode() & STICKY != 0 && is_trusted(directory.uid());
    (is_shared(directory) && !protects_entries) || !is_trusted(entry.uid())
}

/// Returns whether another user has taken a name that any user could have taken.
pub(super) fn is_planted(directory: &Metadata, entry: &Metadata) -> bool {
    directory.mode() & WORLD_WRITE != 0 && !is_trusted(entry.uid())
}

/// Returns the error for a file or directory whose `owner` is not trusted.
pub fn foreign(path: &Path, owner: u32) -> io::Error {
    let fix = "change its owner, or choose another path";
    refusal(path, &format!("belongs to another user (uid {owner}): {fix}"))
}

pub(super) fn refusal(path: &Path, problem: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, format!("{} {problem}", path.display()))
}
