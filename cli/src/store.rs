//! Creates a client from `--store` or the environment.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use leasehold::observability::AuditFile;
use leasehold::{Client, ClientOptions, StoreUrl};

use crate::exit::{Failure, code};

/// Creates a client for the `--store` URL, or for the default URL if `store` is `None`.
///
/// # Errors
/// Fails if the URL is invalid or specifies a memory store. A memory store is private to this
/// process, so its locks would appear to work without excluding other processes.
pub(crate) fn client(store: Option<&OsStr>) -> Result<Client, Failure> {
    connect(store, None)
}

/// Returns the URL of a subcommand that accepts it both as an argument and with `--store`.
///
/// # Errors
/// Fails if both are given.
pub(crate) fn select<'a>(
    argument: Option<&'a OsStr>,
    store: Option<&'a OsStr>,
) -> Result<Option<&'a OsStr>, Failure> {
    if argument.is_some() && store.is_some() {
        return Err(Failure::new(
            code::USAGE,
            "give the URL as an argument or with --store, not both",
        ));
    }
    Ok(argument.or(store))
}

/// Creates a client that appends administrative actions to the file `audit`, which defaults to
/// `LEASEHOLD_AUDIT`.
///
/// # Errors
/// Fails as [`client`] does, or if the audit file is not writable.
pub(crate) fn client_with_audit(
    store: Option<&OsStr>,
    audit: Option<PathBuf>,
) -> Result<Client, Failure> {
    connect(store, audit_path(audit).as_deref())
}

/// Returns `audit`, or else `LEASEHOLD_AUDIT`.
///
/// The variable is read here because clap rejects an empty value, which service files often set.
pub(crate) fn audit_path(audit: Option<PathBuf>) -> Option<PathBuf> {
    audit.or_else(|| {
        std::env::var_os("LEASEHOLD_AUDIT").filter(|name| !name.is_empty()).map(PathBuf::from)
    })
}

/// Returns the error message for a lock with no matching holder. It includes the store URL, because
/// the user may have selected the wrong store.
pub(crate) fn not_held_message(client: &Client, name: &str) -> String {
    let location = client.url().map(|url| format!(" in {url}")).unwrap_or_default();
    format!("lock {name:?} has no matching holder{location}")
}

fn connect(store: Option<&OsStr>, audit: Option<&Path>) -> Result<Client, Failure> {
    Ok(leasehold::connect_with(&url(store)?, client_options(audit)?)?)
}

/// Returns the `--store` URL, or the default URL if `store` is `None`.
pub(crate) fn url(store: Option<&OsStr>) -> Result<String, Failure> {
    let url = match store {
        Some(url) => url
            .to_str()
            // The message omits the URL, which may contain a password.
            .ok_or_else(|| {
                Failure::new(
                    code::USAGE,
                    "the URL given with --store or as an argument is not valid UTF-8",
                )
            })?
            .to_owned(),
        None => leasehold::default_url()?,
    };
    parse_shared(&url)?;
    Ok(url)
}

/// Parses the URL of a store that other processes can use too.
pub(crate) fn parse_shared(url: &str) -> Result<StoreUrl, Failure> {
    let url = leasehold::parse_url(url)?;
    if url.store() == "memory" {
        let message = format!(
            "the store {url} is private to this process and cannot exclude others: use \
             sqlite:///path or redis://host"
        );
        return Err(Failure::new(code::USAGE, message));
    }
    Ok(url)
}

/// Returns the options of this command's clients.
pub(crate) fn client_options(audit: Option<&Path>) -> Result<ClientOptions, Failure> {
    let mut options = ClientOptions::default().language("cli");
    options.audit = audit.map(AuditFile::open).transpose()?.map(|file| Arc::new(file) as _);
    Ok(options)
}
