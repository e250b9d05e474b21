//! The connection to one database, and the locking around each transaction.
//!
//! Locks are taken in this order: the `writer_lock` mutex (threads of this client), the `flock`
//! (all processes), the fork blocker, and the connection mutex. Only the first two can block for
//! long, and a fork waits only for the last two.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError, Weak};
use std::time::Duration;

use leasehold_engine::raw::limits::REQUEST_TIMEOUT;
use leasehold_engine::raw::sys::{Directory, boot_id, fork};
use leasehold_engine::raw::{BootTime, Env, Timestamp};
use leasehold_engine::{Error, Result};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags};

use super::boot_id::BootLock;
use super::file::{Location, db_error};
use super::schema::{
    STALE_ROW_RETENTION_NS, check_application, configure, init_schema, is_full, sweep,
    to_store_error,
};
use super::table::{SqlError, SqliteTransaction};
use super::wal_index::WalIndex;
use crate::sys::file::FileId;
use crate::sys::lock_file::LockFile;
use crate::sys::{connection, file};

/// A database file and this client's access to it.
pub(super) struct Db {
    path: PathBuf,
    pub(super) env: Env,
    /// The side file whose exclusive lock is held during each transaction.
    writer_lock: Mutex<Option<LockFile>>,
    open: ConnectionSlot,
    boot: Mutex<Option<BootLock>>,
    /// Whether the file was ever opened.
    was_open: AtomicBool,
    /// Whether the open file is another user's, in a place such as `/tmp`.
    may_be_planted: AtomicBool,
    /// Set while `open` is locked.
    closed: AtomicBool,
}

/// The connection. It is shared with the fork hook, which must also find a `Db` that is being
/// dropped.
type ConnectionSlot = Arc<Mutex<Option<OpenDb>>>;

struct OpenDb {
    // Declared first, so that it is dropped before the connection.
    index: Arc<WalIndex>,
    connection: Connection,
    // Dropped after the connection, whose paths may lead through it.
    _directory: Arc<Directory>,
    /// Used to detect that the database file was deleted or replaced.
    file_id: FileId,
    /// When to next delete stale rows.
    sweep_at: BootTime,
}

impl Drop for OpenDb {
    /// Skips the checkpoint that SQLite runs when the last connection closes, if the WAL index was
    /// deleted. A checkpoint from a stale index would overwrite other processes' commits.
    fn drop(&mut self) {
        if self.index.is_deleted() {
            let _ = self.connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true);
        }
    }
}

/// Returns whether the caller still awaits a request. It is asked once the database has been locked.
pub(super) type IsWanted<'a> = &'a dyn Fn() -> bool;

/// All connections of this process, which are closed before a fork.
static CONNECTIONS: Mutex<Vec<Weak<Mutex<Option<OpenDb>>>>> = Mutex::new(Vec::new());

impl Db {
    pub(super) fn new(path: &Path, env: Env) -> Arc<Self> {
        fork::before_fork(close_all);
        let db = Arc::new(Self {
            path: path.to_owned(),
            env,
            writer_lock: Mutex::default(),
            open: ConnectionSlot::default(),
            boot: Mutex::default(),
            was_open: AtomicBool::new(false),
            may_be_planted: AtomicBool::new(false),
            closed: AtomicBool::new(false),
        });
        let _fork_blocker = fork::block_fork();
        let mut all = lock(&CONNECTIONS);
        all.retain(|open| open.strong_count() > 0);
        all.push(Arc::downgrade(&db.open));
        drop(all);
        db
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns whether the file was deleted after this client opened it. A renewal or release must
    /// not recreate such a file. A release may create a file that never existed, because it may
    /// have to store a tombstone.
    pub(super) fn was_deleted(&self) -> bool {
        // This uses a flag and not the connection, so that concurrent callers all see the deletion.
        self.was_open.load(Ordering::Acquire) && self.is_missing()
    }

    /// Returns whether the file does not exist. A read must not create it, because the reader may
    /// be another user, such as root, whose files would lock the real users out.
    pub(super) fn is_missing(&self) -> bool {
        fs::metadata(&self.path).is_err_and(|cause| cause.kind() == std::io::ErrorKind::NotFound)
    }

    /// Root may inspect a database that another user may have planted, but must not rely on its locks.
    /// The caller must be in a transaction.
    pub(super) fn check_not_planted(&self) -> Result<()> {
        if !self.may_be_planted.load(Ordering::Acquire) {
            return Ok(());
        }
        let problem = "belongs to another user, and any user could have created it: acquire its \
                       locks as its owner, or choose another path";
        Err(db_error(&self.path, problem))
    }

    /// Waits for the current transaction and closes the connection. Later requests fail.
    pub(super) fn close(&self) {
        // A fork in the middle of SQLite's close would leave the child with its file locks.
        let _fork_blocker = fork::block_fork();
        let mut slot = lock(&self.open);
        self.closed.store(true, Ordering::Release);
        *slot = None;
        *lock(&self.boot) = None;
        // Windows cannot delete an open file. A request that waits for this one keeps it open.
        if let Ok(mut file) = self.writer_lock.try_lock() {
            *file = None;
        }
    }

    /// Locks the connection, or fails if it is closed. [`close`](Self::close) waits for the guard.
    fn lock_unless_closed(&self) -> Result<MutexGuard<'_, Option<OpenDb>>> {
        let slot = lock(&self.open);
        if self.closed.load(Ordering::Acquire) {
            return Err(Error::new(
                leasehold_engine::ErrorKind::ShutDown,
                "the client was shut down",
            ));
        }
        Ok(slot)
    }

