//! The lock manager. A name's store and lock type are configured once, so different parts of an
//! application cannot disagree about them.
//!
//! The manager does not expose its clients. With a client, a caller could use a name as another
//! type or in another store, or force-release it without permission.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use leasehold_engine::internal::{AuditTarget, LazyMonitor, LockUsage, UsageRegistry};
use leasehold_engine::raw::sys::ForkSafeOnce;

use super::config::Route;
use super::health::health_of;
use super::sharding::{self, Shard};
use super::{Config, LockType, StoreHealth};
use crate::observability::{AuditAction, Events, Metrics, Stats};
use crate::recipes::{JobInfo, RequestReleaseOptions, RequestReleaseResult, SagaInfo};
use crate::{
    Client, ClientInfo, ClientOptions, Error, ErrorKind, ForceReleaseOptions, ForceReleaseResult,
    HolderInfo, Lock, LockInfo, LockOptions, Name, Result, RwLock, Semaphore,
};

/// Creates locks by name, with the stores, types and options of a [`Config`].
///
/// A manager is cheap to clone and safe to share. Each store is opened on first use.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// use leasehold::manager::{Config, Manager};
/// let manager = Manager::new(Config::from_toml(r#"
///     stores.main.url = "memory://"
///     [name."workers"]
///     kind = "semaphore"
///     capacity = 2
/// "#)?)?;
/// let lease = manager.lock("invoice:42")?.await?;
/// assert!(manager.is_locked("invoice:42").await?);
/// let permit = manager.semaphore("workers")?.permits(1).await?;
/// // The configuration defines this name as a semaphore.
/// assert!(manager.lock("workers").is_err());
/// # drop(permit); lease.release().await;
/// # Ok(()) }) }
/// ```
#[derive(Clone)]
pub struct Manager {
    shared: Arc<Shared>,
}

struct Shared {
    config: Config,
    base: LockOptions,
    clients: BTreeMap<String, Client>,
    /// The stores that belong to a group, by name.
    shards: BTreeMap<String, Arc<Shard>>,
    registry: ForkSafeOnce<Arc<UsageRegistry>>,
    monitor: Arc<LazyMonitor>,
}

/// The result of [`Manager::revoke`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum RevokeResult {
    /// The lock was not held, or not with the given fencing token.
    NotHeld,
    /// The lease ended without a force release.
    #[non_exhaustive]
    Released {
        /// The lease's fencing token if it has one, or the lowest one if there were multiple holders.
        fencing_token: Option<u64>,
        /// The former holder.
        client_info: Arc<ClientInfo>,
    },
    /// The holder did not release the lock in time, so its lease was force-released.
    #[non_exhaustive]
    ForceReleased {
        /// The lease's fencing token if it has one, or the lowest one if multiple leases were force-released.
        fencing_token: Option<u64>,
        /// The former holder.
        client_info: Arc<ClientInfo>,
    },
}

/// A lock in one of the manager's stores.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct StoreLockInfo {
    /// The store's name in the configuration.
    pub store: String,
    /// The lock's state.
    pub lock: LockInfo,
}

impl Manager {
    /// Creates a manager with default client options.
    ///
    /// # Errors
    /// The errors of [`Config::validate`].
    pub fn new(config: Config) -> Result<Self> {
        Self::with_options(config, ClientOptions::default())
    }

    /// Creates a manager whose clients use `options`. Their lock defaults apply to anything that
    /// the configuration leaves unset. Their [audit sink](ClientOptions::audit) also records denied
    /// force releases.
    ///
    /// # Errors
    /// The errors of [`Config::validate`] and [`RetryPolicy::validate`](crate::RetryPolicy::validate).
    pub fn with_options(config: Config, mut options: ClientOptions) -> Result<Self> {
        config.validate(&options.defaults)?;
        options.retry = config.retry.policy(&options.retry);
        options.metrics = config.metrics.options(options.metrics);
        let base = options.defaults.clone();
        let monitor = options.new_monitor()?;
        let clients = config.stores.iter().map(|(name, store)| {
            let url = crate::parse_url(&store.url)?;
            Ok((name.clone(), Client::with_monitor(url, options.clone(), Arc::clone(&monitor))?))
        });
        let clients = clients.collect::<Result<_>>()?;
        let shards = config.shards.values().flat_map(|it| Shard::group(it, &clients)).collect();
        let registry = ForkSafeOnce::new();
        Ok(Self { shared: Arc::new(Shared { config, base, clients, shards, registry, monitor }) })
    }

    /// Creates a manager from a TOML configuration.
    ///
    /// # Errors
    /// The errors of [`Config::from_toml`] and [`Config::validate`].
    pub fn from_toml(text: &str) -> Result<Self> {
        Self::new(Config::from_toml(text)?)
    }

