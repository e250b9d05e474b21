//! The store that is used if no URL is given.

use crate::{Error, ErrorKind, Result};

/// Returns `LEASEHOLD_URL` if it is set, or else the URL of the current user's SQLite file.
///
/// See [`connect_default`](crate::connect_default).
///
/// # Errors
/// Fails if `LEASEHOLD_URL` is empty or not UTF-8, or if it is unset and either the feature `sqlite` is
/// off or the home directory cannot be found.
pub fn default_url() -> Result<String> {
    match std::env::var("LEASEHOLD_URL") {
        // A deployment sets it to an empty value if the variable that it copies is missing.
        Ok(url) if url.is_empty() => Err(Error::invalid_input(
            "LEASEHOLD_URL is empty: set it to a store URL, or unset it to lock on this host only",
        )),
        Ok(url) => Ok(url),
        // The cause would show the value, which may contain a password.
        Err(std::env::VarError::NotUnicode(_)) => {
            Err(Error::invalid_input("LEASEHOLD_URL is not UTF-8"))
        }
        Err(std::env::VarError::NotPresent) => default_sqlite_url(),
    }
}

/// Returns the URL of the current user's default SQLite database, ignoring `LEASEHOLD_URL`.
///
/// This is for callers that read the variable themselves, for example because a thread has its own
/// environment.
///
/// # Errors
/// [`StoreFailed`](ErrorKind::StoreFailed) if the user's home directory cannot be found.
#[cfg(feature = "sqlite")]
pub fn default_sqlite_url() -> Result<String> {
    use std::sync::atomic::{AtomicBool, Ordering};

    static DEFAULT_STORE_LOGGED: AtomicBool = AtomicBool::new(false);

    let home = crate::internal::home_directory().map_err(|cause| {
        let message = "cannot find the home directory for the default store; set LEASEHOLD_URL or \
                       pass a store URL";
        Error::new(ErrorKind::StoreFailed, message).with_source(cause)
    })?;
    let path = home.join(".local/state/leasehold/locks.db");
    if !DEFAULT_STORE_LOGGED.swap(true, Ordering::Relaxed) {
        tracing::info!(path = %path.display(), "default store: locks of this user on this host");
    }
    leasehold_sqlite::SqliteUrl::from_path(&path).map(|url| url.to_string())
}

/// Fails, because this build has no default store.
#[cfg(not(feature = "sqlite"))]
pub fn default_sqlite_url() -> Result<String> {
    let message = "LEASEHOLD_URL is not set, and this build has no default store: set it, pass a store \
                   URL, or enable the feature `sqlite`";
    Err(Error::new(ErrorKind::Unsupported, message))
}
