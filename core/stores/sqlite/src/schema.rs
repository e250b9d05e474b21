//! Creates and validates the database schema, and translates SQLite errors.

use std::path::Path;

use leasehold_engine::Error;
use leasehold_engine::raw::BootTime;
use leasehold_engine::raw::queue::rules::RESIZE_RETENTION;
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OptionalExtension};

use super::boot_id::BootLock;
use super::columns::to_sql_time;
use super::file::{Location, db_error};
use super::table::SqlError;

/// The `application_id` that identifies a leasehold database: "lsho" in ASCII.
const APPLICATION_ID: i32 = 0x6c73_686f;
/// The current schema version, stored as `user_version`.
const SCHEMA_VERSION: i32 = 4;

/// The tables.
///
/// Names and attempt ids are blobs, so that they compare bytewise. Times are nanoseconds
/// on the boot clock, and are valid for the boot in `meta`. Other columns:
/// * `kind` is 0 for exclusive, 1 for shared and 2 for permits.
/// * `count` and `capacity` describe permits. For an exclusive waiter, `count` is the number of
///   fencing tokens to reserve.
/// * `is_reader` sorts readers last, and `rank` is the negated priority.
/// * `client_info` is JSON.
/// * A waiter has a `ttl` and a `lock_delay` if a hand-off may grant them in one step.
///
/// The lease row with an empty name, which no lock can have, stores the last fencing token. A
/// separate table would add a second WAL page to every grant. The `kv` row with an empty name stores
/// the last entry version.
const TABLES: &str = "
CREATE TABLE lease (
    name BLOB NOT NULL,
    attempt_id BLOB NOT NULL,
    kind INTEGER NOT NULL,
    count INTEGER NOT NULL,
    capacity INTEGER NOT NULL,
    fencing_token INTEGER NOT NULL,
    until INTEGER NOT NULL,
    deadline INTEGER NOT NULL,
    provisional INTEGER NOT NULL,
    owner BLOB,
    client_info TEXT NOT NULL,
    PRIMARY KEY (name, attempt_id)
) WITHOUT ROWID;
INSERT INTO lease VALUES (x'', zeroblob(16), 0, 0, 0, 0, 0, 0, 0, NULL, '');
CREATE TABLE waiter (
    name BLOB NOT NULL,
    is_reader INTEGER NOT NULL,
    rank INTEGER NOT NULL,
    seq INTEGER NOT NULL,
    attempt_id BLOB NOT NULL,
    kind INTEGER NOT NULL,
    count INTEGER NOT NULL,
    capacity INTEGER NOT NULL,
    alive_until INTEGER NOT NULL,
    handoff_ttl INTEGER NOT NULL,
    channel INTEGER NOT NULL,
    owner BLOB,
    client_info TEXT NOT NULL,
    backlog INTEGER NOT NULL,
    ttl INTEGER,
    lock_delay INTEGER,
    PRIMARY KEY (name, is_reader, rank, seq)
) WITHOUT ROWID;
CREATE UNIQUE INDEX waiter_attempt ON waiter (attempt_id, name);
CREATE INDEX waiter_owner ON waiter (owner) WHERE owner IS NOT NULL;
CREATE TABLE meta (
    id INTEGER PRIMARY KEY CHECK (id = 1),
    boot TEXT NOT NULL
);
CREATE TABLE tombstone (
    attempt_id BLOB PRIMARY KEY,
    kind INTEGER NOT NULL,
    until INTEGER NOT NULL
) WITHOUT ROWID;
CREATE INDEX tombstone_until ON tombstone (until);
CREATE TABLE kv (
    name BLOB PRIMARY KEY NOT NULL,
    version INTEGER NOT NULL,
    until INTEGER,
    value BLOB NOT NULL
);
CREATE INDEX kv_until ON kv (until) WHERE until IS NOT NULL;
INSERT INTO kv VALUES (x'', 0, NULL, x'');
CREATE TABLE watch (
    name BLOB NOT NULL,
    channel INTEGER NOT NULL,
    until INTEGER NOT NULL,
    PRIMARY KEY (name, channel)
) WITHOUT ROWID;
CREATE INDEX watch_until ON watch (until);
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

