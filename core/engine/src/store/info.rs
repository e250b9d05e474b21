//! Snapshots of locks for inspection, and the types for a force release.

use std::sync::Arc;
use std::time::Duration;

use derive_setters::Setters;

use super::{LockMode, WaitEdge};
use crate::store::queue::rules::{LeaseRecord, WaiterRecord};
use crate::sys::BootTime;
use crate::{ClientInfo, Name, Owner};

/// The maximum number of holders, and of waiters, that a [`LockInfo`] lists.
pub const MAX_LISTED: usize = 100;

/// Selects the locks to inspect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InspectQuery {
    /// One lock, which is returned even if it is free.
    Name(Name),
    /// A page of the locks that are held or waited for, ordered by name.
    Prefix {
        /// The prefix that names must start with. An empty prefix matches every name.
        prefix: String,
        /// If set, only later names are returned. Pass the last name of the previous page.
        after: Option<Name>,
        /// The maximum number of locks to return.
        limit: u32,
    },
}

/// A snapshot of one lock's holders and waiters.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::connect("memory://")?;
/// let lease = client.lock("deploy").note("release 7").await?;
/// let holder = client.inspect("deploy").await?.holder.expect("the lock is held");
/// assert_eq!(holder.fencing_token, Some(lease.fencing_token()?));
/// assert_eq!(holder.client_info.note, "release 7");
/// # Ok(()) }) }
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct LockInfo {
    /// The lock's name.
    pub name: Name,
    /// The holder, or one of them if there are several. `None` if the lock is free.
    pub holder: Option<HolderInfo>,
    /// Up to 99 further holders, which are readers or holders of permits.
    pub others: Vec<HolderInfo>,
    /// The total number of holders, including those that are not listed.
    pub holder_count: u64,
    /// Up to 100 waiters in queue order, except that readers are listed last.
    pub waiters: Vec<WaiterInfo>,
    /// The total number of waiters, including those that are not listed.
    pub waiter_count: u64,
}

/// A snapshot of one holder of a lock.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct HolderInfo {
    /// The mode in which the lock is held.
    pub mode: LockMode,
    /// The lease's fencing token. It is `None` for another library's lock, in a store without
    /// tokens, and for a reader that no writer has preceded.
    pub fencing_token: Option<u64>,
    /// The time until the lease expires, excluding the lock-delay.
    pub remaining_ttl: Duration,
    /// The time until the store frees the lock, including the lock-delay.
    pub store_ttl: Duration,
    /// Whether the lease was granted by hand-off and the holder has not yet confirmed it.
    pub provisional: bool,
    /// The holder's identity for reentrancy and deadlock detection, if it specified one.
    pub owner: Option<Owner>,
    /// The client that made the request.
    pub client_info: Arc<ClientInfo>,
}

/// A snapshot of one waiter for a lock.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct WaiterInfo {
    /// The requested mode.
    pub mode: LockMode,
    /// The time until the store considers the waiter dead, unless it sends a heartbeat.
    pub waiter_ttl: Duration,
    /// The client that made the request.
    pub client_info: Arc<ClientInfo>,
}

/// Options for a force release, which ends other clients' leases.
#[derive(Clone, PartialEq, Eq, Debug, Default, Setters)]
#[setters(strip_option)]
#[non_exhaustive]
pub struct ForceReleaseOptions {
    /// The reason to log with the force release.
    #[setters(into)]
    pub reason: String,
    /// If set, only leases with this fencing token are released, which avoids ending a later
    /// holder's lease by mistake. By default, all holders are released.
    ///
    /// Use the token that [`inspect`](crate::Client::inspect) reports. It can differ from the
    /// holder's own, because a cohort that hands the lock off locally has a single token in the
    /// store. Readers that hold the lock together also share one token.
    pub fencing_token: Option<u64>,
    /// Also deletes a Redis key that leasehold did not write. Such a key may be another library's
    /// lock, or application data with the same name, and leasehold cannot distinguish the two. On
    /// Kubernetes, it removes another elector from the Lease.
    /// Defaults to `false`.
    pub foreign: bool,
}

impl ForceReleaseOptions {
    /// Returns options that release all of leasehold's holders and log `reason`.
    #[must_use]
    pub fn because(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), ..Self::default() }
    }
}

/// The result of a force release.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ForceReleaseResult {
    /// At least one lease was released. The fields describe the first.
    #[non_exhaustive]
    Released {
        /// The lease's fencing token if it has one.
        fencing_token: Option<u64>,
        /// The client that held the lease.
        client_info: Arc<ClientInfo>,
    },
    /// The lock was free, or no holder had the given fencing token.
    NotHeld,
}

