//! Opens SQLite in a [`Directory`].

use std::ffi::OsStr;
use std::sync::Arc;

use leasehold_engine::raw::sys::Directory;
use rusqlite::{Connection, OpenFlags};

/// Opens the database `name`.
pub(crate) fn open(
    directory: &Directory,
    name: &OsStr,
    flags: OpenFlags,
) -> rusqlite::Result<(Arc<Directory>, Connection)> {
    let connection = Connection::open_with_flags(directory.join(name), flags)?;
    Ok((Arc::new(directory.clone()), connection))
}
