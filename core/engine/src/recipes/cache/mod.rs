//! A cache in which one process at a time loads a key.
//!
//! Each key has a lock and a KV record. The lock prevents a stampede, and the record keeps the cache
//! correct: a loader writes a claim into it before it reads the source, and stores its value only if
//! that claim is still there. An invalidation, a write or the next loader replaces the claim. These
//! are the leases of Nishtala et al., "Scaling Memcache at Facebook" (NSDI 2013), section 3.2.1.

mod flight;
mod guard;
mod local;
mod options;
mod slot;

use std::fmt;
use std::sync::Arc;

use crate::client::KvClient;
use crate::lease::Scope;
use crate::name::quote_truncated;
use crate::runtime::{run_unless, timeout_at};
use crate::sys::{BootTime, ForkSafeOnce};
use crate::{Client, Error, Lock, LockOptions, Name, Result, WaitTimeout};

use flight::{Flights, Role};
pub use guard::CacheGuard;
use guard::Purpose;
use local::Local;
pub use options::CacheOptions;
pub(super) use slot::RECORD_TAG;
use slot::Slot;

const MAX_FUNCTION_NAME: usize = 200;

/// A cache of byte strings that all clients of a store share.
///
/// Wherever a value is an `Option`, `None` means that the source has no value for the key. That
/// result is cached too.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// use leasehold::recipes::CacheOptions;
/// use leasehold::{Client, Error};
/// let client = leasehold::connect("memory://")?;
/// let users = client.cache("users", CacheOptions::new(std::time::Duration::from_secs(300)))?;
/// let user = users.get_or_compute("42", || async { Ok::<_, Error>(Some(b"Ada".to_vec())) }).await?;
/// assert_eq!(user.as_deref(), Some(&b"Ada"[..]));
/// users.invalidate("42").await?;
/// assert!(users.get("42").await?.is_none());
/// # Ok(()) }) }
/// ```
///
/// # Errors
/// Every method returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if the key or the value is
/// too long, [`Unsupported`](crate::ErrorKind::Unsupported) if the store has no key-value API, and
/// any store error. Once an outage is [known](crate::RetryPolicy::breaker_threshold), calls fail at
/// once, unless the cache [fails open](CacheOptions::fail_open).
#[derive(Clone)]
pub struct Cache {
    shared: Arc<Shared>,
    /// See [`for_function`](Self::for_function).
    function: Option<Arc<str>>,
}

struct Shared {
    client: Client,
    name: Name,
    options: CacheOptions,
    lock_options: LockOptions,
    /// A forked child starts with an empty one, because it does not inherit the watches.
    local: ForkSafeOnce<Local>,
}

/// What a [`Cache`] holds for a key.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct CacheEntry {
    /// The value, or `None` if the source has none.
    pub value: Option<Vec<u8>>,
    /// Whether the entry is older than its ttl, and is served until it has been refreshed.
    pub stale: bool,
    /// The function that loaded it, if that was named.
    function: Option<String>,
}

/// The result of [`Cache::begin_load`].
#[derive(Debug)]
pub enum CacheLoad {
    /// The caller must load the key.
    Guard(Box<CacheGuard>),
    /// Another caller has produced this value.
    Loaded(Option<Vec<u8>>),
}

impl Client {
    /// Creates a handle on a cache, without contacting the store. Keep the handle or clone it,
    /// because it owns the local tier.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) for an invalid name or option.
    pub fn cache(&self, name: impl AsRef<str>, options: CacheOptions) -> Result<Cache> {
        let name = Name::from_caller(name)?;
        options.validate()?;
        let lock_options = options.lock_options(self.defaults())?;
        let client = self.clone();
        let local = ForkSafeOnce::new();
        let shared = Arc::new(Shared { client, name, options, lock_options, local });
        Ok(Cache { shared, function: None })
    }
}

impl Cache {
    /// The maximum size of a value, in bytes.
    pub const MAX_VALUE: usize = 60 << 10;
    /// The maximum size of a cache's name and a key together, in bytes of UTF-8.
    pub const MAX_KEY: usize = 1000;

    /// Returns a handle on this cache for memoizing one function. The first 200 bytes of `name`
    /// identify that function in every process.
    ///
    /// If two functions use one key by accident, each gets its own result: the value that another
    /// function has loaded is discarded with a warning. A value from any other handle is served.
    #[must_use]
    pub fn for_function(&self, name: &str) -> Self {
        let name = &name[..name.floor_char_boundary(MAX_FUNCTION_NAME)];
        Self { shared: Arc::clone(&self.shared), function: Some(name.into()) }
    }

