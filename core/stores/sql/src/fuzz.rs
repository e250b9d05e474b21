//! The fuzz target for a lock's rows.

use leasehold_engine::ErrorKind;

use super::channel::Channel;
use super::lock_row::{LockRow, LockRows};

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
