//! Credentials that change while a client is running.

use std::fmt;

use derive_setters::Setters;

use crate::Result;
use crate::runtime::read_text_file;
use crate::sys::BoxFuture;

/// A user and password. The `Debug` output hides both.
#[derive(Clone, PartialEq, Eq, Setters)]
#[setters(strip_option, into)]
#[non_exhaustive]
pub struct Credentials {
    /// The user, or `None` for the one in the store's URL.
    pub username: Option<String>,
    /// The password or access token.
    pub password: String,
}

impl Credentials {
    /// Creates credentials with `password`, for the user in the store's URL.
    #[must_use]
    pub fn new(password: impl Into<String>) -> Self {
        Self { username: None, password: password.into() }
    }
}

/// Supplies the credentials of Redis or a SQL database, such as the tokens of a cloud identity.
///
/// It is called for each new connection, possibly concurrently, on a thread of its own that has a
/// tokio runtime. It should cache credentials that are expensive to get. Open connections are not
/// authenticated again: if the server closes one, the next uses new credentials.
///
/// ```
/// use leasehold::{BoxFuture, Client, ClientOptions, Credentials, CredentialsProvider, Result};
///
/// # async fn fetch_token() -> Result<String> { Ok(String::new()) }
/// #[derive(Debug)]
/// struct CloudIdentity;
///
/// impl CredentialsProvider for CloudIdentity {
///     fn credentials(&self) -> BoxFuture<'_, Result<Credentials>> {
///         Box::pin(async { Ok(Credentials::new(fetch_token().await?).username("app")) })
///     }
/// }
///
/// let options = ClientOptions::default().credentials(std::sync::Arc::new(CloudIdentity));
/// let client = leasehold::connect_with("rediss://cache.internal", options)?;
/// # Ok::<(), leasehold::Error>(())
/// ```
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
pub async fn read_password_file(path: &str) -> Result<String> {
    let text = read_text_file(path).await.map_err(|cause| {
        crate::Error::invalid_input(format!("cannot read the password file {path:?}"))
            .with_source(cause)
    })?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}