    /// Runs `operation` in one transaction, with one timestamp.
    ///
    /// It blocks while the database is locked, and fails without any effect if it is no longer wanted then.
    pub(super) fn transact<T>(
        &self,
        is_wanted: IsWanted<'_>,
        operation: impl Fn(&mut SqliteTransaction<'_>, Timestamp) -> Result<T, SqlError>,
    ) -> Result<T> {
        let mut writer_lock = lock(&self.writer_lock);
        let file_lock = self.lock_writer(writer_lock.take())?;
        let result = is_wanted().then(|| self.transact_locked(operation));
        writer_lock.insert(file_lock).unlock();
        result.ok_or_else(Error::no_response)?.map_err(|error| to_store_error(&self.path, error))
    }

    /// Acquires the writer lock, reopening its file if that was deleted.
    fn lock_writer(&self, mut open: Option<LockFile>) -> Result<LockFile> {
        loop {
            let file_lock = match open.take() {
                Some(file_lock) => file_lock,
                None => {
                    let _fork_blocker = fork::block_fork();
                    let _open = self.lock_unless_closed()?;
                    Location::prepare(&self.path)?.open_lock_file("-flock")?
                }
            };
            file_lock.lock().map_err(|cause| {
                db_error(&self.path, "cannot be used: locking its side file failed")
                    .with_source(cause)
            })?;
            if !file_lock.is_deleted() {
                return Ok(file_lock);
            }
        }
    }

    fn transact_locked<T>(
        &self,
        operation: impl Fn(&mut SqliteTransaction<'_>, Timestamp) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let _fork_blocker = fork::block_fork();
        let mut slot = self.lock_unless_closed()?;
        let open = self.ensure_open(&mut slot)?;
        let now = self.env.now();
        if now >= open.sweep_at {
            open.sweep_at = now + Duration::from_nanos(STALE_ROW_RETENTION_NS);
            match sweep(&open.connection, now) {
                // The sweep is optional, so it must not fail the request when the disk is full.
                Err(cause) if !is_full(&cause) => return Err(cause.into()),
                Err(error) => {
                    self.env.log(move || tracing::warn!(%error, "could not delete expired records"))
                }
                Ok(()) => {}
            }
        }
        let transact = || {
            in_transaction(&open.connection, |connection| {
                operation(&mut SqliteTransaction(connection, None), self.env.timestamp())
            })
        };
        match transact() {
            Err(SqlError::Sqlite(cause)) if is_full(&cause) => {
                // A restarted WAL reuses its space, so leases can still be renewed and released on
                // a full disk.
                open.connection.execute_batch("PRAGMA wal_checkpoint(RESTART)")?;
                transact()
            }
            result => result,
        }
    }

    /// Returns the connection. It is opened on first use, and reopened if the database, its WAL
    /// index or its boot file was deleted or replaced.
    fn ensure_open<'a>(&self, slot: &'a mut Option<OpenDb>) -> Result<&'a mut OpenDb, SqlError> {
        if let Some(open) = slot.as_ref() {
            let warning = if file::id(&self.path).ok() != Some(open.file_id) {
                Some("the database was replaced; reopening")
            } else if open.index.is_deleted() {
                Some("the database's WAL index (-shm file) was deleted; reopening")
            } else if lock(&self.boot).as_ref().is_some_and(BootLock::is_deleted) {
                Some("the database's boot file was deleted; reopening")
            } else {
                None
            };
            if let Some(warning) = warning {
                let path = self.path.clone();
                self.env.log(move || tracing::warn!(path = %path.display(), "{warning}"));
                *slot = None;
            }
        }
        match slot {
            Some(open) => Ok(open),
            none => {
                let open = none.insert(self.connect()?);
                self.was_open.store(true, Ordering::Release);
                Ok(open)
            }
        }
    }

