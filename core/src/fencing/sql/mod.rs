//! Fencing in a SQL database, with one row per resource that stores the highest token seen. This
//! module produces SQL text for any driver. It is tested on SQLite, PostgreSQL and MariaDB.
//!
//! Run [`validate`](FencingTable::validate) first in the transaction that makes the protected
//! writes. Its row lock then blocks other holders until the commit, so a newer holder cannot write
//! between the comparison and the writes. In autocommit mode it provides no such protection.
//!
//! Any isolation level works. At `REPEATABLE READ` and above, PostgreSQL aborts a transaction that
//! had to wait for another holder's commit (error 40001). MySQL can abort a deadlock victim at any
//! level (error 1213). In both cases nothing was written; retry the transaction.
//!
//! Create the table from one place, in advance. Concurrent creation can fail on PostgreSQL, and on
//! MySQL a schema change commits the open transaction.

mod column;
#[cfg(any(feature = "postgres", feature = "mysql"))]
mod lock_table;
mod table;
mod vendor;

pub use column::FencingColumn;
#[cfg(any(feature = "postgres", feature = "mysql"))]
pub use lock_table::check_lease_sql;
pub use table::FencingTable;
pub use vendor::{ParamStyle, Vendor};

use leasehold_engine::raw::queue::rules::MAX_FENCING_TOKEN;

use crate::{Error, Result};

/// The maximum length of a table or column name. PostgreSQL silently truncates longer ones.
const MAX_IDENTIFIER_LEN: usize = 63;

fn identifier<'a>(what: &str, name: &'a str) -> Result<&'a str> {
    let valid_byte = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    let valid_start = name.bytes().next().is_some_and(|byte| !byte.is_ascii_digit());
    if valid_start && name.len() <= MAX_IDENTIFIER_LEN && name.bytes().all(valid_byte) {
        return Ok(name);
    }
    Err(Error::invalid_input(format!(
        "invalid {what} name {name:?}: use 1 to {MAX_IDENTIFIER_LEN} ASCII letters, digits or \
         underscores, not starting with a digit"
    )))
}

/// Returns the `CHECK` constraint for a token column. A token above the maximum would block all
/// holders forever, a faulty cast can produce a negative one, and 0 stands for a missing one.
fn bounds(column: &str, min: u64) -> String {
    format!("CHECK ({column} BETWEEN {min} AND {MAX_FENCING_TOKEN})")
}
