//! Creates, migrates and validates the database schema, and translates SQLite errors.

use std::path::Path;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, OptionalExtension};

use super::boot_id::BootLock;
use super::file::db_error;
use super::table::{SqlError, to_sql_time};
use crate::Error;
use crate::store::queue::rules::RESIZE_RETENTION;
use crate::sys::BootTime;

/// The `application_id` that identifies a leasehold database: "lsho" in ASCII.
const APPLICATION_ID: i32 = 0x6c73_686f;
/// The current schema version, stored as `user_version`.
const SCHEMA_VERSION: i32 = 2;
/// The schema version without readers and permits. It is migrated when the database is opened.
const EXCLUSIVE_ONLY_VERSION: i32 = 1;

/// The tables of leases (`tenure`) and waiters (`waiting`).
///
/// Names and attempt ids (`token`) are blobs, so that they compare bytewise. Times are nanoseconds
/// on the boot clock, and are valid for the boot in `meta`. Other columns:
/// * `kind` is 0 for exclusive, 1 for shared and 2 for permits.
/// * `count` and `capacity` describe permits. For an exclusive waiter, `count` is the number of
///   fencing tokens to reserve.
/// * `fence` is the fencing token, `told` is the holder's deadline, and `claimed` marks a
///   provisional lease.
/// * `reads` sorts readers last, `rank` is the negated priority, and `claim` is the hand-off ttl.
/// * `profile` is the client info as JSON.
///
/// The lease row with an empty name, which no lock can have, stores the last fencing token. A
/// separate table would add a second WAL page to every grant.
const LOCK_TABLES: &str = "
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

/// The tables that are the same in every schema version.
const COMMON_TABLES: &str = "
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

/// An index for deadlock detection, which omits waiters without an owner. It needs no new schema
/// version, because SQLite maintains it for older clients too.
const OWNER_INDEX: &str =
    "CREATE INDEX IF NOT EXISTS waiting_owner ON waiting (owner) WHERE owner IS NOT NULL";

/// The tables of key-value entries (`cell`) and watches. They need no new schema version, because
/// older clients ignore them.
///
/// The row with an empty name stores the last entry version. Its value is the boot id that the
/// expiries refer to. `meta` cannot serve for this, because an older client updates it after a
/// reboot without clearing these tables.
const KV_TABLES: &str = "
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

/// Migrates schema version 1. The new tables have different names on purpose, so that an older
/// client that still has the file open fails. Otherwise it would mistake one reader for the only
/// holder, and free the lock while other readers hold it.
const MIGRATE_FROM_V1: &str = "
DELETE FROM tenure;
INSERT INTO tenure
  SELECT name, token, 0, 0, 0, fence, until, told, claimed, owner, profile FROM lock;
INSERT INTO waiting
  SELECT name, 0, rank, seq, token, 0, 0, 0, alive_until, claim, channel, owner, profile FROM waiter;
DROP TABLE waiter;
DROP TABLE lock;
";

/// How long expired leases and dead waiters are kept, and the interval between sweeps: one hour. It
/// is well above the time for which such a row can affect a request.
pub(super) const STALE_ROW_RETENTION_NS: u64 = 3_600_000_000_000;

/// Configures a new connection.
///
/// The WAL is synced only at checkpoints. A power failure can lose commits but cannot corrupt the
/// file, and the reboot ends all leases anyway.
pub(super) fn configure(connection: &Connection) -> rusqlite::Result<()> {
    connection.set_prepared_statement_cache_capacity(64);
    // Plan each statement only once. Otherwise SQLite replans the query for the head of a queue
    // whenever a name is bound, which costs a third of a transaction.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
    // Rows are small, and a commit logs whole pages. This applies only to a new file.
    connection.pragma_update(None, "page_size", 1024)?;
    connection.pragma_update(None, "synchronous", "NORMAL")?;
    connection.pragma_update(None, "temp_store", "MEMORY")?;
    connection.pragma_update(None, "wal_autocheckpoint", 8000)
}

/// Rejects a database that belongs to another program, and returns whether it is initialised.
pub(super) fn check_application(connection: &Connection, path: &Path) -> Result<bool, SqlError> {
    let (application, tables): (i32, i64) = connection.query_row(
        "SELECT application_id, (SELECT count(*) FROM sqlite_schema) FROM pragma_application_id",
        [],
        |row| Ok((row.get(0)?, row.get(1)?)),
    )?;
    if application != APPLICATION_ID && (tables > 0 || application != 0) {
        return Err(db_error(path, "belongs to another program").into());
    }
    Ok(application == APPLICATION_ID)
}

