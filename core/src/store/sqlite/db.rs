//! One database: its turnstile, its connection, and the one way to use them, a step.
//!
//! Order of locks: the turn (this process), the `flock` (all processes), the pass (no fork), the
//! connection. Only the first two may wait long; a fork waits for the last two alone.

use std::fs;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError, TryLockError, Weak};
use std::time::Duration;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags};
use rustix::fs::{Access, AtFlags, CWD, accessat};

use super::boot_id::Boot;
use super::file::{FileId, WriterLock, beside, identity, identity_at, prepare, real, unusable};
use super::schema::{LEFT, check_application, configure, explain, is_full, ready, sweep};
use super::table::{SqlError, SqliteTransaction};
use super::wal_index::WalIndex;
use crate::options::REQUEST_TIMEOUT;
use crate::sys::Timestamp;
use crate::sys::{BootTime, Clock, boot_id, fork};
use crate::{Error, Result};

/// How often a short turn of another process is waited out before the worker thread is asked: a
/// step takes about 30 µs, two thread hops take longer.
const PEEKS: u32 = 8;

/// A database file and this client's access to it.
pub(super) struct Db {
    path: PathBuf,
    clock: Arc<dyn Clock>,
    turn: Mutex<Option<WriterLock>>,
    open: Slot,
    boot: Mutex<Option<Boot>>,
    /// Whether the file was ever opened.
    was_open: AtomicBool,
    /// Set while `open` is locked.
    closed: AtomicBool,
}

/// Shared with what closes all before a fork: a database that is being dropped must be found, too.
type Slot = Arc<Mutex<Option<Open>>>;

struct Open {
    // First, so that it goes before the connection.
    index: Arc<WalIndex>,
    connection: Connection,
    /// A file that was removed or replaced must not be written on unseen.
    identity: FileId,
    /// When to look for what is over.
    sweep_at: BootTime,
}

impl Drop for Open {
    /// The last connection to be closed copies the log into the database: by a lost index that would
    /// be over what others have committed since.
    fn drop(&mut self) {
        if self.index.is_lost() {
            let _ = self.connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true);
        }
    }
}

/// Whether a step may wait for the file.
#[derive(Clone, Copy)]
pub(super) enum Blocking<'a> {
    No,
    /// And takes place only if this is still true when its turn has come.
    While(&'a dyn Fn() -> bool),
}

impl Blocking<'_> {
    fn is_allowed(self) -> bool {
        matches!(self, Self::While(_))
    }

    fn is_over(self) -> bool {
        matches!(self, Self::While(wanted) if !wanted())
    }
}

/// All databases of the process, to be closed before a fork.
static ALL: Mutex<Vec<Weak<Mutex<Option<Open>>>>> = Mutex::new(Vec::new());

impl Db {
    pub(super) fn new(path: &Path, clock: Arc<dyn Clock>) -> Arc<Self> {
        static HOOK: Once = Once::new();
        HOOK.call_once(|| fork::before_fork(close_all));
        let db = Arc::new(Self {
            path: path.to_owned(),
            clock,
            turn: Mutex::default(),
            open: Slot::default(),
            boot: Mutex::default(),
            was_open: AtomicBool::new(false),
            closed: AtomicBool::new(false),
        });
        let _pass = fork::block_fork();
        let mut all = lock(&ALL);
        all.retain(|open| open.strong_count() > 0);
        all.push(Arc::downgrade(&db.open));
        drop(all);
        db
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the file that this client had open was deleted: what gives something back must not
    /// make it anew. A file that isn't there *yet* is another matter: a tombstone may be the first
    /// thing that it is to hold.
    pub(super) fn is_gone(&self) -> bool {
        // Not by the connection: two who look at the same time, or one beside a step, must both see it.
        self.was_open.load(Ordering::Acquire) && self.is_missing()
    }

    /// Whether the file does not exist. A read must not create it, because the reader may be another
    /// user, such as root, whose files would lock the real users out.
    pub(super) fn is_missing(&self) -> bool {
        fs::metadata(&self.path).is_err_and(|cause| cause.kind() == std::io::ErrorKind::NotFound)
    }

    /// Waits for the current transaction and closes the connection. Later requests fail.
    pub(super) fn close(&self) {
        // A fork in the middle of SQLite's close would leave the child with its file locks.
        let _pass = fork::block_fork();
        let mut slot = lock(&self.open);
        self.closed.store(true, Ordering::Release);
        *slot = None;
        *lock(&self.boot) = None;
    }

    /// Locks the connection, which keeps [`close`](Self::close) from returning meanwhile.
    fn lock_unless_closed(&self) -> Result<MutexGuard<'_, Option<Open>>> {
        let slot = lock(&self.open);
        if self.closed.load(Ordering::Acquire) {
            return Err(Error::new(crate::ErrorKind::ShutDown, "the client was shut down"));
        }
        Ok(slot)
    }

