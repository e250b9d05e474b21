//! The cache. Values are bytes, and a missing `value` means that the source has none.
//!
//! `produce` runs a loader or writer as `outcome.rs` describes. A wrapper makes no other decisions:
//!
//! ```text
//! get_or_compute(key, loader):
//!     entry = cache.CacheGet(key)
//!     until there is an entry that can be decoded:
//!         miss = cache.CacheOpenMiss(key)
//!         if lease = miss.CacheBeginLoad(what could not be decoded):
//!             return produce(lease, loader)
//!         entry = miss.CacheLoaded()
//!     if entry.stale and lease = cache.CacheBeginRefresh(key):
//!         in the background, in the caller's context without its leases: produce(lease, loader)
//!     return the decoded value
//!
//! write_through(key, writer):
//!     return produce(cache.CacheBeginWrite(key), writer)
//! ```

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::OnceLock;

use futures_util::future::BoxFuture;
use leasehold::recipes::{Cache, CacheGuard, CacheLoad, CacheOptions};
use leasehold::{Client, Error, ReleaseStatus, Result};
use macro_rules_attribute::apply;

use super::outcome::Thrown;
use crate::lease::{Acquired, Selection};
use crate::message::{Acquisition, Request, Spec, Visitor, input, record};
use crate::payload::Bytes;
use crate::values::{DurationText, optional};
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.spec::<CacheOpen>();
    visitor.spec::<CacheForFunction>();
    visitor.request::<CacheGet>();
    visitor.request::<CacheSet>();
    visitor.request::<CacheInvalidate>();
    visitor.spec::<CacheOpenMiss>();
    visitor.acquisition::<CacheBeginLoad>();
    visitor.request::<CacheLoaded>();
    visitor.acquisition::<CacheBeginRefresh>();
    visitor.acquisition::<CacheBeginWrite>();
}

impl Acquired for CacheGuard {
    fn selection(&self) -> Selection<'_> {
        Selection::One(self.lease())
    }

    fn release(&self) -> BoxFuture<'_, ReleaseStatus> {
        Box::pin(CacheGuard::release(self))
    }
}

/// Opens a cache on a client. Keep the handle, because it owns the local tier.
#[apply(input)]
struct CacheOpen {
    name: String,
    /// How long a value is fresh.
    ttl: DurationText,
    /// How long after its ttl a value is still served while it is reloaded. Default 0.
    stale_while_revalidate: Option<DurationText>,
    /// The ttl of an absent value. Default: `ttl`. If zero, absent values are not cached.
    absent_ttl: Option<DurationText>,
    /// How many entries are kept in memory. Default 0, which disables the local tier.
    local_capacity: Option<u32>,
    /// How long an entry stays in the local tier at most. Default 5 s.
    local_ttl: Option<DurationText>,
    /// The ttl of a loader's lease, after which a dead loader is replaced. Default: the client's.
    lease_ttl: Option<DurationText>,
    /// How long a loader or writer may run. Default: the client's `max_hold`.
    load_timeout: Option<DurationText>,
    /// How long to wait for another loader or writer. Default: forever.
    wait: Option<DurationText>,
    /// Whether a read during an outage runs its loader instead of failing. Default false.
    fail_open: Option<bool>,
}

impl Spec for CacheOpen {
    fn open(self, parent: &Handle) -> Result<Handle> {
        let base = CacheOptions::new(self.ttl.parse("ttl")?);
        let stale = optional("stale_while_revalidate", self.stale_while_revalidate.as_ref())?;
        let mut options = base;
        options.stale_while_revalidate = stale.unwrap_or(base.stale_while_revalidate);
        options.absent_ttl = optional("absent_ttl", self.absent_ttl.as_ref())?;
        options.local_capacity = self.local_capacity.map_or(base.local_capacity, |it| it as usize);
        options.local_ttl =
            optional("local_ttl", self.local_ttl.as_ref())?.unwrap_or(base.local_ttl);
        options.lease_ttl = optional("lease_ttl", self.lease_ttl.as_ref())?;
        options.load_timeout = optional("load_timeout", self.load_timeout.as_ref())?;
        options.wait = optional("wait", self.wait.as_ref())?;
        options.fail_open = self.fail_open.unwrap_or(base.fail_open);
        Ok(parent.with(parent.get::<Client>()?.cache(self.name, options)?))
    }
}

/// Opens a cache's handle for memoizing one function. It never gets another function's values.
#[apply(input)]
struct CacheForFunction {
    /// The function's name, which appears in log messages.
    name: String,
    /// Whatever else tells functions apart and is the same in every process. Only its hash is stored.
    source: String,
}

