//! Creates clients from URLs.

use crate::{Client, ClientOptions, Result, default_url, parse_url};

/// Creates a client for the store at `url`, such as `memory://`, `memory://name`, `sqlite:///path`,
/// `redis://[user:password@]host[:port][/database]`, `postgres://user@host/database` or
/// `etcd://host[:port]`. The [crate's documentation](crate#stores) lists all stores.
///
/// The client connects on its first request. If this build lacks the store, that request fails with
/// [`Unsupported`](crate::ErrorKind::Unsupported), and names the missing Cargo feature.
///
/// ```
/// let client = leasehold::connect("redis://localhost")?;
/// assert_eq!(client.url().unwrap().store(), "redis");
/// # Ok::<(), leasehold::Error>(())
/// ```
///
/// # Errors
/// [`InvalidInput`](crate::ErrorKind::InvalidInput) if `url` is not a valid store URL.
pub fn connect(url: &str) -> Result<Client> {
    connect_with(url, ClientOptions::default())
}

/// Creates a client for the store at `url`, with options.
///
/// # Errors
/// The errors of [`connect`], or [`InvalidInput`](crate::ErrorKind::InvalidInput) if an option is out
/// of range.
pub fn connect_with(url: &str, options: ClientOptions) -> Result<Client> {
    Client::from_url(parse_url(url)?, options)
}

/// Creates a client for the default store.
///
/// This is `LEASEHOLD_URL` if it is set. Otherwise it is the SQLite file
/// `~/.local/state/leasehold/locks.db` of the effective user, whose locks apply only to this user on
/// this host.
///
/// # Errors
/// The errors of [`connect`] and [`default_url`]. There is no fallback to another location.
pub fn connect_default() -> Result<Client> {
    connect(&default_url()?)
}
