//! The permissions and identities of files.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{Access, AtFlags, CWD, accessat};

/// The device and inode numbers of a file.
pub(crate) type FileId = (u64, u64);

pub(crate) fn id(path: &Path) -> io::Result<FileId> {
    fs::metadata(path).map(|found| (found.dev(), found.ino()))
}

/// Returns options that create a file which only its owner can access.
pub(crate) fn private_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o600);
    options
}

pub(crate) fn private_directories() -> DirBuilder {
    let mut builder = DirBuilder::new();
    builder.mode(0o700);
    builder
}

/// Checks that this process may change a file, or create files in a directory. It opens nothing.
pub(crate) fn check_writable(path: &Path) -> io::Result<()> {
    let access = if path.is_dir() { Access::EXEC_OK } else { Access::READ_OK };
    #[cfg(not(target_os = "android"))]
    let flags = AtFlags::EACCESS;
    // Android rejects that flag, and has no programs that change their user.
    #[cfg(target_os = "android")]
    let flags = AtFlags::empty();
    Ok(accessat(CWD, path, access | Access::WRITE_OK, flags)?)
}
