//! The database's tables, and the refusal of a file that isn't ours.

use std::path::Path;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, OptionalExtension};

use super::boot_id::Boot;
use super::file::unusable;
use super::table::{SqlError, stamp};
use crate::Error;
use crate::store::queue::rules::RESIZE_RETENTION;
use crate::sys::BootTime;

/// "lsho": marks the file as ours, for file(1) and for us.
const APPLICATION: i32 = 0x6c73_686f;
/// The layout below.
const FORMAT: i32 = 2;
/// The layout before there were readers and permits; turned into the one below when met.
const WITHOUT_KINDS: i32 = 1;

/// Names and tokens are blobs: compared byte by byte, whatever they contain. Times are
/// nanoseconds of the boot clock, valid for the boot in `meta`. The row without a name (no lock has an
/// empty one) holds the largest fence ever granted: in a table of its own it would cost each grant a
/// second page in the log.
///
/// A kind is 0 for an exclusive tenure, 1 for a reader, 2 for permits; `count` and `capacity` are of
/// permits, and the `count` of one who waits for an exclusive tenure is of its fences. Readers wait behind all others, whatever their rank.
const TABLES: &str = "
CREATE TABLE tenure (
    name BLOB NOT NULL,
    token BLOB NOT NULL,
    kind INTEGER NOT NULL,
    count INTEGER NOT NULL,
    capacity INTEGER NOT NULL,
    fence INTEGER NOT NULL,
    until INTEGER NOT NULL,
    told INTEGER NOT NULL,
    claimed INTEGER NOT NULL,
    owner BLOB,
    profile TEXT NOT NULL,
    PRIMARY KEY (name, token)
) WITHOUT ROWID;
INSERT INTO tenure VALUES (x'', zeroblob(16), 0, 0, 0, 0, 0, 0, 0, NULL, '');
CREATE TABLE waiting (
    name BLOB NOT NULL,
    reads INTEGER NOT NULL,
    rank INTEGER NOT NULL,
    seq INTEGER NOT NULL,
    token BLOB NOT NULL,
    kind INTEGER NOT NULL,
    count INTEGER NOT NULL,
    capacity INTEGER NOT NULL,
    alive_until INTEGER NOT NULL,
    claim INTEGER NOT NULL,
    channel INTEGER NOT NULL,
    owner BLOB,
    profile TEXT NOT NULL,
    PRIMARY KEY (name, reads, rank, seq)
) WITHOUT ROWID;
CREATE UNIQUE INDEX waiting_token ON waiting (token, name);
";

/// The tables that no version changed.
const LASTING: &str = "
CREATE TABLE meta (
    id INTEGER PRIMARY KEY CHECK (id = 1),
    boot TEXT NOT NULL
);
CREATE TABLE tomb (
    token BLOB PRIMARY KEY,
    kind INTEGER NOT NULL,
    until INTEGER NOT NULL
) WITHOUT ROWID;
CREATE INDEX tomb_until ON tomb (until);
";

/// For the search for deadlocks; costs a waiter without an owner nothing. It is no part of the layout:
/// a version that doesn't know it keeps it too.
const BY_OWNER: &str =
    "CREATE INDEX IF NOT EXISTS waiting_owner ON waiting (owner) WHERE owner IS NOT NULL";

