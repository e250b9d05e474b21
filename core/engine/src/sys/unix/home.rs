//! Looks up the effective user's home directory in the password database.
//!
//! Under `sudo`, `$HOME` may belong to another user. Two processes that disagreed about the
//! directory would use different lock databases and would not exclude each other.

#![allow(unsafe_code)]

use std::ffi::{CStr, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

/// Returns the home directory of the effective uid.
///
/// # Errors
/// Fails if the password database cannot be read or has no entry for the uid.
pub fn directory() -> std::io::Result<PathBuf> {
    if !cfg!(any(target_os = "linux", target_os = "macos")) {
        return Err(std::io::Error::other("an app has only its own directories"));
    }
    let uid = rustix::process::geteuid().as_raw();
    let mut buffer = vec![0; 1024];
    loop {
        // SAFETY: an all-zero passwd is a valid value to be overwritten.
        let mut entry: libc::passwd = unsafe { std::mem::zeroed() };
        let mut found = std::ptr::null_mut();
        // SAFETY: all pointers are valid for the call, and the length is the buffer's.
        let code = unsafe {
            libc::getpwuid_r(uid, &mut entry, buffer.as_mut_ptr(), buffer.len(), &mut found)
        };
        if code == libc::ERANGE && buffer.len() < 1 << 20 {
            buffer.resize(buffer.len() * 4, 0);
            continue;
        }
        if code != 0 {
            return Err(std::io::Error::from_raw_os_error(code));
        }
        if found.is_null() || entry.pw_dir.is_null() {
            return Err(std::io::Error::new(
                std::io::ErrorKind::NotFound,
                format!("the password database has no home directory for uid {uid}"),
            ));
        }
        // SAFETY: pw_dir points to a NUL-terminated string inside `buffer`.
        let home = unsafe { CStr::from_ptr(entry.pw_dir) };
        return Ok(PathBuf::from(OsStr::from_bytes(home.to_bytes())));
    }
}
