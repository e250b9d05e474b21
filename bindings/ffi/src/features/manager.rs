//! Named locks from a configuration.

use leasehold::manager::{self, Config, Manager};
use leasehold::{Name, Result, Semaphore};
use macro_rules_attribute::apply;

use super::client::ClientSpec;
use super::inspect::{HolderInfo, LockInfo};
use crate::Handle;
use crate::error::Failure;
use crate::message::{Request, Spec, Visitor, input, record};
use crate::values::{Seconds, Timestamp};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.spec::<OpenManager>();
    visitor.spec::<OpenManagedLock>();
    visitor.request::<ManagedCapacity>();
    visitor.request::<GetHolder>();
    visitor.request::<ListManagedLocks>();
    visitor.request::<CheckHealth>();
    visitor.request::<GetUsage>();
    visitor.request::<ListUsage>();
}

/// The form of a configuration.
#[apply(input)]
enum ConfigFormat {
    /// TOML text.
    Toml,
    /// The path of a TOML file.
    File,
    /// JSON text.
    Json,
}

/// Creates a manager.
#[apply(input)]
struct OpenManager {
    format: ConfigFormat,
    config: String,
    client: ClientSpec,
}

impl Spec for OpenManager {
    fn open(self, parent: &Handle) -> Result<Handle> {
        let config = match self.format {
            ConfigFormat::Toml => Config::from_toml(&self.config)?,
            ConfigFormat::File => cfg_select! {
                feature = "native" => Config::from_file(&self.config)?,
                _ => return Err(crate::error::no_files("a configuration file: pass its text")),
            },
            ConfigFormat::Json => Config::from_json(&self.config)?,
        };
        let (options, handle) = self.client.resolve(parent)?;
        Ok(handle.with(Manager::with_options(config, options)?))
    }
}

/// The type of a managed lock.
#[apply(input)]
enum LockType {
    /// An exclusive lock.
    Exclusive,
    /// A read-write lock.
    Rwlock,
    /// A semaphore.
    Semaphore,
}

/// Opens a lock that the configuration describes. Its handle can acquire it, and accepts `Resize`.
#[apply(input)]
struct OpenManagedLock {
    name: String,
    lock_type: LockType,
}

impl Spec for OpenManagedLock {
    fn open(self, parent: &Handle) -> Result<Handle> {
        let manager = parent.get::<Manager>()?;
        Ok(match self.lock_type {
            LockType::Exclusive => parent.with(manager.lock(&self.name)?),
            LockType::Rwlock => parent.with(manager.rwlock(&self.name)?),
            LockType::Semaphore => parent.with(manager.semaphore(&self.name)?),
        })
    }
}

/// Returns the configured capacity of a managed semaphore.
#[apply(input)]
struct ManagedCapacity {}

impl Request for ManagedCapacity {
    type Response = u32;

    async fn run(self, handle: Handle) -> Result<u32> {
        Ok(handle.get::<Semaphore>()?.capacity())
    }
}

/// Returns one holder of a manager's lock, if it is held.
#[apply(input)]
struct GetHolder {
    name: String,
}

impl Request for GetHolder {
    type Response = Option<HolderInfo>;

    async fn run(self, handle: Handle) -> Result<Option<HolderInfo>> {
        Ok(handle.get::<Manager>()?.holder(&self.name).await?.as_ref().map(HolderInfo::from))
    }
}

/// A lock in one of a manager's stores.
#[apply(record)]
struct StoreLockInfo {
    /// The store's name in the configuration.
    store: String,
    /// The lock's holders and waiters.
    lock: LockInfo,
}

/// Returns a page of the locks in all of a manager's stores.
#[apply(input)]
struct ListManagedLocks {
    prefix: String,
    after: Option<String>,
    limit: u32,
}

impl Request for ListManagedLocks {
    type Response = Vec<StoreLockInfo>;

    async fn run(self, handle: Handle) -> Result<Vec<StoreLockInfo>> {
        let after = self.after.map(Name::new).transpose()?;
        let locks = handle.get::<Manager>()?.list(&self.prefix, after.as_ref(), self.limit).await?;
        Ok(locks
            .into_iter()
            .map(|it| StoreLockInfo { store: it.store, lock: it.lock.into() })
            .collect())
    }
}

/// The result of one store's health check.
#[apply(record)]
struct StoreHealth {
    /// The store's name in the configuration.
    store: String,
    /// Its URL, without credentials.
    url: String,
    /// How long it took to respond. Absent if it did not.
    round_trip: Option<Seconds>,
    /// Why it did not respond.
    error: Option<Failure>,
    /// The number of leases that this process holds in it through the manager.
    held: u64,
    /// The number of this process's acquire calls that are in flight there.
    waiting: u64,
}

/// Checks all of a manager's stores concurrently.
#[apply(input)]
struct CheckHealth {}

impl Request for CheckHealth {
    type Response = Vec<StoreHealth>;

    async fn run(self, handle: Handle) -> Result<Vec<StoreHealth>> {
        let convert = |health: manager::StoreHealth| StoreHealth {
            store: health.store,
            url: health.url,
            round_trip: health.round_trip.map(Seconds::from),
            error: health.error.as_ref().map(Failure::from),
            held: health.held as u64,
            waiting: health.waiting as u64,
        };
        Ok(handle.get::<Manager>()?.health().await.into_iter().map(convert).collect())
    }
}

/// This process's use of one lock through a manager.
#[apply(record)]
struct LockUsage {
    /// The lock's name.
    name: String,
    /// The number of leases that are held.
    held: u64,
    /// The number of acquire calls in flight.
    waiting: u64,
    /// The number of lock objects, plus leases that have ended but were not collected yet.
    idle: u64,
    /// When the lock was last requested, granted, released or lost. Absent if it never was.
    last_used: Option<Timestamp>,
}

impl From<manager::LockUsage> for LockUsage {
    fn from(usage: manager::LockUsage) -> Self {
        Self {
            name: usage.name.as_str().to_owned(),
            held: usage.held as u64,
            waiting: usage.waiting as u64,
            idle: usage.idle as u64,
            last_used: usage.last_used.map(Timestamp::from),
        }
    }
}

/// Returns the use of one lock, if this process uses it.
#[apply(input)]
struct GetUsage {
    name: String,
}

impl Request for GetUsage {
    type Response = Option<LockUsage>;

    async fn run(self, handle: Handle) -> Result<Option<LockUsage>> {
        Ok(handle.get::<Manager>()?.usage(&self.name).map(LockUsage::from))
    }
}

/// Returns the use of every lock that this process uses, by name.
#[apply(input)]
struct ListUsage {}

impl Request for ListUsage {
    type Response = Vec<LockUsage>;

    async fn run(self, handle: Handle) -> Result<Vec<LockUsage>> {
        Ok(handle.get::<Manager>()?.list_usage().into_iter().map(LockUsage::from).collect())
    }
}