/// Cells and who watches them. They are no part of the layout: a version that doesn't know them lets
/// them be. The row without a name holds the largest version ever given out, and as its value the boot
/// that all the ends are counted in: such a version empties its own tables only.
const CELLS: &str = "
CREATE TABLE IF NOT EXISTS cell (
    name BLOB PRIMARY KEY NOT NULL,
    version INTEGER NOT NULL,
    until INTEGER,
    value BLOB NOT NULL
);
CREATE INDEX IF NOT EXISTS cell_until ON cell (until) WHERE until IS NOT NULL;
CREATE TABLE IF NOT EXISTS watch (
    name BLOB NOT NULL,
    channel INTEGER NOT NULL,
    until INTEGER NOT NULL,
    PRIMARY KEY (name, channel)
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS watch_until ON watch (until);
";

/// Takes what the first layout holds into the tables of this one. They have other names on purpose: a
/// program of the older version that has the file open finds no table from then on and says so, where
/// with the old names it would take one reader for the holder and free the lock under the others.
const GAIN_KINDS: &str = "
DELETE FROM tenure;
INSERT INTO tenure
  SELECT name, token, 0, 0, 0, fence, until, told, claimed, owner, profile FROM lock;
INSERT INTO waiting
  SELECT name, 0, rank, seq, token, 0, 0, 0, alive_until, claim, channel, owner, profile FROM waiter;
DROP TABLE waiter;
DROP TABLE lock;
";

/// For so many nanoseconds what has ended may still matter to whoever asks for the name, and more.
pub(super) const LEFT: u64 = 3_600_000_000_000;

/// Settings of each connection. The log is synced at checkpoints only: what a power cut takes is
/// void anyway, for it ends the boot, and the file stays whole.
pub(super) fn configure(connection: &Connection) -> rusqlite::Result<()> {
    connection.set_prepared_statement_cache_capacity(64);
    // Plan each statement once. Without this SQLite plans the search for a queue's head anew each
    // time a name is bound to it: a third of the cost of a step.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
    // Rows are small and a commit logs whole pages. Takes effect when the file is made.
    connection.pragma_update(None, "page_size", 1024)?;
    connection.pragma_update(None, "synchronous", "NORMAL")?;
    connection.pragma_update(None, "temp_store", "MEMORY")?;
    connection.pragma_update(None, "wal_autocheckpoint", 8000)
}

/// Rejects a database that belongs to another program, and returns whether this one is initialised.
pub(super) fn check_application(connection: &Connection, path: &Path) -> Result<bool, SqlError> {
    let (application, tables): (i32, i64) = connection.query_row(
        "SELECT application_id, (SELECT count(*) FROM sqlite_schema) FROM pragma_application_id",
        [],
        |row| Ok((row.get(0)?, row.get(1)?)),
    )?;
    if application != APPLICATION && (tables > 0 || application != 0) {
        return Err(unusable(path, "belongs to another program").into());
    }
    Ok(application == APPLICATION)
}

/// Makes or checks the tables, and empties them after a reboot. Runs inside a transaction. The boot that the
/// database counts in is `boot`, or that of others who use it now.
pub(super) fn ready(
    connection: &Connection,
    path: &Path,
    boot: &str,
    now: BootTime,
) -> Result<String, SqlError> {
    let format: i32 = connection.pragma_query_value(None, "user_version", |row| row.get(0))?;
    if !check_application(connection, path)? {
        connection.execute_batch(LASTING)?;
        connection.execute_batch(TABLES)?;
        connection.pragma_update(None, "application_id", APPLICATION)?;
        connection.pragma_update(None, "user_version", FORMAT)?;
    } else if format == WITHOUT_KINDS {
        connection.execute_batch(TABLES)?;
        connection.execute_batch(GAIN_KINDS)?;
        connection.pragma_update(None, "user_version", FORMAT)?;
    } else if format != FORMAT {
        let what = format!("has format {format}; this version of leasehold knows {FORMAT}");
        return Err(unusable(path, &what).into());
    }
    connection.execute_batch(BY_OWNER)?;
    let stored: Option<String> =
        connection.query_row("SELECT boot FROM meta", [], |row| row.get(0)).optional()?;
    let boot = match &stored {
        Some(stored) if stored != boot && Boot::lives(path, stored)? => stored.as_str(),
        _ => boot,
    };
    cells_ready(connection, boot, now)?;
    match &stored {
        None => {
            connection.execute("INSERT INTO meta (id, boot) VALUES (1, ?1)", [boot]).map(drop)?
        }
        Some(stored) if stored != boot => {
            connection.execute_batch(
                "DELETE FROM tenure WHERE name > x''; DELETE FROM waiting; DELETE FROM tomb;",
            )?;
            connection.execute("UPDATE meta SET boot = ?1", [boot])?;
        }
        Some(_) => {}
    }
    Ok(boot.to_owned())
}

/// Deletes what ran out, or was left by killed processes, under names that nobody asked for again.
pub(super) fn sweep(connection: &Connection, now: BootTime) -> rusqlite::Result<()> {
    let long_ago = stamp(BootTime::from_nanos(now.as_nanos().saturating_sub(LEFT)));
    connection.execute("DELETE FROM tenure WHERE name > x'' AND until < ?1", [long_ago])?;
    connection.execute("DELETE FROM waiting WHERE alive_until < ?1", [long_ago]).map(drop)
}

fn cells_ready(connection: &Connection, boot: &str, now: BootTime) -> rusqlite::Result<()> {
    connection.execute_batch(CELLS)?;
    let stored: Option<Vec<u8>> = connection
        .query_row("SELECT value FROM cell WHERE name = x''", [], |row| row.get(0))
        .optional()?;
    match stored {
        Some(stored) if stored == boot.as_bytes() => {}
        Some(_) => {
            connection.execute_batch(
                "DELETE FROM cell WHERE name > x'' AND name < x'FF'; DELETE FROM watch;",
            )?;
            // Changed numbers of permits, which programs are still to follow: their ends are in the old boot's time.
            let until = stamp(now + RESIZE_RETENTION);
            connection.execute("UPDATE cell SET until = ?1 WHERE name >= x'FF'", [until])?;
            connection.execute("UPDATE cell SET value = ?1 WHERE name = x''", [boot.as_bytes()])?;
        }
        None => {
            let first = "INSERT INTO cell VALUES (x'', 0, NULL, ?1)";
            connection.execute(first, [boot.as_bytes()])?;
        }
    }
    Ok(())
}

/// Whether there is no room left to write.
pub(super) fn is_full(cause: &rusqlite::Error) -> bool {
    use rusqlite::ffi::SQLITE_IOERR_SHMSIZE;
    // Or the log's shared memory could not be made longer.
    cause.sqlite_error_code() == Some(rusqlite::ErrorCode::DiskFull)
        || extended(cause) == Some(SQLITE_IOERR_SHMSIZE)
        || may_be_a_quota(cause)
}

/// Of a disk that is full SQLite says so; where it is a user's quota, or the most that a file may have, it says only
/// that it can't write.
fn may_be_a_quota(cause: &rusqlite::Error) -> bool {
    extended(cause) == Some(rusqlite::ffi::SQLITE_IOERR_WRITE)
}

fn extended(cause: &rusqlite::Error) -> Option<i32> {
    cause.sqlite_error().map(|error| error.extended_code)
}

/// An error that names the file.
pub(super) fn explain(path: &Path, error: SqlError) -> Error {
    let cause = match error {
        SqlError::Rules(error) => return error,
        SqlError::Sqlite(cause) => cause,
    };
    use rusqlite::ErrorCode as Code;
    let what = match cause.sqlite_error_code() {
        Some(Code::DatabaseBusy | Code::DatabaseLocked) => {
            return Error::new(
                crate::ErrorKind::StoreUnavailable,
                format!("the database {} is locked by another program", path.display()),
            )
            .with_source(cause);
        }
        Some(Code::NotADatabase) => "is not a SQLite database",
        Some(Code::DatabaseCorrupt) => "is damaged",
        Some(Code::ReadOnly) => "is read-only",
        Some(Code::CannotOpen | Code::PermissionDenied) => "can't be opened",
        _ if may_be_a_quota(&cause) => "can't be written: a quota is full, or the disk is faulty",
        _ if is_full(&cause) => "can't be written: the disk is full",
        Some(Code::SystemIoFailure) => "can't be read or written",
        _ => "failed",
    };
    unusable(path, what).with_source(cause)
}

#[cfg(test)]
mod tests {
    use super::super::table::SqliteTransaction;
    use super::*;
    use crate::Name;
    use crate::store::LockMode;
    use crate::store::queue::rules::{LockTable, Transaction};
    use crate::sys::{AttemptId, BootTime};

    /// A file as the version without kinds left it: one holder, one waiter, one tombstone, a fence.
    const OLD: &str = "
CREATE TABLE meta (id INTEGER PRIMARY KEY CHECK (id = 1), boot TEXT NOT NULL);
INSERT INTO meta VALUES (1, 'this boot');
CREATE TABLE lock (name BLOB PRIMARY KEY, token BLOB NOT NULL, fence INTEGER NOT NULL,
    until INTEGER NOT NULL, told INTEGER NOT NULL, claimed INTEGER NOT NULL, owner BLOB,
    profile TEXT NOT NULL) WITHOUT ROWID;
INSERT INTO lock VALUES (x'', zeroblob(16), 77, 0, 0, 0, NULL, '');
INSERT INTO lock VALUES (x'61', x'01010101010101010101010101010101', 76, 500, 400, 1, NULL, '{}');
CREATE TABLE waiter (name BLOB NOT NULL, rank INTEGER NOT NULL, seq INTEGER NOT NULL,
    token BLOB NOT NULL, alive_until INTEGER NOT NULL, claim INTEGER NOT NULL,
    channel INTEGER NOT NULL, owner BLOB, profile TEXT NOT NULL,
    PRIMARY KEY (name, rank, seq)) WITHOUT ROWID;
CREATE UNIQUE INDEX waiter_token ON waiter (token, name);
INSERT INTO waiter VALUES (x'61', -3, 9, x'02020202020202020202020202020202', 300, 50, 8, NULL, '{}');
CREATE TABLE tomb (token BLOB PRIMARY KEY, kind INTEGER NOT NULL, until INTEGER NOT NULL)
    WITHOUT ROWID;
CREATE INDEX tomb_until ON tomb (until);
INSERT INTO tomb VALUES (x'03030303030303030303030303030303', 1, 900);
PRAGMA application_id = 1819502703;
PRAGMA user_version = 1;";

    #[test]
    fn what_killed_processes_left_goes_when_the_file_is_opened() {
        let connection = Connection::open_in_memory().unwrap();
        let open = |now| {
            let now = BootTime::from_nanos(now);
            ready(&connection, Path::new("left.db"), "a boot", now).unwrap();
            sweep(&connection, now).unwrap();
            let count = "SELECT (SELECT count(*) FROM tenure) + (SELECT count(*) FROM waiting)";
            connection.query_row(count, [], |row| row.get::<_, i64>(0)).unwrap()
        };
        let first = open(0);
        for until in [500, 600] {
            let row = "INSERT INTO tenure VALUES (CAST(?1 AS BLOB), zeroblob(16), 0, 0, 0, 1, ?1, 0, 0, NULL, '{}')";
            connection.execute(row, [until]).unwrap();
            let row = "INSERT INTO waiting VALUES (CAST(?1 AS BLOB), 0, 0, 1, CAST(?1 AS BLOB), 0, 0, 0, ?1, 0, 0, NULL, '{}')";
            connection.execute(row, [until]).unwrap();
        }
        assert_eq!(open(LEFT), first + 4);
        assert_eq!(open(LEFT + 550), first + 2);
        assert_eq!(open(LEFT + 700), first, "the largest fence stays");
    }

    #[test]
    fn a_file_of_the_version_without_kinds_goes_on() {
        let connection = Connection::open_in_memory().unwrap();
        connection.execute_batch(OLD).unwrap();
        for _ in 0..2 {
            ready(&connection, Path::new("old.db"), "this boot", BootTime::default()).unwrap();
        }
        let mut book = SqliteTransaction(&connection);
        let name = Name::new("a").unwrap();
        let mut rows = book.rows(&name);
        let lease = rows.holder().unwrap().unwrap();
        assert_eq!(
            (lease.attempt_id, lease.mode),
            (AttemptId::from_bytes([1; 16]), LockMode::Exclusive)
        );
        assert_eq!(
            (lease.fencing_token, lease.until.as_nanos(), lease.provisional),
            (76, 500, true)
        );
        let head = rows.head().unwrap().unwrap();
        assert_eq!((head.waiter.attempt_id, head.readers), (AttemptId::from_bytes([2; 16]), false));
        assert_eq!(
            (head.waiter.mode, head.waiter.priority, head.waiter.seq),
            (LockMode::Exclusive, 3, 9)
        );
        let gone = AttemptId::from_bytes([3; 16]);
        assert!(rows.tombstone(&gone, BootTime::from_nanos(1)).unwrap().is_some());
        assert_eq!(rows.last_token().unwrap(), 77);
        // Cells end with the boot; their versions go on.
        connection
            .execute_batch(
                "UPDATE cell SET version = 9 WHERE name = x'';
                 INSERT INTO cell VALUES (x'61', 8, NULL, x'');
                 INSERT INTO watch VALUES (x'61', 1, 2);",
            )
            .unwrap();
        for (boot, left) in [("this boot", 3), ("the next", 1)] {
            ready(&connection, Path::new("old.db"), boot, BootTime::default()).unwrap();
            let count = "SELECT (SELECT count(*) FROM cell) + (SELECT count(*) FROM watch)";
            let count: i64 = connection.query_row(count, [], |row| row.get(0)).unwrap();
            assert_eq!(count, left, "{boot}");
        }
        let last = "SELECT version FROM cell WHERE name = x''";
        let last: i64 = connection.query_row(last, [], |row| row.get(0)).unwrap();
        assert_eq!(last, 9);
        // A program of that version that still has the file open must not go on as if nothing were.
        for table in ["lock", "waiter"] {
            connection.prepare(&format!("SELECT 1 FROM {table}")).unwrap_err();
        }
    }
}
