//! Opens SQLite in a [`Directory`].
//!
//! SQLite resolves the links in a path, and later creates and deletes its side files by the result. That
//! would turn a pinned directory back into a path that another user can redirect. Such a database
//! therefore uses a copy of the default VFS that leaves the path as it is.

#![allow(unsafe_code)]

use std::ffi::{CStr, OsStr, c_char, c_int};
use std::sync::{Arc, Mutex, Weak};

use leasehold_engine::raw::sys::{Directory, lock};
use rusqlite::{Connection, OpenFlags, ffi};

use super::file;

const VFS_NAME: &CStr = c"leasehold-pinned";

/// The pinned directories of the open connections. Those to one database must share a descriptor,
/// because the last deletes the WAL index by the path with which the first has opened it.
static PINNED: Mutex<Vec<Weak<Directory>>> = Mutex::new(Vec::new());

/// Opens the database `name`. The returned directory must outlive the connection. The caller must
/// block forks.
pub(crate) fn open(
    directory: &Directory,
    name: &OsStr,
    flags: OpenFlags,
) -> rusqlite::Result<(Arc<Directory>, Connection)> {
    if !directory.is_pinned() {
        let flags = flags | OpenFlags::SQLITE_OPEN_NOFOLLOW;
        let connection = Connection::open_with_flags(directory.join(name), flags)?;
        return Ok((Arc::new(directory.clone()), connection));
    }
    register_vfs();
    let directory = share(directory);
    let connection = Connection::open_with_flags_and_vfs(directory.join(name), flags, VFS_NAME)?;
    Ok((directory, connection))
}

fn share(directory: &Directory) -> Arc<Directory> {
    let id = |directory: &Directory| file::id(&directory.join("")).ok();
    let is_same =
        |open: &Arc<Directory>| open.path() == directory.path() && id(open) == id(directory);
    let mut pinned = lock(&PINNED);
    pinned.retain(|open| open.strong_count() > 0);
    if let Some(open) = pinned.iter().filter_map(Weak::upgrade).find(is_same) {
        return open;
    }
    let directory = Arc::new(directory.clone());
    pinned.push(Arc::downgrade(&directory));
    directory
}

/// If this fails, opening a connection reports that the VFS is missing.
fn register_vfs() {
    static REGISTRATION: Mutex<()> = Mutex::new(());
    let _registration = lock(&REGISTRATION);
    // SAFETY: the names are static C strings. SQLite's own VFS is static, and its methods use only fields
    // that the copy has too. The copy is never freed.
    unsafe {
        if ffi::sqlite3_vfs_find(VFS_NAME.as_ptr()).is_null()
            && let Some(unix) = ffi::sqlite3_vfs_find(c"unix".as_ptr()).as_ref()
        {
            let copy = ffi::sqlite3_vfs {
                zName: VFS_NAME.as_ptr(),
                xFullPathname: Some(copy_path),
                ..*unix
            };
            ffi::sqlite3_vfs_register(Box::into_raw(Box::new(copy)), 0);
        }
    }
}

unsafe extern "C" fn copy_path(
    _vfs: *mut ffi::sqlite3_vfs,
    path: *const c_char,
    capacity: c_int,
    output: *mut c_char,
) -> c_int {
    // SAFETY: SQLite passes a C string.
    let length = unsafe { CStr::from_ptr(path) }.to_bytes_with_nul().len();
    if length > usize::try_from(capacity).unwrap_or_default() {
        return ffi::SQLITE_CANTOPEN;
    }
    // SAFETY: `path` has `length` bytes, and `output` has room for `capacity`.
    unsafe { std::ptr::copy(path, output, length) };
    ffi::SQLITE_OK
}