/// Creates or migrates the tables, and clears them after a reboot. It must run in a transaction.
///
/// Returns the boot id that the database uses. This is `boot`, unless live clients use another one.
pub(super) fn init_schema(
    connection: &Connection,
    path: &Path,
    boot: &str,
    now: BootTime,
) -> Result<String, SqlError> {
    let format: i32 = connection.pragma_query_value(None, "user_version", |row| row.get(0))?;
    if !check_application(connection, path)? {
        connection.execute_batch(COMMON_TABLES)?;
        connection.execute_batch(LOCK_TABLES)?;
        connection.pragma_update(None, "application_id", APPLICATION_ID)?;
        connection.pragma_update(None, "user_version", SCHEMA_VERSION)?;
    } else if format == EXCLUSIVE_ONLY_VERSION {
        connection.execute_batch(LOCK_TABLES)?;
        connection.execute_batch(MIGRATE_FROM_V1)?;
        connection.pragma_update(None, "user_version", SCHEMA_VERSION)?;
    } else if format != SCHEMA_VERSION {
        let problem = format!(
            "has format {format}; this version of leasehold supports format {SCHEMA_VERSION}"
        );
        return Err(db_error(path, &problem).into());
    }
    connection.execute_batch(OWNER_INDEX)?;
    let stored: Option<String> =
        connection.query_row("SELECT boot FROM meta", [], |row| row.get(0)).optional()?;
    let boot = match &stored {
        Some(stored) if stored != boot && BootLock::is_in_use(path, stored)? => stored.as_str(),
        _ => boot,
    };
    init_kv_tables(connection, boot, now)?;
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

/// Deletes the stale leases and waiters of locks that were never requested again.
pub(super) fn sweep(connection: &Connection, now: BootTime) -> rusqlite::Result<()> {
    let cutoff =
        to_sql_time(BootTime::from_nanos(now.as_nanos().saturating_sub(STALE_ROW_RETENTION_NS)));
    connection.execute("DELETE FROM tenure WHERE name > x'' AND until < ?1", [cutoff])?;
    connection.execute("DELETE FROM waiting WHERE alive_until < ?1", [cutoff]).map(drop)
}

fn init_kv_tables(connection: &Connection, boot: &str, now: BootTime) -> rusqlite::Result<()> {
    connection.execute_batch(KV_TABLES)?;
    let stored: Option<Vec<u8>> = connection
        .query_row("SELECT value FROM cell WHERE name = x''", [], |row| row.get(0))
        .optional()?;
    match stored {
        Some(stored) if stored == boot.as_bytes() => {}
        Some(_) => {
            connection.execute_batch(
                "DELETE FROM cell WHERE name > x'' AND name < x'FF'; DELETE FROM watch;",
            )?;
            // Capacity records survive a reboot, but their expiries refer to the old boot clock.
            let until = to_sql_time(now + RESIZE_RETENTION);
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

/// Returns whether the error may be caused by a lack of disk space.
pub(super) fn is_full(cause: &rusqlite::Error) -> bool {
    use rusqlite::ffi::SQLITE_IOERR_SHMSIZE;
    // `SQLITE_IOERR_SHMSIZE` means that the WAL index could not grow.
    cause.sqlite_error_code() == Some(rusqlite::ErrorCode::DiskFull)
        || extended_code(cause) == Some(SQLITE_IOERR_SHMSIZE)
        || may_be_quota_error(cause)
}

/// SQLite reports an exceeded user quota or file size limit only as a generic write error.
fn may_be_quota_error(cause: &rusqlite::Error) -> bool {
    extended_code(cause) == Some(rusqlite::ffi::SQLITE_IOERR_WRITE)
}

fn extended_code(cause: &rusqlite::Error) -> Option<i32> {
    cause.sqlite_error().map(|error| error.extended_code)
}

/// Converts `error` to an [`Error`]. For a SQLite error, the message names the database file.
pub(super) fn to_store_error(path: &Path, error: SqlError) -> Error {
    let cause = match error {
        SqlError::Rules(error) => return error,
        SqlError::Sqlite(cause) => cause,
    };
    use rusqlite::ErrorCode as Code;
    let problem = match cause.sqlite_error_code() {
        Some(Code::DatabaseBusy | Code::DatabaseLocked) => {
            return Error::new(
                crate::ErrorKind::StoreUnavailable,
                format!("the database {} is locked by another program", path.display()),
            )
            .with_source(cause);
        }
        Some(Code::NotADatabase) => "is not a SQLite database",
        Some(Code::DatabaseCorrupt) => "is corrupt",
        Some(Code::ReadOnly) => "is read-only",
        Some(Code::CannotOpen | Code::PermissionDenied) => "cannot be opened",
        _ if may_be_quota_error(&cause) => {
            "cannot be written: a quota is exceeded, or the disk is faulty"
        }
        _ if is_full(&cause) => "cannot be written: the disk is full",
        Some(Code::SystemIoFailure) => "cannot be read or written",
        _ => "failed",
    };
    db_error(path, problem).with_source(cause)
}

#[cfg(test)]
mod tests {
    use super::super::table::SqliteTransaction;
    use super::*;
    use crate::Name;
    use crate::store::LockMode;
    use crate::store::queue::rules::{LockTable, Transaction};
    use crate::sys::{AttemptId, BootTime};

    /// A version 1 database with one holder, one waiter, one tombstone and the last fencing token.
    const V1_DATABASE: &str = "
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
    fn sweep_deletes_stale_rows() {
        let connection = Connection::open_in_memory().unwrap();
        let open = |now| {
            let now = BootTime::from_nanos(now);
            init_schema(&connection, Path::new("left.db"), "a boot", now).unwrap();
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
        assert_eq!(open(STALE_ROW_RETENTION_NS), first + 4);
        assert_eq!(open(STALE_ROW_RETENTION_NS + 550), first + 2);
        assert_eq!(
            open(STALE_ROW_RETENTION_NS + 700),
            first,
            "the row of the last fencing token is kept"
        );
    }

    #[test]
    fn migrates_a_version_1_database() {
        let connection = Connection::open_in_memory().unwrap();
        connection.execute_batch(V1_DATABASE).unwrap();
        for _ in 0..2 {
            init_schema(&connection, Path::new("old.db"), "this boot", BootTime::default())
                .unwrap();
        }
        let mut txn = SqliteTransaction(&connection);
        let name = Name::new("a").unwrap();
        let mut table = txn.rows(&name);
        let lease = table.holder().unwrap().unwrap();
        assert_eq!(
            (lease.attempt_id, lease.mode),
            (AttemptId::from_bytes([1; 16]), LockMode::Exclusive)
        );
        assert_eq!(
            (lease.fencing_token, lease.until.as_nanos(), lease.provisional),
            (76, 500, true)
        );
        let head = table.head().unwrap().unwrap();
        assert_eq!((head.waiter.attempt_id, head.readers), (AttemptId::from_bytes([2; 16]), false));
        assert_eq!(
            (head.waiter.mode, head.waiter.priority, head.waiter.seq),
            (LockMode::Exclusive, 3, 9)
        );
        let revoked = AttemptId::from_bytes([3; 16]);
        assert!(table.tombstone(&revoked, BootTime::from_nanos(1)).unwrap().is_some());
        assert_eq!(table.last_token().unwrap(), 77);
        // A reboot deletes key-value entries, but keeps the last version.
        connection
            .execute_batch(
                "UPDATE cell SET version = 9 WHERE name = x'';
                 INSERT INTO cell VALUES (x'61', 8, NULL, x'');
                 INSERT INTO watch VALUES (x'61', 1, 2);",
            )
            .unwrap();
        for (boot, remaining) in [("this boot", 3), ("the next", 1)] {
            init_schema(&connection, Path::new("old.db"), boot, BootTime::default()).unwrap();
            let count = "SELECT (SELECT count(*) FROM cell) + (SELECT count(*) FROM watch)";
            let count: i64 = connection.query_row(count, [], |row| row.get(0)).unwrap();
            assert_eq!(count, remaining, "{boot}");
        }
        let last = "SELECT version FROM cell WHERE name = x''";
        let last: i64 = connection.query_row(last, [], |row| row.get(0)).unwrap();
        assert_eq!(last, 9);
        // An older client that still has the file open must fail.
        for table in ["lock", "waiter"] {
            connection.prepare(&format!("SELECT 1 FROM {table}")).unwrap_err();
        }
    }
}
