//! What people and tools see of a lock, and how they end a tenure from outside.

use std::sync::Arc;
use std::time::Duration;

use super::{LockMode, WaitEdge};
use crate::store::queue::rules::{LeaseRecord, WaiterRecord};
use crate::sys::BootTime;
use crate::{ClientInfo, Name, Owner};

/// How many holders and how many waiters of a lock an inspection lists.
pub const MAX_LISTED: usize = 100;

/// Which locks to show.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InspectQuery {
    /// This one, held, waited for or not.
    Name(Name),
    /// Those that are held or waited for and whose names start with `prefix`, in order of name.
    Prefix {
        /// Empty for all.
        prefix: String,
        /// Only names after this one: the last of the previous page.
        after: Option<Name>,
        /// How many.
        limit: u32,
    },
}

/// One lock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LockInfo {
    /// Its name.
    pub name: Name,
    /// Who holds it; of several, one.
    pub holder: Option<HolderInfo>,
    /// Who holds it besides: the other readers, or holders of permits; at most 99.
    pub others: Vec<HolderInfo>,
    /// How many hold it in all.
    pub holder_count: u64,
    /// Who waits, first in line first, but readers after all others; at most 100.
    pub waiters: Vec<WaiterInfo>,
    /// How many wait in all.
    pub waiter_count: u64,
}

/// The holder of a lock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HolderInfo {
    /// How it holds the lock.
    pub mode: LockMode,
    /// The fence of the tenure; of a reader its epoch, of permits their number.
    pub fencing_token: u64,
    /// What is left of the lease as the holder was told.
    pub remaining_ttl: Duration,
    /// What is left of it in the store.
    pub store_ttl: Duration,
    /// Granted by hand-off and not yet confirmed by the holder.
    pub provisional: bool,
    /// Its identity for re-entry and deadlock detection, if it gave one.
    pub owner: Option<Owner>,
    /// Who it is.
    pub client_info: Arc<ClientInfo>,
}

/// One waiter of a lock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WaiterInfo {
    /// How it wants to hold the lock.
    pub mode: LockMode,
    /// What is left until it counts as dead, unless it asks again.
    pub waiter_ttl: Duration,
    /// Who it is.
    pub client_info: Arc<ClientInfo>,
}

/// Why a tenure is ended from outside. Logged with the eviction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ForceReleaseOptions {
    /// The reason.
    pub reason: String,
    /// End only what has this fence, as [`inspect`](crate::Client::inspect) shows it: no one else's tenure
    /// by mistake. Those of one client who hold it in turn have one fence there, not each its own, and readers that
    /// of the writer before them. Without it all holders go.
    pub fencing_token: Option<u64>,
    /// Also deletes a Redis key that leasehold did not write. Such a key may be another library's lock, or
    /// application data with the same name, and leasehold cannot distinguish the two. Default false.
    pub foreign: bool,
}

impl ForceReleaseOptions {
    /// A force release of all of leasehold's holders, for `reason`.
    #[must_use]
    pub fn because(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), ..Self::default() }
    }
}

/// What an eviction did.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ForceReleaseResult {
    /// This tenure was ended.
    Released {
        /// Its fence; 0 where another library held the lock.
        fencing_token: u64,
        /// Who held it.
        client_info: Arc<ClientInfo>,
    },
    /// No one held the lock, or not with that fence.
    NotHeld,
}

impl LockInfo {
    /// Creates a snapshot from the listed holders and waiters, each with their total count.
    pub(super) fn new(
        name: &Name,
        (holders, holder_count): (Vec<HolderInfo>, u64),
        (waiters, waiter_count): (Vec<WaiterInfo>, u64),
    ) -> Self {
        let mut holders = holders.into_iter();
        let (holder, others) = (holders.next(), holders.collect());
        Self { name: name.clone(), holder, others, holder_count, waiters, waiter_count }
    }

    pub(super) fn is_in_use(&self) -> bool {
        self.holder.is_some() || self.waiter_count > 0
    }

    /// The view of a lock with these live tenures and waiters, of which only the first may be shown.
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
    /// What `waiter` of lock `name` waits for, which these hold.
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
    pub(super) fn foreign(ttl: Option<Duration>, note: &str) -> Self {
        let ttl = ttl.unwrap_or(Duration::MAX);
        Self {
            mode: LockMode::Exclusive,
            fencing_token: 0,
            remaining_ttl: ttl,
            store_ttl: ttl,
            provisional: false,
            owner: None,
            client_info: Arc::new(ClientInfo { note: note.to_owned(), ..ClientInfo::default() }),
        }
    }

    /// `lease` as seen at `now`.
    #[must_use]
    pub fn of(lease: &LeaseRecord, now: BootTime) -> Self {
        Self {
            mode: lease.mode,
            fencing_token: lease.fencing_token,
            remaining_ttl: lease.holder_deadline.since(now),
            store_ttl: lease.until.since(now),
            provisional: lease.provisional,
            owner: lease.owner,
            client_info: Arc::clone(&lease.client_info),
        }
    }
}

impl WaiterInfo {
    /// `waiter` as seen at `now`.
    #[must_use]
    pub fn of(waiter: &WaiterRecord, now: BootTime) -> Self {
        Self {
            mode: waiter.mode,
            waiter_ttl: waiter.alive_until.since(now),
            client_info: Arc::clone(&waiter.client_info),
        }
    }
}
