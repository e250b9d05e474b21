//! Credentials that change while a client is running.

use std::fmt;

use crate::Result;
use crate::sys::BoxFuture;

/// A user and password. The `Debug` output hides both.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The user, or `None` for the one in the store's URL.
    pub username: Option<String>,
    /// The password or access token.
    pub password: String,
}

/// Supplies the credentials of Redis or a SQL database, such as the tokens of a cloud identity.
///
/// It is called for each new connection, on the shared runtime, and possibly concurrently. It must not
/// block, and should cache credentials that are expensive to get. Open connections are not
/// authenticated again: if the server closes one, the next uses new credentials.
pub trait CredentialsProvider: fmt::Debug + Send + Sync {
    /// Returns the current credentials. The future is dropped after 4 s.
    ///
    /// # Errors
    /// An error is reported as the cause of [`StoreUnavailable`](crate::ErrorKind::StoreUnavailable),
    /// and is retried like an outage. Its message must not contain a secret.
    fn credentials(&self) -> BoxFuture<'_, Result<Credentials>>;
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(***)")
    }
}

/// Returns the current content of a password file, without its line ending.
#[cfg(any(feature = "redis", feature = "sql"))]
pub(super) fn read_password_file(path: &str) -> Result<String> {
    let text = std::fs::read_to_string(path).map_err(|cause| {
        crate::Error::invalid_input(format!("cannot read the password file {path:?}"))
            .with_source(cause)
    })?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}