    fn connect(&self) -> Result<OpenDb, SqlError> {
        let location = Location::prepare(&self.path)?;
        location.check_sqlite_files()?;
        let (file_id, is_empty) = create_if_missing(&location.file("")).map_err(|cause| {
            let read_only = cause.kind() == std::io::ErrorKind::ReadOnlyFilesystem
                || fs::metadata(&self.path).is_ok_and(|found| found.permissions().readonly());
            let problem = if read_only { "is read-only" } else { "cannot be opened" };
            db_error(&self.path, problem).with_source(cause)
        })?;
        let boot = boot_id().map_err(|cause| {
            Error::new(leasehold_engine::ErrorKind::StoreFailed, "cannot read the system's boot id")
                .with_source(cause)
        })?;
        if is_empty {
            // An index next to an empty database is left over from a deleted one, and may still be
            // open elsewhere. SQLite would follow it into the wrong WAL. A database whose WAL is in
            // use is never empty.
            let _ = fs::remove_file(location.file("-shm"));
        }
        if WalIndex::find(file_id).is_some_and(|index| index.is_deleted()) {
            // Other clients in this process have the deleted index open, and SQLite would share it
            // with the new connection.
            close_matching(|open| open.file_id == file_id);
        }
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let (directory, connection) = connection::open(&location.directory, &location.name, flags)?;
        // SQLite can be busy only because of a program that does not take the writer lock.
        connection.busy_timeout(REQUEST_TIMEOUT)?;
        configure(&connection)?;
        // Check this first, because changing the journal mode modifies the file.
        check_application(&connection, &self.path)?;
        enable_wal(&connection, &self.path)?;
        // The index is only certain to exist in a transaction. It must be checked before any write.
        let index = in_transaction(&connection, |_| Ok(WalIndex::of(&location, file_id)))?;
        let sweep_at = BootTime::default();
        let open = OpenDb { index, connection, _directory: directory, file_id, sweep_at };
        // In a directory such as /tmp, another user may have created a file since the first check.
        let current = Location::prepare(&self.path)?;
        current.check_sqlite_files()?;
        let may_be_planted = location.owner.may_be_planted() || current.owner.may_be_planted();
        self.may_be_planted.store(may_be_planted, Ordering::Release);
        open.index.check(&self.path)?;
        let boot = in_transaction(&open.connection, |connection| {
            init_schema(connection, &location, boot, self.env.now())
        })?;
        *lock(&self.boot) = Some(BootLock::join(&location, &boot)?);
        Ok(open)
    }
}

/// Creates the database file with mode 0600, which SQLite copies to its WAL files. Returns its id, and
/// whether it is empty.
///
/// An existing file must not be opened here. Closing any descriptor of a file drops all of this
/// process's POSIX locks on it, including those of other SQLite connections. Another process could
/// then delete a WAL that is still in use (sqlite.org/howtocorrupt.html, section 2.2).
fn create_if_missing(path: &Path) -> std::io::Result<(FileId, bool)> {
    match file::private_options().write(true).create_new(true).open(path) {
        Err(cause) if cause.kind() == std::io::ErrorKind::AlreadyExists => {
            file::check_writable(path)?
        }
        created => drop(created?),
    }
    Ok((file::id(path)?, fs::metadata(path)?.len() == 0))
}

impl Drop for Db {
    fn drop(&mut self) {
        self.close();
    }
}

/// Enables write-ahead logging. A commit is then one append, and a process that is killed during it
/// leaves the database intact.
fn enable_wal(connection: &Connection, path: &Path) -> Result<(), SqlError> {
    let mode: String =
        connection.pragma_update_and_check(None, "journal_mode", "WAL", |row| row.get(0))?;
    if mode.eq_ignore_ascii_case("wal") {
        return Ok(());
    }
    Err(db_error(path, "is on a file system that does not support WAL mode").into())
}

fn in_transaction<T>(
    connection: &Connection,
    body: impl FnOnce(&Connection) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    connection.prepare_cached("BEGIN IMMEDIATE")?.execute([])?;
    let result = body(connection).and_then(|value| {
        connection.prepare_cached("COMMIT")?.execute([])?;
        Ok(value)
    });
    if result.is_err() && !connection.is_autocommit() {
        // This fails only if SQLite has already rolled back.
        let _ = connection.execute_batch("ROLLBACK");
    }
    result
}

/// Closes every connection of the process before a fork. No transaction is running, because each
/// one calls [`fork::block_fork`].
fn close_all() {
    close_matching(|_| true);
}

/// Closes the idle connections that match `predicate`. Each is reopened on its next use.
fn close_matching(predicate: impl Fn(&OpenDb) -> bool) {
    let Ok(all) = CONNECTIONS.try_lock() else { return };
    for open in all.iter().filter_map(Weak::upgrade) {
        let mut slot = match open.try_lock() {
            Ok(slot) => slot,
            Err(TryLockError::Poisoned(slot)) => slot.into_inner(),
            Err(TryLockError::WouldBlock) => continue,
        };
        if let Some(open) = slot.take_if(|open| predicate(open)) {
            // Skip the checkpoint, because other threads are waiting. A later close will run it.
            let _ = open.connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
