//! Parses the columns of a response, and converts times to the database's microseconds.

use std::time::Duration;

use leasehold_engine::raw::{AttemptId, BootTime, Timestamp};
use leasehold_engine::{Error, ErrorKind, Name, Result};

use super::driver::Row;

pub(super) const TIME_ZERO: Timestamp = Timestamp { now: BootTime::from_nanos(0), wall_us: 0 };

pub(super) fn number(column: &Option<String>) -> Option<u64> {
    column.as_ref()?.parse().ok()
}

pub(super) fn attempt(column: &Option<String>) -> Option<AttemptId> {
    AttemptId::from_hex(column.as_ref()?)
}

/// Parses a name from hexadecimal.
pub(super) fn parse_name(text: &str) -> Option<Name> {
    Name::new(String::from_utf8(hex::decode(text).ok()?).ok()?).ok()
}

/// Removes the database's clock, which is the row of one column. There are no rows if the tables do not exist.
pub(super) fn take_clock(rows: &mut Vec<Row>) -> Result<Timestamp> {
    if rows.is_empty() {
        return Ok(TIME_ZERO);
    }
    let index = rows.iter().position(|row| row.len() == 1).ok_or_else(unexpected_row)?;
    let wall_us = number(&rows.remove(index)[0]).ok_or_else(unexpected_row)?;
    Ok(Timestamp { now: from_micros(wall_us), wall_us })
}

pub(super) fn unexpected_row() -> Error {
    Error::new(
        ErrorKind::StoreFailed,
        "the database returned an unexpected row: check the table's definition",
    )
}

/// Returns the error for a row that cannot be parsed. Such a row is never overwritten.
pub(super) fn corrupt_row(name: &Name) -> Error {
    let message =
        format!("the database row for {name} was not written by this version of leasehold");
    Error::new(ErrorKind::StoreFailed, message)
}

pub(super) fn from_micros(micros: u64) -> BootTime {
    BootTime::from_nanos(micros.saturating_mul(1000))
}

/// Rounds up, so that no lease is shortened.
pub(super) fn to_micros(time: BootTime) -> u64 {
    time.as_nanos().div_ceil(1000)
}

/// Rounds up, like [`to_micros`].
pub(super) fn micros(duration: Duration) -> u64 {
    to_micros(TIME_ZERO.now + duration)
}