/// Converts a fencing token from its stored form, in which 0 means that there is none.
pub fn issued_token(stored: u64) -> Option<u64> {
    (stored != 0).then_some(stored)
}

impl ForceReleaseResult {
    /// Creates the result for a lease that was released.
    #[must_use]
    pub fn released(fencing_token: Option<u64>, client_info: Arc<ClientInfo>) -> Self {
        Self::Released { fencing_token, client_info }
    }
}

impl LockInfo {
    /// Creates the snapshot of a lock without holders or waiters.
    #[must_use]
    pub fn free(name: &Name) -> Self {
        Self::new(name, (Vec::new(), 0), (Vec::new(), 0))
    }

    /// Creates a snapshot from the listed holders and waiters, each with their total count.
    #[doc(hidden)]
    pub fn new(
        name: &Name,
        (holders, holder_count): (Vec<HolderInfo>, u64),
        (waiters, waiter_count): (Vec<WaiterInfo>, u64),
    ) -> Self {
        let mut holders = holders.into_iter();
        let holder = holders.next();
        let others = holders.collect();
        Self { name: name.clone(), holder, others, holder_count, waiters, waiter_count }
    }

    /// Returns the listed holders.
    pub fn holders(&self) -> impl Iterator<Item = &HolderInfo> {
        self.holder.iter().chain(&self.others)
    }

    #[doc(hidden)]
    pub fn is_in_use(&self) -> bool {
        self.holder.is_some() || self.waiter_count > 0
    }

    /// Creates a snapshot from live leases and waiters, each with their total count. Only the first
    /// [`MAX_LISTED`] of each are listed.
    #[doc(hidden)]
    #[must_use]
    pub fn of<'t>(
        name: &Name,
        now: BootTime,
        (leases, holder_count): (impl IntoIterator<Item = &'t LeaseRecord>, u64),
        (waiters, waiter_count): (impl IntoIterator<Item = &'t WaiterRecord>, u64),
    ) -> Self {
        let mut holders =
            leases.into_iter().take(MAX_LISTED).map(|lease| HolderInfo::of(lease, now));
        Self {
            name: name.clone(),
            holder: holders.next(),
            others: holders.collect(),
            holder_count,
            waiters: waiters
                .into_iter()
                .take(MAX_LISTED)
                .map(|it| WaiterInfo::of(it, now))
                .collect(),
            waiter_count,
        }
    }
}

impl WaitEdge {
    /// Creates the edge from `waiter` to the `leases` that hold the lock `name`.
    #[must_use]
    pub fn of<'t>(
        name: &Name,
        waiter: &WaiterRecord,
        leases: impl IntoIterator<Item = &'t LeaseRecord>,
        now: BootTime,
    ) -> Self {
        Self {
            name: name.clone(),
            attempt: waiter.attempt_id,
            mode: waiter.mode,
            priority: waiter.priority,
            client_info: Arc::clone(&waiter.client_info),
            holders: leases
                .into_iter()
                .take(MAX_LISTED)
                .map(|it| HolderInfo::of(it, now))
                .collect(),
        }
    }
}

impl HolderInfo {
    /// Describes a holder of which only the expiry is known.
    #[doc(hidden)]
    pub fn foreign(ttl: Option<Duration>, note: &str) -> Self {
        let ttl = ttl.unwrap_or(Duration::MAX);
        Self {
            mode: LockMode::Exclusive,
            fencing_token: None,
            remaining_ttl: ttl,
            store_ttl: ttl,
            provisional: false,
            owner: None,
            client_info: Arc::new(ClientInfo { note: note.to_owned(), ..ClientInfo::default() }),
        }
    }

    /// Creates a snapshot of `lease` at `now`.
    #[must_use]
    pub(crate) fn of(lease: &LeaseRecord, now: BootTime) -> Self {
        Self {
            mode: lease.mode,
            fencing_token: issued_token(lease.fencing_token),
            remaining_ttl: lease.holder_deadline.since(now),
            store_ttl: lease.until.since(now),
            provisional: lease.provisional,
            owner: lease.owner,
            client_info: Arc::clone(&lease.client_info),
        }
    }
}

impl WaiterInfo {
    /// Creates a store's snapshot of a waiter.
    #[must_use]
    #[doc(hidden)]
    pub fn new(mode: LockMode, waiter_ttl: Duration, client_info: Arc<ClientInfo>) -> Self {
        Self { mode, waiter_ttl, client_info }
    }

    /// Creates a snapshot of `waiter` at `now`.
    #[must_use]
    pub(crate) fn of(waiter: &WaiterRecord, now: BootTime) -> Self {
        Self {
            mode: waiter.mode,
            waiter_ttl: waiter.alive_until.since(now),
            client_info: Arc::clone(&waiter.client_info),
        }
    }
}