impl Spec for CacheForFunction {
    fn open(self, parent: &Handle) -> Result<Handle> {
        // If a later Rust release hashes differently, values are only loaded again.
        let mut hasher = DefaultHasher::new();
        (&self.name, &self.source).hash(&mut hasher);
        let name = &self.name[..self.name.floor_char_boundary(100)];
        let function = format!("{name}#{:08x}", hasher.finish() as u32);
        Ok(parent.with(parent.get::<Cache>()?.for_function(&function)))
    }
}

/// What a cache holds for a key.
#[apply(record)]
#[schemars(extend("internal" = true))]
struct CacheEntry {
    /// The value, unless the source has none.
    value: Option<Bytes>,
    /// Whether the entry is older than its ttl, and is served until it has been refreshed.
    stale: bool,
}

/// Returns a key's entry, or nothing on a miss. It does not wait for a loader.
#[apply(input)]
struct CacheGet {
    key: String,
}

impl Request for CacheGet {
    type Response = Option<CacheEntry>;
    const CANCELLABLE: bool = true;

    async fn run(self, handle: Handle) -> Result<Option<CacheEntry>> {
        let entry = handle.get::<Cache>()?.get(&self.key).await?;
        Ok(entry.map(|it| CacheEntry { value: it.value.map(Bytes), stale: it.stale }))
    }
}

/// Caches a value of at most 60 KiB, or its absence. A load in progress cannot overwrite it.
#[apply(input)]
struct CacheSet {
    key: String,
    value: Option<Bytes>,
}

impl Request for CacheSet {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        handle.get::<Cache>()?.set(&self.key, self.value.as_ref().map(|it| &it.0[..])).await
    }
}

/// Removes a key's value. The result of a load in progress is not cached.
#[apply(input)]
struct CacheInvalidate {
    key: String,
}

impl Request for CacheInvalidate {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        handle.get::<Cache>()?.invalidate(&self.key).await
    }
}

/// One call's miss, with the value that another caller has produced for it.
struct Miss {
    key: String,
    loaded: OnceLock<Option<Vec<u8>>>,
}

/// Opens one call's miss on a cache.
#[apply(input)]
struct CacheOpenMiss {
    key: String,
}

impl Spec for CacheOpenMiss {
    fn open(self, parent: &Handle) -> Result<Handle> {
        Ok(parent.with(Miss { key: self.key, loaded: OnceLock::new() }))
    }
}

/// Waits for the right to load the key of a miss. Returns no lease if another caller has produced the
/// value, which `CacheLoaded` then returns.
#[apply(input)]
struct CacheBeginLoad {
    /// The key's value, if the caller could not decode it. It is discarded first.
    undecodable: Option<Bytes>,
    /// The codec's error for that value.
    error: Option<Thrown>,
}

impl Acquisition for CacheBeginLoad {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        let miss = handle.get::<Miss>()?;
        let cache = handle.get::<Cache>()?;
        if let Some((value, error)) = self.undecodable.zip(self.error) {
            cache.discard(&miss.key, &value.0, &error.to_string()).await?;
        }
        match cache.begin_load(&miss.key).await? {
            CacheLoad::Guard(guard) => Ok(Some(LeaseHandle::new(*guard))),
            CacheLoad::Loaded(value) => {
                miss.loaded.get_or_init(|| value);
                Ok(None)
            }
        }
    }
}

/// Returns the value of a miss for which `CacheBeginLoad` has returned no lease.
#[apply(input)]
struct CacheLoaded {}

impl Request for CacheLoaded {
    type Response = CacheEntry;

    async fn run(self, handle: Handle) -> Result<CacheEntry> {
        let value = handle.get::<Miss>()?.loaded.get().cloned();
        let value = value.ok_or_else(|| Error::invalid_input("the miss has no value yet"))?;
        Ok(CacheEntry { value: value.map(Bytes), stale: false })
    }
}

/// Takes the right to reload a stale key, or returns no lease. It does not wait for the lock or
/// report store errors, and contacts the store at most once per second for each key.
#[apply(input)]
struct CacheBeginRefresh {
    key: String,
}

impl Acquisition for CacheBeginRefresh {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        Ok(handle.get::<Cache>()?.begin_refresh(&self.key).await.map(LeaseHandle::new))
    }
}

/// Waits for the right to update a key's source, and removes the cached value. It always returns a
/// lease. Release the lease even if it was lost, because that invalidates the key if necessary.
#[apply(input)]
struct CacheBeginWrite {
    key: String,
}

impl Acquisition for CacheBeginWrite {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        Ok(Some(LeaseHandle::new(handle.get::<Cache>()?.begin_write(&self.key).await?)))
    }
}
