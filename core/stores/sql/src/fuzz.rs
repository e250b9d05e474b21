//! The fuzz targets for a lock's rows and for libpq's password file.

use leasehold_engine::ErrorKind;

use super::channel::Channel;
use super::lock_row::{LockRow, LockRows};
use super::shedlock::row::{ShedLockRow, locked_by};

/// A lock's row that is written back has the same holder, and needs no further write.
///
/// The input is the rows of a response, separated by `;`, whose columns are separated by `|`. An empty
/// column is `NULL`.
pub fn row(input: &str) -> bool {
    let columns =
        |row: &str| row.split('|').map(|it| (!it.is_empty()).then(|| it.to_owned())).collect();
    let (locks, at) = match LockRows::parse(input.split(';').map(columns).collect(), Channel(1)) {
        Ok(loaded) => loaded,
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error:?}");
            return false;
        }
    };
    for (name, mut row) in locks.0 {
        let written = row.columns(at.now, 1).expect("the row is encoded");
        let expected = (written.state.clone(), written.exclusive.clone(), written.last_token);
        let mut again = LockRow::load(&name, written, at.now).expect("the written row is valid");
        let rewritten = again.columns(at.now, 1).expect("the row is encoded");
        assert_eq!((rewritten.state, rewritten.exclusive, rewritten.last_token), expected);
    }
    true
}

/// A holder in ShedLock's table keeps its attempt if it is written back. The columns are separated by `|`.
pub fn shedlock_row(input: &str) -> bool {
    let mut columns: Vec<_> = input.split('|').map(|column| Some(column.to_owned())).collect();
    let Ok(rows) = ShedLockRow::parse_all(vec![columns.clone()]) else { return false };
    if let Some(attempt) = rows[0].attempt {
        columns[1] = Some(locked_by(&rows[0].client_info, attempt));
        let again = ShedLockRow::parse_all(vec![columns]).expect("the written row is valid");
        assert_eq!(again[0].attempt, Some(attempt));
    }
    true
}

/// Whatever precedes it in a password file, the line of another host is never used.
#[cfg(feature = "postgres")]
pub fn password_file(input: &str) -> bool {
    let find = |content: &str| super::passfile::find(content, ["host", "5432", "db", "user"]);
    let password = find(&format!("{input}\n"));
    assert_eq!(find(&format!("{input}\nother:*:*:*:secret")), password);
    password.is_some()
}