/// Creates the tables, and clears them after a reboot. It must run in a transaction.
///
/// Returns the boot id that the database uses. This is `boot`, unless live clients use another one.
pub(super) fn init_schema(
    connection: &Connection,
    location: &Location<'_>,
    boot: &str,
    now: BootTime,
) -> Result<String, SqlError> {
    let path = location.path;
    let format: i32 = connection.pragma_query_value(None, "user_version", |row| row.get(0))?;
    if !check_application(connection, path)? {
        connection.execute_batch(TABLES)?;
        connection.pragma_update(None, "application_id", APPLICATION_ID)?;
        connection.pragma_update(None, "user_version", SCHEMA_VERSION)?;
    } else if format != SCHEMA_VERSION {
        let problem = format!(
            "has format {format}, but this version of leasehold supports format {SCHEMA_VERSION}; \
             stop the programs that use it and delete it, or choose another file with a sqlite:/// URL"
        );
        return Err(db_error(path, &problem).into());
    }
    let stored: Option<String> =
        connection.query_row("SELECT boot FROM meta", [], |row| row.get(0)).optional()?;
    let boot = match &stored {
        Some(stored) if stored != boot && BootLock::is_in_use(location, stored)? => stored.as_str(),
        _ => boot,
    };
    match &stored {
        None => {
            connection.execute("INSERT INTO meta (id, boot) VALUES (1, ?1)", [boot]).map(drop)?
        }
        Some(stored) if stored != boot => {
            connection.execute_batch(
                "DELETE FROM lease WHERE name > x''; DELETE FROM waiter; DELETE FROM tombstone;
                 DELETE FROM kv WHERE name > x'' AND name < x'FF'; DELETE FROM watch;",
            )?;
            // Capacity records survive a reboot, but their expiries refer to the old boot clock.
            let until = to_sql_time(now + RESIZE_RETENTION);
            connection.execute("UPDATE kv SET until = ?1 WHERE name >= x'FF'", [until])?;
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
    connection.execute("DELETE FROM lease WHERE name > x'' AND until < ?1", [cutoff])?;
    connection.execute("DELETE FROM waiter WHERE alive_until < ?1", [cutoff]).map(drop)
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
                leasehold_engine::ErrorKind::StoreUnavailable,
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
    use super::*;

    #[test]
    fn sweep_deletes_stale_rows() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("locks.db");
        let location = Location::find(&path).unwrap();
        let connection = Connection::open_in_memory().unwrap();
        let open = |now| {
            let now = BootTime::from_nanos(now);
            init_schema(&connection, &location, "a boot", now).unwrap();
            sweep(&connection, now).unwrap();
            let count = "SELECT (SELECT count(*) FROM lease) + (SELECT count(*) FROM waiter)";
            connection.query_row(count, [], |row| row.get::<_, i64>(0)).unwrap()
        };
        let first = open(0);
        for until in [500, 600] {
            let row = "INSERT INTO lease VALUES (CAST(?1 AS BLOB), zeroblob(16), 0, 0, 0, 1, ?1, 0, 0, NULL, '{}')";
            connection.execute(row, [until]).unwrap();
            let row = "INSERT INTO waiter VALUES (CAST(?1 AS BLOB), 0, 0, 1, CAST(?1 AS BLOB), 0, 0, 0, ?1, 0, 0, NULL, '{}', 0, NULL, NULL)";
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
    fn a_reboot_deletes_entries_but_keeps_the_last_version() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("locks.db");
        let location = Location::find(&path).unwrap();
        let connection = Connection::open_in_memory().unwrap();
        init_schema(&connection, &location, "this boot", BootTime::default()).unwrap();
        connection
            .execute_batch(
                "UPDATE kv SET version = 9 WHERE name = x'';
                 INSERT INTO kv VALUES (x'61', 8, NULL, x'');
                 INSERT INTO watch VALUES (x'61', 1, 2);",
            )
            .unwrap();
        for (boot, remaining) in [("this boot", 3), ("the next", 1)] {
            init_schema(&connection, &location, boot, BootTime::default()).unwrap();
            let count = "SELECT (SELECT count(*) FROM kv) + (SELECT count(*) FROM watch)";
            let count: i64 = connection.query_row(count, [], |row| row.get(0)).unwrap();
            assert_eq!(count, remaining, "{boot}");
        }
        let last = "SELECT version FROM kv WHERE name = x''";
        let last: i64 = connection.query_row(last, [], |row| row.get(0)).unwrap();
        assert_eq!(last, 9);
    }
}
