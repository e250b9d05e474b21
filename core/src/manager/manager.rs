//! Locks by name. What a name is, and where it lives, is said once, so that no two parts of a program
//! can disagree on it.
//!
//! The trap is a client that gets out: with it a lock could be taken as another kind, in another store,
//! or ended without leave. So the manager keeps its clients to itself.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};

use super::config::Route;
use super::health::health_of;
use super::{Config, LockType, StoreHealth};
use crate::lease::LockUsage;
use crate::lease::UsageRegistry;
use crate::observability::{AuditAction, AuditTarget};
use crate::store::{ForceReleaseOptions, ForceReleaseResult, HolderInfo, LockInfo};
use crate::sys::ForkSafeOnce;
use crate::{
    Client, ClientInfo, ClientOptions, Error, ErrorKind, Lock, LockOptions, Name, Result, RwLock,
    Semaphore,
};
use crate::{RequestReleaseOptions, RequestReleaseResult};

/// Locks by name, of the stores and kinds that one [`Config`] says. Cheap to clone, safe to share; a
/// store is opened with the first lock in it.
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
/// // The configuration says what it is.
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
    registry: ForkSafeOnce<Arc<UsageRegistry>>,
}

/// What came of taking a lock away.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RevokeResult {
    /// No one held the lock, or not with that fence.
    NotHeld,
    /// The tenure was over before it had to be ended.
    Released {
        /// Its fence; of several, that of the first.
        fencing_token: u64,
        /// Who held it.
        client_info: Arc<ClientInfo>,
    },
    /// The holder held on, and its tenure was ended.
    ForceReleased {
        /// Its fence; of several, that of the first.
        fencing_token: u64,
        /// Who held it.
        client_info: Arc<ClientInfo>,
    },
}

/// A lock in one of the manager's stores.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoreLockInfo {
    /// The store's name in the configuration.
    pub store: String,
    /// The lock.
    pub view: LockInfo,
}

impl Manager {
    /// A manager of what `config` says.
    ///
    /// # Errors
    /// As [`Config::check`].
    pub fn new(config: Config) -> Result<Self> {
        Self::with_options(config, ClientOptions::default())
    }

    /// A manager whose clients are made with `options`. Their defaults count where the configuration
    /// says nothing; their [audit sink](ClientOptions::audit) is also told of what was refused.
    ///
    /// # Errors
    /// As [`Config::check`].
    pub fn with_options(config: Config, options: ClientOptions) -> Result<Self> {
        config.validate(&options.defaults)?;
        let base = options.defaults.clone();
        let clients = config.stores.iter().map(|(name, store)| {
            Ok((name.clone(), Client::with_options(&store.url, options.clone())?))
        });
        let clients = clients.collect::<Result<_>>()?;
        let registry = ForkSafeOnce::new();
        Ok(Self { shared: Arc::new(Shared { config, base, clients, registry }) })
    }

    /// A manager of what a TOML text says.
    ///
    /// # Errors
    /// As [`Config::from_toml`] and [`Config::check`].
    pub fn from_toml(text: &str) -> Result<Self> {
        Self::new(Config::from_toml(text)?)
    }

    /// A manager of what a TOML file says.
    ///
    /// # Errors
    /// As [`Config::from_file`] and [`Config::check`].
    #[cfg(feature = "native")]
    pub fn from_file(path: impl AsRef<std::path::Path>) -> Result<Self> {
        Self::new(Config::from_file(path)?)
    }