    /// Returns the cached value, or runs `loader` and caches its result. Other callers, in any
    /// process, wait for that result. If the loader fails, those of this client get
    /// [`LoadFailed`](crate::ErrorKind::LoadFailed). If it is cancelled or dies, one of them runs its own.
    ///
    /// If the value is stale, one caller runs `loader`, and the others get the stale value without
    /// waiting. That caller gets it too if `loader` fails. To refresh in the background instead,
    /// use [`begin_refresh`](Self::begin_refresh) in a task of your own runtime.
    ///
    /// # Errors
    /// The errors of `loader`, [`begin_load`](Self::begin_load) and [`CacheGuard::run`].
    pub async fn get_or_compute<F, E>(
        &self,
        key: &str,
        loader: impl FnOnce() -> F,
    ) -> Result<Option<Vec<u8>>, E>
    where
        F: Future<Output = Result<Option<Vec<u8>>, E>>,
        E: From<Error> + fmt::Display,
    {
        if let Some(entry) = self.get(key).await? {
            if entry.stale
                && let Some(guard) = self.begin_refresh(key).await
            {
                return Ok(guard.run(loader()).await.unwrap_or(entry.value));
            }
            return Ok(entry.value);
        }
        match self.begin_load(key).await? {
            CacheLoad::Guard(guard) => guard.run(loader()).await,
            CacheLoad::Loaded(value) => Ok(value),
        }
    }

    /// Runs `writer`, which updates the source and returns the new value, and caches that value.
    /// Readers and other writers of the key wait meanwhile. If `writer` fails or returns `None`, the
    /// key is left invalidated.
    ///
    /// # Errors
    /// The errors of `writer`, [`begin_write`](Self::begin_write) and [`CacheGuard::run`].
    pub async fn write_through<F, E>(
        &self,
        key: &str,
        writer: impl FnOnce() -> F,
    ) -> Result<Option<Vec<u8>>, E>
    where
        F: Future<Output = Result<Option<Vec<u8>>, E>>,
        E: From<Error> + fmt::Display,
    {
        self.begin_write(key).await?.run(writer()).await
    }

    /// Returns the cached entry, or `None` on a miss. It does not wait for a loader.
    pub async fn get(&self, key: &str) -> Result<Option<CacheEntry>> {
        self.slot(key)?.get().await
    }

    /// Caches `value` without waiting. A load that is in progress cannot overwrite it.
    ///
    /// Concurrent calls may take effect in another order than their updates of the source. Use
    /// [`write_through`](Self::write_through) to keep the two in the same order.
    pub async fn set(&self, key: &str, value: Option<&[u8]>) -> Result<()> {
        let slot = self.slot(key)?;
        slot.fail_fast(slot.set(value)).await
    }

    /// Removes the cached value. The result of a load that is in progress is not cached.
    pub async fn invalidate(&self, key: &str) -> Result<()> {
        let slot = self.slot(key)?;
        slot.fail_fast(slot.invalidate()).await
    }

    /// Invalidates `key` if it still has `value`, which the caller could not decode, and logs `error`.
    /// The next read loads it again, so that a change of format does not fail reads for a whole ttl.
    pub async fn discard(&self, key: &str, value: &[u8], error: &str) -> Result<()> {
        let slot = self.slot(key)?;
        tracing::warn!(name = %slot.name, error, "could not decode a cache entry; loading it again");
        slot.fail_fast(slot.discard(Some(value))).await
    }

    /// Waits after a miss for the right to load `key`, or for another caller's value.
    ///
    /// # Errors
    /// The errors of [`Lock::acquire`], [`LoadFailed`](crate::ErrorKind::LoadFailed) if the load of
    /// another of this client's callers fails, [`Deadlock`](crate::ErrorKind::Deadlock) if the caller
    /// is the key's own loader or writer, and [`Lost`](crate::ErrorKind::Lost) if the lease is lost
    /// before the load can start.
    pub async fn begin_load(&self, key: &str) -> Result<CacheLoad> {
        let slot = self.slot(key)?;
        // A follower would wait without acquiring the lock.
        Scope::current().reject_own_lock(&slot.kv, &slot.name)?;
        let env = &slot.kv.runtime.env;
        let deadline = self.shared.lock_options.wait.until(env);
        let flights = slot.kv.extension::<Flights>();
        let began = flights.now();
        loop {
            match Arc::clone(&flights).join((slot.name.clone(), self.function.clone()), began) {
                Role::Leader(leader) => {
                    if let Some(guard) = self.claim_load(&slot, deadline).await? {
                        return Ok(CacheLoad::Guard(Box::new(guard.led_by(leader))));
                    }
                }
                Role::Follower(follower) => {
                    let message = || format!("timed out waiting for the load of {}", slot.name);
                    let result = timeout_at(env, deadline, follower.result());
                    let result =
                        slot.kv.watching("the load of", &slot.name, deadline, result).await;
                    if let Some(loaded) =
                        result.ok_or_else(|| slot.kv.wait_expired(&slot.name, message()))?
                    {
                        return loaded.map(CacheLoad::Loaded);
                    }
                }
            }
            if let Some(entry) = self.get(key).await? {
                return Ok(CacheLoad::Loaded(entry.value));
            }
        }
    }