    /// Runs `rules` in one transaction at one moment. None where others are at it and `wait` is
    /// [`Blocking::No`], or where it was given up meanwhile; nothing was done then.
    pub(super) fn step<T>(
        &self,
        wait: Blocking<'_>,
        rules: impl Fn(&mut SqliteTransaction<'_>, Timestamp) -> Result<T, SqlError>,
    ) -> Result<Option<T>> {
        let mut turn = match self.turn.try_lock() {
            Ok(turn) => turn,
            Err(TryLockError::Poisoned(turn)) => turn.into_inner(),
            Err(TryLockError::WouldBlock) if wait.is_allowed() => lock(&self.turn),
            Err(TryLockError::WouldBlock) => return Ok(None),
        };
        let Some(gate) = self.entered(&mut turn, wait)? else { return Ok(None) };
        if wait.is_over() {
            gate.leave();
            return Ok(None);
        }
        let done = self.transaction(wait, rules);
        gate.leave();
        match done {
            Ok(value) => Ok(Some(value)),
            Err(SqlError::Sqlite(cause)) if !wait.is_allowed() && busy(&cause) => Ok(None),
            Err(error) => Err(explain(&self.path, error)),
        }
    }

    /// The turnstile, when it is this client's turn.
    fn entered<'a>(
        &self,
        turn: &'a mut Option<WriterLock>,
        wait: Blocking<'_>,
    ) -> Result<Option<&'a WriterLock>> {
        loop {
            let gate = match &mut *turn {
                Some(gate) => gate,
                none => {
                    let _pass = fork::block_fork();
                    let _open = self.lock_unless_closed()?;
                    prepare(&self.path)?;
                    none.insert(WriterLock::open(&self.path)?)
                }
            };
            if !enter(gate, wait.is_allowed())? {
                return Ok(None);
            }
            if !gate.is_deleted() {
                break;
            }
            *turn = None;
        }
        Ok(turn.as_ref())
    }

    fn transaction<T>(
        &self,
        wait: Blocking<'_>,
        rules: impl Fn(&mut SqliteTransaction<'_>, Timestamp) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let _pass = fork::block_fork();
        let mut slot = self.lock_unless_closed()?;
        // Only a program that ignores the turnstile can be in the way here.
        let patience = if wait.is_allowed() { REQUEST_TIMEOUT } else { Duration::ZERO };
        let open = self.opened(&mut slot, patience)?;
        open.connection.busy_timeout(patience)?;
        let now = self.clock.now();
        if now >= open.sweep_at {
            open.sweep_at = now + Duration::from_nanos(LEFT);
            match sweep(&open.connection, now) {
                // Only to tidy up, for which a full disk has no room.
                Err(cause) if !is_full(&cause) => return Err(cause.into()),
                _ => {}
            }
        }
        let step = || {
            in_transaction(&open.connection, |connection| {
                rules(&mut SqliteTransaction(connection), self.clock.timestamp())
            })
        };
        match step() {
            Err(SqlError::Sqlite(cause)) if is_full(&cause) => {
                // A log that begins anew needs no more room: what is held on a full disk is renewed and given back.
                open.connection.execute_batch("PRAGMA wal_checkpoint(RESTART)")?;
                step()
            }
            done => done,
        }
    }

    /// The connection, made or made anew where the file at the path is not the one it was, or where others
    /// don't share its index.
    fn opened<'a>(
        &self,
        slot: &'a mut Option<Open>,
        patience: Duration,
    ) -> Result<&'a mut Open, SqlError> {
        if let Some(open) = slot.as_ref() {
            let what = if identity_at(&self.path) != Some(open.identity) {
                Some("the database was replaced; reopening")
            } else if open.index.is_lost() {
                Some("the index of the database's log was deleted; reopening")
            } else if lock(&self.boot).as_ref().is_some_and(Boot::is_lost) {
                Some("the side file that says who uses the database was deleted; reopening")
            } else {
                None
            };
            if let Some(what) = what {
                tracing::warn!(path = %self.path.display(), "{what}");
                *slot = None;
            }
        }
        match slot {
            Some(open) => Ok(open),
            none => {
                let open = none.insert(self.connect(patience)?);
                self.was_open.store(true, Ordering::Release);
                Ok(open)
            }
        }
    }

    fn connect(&self, patience: Duration) -> Result<Open, SqlError> {
        prepare(&self.path)?;
        let file = made(&real(&self.path)).map_err(|cause| {
            let read_only = cause.kind() == std::io::ErrorKind::ReadOnlyFilesystem
                || fs::metadata(&self.path).is_ok_and(|found| found.permissions().readonly());
            let what = if read_only { "is read-only" } else { "can't be opened" };
            unusable(&self.path, what).with_source(cause)
        })?;
        let boot = boot_id().map_err(|cause| {
            Error::new(crate::ErrorKind::StoreFailed, "the boot id can't be read")
                .with_source(cause)
        })?;
        if file.len() == 0 {
            // Left by a database that was deleted alone, and perhaps open still: SQLite would look in its log for
            // what it says. A log that is in use has a database that is not empty.
            let _ = fs::remove_file(beside(&real(&self.path), "-shm"));
        }
        let identity = identity(&file);
        if WalIndex::known(identity).is_some_and(|index| index.is_lost()) {
            // Other clients of this process have it open, and SQLite would give it to this one, too.
            close(|open| open.identity == identity);
        }
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(&self.path, flags)?;
        connection.busy_timeout(patience)?;
        configure(&connection)?;
        // Before the journal mode is changed, which is stored in the file.
        check_application(&connection, &self.path)?;
        log_ahead(&connection, &self.path)?;
        // In a transaction there is an index; nothing may be written before it was looked at.
        let index = in_transaction(&connection, |_| Ok(WalIndex::of(&self.path, identity)))?;
        let sweep_at = BootTime::default();
        let open = Open { index, connection, identity, sweep_at };
        open.index.check(&self.path)?;
        let boot = in_transaction(&open.connection, |connection| {
            ready(connection, &self.path, boot, self.clock.now())
        })?;
        *lock(&self.boot) = Some(Boot::join(&self.path, &boot)?);
        Ok(open)
    }
}