    /// What it was made from.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.shared.config
    }

    /// Describes a lock that one may hold, with the settings of its name.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) for a name out of bounds, one that the configuration
    /// sends nowhere, and one that it says to be of another kind.
    pub fn lock(&self, name: &str) -> Result<Lock> {
        Ok(self.describe(name, LockType::Exclusive)?.0)
    }

    /// Describes a read-write lock, with the settings of its name.
    ///
    /// # Errors
    /// As [`lock`](Self::lock).
    pub fn rwlock(&self, name: &str) -> Result<RwLock> {
        Ok(RwLock::new(self.describe(name, LockType::RwLock)?.0))
    }

    /// Describes a semaphore of the capacity that the configuration says, with the settings of its name.
    ///
    /// # Errors
    /// As [`lock`](Self::lock).
    pub fn semaphore(&self, name: &str) -> Result<Semaphore> {
        let (lock, capacity) = self.describe(name, LockType::Semaphore)?;
        Ok(Semaphore::new(lock, capacity))
    }

    /// Whether anyone holds the lock, in any way.
    ///
    /// # Errors
    /// As [`inspect`](Self::inspect).
    pub async fn is_locked(&self, name: &str) -> Result<bool> {
        Ok(self.inspect(name).await?.holder_count > 0)
    }

    /// Who holds the lock: host, process, language, since when, with which note. Of several one.
    ///
    /// # Errors
    /// As [`inspect`](Self::inspect).
    pub async fn holder(&self, name: &str) -> Result<Option<HolderInfo>> {
        Ok(self.inspect(name).await?.holder)
    }

    /// The lock, as people see it.
    ///
    /// # Errors
    /// For a name out of bounds or one that the configuration sends nowhere, and as its store fails.
    pub async fn inspect(&self, name: &str) -> Result<LockInfo> {
        self.client_of(&Name::new(name)?)?.inspect(name).await
    }

    /// Locks that are held or waited for and start with `prefix`, in order of name: at most `limit`,
    /// only those after `after`. Looked for in each store that the configuration may send such a name
    /// to; what a store has besides under a name that belongs elsewhere is left out.
    ///
    /// # Errors
    /// As one of the stores fails.
    pub async fn list(
        &self,
        prefix: &str,
        after: Option<&Name>,
        limit: u32,
    ) -> Result<Vec<StoreLockInfo>> {
        let stores = self.shared.config.stores_of(prefix);
        let looks = stores.iter().map(|store| self.list_in(store, prefix, after, limit));
        let mut found: Vec<_> = try_join_all(looks).await?.into_iter().flatten().collect();
        found.sort_by(|one, other| one.view.name.cmp(&other.view.name));
        found.truncate(limit as usize);
        Ok(found)
    }

    async fn list_in(
        &self,
        store: &str,
        prefix: &str,
        after: Option<&Name>,
        limit: u32,
    ) -> Result<Vec<StoreLockInfo>> {
        let Shared { config, base, .. } = &*self.shared;
        let client = self.client(store)?;
        let (mut found, mut last) = (Vec::new(), after.cloned());
        while found.len() < limit as usize {
            let page = client.list(prefix, last.as_ref(), limit).await?;
            let Some(end) = page.last() else { break };
            last = Some(end.name.clone());
            let whole = page.len() < limit as usize;
            found.extend(page.into_iter().filter_map(|view| {
                let here = config.route(&view.name, base).is_ok_and(|route| route.store == store);
                here.then(|| StoreLockInfo { store: store.to_owned(), view })
            }));
            if whole {
                break;
            }
        }
        Ok(found)
    }

    /// Asks whoever holds the lock to give it back, as [`Client::request_release`] does.
    ///
    /// # Errors
    /// As [`inspect`](Self::inspect) and [`Client::request_release`].
    pub async fn request_release(
        &self,
        name: &str,
        request: &RequestReleaseOptions,
    ) -> Result<RequestReleaseResult> {
        self.client_of(&Name::new(name)?)?.request_release(name, request).await
    }

    /// Ends a tenure from outside, as [`Client::force_release`] does, where the configuration permits it.
    ///
    /// # Errors
    /// [`Unsupported`](ErrorKind::Unsupported) where it doesn't; else as [`inspect`](Self::inspect) and
    /// [`Client::force_release`].
    pub async fn force_release(
        &self,
        name: &str,
        reason: &ForceReleaseOptions,
    ) -> Result<ForceReleaseResult> {
        let name = Name::new(name)?;
        let client = self.client_of(&name)?;
        self.may_evict(client, &name, reason)?;
        client.force_release(name.as_str(), reason).await
    }

    /// Takes a lock away: asks for it back first, and ends those tenures that are not given back within
    /// the grace, one for each fence. Nobody is asked where the configuration doesn't permit the rest.
    ///
    /// # Errors
    /// As [`request_release`](Self::request_release) and [`force_release`](Self::force_release);
    /// [`Unsupported`](ErrorKind::Unsupported) for a tenure of another library, which has no fence: only
    /// [`force_release`](Self::force_release) with `foreign` ends it.
    pub async fn revoke(
        &self,
        name: &str,
        request: &RequestReleaseOptions,
    ) -> Result<RevokeResult> {
        let name = Name::new(name)?;
        let client = self.client_of(&name)?;
        let reason = ForceReleaseOptions {
            fencing_token: request.fencing_token,
            ..ForceReleaseOptions::because(&request.reason)
        };
        self.may_evict(client, &name, &reason)?;
        let (fencing_token, client_info, others) =
            match client.request_release(name.as_str(), request).await? {
                RequestReleaseResult::NotHeld => return Ok(RevokeResult::NotHeld),
                RequestReleaseResult::Released { fencing_token, client_info } => {
                    return Ok(RevokeResult::Released { fencing_token, client_info });
                }
                RequestReleaseResult::StillHeld { fencing_token, client_info, others } => {
                    (fencing_token, client_info, others)
                }
            };
        let mut ended = None;
        for asked in [fencing_token].into_iter().chain(others) {
            // By its fence: not whoever came after the one that was asked.
            let reason = ForceReleaseOptions { fencing_token: Some(asked), ..reason.clone() };
            if let ForceReleaseResult::Released { fencing_token, client_info } =
                client.force_release(name.as_str(), &reason).await?
            {
                ended = ended.or(Some(RevokeResult::ForceReleased { fencing_token, client_info }));
            }
        }
        match ended {
            Some(ended) => Ok(ended),
            None if self
                .holder(name.as_str())
                .await?
                .is_some_and(|it| it.fencing_token == fencing_token) =>
            {
                let what = format!("lock {name} is held without a fence, by another library");
                Err(Error::new(ErrorKind::Unsupported, what))
            }
            None => Ok(RevokeResult::Released { fencing_token, client_info }),
        }
    }

    fn may_evict(&self, client: &Client, name: &Name, reason: &ForceReleaseOptions) -> Result<()> {
        if self.shared.config.permissions.force_release {
            return Ok(());
        }
        let ForceReleaseOptions { reason, fencing_token, .. } = reason;
        let action = AuditAction::ForceRelease;
        let audit =
            client.audit(AuditTarget { action, name, fencing_token: *fencing_token, reason })?;
        Err(audit.refuse(Error::new(
            ErrorKind::Unsupported,
            format!("lock {name} can't be evicted: the configuration does not permit it"),
        )))
    }

    /// How each store is, asked all at once: within the 5 s that a request may take, whatever they do.
    pub async fn health(&self) -> Vec<StoreHealth> {
        join_all(self.shared.clients.iter().map(|(name, client)| health_of(name, client))).await
    }

    /// How this process uses `name` through this manager; none where it doesn't at this moment.
    #[must_use]
    pub fn usage(&self, name: &str) -> Option<LockUsage> {
        self.registry().usage(&Name::new(name).ok()?)
    }

    /// How this process uses each name that it uses, in order of name.
    #[must_use]
    pub fn list_usage(&self) -> Vec<LockUsage> {
        self.registry().list_usage()
    }

    /// Ends the clients of all stores, as [`Client::close`] does, at once and within `timeout`.
    pub async fn close(&self, timeout: Duration) -> bool {
        let closes = self.shared.clients.values().map(|client| client.close(timeout));
        !join_all(closes).await.contains(&false)
    }

    fn describe(&self, name: &str, kind: LockType) -> Result<(Lock, u32)> {
        let name = Name::new(name)?;
        let Route { store, kind: said, capacity, options } =
            self.shared.config.route(&name, &self.shared.base)?;
        if kind != said {
            let (asked, said) = (kind.as_str(), said.as_str());
            return Err(Error::invalid_input(format!(
                "lock {name} is of kind {said} by the configuration, and was asked for as {asked}"
            )));
        }
        let lock = self.client(store)?.lock(&name).options(options);
        Ok((lock.counted(self.registry().describe(&name)), capacity))
    }

    fn client_of(&self, name: &Name) -> Result<&Client> {
        self.client(self.shared.config.route(name, &self.shared.base)?.store)
    }

    fn client(&self, store: &str) -> Result<&Client> {
        self.shared
            .clients
            .get(store)
            .ok_or_else(|| Error::new(ErrorKind::Internal, format!("store {store:?} was not made")))
    }

    fn registry(&self) -> Arc<UsageRegistry> {
        let made = self.shared.registry.get_or_try_init(|| Ok::<_, Infallible>(Arc::default()));
        let Ok(registry) = made;
        Arc::clone(&registry)
    }
}

impl fmt::Debug for Manager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Manager").field("config", &self.shared.config).finish_non_exhaustive()
    }
}