    /// Waits for the key's lock, and claims the key. Returns `None` if a value was cached meanwhile.
    async fn claim_load(&self, slot: &Slot, deadline: BootTime) -> Result<Option<CacheGuard>> {
        let mut options = self.shared.lock_options.clone();
        if let WaitTimeout::After(wait) = &mut options.wait {
            *wait = deadline.since(slot.kv.runtime.env.now());
        }
        let claim = async {
            // The record is watched too, so that clients need not pass through the lock one by one.
            let acquire = self.lock(slot).with_options(options).acquire();
            match run_unless(filled(&slot.kv, &slot.name), acquire).await {
                Ok(lease) => CacheGuard::claim(slot.clone(), lease?, Purpose::Load).await,
                Err(filled) => filled.map(|()| None),
            }
        };
        let error = match slot.fail_fast(claim).await {
            Err(error) => error,
            claimed => return claimed,
        };
        slot.tolerate(error).await?;
        let lease = self.lock(slot).acquire_privately().await?;
        Ok(Some(CacheGuard::new(slot.clone(), lease, Purpose::Load)))
    }

    /// Takes the right to reload a stale `key`, without waiting for the lock.
    ///
    /// Returns `None` if the key is fresh or being loaded, or if this handle tried within the last
    /// second. Errors are logged and also give `None`, because the caller has a value to return.
    pub async fn begin_refresh(&self, key: &str) -> Option<CacheGuard> {
        let begin = async {
            let slot = self.slot(key)?;
            if !slot.local.may_refresh(&slot.name, slot.kv.runtime.env.now()) {
                return Ok(None);
            }
            let Ok(lease) = self.lock(&slot).try_acquire().await? else { return Ok(None) };
            CacheGuard::claim(slot, lease, Purpose::Refresh).await
        };
        begin.await.unwrap_or_else(|error| {
            tracing::debug!(cache = %self.shared.name, %error, "could not start a refresh");
            None
        })
    }

    /// Waits for the right to update the source of `key`, and removes the cached value. A writer
    /// that dies after its update therefore does not leave the old value in the cache.
    ///
    /// # Errors
    /// The errors of [`begin_load`](Self::begin_load).
    pub async fn begin_write(&self, key: &str) -> Result<CacheGuard> {
        let slot = self.slot(key)?;
        let claim = async {
            let lease = self.lock(&slot).acquire().await?;
            CacheGuard::claim_for_write(slot.clone(), lease).await
        };
        slot.fail_fast(claim).await
    }

    fn slot(&self, key: &str) -> Result<Slot> {
        crate::misuse::reject_object_text("key", key)?;
        let Shared { client, name: cache, options, local, .. } = &*self.shared;
        let prefix = Name::RESERVED_PREFIX;
        let len = cache.as_str().len();
        if len + key.len() > Self::MAX_KEY {
            return Err(Error::invalid_input(format!(
                "the key {} and the name of cache {cache} have {} bytes together: at most {} are \
                 allowed; hash long keys",
                quote_truncated(key),
                len + key.len(),
                Self::MAX_KEY
            )));
        }
        // The length separates key "b:c" of cache "a" from key "c" of cache "a:b".
        let name = Name::new(format!("{prefix}{RECORD_TAG}:{len}:{}:{key}", cache.as_str()))?;
        let local = local.get_or_try_init(|| Ok::<_, Error>(Local::new(options)))?;
        let function = self.function.clone();
        Ok(Slot { kv: client.kv_client()?, name, options: *options, local, function })
    }

    fn lock(&self, slot: &Slot) -> Lock {
        Lock::new(self.shared.client.clone(), Ok(slot.name.clone()))
            .with_options(self.shared.lock_options.clone())
    }
}

/// Waits until the record holds an entry that can be served.
async fn filled(kv: &KvClient, name: &Name) -> Result<()> {
    let mut version = 0;
    loop {
        let found = kv.changed(name, version, BootTime::NEVER).await?.flatten();
        if slot::decode(name, found.as_ref())?.cached.is_some() {
            return Ok(());
        }
        version = found.map_or(0, |entry| entry.version);
    }
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache")
            .field("name", &self.shared.name)
            .field("options", &self.shared.options)
            .finish_non_exhaustive()
    }
}