    /// Creates a manager from a TOML file.
    ///
    /// # Errors
    /// The errors of [`Config::from_file`] and [`Config::validate`].
    #[cfg(feature = "native")]
    pub fn from_file(path: impl AsRef<std::path::Path>) -> Result<Self> {
        Self::new(Config::from_file(path)?)
    }

    /// Returns the manager's configuration.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.shared.config
    }

    /// Returns the name of the store that has lock `name`. For a group of shards, this is one of its
    /// stores.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if the name is invalid or has no store.
    pub fn store_of(&self, name: &str) -> Result<&str> {
        Ok(self.shared.config.route(&Name::from_caller(name)?, &self.shared.base)?.store)
    }

    /// Writes this configuration's shard lists to the stores, and returns the sorted names of the
    /// stores that changed. Clients with another list are rejected afterwards.
    ///
    /// Stop all clients first, unless the lists are unchanged. A store that was removed from a list
    /// must still be defined, so that it can be marked. After an error, it is safe to call again.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if a lock is in use or a removed store is not
    /// defined, unless `force` is set. Any error of one of the stores.
    pub async fn reshard(&self, force: bool) -> Result<Vec<String>> {
        sharding::reshard(&self.shared.config.shards, &self.shared.clients, force).await
    }

    /// Creates a handle on an exclusive lock, with the options configured for `name`.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if the name is invalid, has no store, or is
    /// configured as another lock type.
    pub fn lock(&self, name: &str) -> Result<Lock> {
        Ok(self.describe(name, LockType::Exclusive)?.0)
    }

    /// Creates a handle on a read-write lock, with the options configured for `name`.
    ///
    /// # Errors
    /// The errors of [`lock`](Self::lock).
    pub fn rwlock(&self, name: &str) -> Result<RwLock> {
        Ok(RwLock::new(self.describe(name, LockType::RwLock)?.0))
    }

    /// Creates a handle on a semaphore, with the capacity and options configured for `name`.
    ///
    /// # Errors
    /// The errors of [`lock`](Self::lock).
    pub fn semaphore(&self, name: &str) -> Result<Semaphore> {
        let (lock, capacity) = self.describe(name, LockType::Semaphore)?;
        Ok(Semaphore::new(lock, capacity))
    }

    /// Returns whether the lock is held in any mode.
    ///
    /// # Errors
    /// The errors of [`inspect`](Self::inspect).
    pub async fn is_locked(&self, name: &str) -> Result<bool> {
        Ok(self.inspect(name).await?.holder_count > 0)
    }

    /// Returns the lock's holder, or one of them if there are multiple.
    ///
    /// # Errors
    /// The errors of [`inspect`](Self::inspect).
    pub async fn holder(&self, name: &str) -> Result<Option<HolderInfo>> {
        Ok(self.inspect(name).await?.holder)
    }

    /// Returns a snapshot of the lock's state.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if the name is invalid or has no store, or any
    /// store error.
    pub async fn inspect(&self, name: &str) -> Result<LockInfo> {
        self.verified(self.store_of(name)?).await?.inspect(name).await
    }

    /// Lists the locks that have a holder or a waiter and whose names start with `prefix`. Returns
    /// at most `limit` locks, sorted by name, starting after `after`.
    ///
    /// This queries every store to which the configuration can route such a name. It omits locks
    /// that are found in a different store from the one configured for them.
    ///
    /// # Errors
    /// Any error of one of the stores. [`list_in`](Self::list_in) needs only one store.
    pub async fn list(
        &self,
        prefix: &str,
        after: Option<&Name>,
        limit: u32,
    ) -> Result<Vec<StoreLockInfo>> {
        let stores = self.shared.config.stores_of(prefix);
        let lists = stores.iter().map(|store| self.list_in(store, prefix, after, limit));
        let mut found: Vec<_> = try_join_all(lists).await?.into_iter().flatten().collect();
        found.sort_by(|one, other| one.lock.name.cmp(&other.lock.name));
        found.truncate(limit as usize);
        Ok(found)
    }

    /// Like [`list`](Self::list), for the store with the name `store`.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if there is no such store, or any error of that store.
    pub async fn list_in(
        &self,
        store: &str,
        prefix: &str,
        after: Option<&Name>,
        limit: u32,
    ) -> Result<Vec<StoreLockInfo>> {
        let Shared { config, base, .. } = &*self.shared;
        let client = self.verified(store).await?;
        let mut found = Vec::new();
        let mut last = after.cloned();
        while found.len() < limit as usize {
            let page = client.list(prefix, last.as_ref(), limit).await?;
            let Some(end) = page.last() else { break };
            last = Some(end.name.clone());
            let is_last_page = page.len() < limit as usize;
            found.extend(page.into_iter().filter_map(|lock| {
                let routed_here =
                    config.route(&lock.name, base).is_ok_and(|route| route.store == store);
                routed_here.then(|| StoreLockInfo { store: store.to_owned(), lock })
            }));
            if is_last_page {
                break;
            }
        }
        found.truncate(limit as usize);
        Ok(found)
    }

    /// Lists all jobs in the store with the name `store`. See [`Client::list_jobs`].
    ///
    /// # Errors
    /// The errors of [`list_in`](Self::list_in) and [`Client::list_jobs`].
    pub async fn list_jobs_in(&self, store: &str) -> Result<Vec<JobInfo>> {
        self.client(store)?.list_jobs("").await
    }

    /// Lists all sagas in the store with the name `store`. See [`Client::list_sagas`].
    ///
    /// # Errors
    /// The errors of [`list_in`](Self::list_in) and [`Client::list_sagas`].
    pub async fn list_sagas_in(&self, store: &str) -> Result<Vec<SagaInfo>> {
        self.client(store)?.list_sagas("").await
    }

    /// Asks the lock's holders to release it. See [`Client::request_release`].
    ///
    /// # Errors
    /// The errors of [`inspect`](Self::inspect) and [`Client::request_release`].
    pub async fn request_release(
        &self,
        name: &str,
        request: &RequestReleaseOptions,
    ) -> Result<RequestReleaseResult> {
        self.verified(self.store_of(name)?).await?.request_release(name, request).await
    }

    /// Force-releases a lease, if the configuration permits it. See [`Client::force_release`].
    ///
    /// # Errors
    /// [`Unsupported`](ErrorKind::Unsupported) if `permissions.force_release` is not set, and the
    /// errors of [`inspect`](Self::inspect) and [`Client::force_release`].
    pub async fn force_release(
        &self,
        name: &str,
        options: &ForceReleaseOptions,
    ) -> Result<ForceReleaseResult> {
        let name = Name::from_caller(name)?;
        let store = self.store_of(name.as_str())?;
        self.check_force_release_allowed(self.client(store)?, &name, options)?;
        self.verified(store).await?.force_release(name.as_str(), options).await
    }

    /// Asks the lock's holders to release it, then force-releases the leases that remain after the
    /// grace period. If the configuration does not permit force releases, no request is sent.
    ///
    /// # Errors
    /// The errors of [`request_release`](Self::request_release) and
    /// [`force_release`](Self::force_release). [`Unsupported`](ErrorKind::Unsupported) if another
    /// library holds the lock, because its lease has no fencing token; use
    /// [`force_release`](Self::force_release) with `foreign` instead.
    pub async fn revoke(
        &self,
        name: &str,
        request: &RequestReleaseOptions,
    ) -> Result<RevokeResult> {
        let name = Name::from_caller(name)?;
        let store = self.store_of(name.as_str())?;
        let mut reason = ForceReleaseOptions::because(&request.reason);
        reason.fencing_token = request.fencing_token;
        self.check_force_release_allowed(self.client(store)?, &name, &reason)?;
        let client = self.verified(store).await?;
        let (fencing_token, client_info, others) =
            match client.request_release(name.as_str(), request).await? {
                RequestReleaseResult::NotHeld => return Ok(RevokeResult::NotHeld),
                RequestReleaseResult::Released { fencing_token, client_info, .. } => {
                    return Ok(RevokeResult::Released { fencing_token, client_info });
                }
                RequestReleaseResult::StillHeld { fencing_token, client_info, others, .. } => {
                    (fencing_token, client_info, others)
                }
                other => {
                    let message = format!("unexpected result of a release request: {other:?}");
                    return Err(Error::new(ErrorKind::Internal, message));
                }
            };
        let mut revoked = None;
        // Readers that no writer has preceded have the epoch 0.
        for target in [fencing_token.unwrap_or(0)].into_iter().chain(others) {
            // Specify the token, so that a later holder is not affected.
            let reason = reason.clone().fencing_token(target);
            if let ForceReleaseResult::Released { fencing_token, client_info, .. } =
                client.force_release(name.as_str(), &reason).await?
            {
                revoked =
                    revoked.or(Some(RevokeResult::ForceReleased { fencing_token, client_info }));
            }
        }
        match revoked {
            Some(revoked) => Ok(revoked),
            None if self
                .holder(name.as_str())
                .await?
                .is_some_and(|it| it.fencing_token == fencing_token) =>
            {
                let message = format!(
                    "cannot revoke lock {name}: another library holds it without a fencing token; \
                     use force_release with `foreign`"
                );
                Err(Error::new(ErrorKind::Unsupported, message))
            }
            None => Ok(RevokeResult::Released { fencing_token, client_info }),
        }
    }

    fn check_force_release_allowed(
        &self,
        client: &Client,
        name: &Name,
        reason: &ForceReleaseOptions,
    ) -> Result<()> {
        if self.shared.config.permissions.force_release {
            return Ok(());
        }
        let ForceReleaseOptions { reason, fencing_token, .. } = reason;
        let action = AuditAction::ForceRelease;
        let audit =
            client.audit(AuditTarget { action, name, fencing_token: *fencing_token, reason })?;
        Err(audit.refuse(Error::new(
            ErrorKind::Unsupported,
            format!(
                "cannot force-release lock {name}: the configuration does not permit it; \
                 set permissions.force_release"
            ),
        )))
    }

    /// Pings all stores concurrently, and checks the fingerprints of shards. Returns within the request
    /// timeout of 5 s.
    pub async fn health(&self) -> Vec<StoreHealth> {
        let Shared { clients, shards, .. } = &*self.shared;
        let shard = |name: &str| shards.get(name).map(Arc::as_ref);
        let checks: Vec<_> =
            clients.iter().map(|(name, client)| health_of(name, client, shard(name))).collect();
        join_all(checks).await
    }

    /// Returns this process's usage of `name` through this manager, or `None` if it is not in use.
    #[must_use]
    pub fn usage(&self, name: &str) -> Option<LockUsage> {
        self.registry().usage(&Name::new(name).ok()?)
    }

    /// Returns this process's usage of every name that is in use, sorted by name.
    #[must_use]
    pub fn list_usage(&self) -> Vec<LockUsage> {
        self.registry().list_usage()
    }

    /// Subscribes to the events of all stores.
    ///
    /// # Errors
    /// The errors of [`Client::events`].
    pub fn events(&self) -> Result<Events> {
        Ok(self.shared.monitor.get()?.events())
    }

    /// Returns the metrics of all stores together.
    ///
    /// # Errors
    /// The errors of [`Client::metrics`].
    pub fn metrics(&self) -> Result<Metrics> {
        Ok(self.shared.monitor.get()?.metrics())
    }

    /// Returns the [`metrics`](Self::metrics) in the Prometheus text format.
    ///
    /// # Errors
    /// The errors of [`Client::metrics`].
    #[cfg(feature = "prometheus")]
    pub fn metrics_text(&self) -> Result<String> {
        Ok(self.metrics()?.to_string())
    }

    /// Returns the statistics of all stores together.
    ///
    /// # Errors
    /// The errors of [`Client::stats`].
    pub fn stats(&self) -> Result<Stats> {
        Ok(self.shared.monitor.get()?.stats())
    }

    /// Closes the clients of all stores, and returns whether every lease was released within
    /// `timeout`. Running work may use all stores until it has finished. See [`Client::close`].
    pub async fn close(&self, timeout: Duration) -> bool {
        let clients: Vec<_> = self.shared.clients.values().collect();
        let done = leasehold_engine::internal::close_together(&clients, timeout).await;
        self.shared.monitor.close();
        done
    }

    fn describe(&self, name: &str, kind: LockType) -> Result<(Lock, u32)> {
        let name = Name::from_caller(name)?;
        let Route { store, kind: configured, capacity, options } =
            self.shared.config.route(&name, &self.shared.base)?;
        if kind != configured {
            let requested = kind.as_str();
            let configured = configured.as_str();
            return Err(Error::invalid_input(format!(
                "lock {name} is configured as {configured} but was requested as {requested}"
            )));
        }
        let mut lock = self.client(store)?.lock(&name).with_options(options);
        if let Some(shard) = self.shared.shards.get(store) {
            lock = lock.requiring(Arc::clone(shard) as _);
        }
        Ok((lock.counted(self.registry().describe(&name)), capacity))
    }

    /// Returns the client of `store`. If that is a shard, its fingerprint is checked first.
    async fn verified(&self, store: &str) -> Result<&Client> {
        if let Some(shard) = self.shared.shards.get(store) {
            shard.verify().await?;
        }
        self.client(store)
    }

    fn client(&self, store: &str) -> Result<&Client> {
        self.shared.clients.get(store).ok_or_else(|| {
            Error::invalid_input(format!("the configuration has no store {store:?}"))
        })
    }

    fn registry(&self) -> Arc<UsageRegistry> {
        let result = self.shared.registry.get_or_try_init(|| Ok::<_, Infallible>(Arc::default()));
        let Ok(registry) = result;
        Arc::clone(&registry)
    }
}

impl fmt::Debug for Manager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Manager").field("config", &self.shared.config).finish_non_exhaustive()
    }
}
