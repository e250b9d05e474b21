//! What a join or a heartbeat finds out about its waiters and their locks.

use std::collections::HashMap;
use std::time::Duration;

use leasehold_engine::raw::AttemptId;
use leasehold_engine::{Name, Result};

use super::columns::{attempt, number, parse_name, unexpected_row};
use super::driver::Row;

#[derive(Default)]
pub(super) struct Found {
    /// The waiters that are in their queues, each with its `seq`.
    pub(super) waiters: HashMap<AttemptId, u64>,
    locks: HashMap<Name, Status>,
}

/// The state of a lock, as far as its waiters need to know it.
#[derive(Clone, Copy, Default)]
pub(super) struct Status {
    /// `None` if its holders have expired.
    pub(super) expires_in: Option<Duration>,
    /// The first live waiter.
    pub(super) head: Option<AttemptId>,
    /// Whether the head may be granted, but only a transaction can tell.
    pub(super) is_stalled: bool,
}

impl Found {
    pub(super) fn parse(rows: &[Row]) -> Result<Self> {
        let mut found = Self::default();
        rows.iter().try_for_each(|row| found.add(row)).ok_or_else(unexpected_row)?;
        Ok(found)
    }

    fn add(&mut self, row: &Row) -> Option<()> {
        match &row[..] {
            [id, seq] => _ = self.waiters.insert(attempt(id)?, number(seq)?),
            [name, left, holder_token, first, first_live] => {
                let expires_in = number(left).filter(|it| *it > 0).map(Duration::from_micros);
                let is_stalled =
                    expires_in.is_none() || (holder_token.is_none() && first != first_live);
                let status = Status { expires_in, head: attempt(first_live), is_stalled };
                self.locks.insert(parse_name(name.as_ref()?)?, status);
            }
            _ => return None,
        }
        Some(())
    }

    pub(super) fn status(&self, name: &Name) -> Status {
        self.locks.get(name).copied().unwrap_or_default()
    }
}
