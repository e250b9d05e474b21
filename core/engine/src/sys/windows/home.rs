//! Looks up the user's profile directory.
//!
//! Two processes that disagreed about the directory would use different lock databases and would not
//! exclude each other. That rules out `%USERPROFILE%`, and also `AppData`, whose writes Windows
//! redirects for programs from the Microsoft Store, such as its Python.

use std::io;
use std::path::PathBuf;

use known_folders::{KnownFolder, get_known_folder_path};

/// Returns the directory in which this user's files are kept.
pub fn directory() -> io::Result<PathBuf> {
    let missing = || io::Error::new(io::ErrorKind::NotFound, "the user has no profile directory");
    get_known_folder_path(KnownFolder::Profile).ok_or_else(missing)
}
