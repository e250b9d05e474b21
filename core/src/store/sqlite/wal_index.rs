//! The log's index, the file `-shm`: the memory in which connections see each other's commits.
//!
//! Who still has a deleted one open sees nothing of what others commit by the new one, so both would
//! hold a lock. Another connection is no help: SQLite shares an index among all connections of a
//! process, and gives the old one also to a client that comes later.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use super::file::{FileId, beside, identity_at, real, unusable};
use crate::Result;

/// The index that this process has open for a database.
pub(super) struct WalIndex {
    database: FileId,
    path: PathBuf,
    identity: Option<FileId>,
}

/// All that are open in this process. Used under a pass only: a forked child must find it unlocked.
static OPEN: Mutex<Vec<Weak<WalIndex>>> = Mutex::new(Vec::new());

fn all() -> MutexGuard<'static, Vec<Weak<WalIndex>>> {
    OPEN.lock().unwrap_or_else(PoisonError::into_inner)
}

impl WalIndex {
    /// The index of the database at `path`, to which a connection is open that has begun a
    /// transaction. To be dropped before that connection: what is found here is open still.
    pub(super) fn of(path: &Path, database: FileId) -> Arc<Self> {
        Self::known(database).unwrap_or_else(|| {
            let path = beside(&real(path), "-shm");
            let index = Arc::new(Self { database, identity: identity_at(&path), path });
            all().push(Arc::downgrade(&index));
            index
        })
    }

    /// That which every connection of this process to `database` has and will get, if there is one.
    pub(super) fn known(database: FileId) -> Option<Arc<Self>> {
        let mut all = all();
        all.retain(|index| index.strong_count() > 0);
        all.iter().filter_map(Weak::upgrade).find(|index| index.database == database)
    }

    /// Whether others, who come now, would use another one.
    pub(super) fn is_lost(&self) -> bool {
        self.identity.is_none() || identity_at(&self.path) != self.identity
    }

    /// Refuses the database at `path` where its index is lost.
    pub(super) fn check(&self, path: &Path) -> Result<()> {
        if !self.is_lost() {
            return Ok(());
        }
        let what = format!(
            "can't be used: {} was deleted while it was open; stop all processes that use the \
             database, then start them again",
            self.path.display()
        );
        Err(unusable(path, &what))
    }
}
