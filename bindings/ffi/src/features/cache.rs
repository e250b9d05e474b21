//! The cache. Values are bytes, and a missing `value` means that the source has none.
//!
//! A wrapper needs one helper, and makes no other decisions:
//!
//! ```text
//! produce(lease, function):      # under the lease, which is always released at the end
//!     try:    value = function(); lease.CacheStore(value); return value
//!     except: unless the caller was cancelled, lease.CacheFail(error text); raise
//!
//! get_or_compute(key, loader):
//!     if entry = cache.CacheGet(key):
//!         if entry.stale and lease = cache.CacheBeginRefresh(key):
//!             in the background, ignoring errors: produce(lease, loader)
//!         return entry.value
//!     miss = cache.CacheOpenMiss(key)
//!     if lease = miss.CacheBeginLoad():
//!         return produce(lease, loader)
//!     return miss.CacheLoaded().value
//!
//! write_through(key, writer):
//!     return produce(cache.CacheBeginWrite(key), writer)
//! ```

use std::sync::OnceLock;

use futures_util::future::BoxFuture;
use leasehold::recipes::{Cache, CacheGuard, CacheLoad, CacheOptions};
use leasehold::{Client, Error, ReleaseStatus, Result};
use macro_rules_attribute::apply;

use crate::lease::{Grant, Selection};
use crate::message::{Acquisition, Request, Spec, Visitor, input, record};
use crate::payload::Bytes;
use crate::values::{DurationText, optional};
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.spec::<CacheOpen>();
    visitor.request::<CacheGet>();
    visitor.request::<CacheSet>();
    visitor.request::<CacheInvalidate>();
    visitor.spec::<CacheOpenMiss>();
    visitor.acquisition::<CacheBeginLoad>();
    visitor.request::<CacheLoaded>();
    visitor.acquisition::<CacheBeginRefresh>();
    visitor.acquisition::<CacheBeginWrite>();
    visitor.request::<CacheStore>();
    visitor.request::<CacheFail>();
}

impl Grant for CacheGuard {
    fn selection(&self) -> Selection<'_> {
        Selection::One(self.lease())
    }

    fn release(&self) -> BoxFuture<'_, ReleaseStatus> {
        Box::pin(CacheGuard::release(self))
    }
}

fn guard(handle: &Handle) -> Result<&CacheGuard> {
    handle.get::<LeaseHandle>()?.downcast("the lease of a cache load or write")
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
struct CacheBeginLoad {}

impl Acquisition for CacheBeginLoad {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        let miss = handle.get::<Miss>()?;
        match handle.get::<Cache>()?.begin_load(&miss.key).await? {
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

/// Caches the value that was produced under a lease, or its absence. Returns false if the key was
/// invalidated, written or taken over meanwhile. The caller returns its own value in either case.
#[apply(input)]
struct CacheStore {
    value: Option<Bytes>,
}

impl Request for CacheStore {
    type Response = bool;

    async fn run(self, handle: Handle) -> Result<bool> {
        guard(&handle)?.store(self.value.as_ref().map(|it| &it.0[..])).await
    }
}

/// Reports that no value was produced under a lease. The client's callers that wait for the load fail
/// too, and the error of a refresh is logged.
#[apply(input)]
struct CacheFail {
    error: String,
}

impl Request for CacheFail {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        guard(&handle)?.fail(&self.error);
        Ok(())
    }
}
