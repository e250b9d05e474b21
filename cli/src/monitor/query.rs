//! Searches and sorts the locks of a snapshot.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use leasehold::ClientInfo;
use serde::Deserialize;

use super::{LockState, Snapshot};

/// An order of locks. Ties are in name order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Sort {
    Name,
    /// The longest hold first.
    Held,
    /// The lease that expires soonest first.
    Ttl,
    /// The longest queue first.
    #[default]
    Waiters,
}

/// Returns the locks whose name, holders or waiters contain `search`, ignoring case.
pub(crate) fn select<'s>(
    snapshot: &'s Snapshot,
    search: &str,
    sort: Sort,
    reverse: bool,
) -> Vec<&'s LockState> {
    let search = search.to_lowercase();
    let locks = snapshot.locks.iter().map(Arc::as_ref);
    let mut locks: Vec<_> =
        locks.filter(|lock| search.is_empty() || matches(lock, &search)).collect();
    match sort {
        Sort::Name => {}
        Sort::Held => locks.sort_by_key(|lock| Reverse(lock.longest_hold())),
        Sort::Ttl => locks.sort_by_key(|lock| {
            lock.holders.first().map_or(Duration::MAX, |holder| holder.info.remaining_ttl)
        }),
        Sort::Waiters => locks.sort_by_key(|lock| Reverse(lock.waiter_count)),
    }
    if reverse {
        locks.reverse();
    }
    locks
}

fn matches(lock: &LockState, search: &str) -> bool {
    let contains = |text: &str| text.to_lowercase().contains(search);
    let holders = lock.holders.iter().map(|holder| &*holder.info.client_info);
    let mut clients = holders.chain(lock.waiters.iter().map(|waiter| &*waiter.info.client_info));
    contains(lock.name.as_str())
        || clients.any(|ClientInfo { language, host, pid, note, .. }| {
            contains(&format!("{language}@{host}:{pid} {note}"))
        })
}
