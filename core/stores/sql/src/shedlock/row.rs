//! A row of ShedLock's table.
//!
//! ShedLock writes its host name to `locked_by`. leasehold writes `HOST:PID leasehold:ATTEMPT`, so
//! neither library can extend or release the other's lock.

use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::raw::sys::wall_time;
use leasehold_engine::raw::{AttemptId, CurrentHolder};
use leasehold_engine::{ClientInfo, HolderInfo, LockInfo, Name, Result};

use crate::columns::{number, unexpected_row};
use crate::driver::Row;

/// Precedes the attempt id in `locked_by`.
pub(super) const MARKER: &str = " leasehold:";
/// Leaves room for the rest of `locked_by` within its 255 characters.
const MAX_HOST_CHARS: usize = 190;

pub(crate) fn locked_by(client: &ClientInfo, attempt: AttemptId) -> String {
    format!("{:.MAX_HOST_CHARS$}:{}{MARKER}{}", client.host, client.pid, attempt.to_hex())
}

pub(crate) struct ShedLockRow {
    pub(super) name: String,
    /// The last holder's attempt, unless it is a ShedLock client or has released the lock.
    pub(crate) attempt: Option<AttemptId>,
    pub(crate) client_info: Arc<ClientInfo>,
    /// When the lock was last taken, since the epoch, or 0 if that is unknown.
    pub(super) locked_at_us: i64,
    /// Zero if the lock is free.
    pub(super) remaining: Duration,
}

impl ShedLockRow {
    pub(crate) fn parse_all(rows: Vec<Row>) -> Result<Vec<Self>> {
        rows.into_iter().map(|row| Self::parse(row).ok_or_else(unexpected_row)).collect()
    }

    fn parse(row: Row) -> Option<Self> {
        let [name, locked_by, remaining_us, locked_at_us] = row.try_into().ok()?;
        let locked_by = locked_by.unwrap_or_default();
        let own = locked_by.rsplit_once(MARKER).and_then(|(process, attempt)| {
            let (host, pid) = process.rsplit_once(':')?;
            Some((host, pid.parse().ok()?, AttemptId::from_hex(attempt), ""))
        });
        let (host, pid, attempt, note) = own.unwrap_or((&locked_by, 0, None, "held by ShedLock"));
        let mut client_info = ClientInfo::default();
        client_info.host = host.to_owned();
        client_info.pid = pid;
        client_info.since =
            number(&locked_at_us).filter(|time| *time > 0).map(wall_time::from_micros);
        client_info.note = note.to_owned();
        let client_info = Arc::new(client_info);
        let remaining = Duration::from_micros(number(&remaining_us)?);
        let locked_at_us = locked_at_us?.parse().ok()?;
        Some(Self { name: name?, attempt, client_info, locked_at_us, remaining })
    }

    pub(super) fn is_held(&self) -> bool {
        !self.remaining.is_zero()
    }

    pub(super) fn is_held_by(&self, attempt: AttemptId) -> bool {
        self.is_held() && self.attempt == Some(attempt)
    }

    pub(super) fn current_holder(&self) -> CurrentHolder {
        let client_info = self.attempt.map(|_| Arc::clone(&self.client_info));
        CurrentHolder { expires_in: Some(self.remaining), client_info }
    }

    pub(super) fn snapshot(name: &Name, row: Option<Self>) -> LockInfo {
        let holder = row.filter(Self::is_held).map(|row| {
            let mut holder = HolderInfo::foreign(Some(row.remaining), "");
            holder.client_info = row.client_info;
            holder
        });
        let count = u64::from(holder.is_some());
        LockInfo::new(name, (holder.into_iter().collect(), count), (Vec::new(), 0))
    }
}