/// Makes the database's file where there is none: SQLite's log files take its mode over.
///
/// One that is there is only looked at. To close any descriptor of it, also one that was just opened, takes
/// from this process all locks on it, those of SQLite's other connections among them: then another process
/// could remove the log that they still write (sqlite.org/howtocorrupt.html, 2.2).
fn made(path: &Path) -> std::io::Result<fs::Metadata> {
    let new = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    match new {
        Err(cause) if cause.kind() == std::io::ErrorKind::AlreadyExists => {
            accessat(CWD, path, Access::READ_OK | Access::WRITE_OK, AtFlags::EACCESS)?;
            fs::metadata(path)
        }
        new => new?.metadata(),
    }
}

impl Drop for Db {
    fn drop(&mut self) {
        self.close();
    }
}

/// A write-ahead log: a commit is one append, and a process killed in the middle leaves the file
/// whole.
fn log_ahead(connection: &Connection, path: &Path) -> Result<(), SqlError> {
    let mode: String =
        connection.pragma_update_and_check(None, "journal_mode", "WAL", |row| row.get(0))?;
    if mode.eq_ignore_ascii_case("wal") {
        return Ok(());
    }
    Err(unusable(path, "can't have a write-ahead log where it is").into())
}

fn in_transaction<T>(
    connection: &Connection,
    body: impl FnOnce(&Connection) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    connection.prepare_cached("BEGIN IMMEDIATE")?.execute([])?;
    let done = body(connection).and_then(|value| {
        connection.prepare_cached("COMMIT")?.execute([])?;
        Ok(value)
    });
    if done.is_err() && !connection.is_autocommit() {
        // Fails only where SQLite has rolled back already.
        let _ = connection.execute_batch("ROLLBACK");
    }
    done
}

fn enter(gate: &WriterLock, wait: bool) -> Result<bool> {
    for _ in 0..PEEKS {
        if gate.enter(false)? {
            return Ok(true);
        }
        std::thread::yield_now();
    }
    if wait { gate.enter(true) } else { Ok(false) }
}

/// Closes every connection of the process before a fork. No step is under way: [`fork::pass`] holds them off.
fn close_all() {
    close(|_| true);
}

/// Closes those of the process's connections; each is opened again at its next use.
fn close(which: impl Fn(&Open) -> bool) {
    let Ok(all) = ALL.try_lock() else { return };
    for open in all.iter().filter_map(Weak::upgrade) {
        let mut slot = match open.try_lock() {
            Ok(slot) => slot,
            Err(TryLockError::Poisoned(slot)) => slot.into_inner(),
            Err(TryLockError::WouldBlock) => continue,
        };
        if let Some(open) = slot.take_if(|open| which(open)) {
            // All wait for this: the log is copied into the database by whoever closes it for good.
            let _ = open.connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true);
        }
    }
}

fn busy(cause: &rusqlite::Error) -> bool {
    use rusqlite::ErrorCode as Code;
    matches!(cause.sqlite_error_code(), Some(Code::DatabaseBusy | Code::DatabaseLocked))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
