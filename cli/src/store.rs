//! From `--store` to a client.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use leasehold::{AuditFile, Client, ClientOptions, StoreUrl};

use crate::exit::{Failure, code};

/// A client of the store that the command line, or else the environment, names.
///
/// # Errors
/// For what is no URL of a store, and for a memory store: it would end with this process and
/// exclude nobody, which looks like a lock that works.
pub(crate) fn client(store: Option<&OsStr>) -> Result<Client, Failure> {
    opened(store, None)
}

/// The same, with a file to which its interferences are appended: `audit`, or else what `LEASEHOLD_AUDIT` names.
/// Read here, for an option's own variable may not be empty, as what a service file sets often is.
///
/// # Errors
/// As [`client`], and for a file that can't be written.
pub(crate) fn audited(store: Option<&OsStr>, audit: Option<PathBuf>) -> Result<Client, Failure> {
    let audit = audit.or_else(|| {
        std::env::var_os("LEASEHOLD_AUDIT").filter(|name| !name.is_empty()).map(PathBuf::from)
    });
    opened(store, audit.as_deref())
}

/// Where `name` was looked for: that no one holds it there may be because it is the wrong store.
pub(crate) fn not_held(client: &Client, name: &str) -> String {
    let place = client.url().map(|url| format!(" in {url}")).unwrap_or_default();
    format!("lock {name:?} has no matching holder{place}")
}

fn opened(store: Option<&OsStr>, audit: Option<&Path>) -> Result<Client, Failure> {
    let url = match store {
        Some(url) => url
            .to_str()
            // Not shown: it may hold a password.
            .ok_or_else(|| {
                Failure::new(code::USAGE, "the URL given with --store is not valid UTF-8")
            })?
            .to_owned(),
        None => leasehold::default_url()?,
    };
    let audit = audit.map(AuditFile::open).transpose()?.map(|file| Arc::new(file) as _);
    let options =
        ClientOptions { language: Some("cli".to_owned()), audit, ..ClientOptions::default() };
    let client = Client::with_options(&url, options)?;
    if let Some(memory @ StoreUrl::Memory { .. }) = client.url() {
        return Err(Failure::new(
            code::USAGE,
            format!(
                "the store {memory} is private to this process and cannot exclude others: use \
                 sqlite:///path or redis://host"
            ),
        ));
    }
    Ok(client)
}
