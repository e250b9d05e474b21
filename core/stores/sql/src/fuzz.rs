//! The fuzz target for a lock's row.

use leasehold_engine::ErrorKind;

use super::lock_row::LockRow;
use super::statements::StoredRow;

/// A row that is written back has the same holders, and needs no further write.
///
/// The input is the database's time and the row's columns, separated by `|`. An empty column is `NULL`.
pub fn row(input: &str) -> bool {
    let mut columns = input.split('|').map(|it| (!it.is_empty()).then(|| it.to_owned()));
    let clock = Vec::from_iter(columns.next());
    let loaded = StoredRow::parse_all(vec![columns.collect(), clock])
        .and_then(|(mut rows, at)| Ok((LockRow::load(rows.remove(0), at)?, at)));
    let (mut row, at) = match loaded {
        Ok(loaded) => loaded,
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error:?}");
            return false;
        }
    };
    if row.stored.time_base > Some(i64::MAX.cast_unsigned()) {
        // The column is a BIGINT.
        return false;
    }
    let Some(written) = row.changes(at.now, false).expect("the row is encoded") else {
        return true;
    };
    let stored = StoredRow {
        name: row.stored.name.clone(),
        last_token: written.last_token,
        state: written.state,
        time_base: Some(written.time_base),
        holder_token: written.holder_token,
        has_waiters: written.has_waiters,
        last_seq: written.last_seq,
    };
    let mut again = LockRow::load(stored, at).expect("the written row is valid");
    let snapshot = |row: &LockRow| row.records.snapshot(&row.stored.name, at.now);
    assert_eq!(snapshot(&again), snapshot(&row));
    let changes = again.changes(at.now, false).expect("the row is encoded");
    assert_eq!(changes.map(|it| it.state), None, "was {:?}", again.stored.state);
    true
}
