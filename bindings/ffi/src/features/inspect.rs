//! Inspecting and force-releasing locks.

use leasehold::manager::Manager;
use leasehold::{Client, ForceReleaseOptions, ForceReleaseResult, Name, Result};
use macro_rules_attribute::apply;

use crate::Handle;
use crate::message::{Request, Visitor, input, record};
use crate::values::unknown_variant;
use crate::values::{Seconds, Timestamp};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.request::<Inspect>();
    visitor.request::<ListLocks>();
    visitor.request::<ForceRelease>();
}

/// How a lock is held.
#[apply(record)]
pub(crate) enum LockMode {
    /// By one holder.
    Exclusive,
    /// Together with other readers, but no writer.
    Shared,
    /// As permits of a semaphore.
    Permits,
}

impl From<leasehold::LockMode> for LockMode {
    fn from(mode: leasehold::LockMode) -> Self {
        match mode {
            leasehold::LockMode::Exclusive => Self::Exclusive,
            leasehold::LockMode::Shared => Self::Shared,
            leasehold::LockMode::Permits { .. } => Self::Permits,
        }
    }
}

fn permits(mode: leasehold::LockMode) -> Option<u32> {
    match mode {
        leasehold::LockMode::Permits { count, .. } => Some(count),
        leasehold::LockMode::Exclusive | leasehold::LockMode::Shared => None,
    }
}

/// The process of a holder or waiter, for diagnostics.
#[apply(record)]
pub(super) struct ClientInfo {
    /// The host name.
    host: String,
    /// The process id, or 0 for another library.
    pid: u32,
    /// The client's language, such as `python` or `cli`.
    language: String,
    /// When the attempt started, by the client's wall clock.
    since: Timestamp,
    /// The free text that the caller gave with its request.
    note: String,
}

impl From<&leasehold::ClientInfo> for ClientInfo {
    fn from(info: &leasehold::ClientInfo) -> Self {
        let leasehold::ClientInfo { host, pid, language, since, note, .. } = info.clone();
        Self { host, pid, language, since: since.unwrap_or(std::time::UNIX_EPOCH).into(), note }
    }
}

/// A snapshot of one holder of a lock.
#[apply(record)]
pub(super) struct HolderInfo {
    /// The mode in which the lock is held.
    mode: LockMode,
    /// The number of permits, if the lock is a semaphore.
    permits: Option<u32>,
    /// The lease's fencing token. Another library's lock has none.
    fencing_token: Option<u64>,
    /// The time until the lease expires, excluding the lock-delay.
    remaining_ttl: Seconds,
    /// The time until the store frees the lock, including the lock-delay.
    store_ttl: Seconds,
    /// The holder's process.
    client: ClientInfo,
}

impl From<&leasehold::HolderInfo> for HolderInfo {
    fn from(holder: &leasehold::HolderInfo) -> Self {
        Self {
            mode: holder.mode.into(),
            permits: permits(holder.mode),
            fencing_token: holder.fencing_token,
            remaining_ttl: holder.remaining_ttl.into(),
            store_ttl: holder.store_ttl.into(),
            client: (&*holder.client_info).into(),
        }
    }
}

/// A snapshot of one waiter for a lock.
#[apply(record)]
struct WaiterInfo {
    /// The requested mode.
    mode: LockMode,
    /// The requested number of permits, if the lock is a semaphore.
    permits: Option<u32>,
    /// The waiter's process.
    client: ClientInfo,
}

/// A snapshot of one lock's holders and waiters.
#[apply(record)]
pub(super) struct LockInfo {
    /// The lock's name.
    name: String,
    /// Up to 100 holders. Empty if the lock is free.
    holders: Vec<HolderInfo>,
    /// The total number of holders, including those that are not listed.
    holder_count: u64,
    /// Up to 100 waiters in queue order, except that readers may be listed last.
    waiters: Vec<WaiterInfo>,
    /// The total number of waiters, including those that are not listed.
    waiter_count: u64,
}

impl From<leasehold::LockInfo> for LockInfo {
    fn from(lock: leasehold::LockInfo) -> Self {
        let waiter = |waiter: &leasehold::WaiterInfo| WaiterInfo {
            mode: waiter.mode.into(),
            permits: permits(waiter.mode),
            client: (&*waiter.client_info).into(),
        };
        Self {
            name: lock.name.as_str().to_owned(),
            holders: lock.holders().map(HolderInfo::from).collect(),
            holder_count: lock.holder_count,
            waiters: lock.waiters.iter().map(waiter).collect(),
            waiter_count: lock.waiter_count,
        }
    }
}

/// Returns a snapshot of a lock, through a client or a manager.
#[apply(input)]
struct Inspect {
    name: String,
}

impl Request for Inspect {
    type Response = LockInfo;

    async fn run(self, handle: Handle) -> Result<LockInfo> {
        Ok(LockInfo::from(match handle.find::<Manager>() {
            Some(manager) => manager.inspect(&self.name).await?,
            None => handle.get::<Client>()?.inspect(&self.name).await?,
        }))
    }
}

/// Returns a page of a client's locks that are held or waited for.
#[apply(input)]
struct ListLocks {
    prefix: String,
    after: Option<String>,
    limit: u32,
}

impl Request for ListLocks {
    type Response = Vec<LockInfo>;

    async fn run(self, handle: Handle) -> Result<Vec<LockInfo>> {
        let after = self.after.map(Name::new).transpose()?;
        let locks = handle.get::<Client>()?.list(&self.prefix, after.as_ref(), self.limit).await?;
        Ok(locks.into_iter().map(LockInfo::from).collect())
    }
}

/// Ends leases without their holders' cooperation, through a client or a manager. Returns whether
/// there was one.
#[apply(input)]
struct ForceRelease {
    name: String,
    reason: String,
    fencing_token: Option<u64>,
    foreign: bool,
}

impl Request for ForceRelease {
    type Response = bool;

    async fn run(self, handle: Handle) -> Result<bool> {
        let Self { name, reason, fencing_token, foreign } = self;
        let mut options = ForceReleaseOptions::because(reason).foreign(foreign);
        options.fencing_token = fencing_token;
        let result = match handle.find::<Manager>() {
            Some(manager) => manager.force_release(&name, &options).await?,
            None => handle.get::<Client>()?.force_release(&name, &options).await?,
        };
        Ok(match result {
            ForceReleaseResult::Released { .. } => true,
            ForceReleaseResult::NotHeld => false,
            other => unknown_variant(other),
        })
    }
}
