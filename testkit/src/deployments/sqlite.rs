//! SQLite, with a file per namespace.

use std::path::Path;

use leasehold::{Error, ErrorKind};
use tempfile::TempDir;

use super::{Deployment, Kind};
use crate::suite::Need;
use crate::tier::Tier;
use crate::{Process, pause_between_transactions, tempdir};

pub(super) const SQLITE: Kind = Kind {
    name: "sqlite",
    server: "sqlite",
    tier: Tier::Basic,
    schemes: &["sqlite"],
    start: || Ok(Box::new(Sqlite(tempdir("sqlite").map_err(|error| error.to_string())?))),
    // A directory per namespace, because a database has side files.
    isolate: |url, namespace| format!("{url}-{namespace}/locks.db"),
    remove,
};

struct Sqlite(TempDir);

impl Deployment for Sqlite {
    fn url_with(&self, _: &str) -> String {
        format!("sqlite://{}/store", self.0.path().display())
    }

    fn offers(&self) -> &[Need] {
        &[Need::Processes, Need::Persistence]
    }

    fn pause(&self, client: &Process, url: &str) {
        pause(client, url);
    }
}

/// A client that is paused in a SQLite transaction would block all others.
pub(super) fn pause(client: &Process, url: &str) {
    match path(url) {
        Some(path) => pause_between_transactions(client, path),
        None => client.pause(),
    }
}

fn path(url: &str) -> Option<&Path> {
    url.strip_prefix("sqlite://").map(Path::new)
}

fn remove(url: &str) -> leasehold::Result<()> {
    let dir = path(url).and_then(Path::parent).filter(|dir| dir.exists());
    let removed = dir.map_or(Ok(()), std::fs::remove_dir_all);
    removed.map_err(|error| Error::new(ErrorKind::StoreFailed, error.to_string()))
}
