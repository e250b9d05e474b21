//! Finds out what kind of file system a path is on.

use std::io;
use std::path::{Component, Path, Prefix};

/// Returns the name of the file system that `dir` is on, if other hosts may share it. A mapped drive
/// resolves to a UNC path, and so do the files of WSL.
pub(crate) fn shared_file_system(dir: &Path) -> io::Result<Option<&'static str>> {
    // Some RAM disks cannot resolve a path.
    let resolved = dir.canonicalize().or_else(|_| std::path::absolute(dir))?;
    let Some(Component::Prefix(prefix)) = resolved.components().next() else { return Ok(None) };
    Ok(matches!(prefix.kind(), Prefix::UNC(..) | Prefix::VerbatimUNC(..)).then_some("a share"))
}

pub(crate) fn is_mounted_file(_: &Path) -> bool {
    false
}
