//! Detects deletion of the WAL index, the `-shm` file through which connections see new commits.
//!
//! A process that has a deleted index open does not see commits made through the new one, so two
//! processes could hold the same lock. Opening another connection does not help, because SQLite
//! shares one index among all connections of a process.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use leasehold_engine::Result;

use super::file::{Location, db_error};
use crate::sys::file;
use crate::sys::file::FileId;

/// The index that this process has open for a database.
pub(super) struct WalIndex {
    database: FileId,
    path: PathBuf,
    file_id: Option<FileId>,
}

/// The indexes that this process has open. Callers must block forks, so that a child never inherits
/// this mutex locked.
static OPEN_INDEXES: Mutex<Vec<Weak<WalIndex>>> = Mutex::new(Vec::new());

fn open_indexes() -> MutexGuard<'static, Vec<Weak<WalIndex>>> {
    OPEN_INDEXES.lock().unwrap_or_else(PoisonError::into_inner)
}

impl WalIndex {
    /// Returns the index of the database at `location`. The caller's connection must be in a
    /// transaction.
    ///
    /// Drop the result before that connection, so that only open indexes are registered.
    pub(super) fn of(location: &Location<'_>, database: FileId) -> Arc<Self> {
        Self::find(database).unwrap_or_else(|| {
            let path = location.public_path("-shm");
            let index = Arc::new(Self { database, file_id: file::id(&path).ok(), path });
            open_indexes().push(Arc::downgrade(&index));
            index
        })
    }

    /// Returns the index that this process's connections to `database` share, if one is open.
    pub(super) fn find(database: FileId) -> Option<Arc<Self>> {
        let mut open_indexes = open_indexes();
        open_indexes.retain(|index| index.strong_count() > 0);
        open_indexes.iter().filter_map(Weak::upgrade).find(|index| index.database == database)
    }

    /// Returns whether the file was deleted or replaced, so that other processes use another one.
    pub(super) fn is_deleted(&self) -> bool {
        self.file_id.is_none() || file::id(&self.path).ok() != self.file_id
    }

    /// Fails if the index of the database at `path` was deleted.
    pub(super) fn check(&self, path: &Path) -> Result<()> {
        if !self.is_deleted() {
            return Ok(());
        }
        let problem = format!(
            "cannot be used: {} was deleted while it was open; stop all processes that use the \
             database, then start them again",
            self.path.display()
        );
        Err(db_error(path, &problem))
    }
}
