//! Creates the store for a URL.

use std::sync::Arc;

use super::memory::{self, MemoryStore, Shared};
use super::queue::{QueueBackend, QueueStore};
use super::redis::TransportFactory;
use super::{CredentialsProvider, Store, StoreUrl};
use crate::sys::Env;
use crate::{Error, ErrorKind, Result};

/// Creates the store for `url`. It opens no connection or file before its first request.
///
/// # Errors
/// [`Unsupported`](ErrorKind::Unsupported) if this build lacks the store.
pub fn open(
    url: &StoreUrl,
    env: &Env,
    redis_transport: Option<&dyn TransportFactory>,
) -> Result<Arc<dyn Store>> {
    #[cfg(feature = "zookeeper-tls")]
    super::zookeeper::ensure_crypto_provider();
    let backend: Arc<dyn QueueBackend> = match url {
        StoreUrl::Memory { name } => {
            let shared = name.as_deref().map_or_else(Arc::<Shared>::default, memory::named);
            Arc::new(MemoryStore::new(shared, env.clock()))
        }
        #[cfg(feature = "sqlite")]
        StoreUrl::Sqlite { path } => {
            Arc::new(super::sqlite::SqliteStore::open(path.as_ref(), env)?)
        }
        StoreUrl::Redis(url) if let Some(factory) = redis_transport => {
            super::redis::open(factory.create(url)?, env, &url.config())
        }
        #[cfg(feature = "redis")]
        StoreUrl::Redis(url) => super::redis::connect(url, env, None),
        #[cfg(feature = "redis")]
        StoreUrl::Redlock(url) => return Ok(Arc::new(super::redlock::RedlockStore::new(url, env))),
        #[cfg(feature = "sql")]
        StoreUrl::Sql(url) => super::sql::open(url, env, None)?,
        #[cfg(feature = "etcd")]
        StoreUrl::Etcd(url) => return Ok(Arc::new(super::etcd::EtcdStore::new(url, env))),
        #[cfg(feature = "zookeeper")]
        StoreUrl::ZooKeeper(url) => {
            return Ok(Arc::new(super::zookeeper::ZooKeeperStore::new(url, env)?));
        }
        #[allow(unreachable_patterns, reason = "reachable if a store's feature is off")]
        url if cfg!(target_arch = "wasm32") => {
            let message =
                format!("WebAssembly cannot open {url}: use memory://, or Redis with a transport");
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        #[allow(unreachable_patterns, reason = "reachable if a store's feature is off")]
        url => return Err(missing_feature(url.store_name())),
    };
    Ok(Arc::new(QueueStore::new(backend, env)))
}

/// Like [`open`], for a store that authenticates through `provider`.
#[cfg_attr(not(any(feature = "redis", feature = "sql")), allow(unused_variables))]
pub(crate) fn open_with_credentials(
    url: &StoreUrl,
    env: &Env,
    provider: &Arc<dyn CredentialsProvider>,
) -> Result<Arc<dyn Store>> {
    match url {
        #[cfg(feature = "redis")]
        StoreUrl::Redis(url) => {
            let backend = super::redis::connect(url, env, Some(Arc::clone(provider)));
            Ok(Arc::new(QueueStore::new(backend, env)))
        }
        #[cfg(feature = "sql")]
        StoreUrl::Sql(url) => {
            let backend = super::sql::open(url, env, Some(Arc::clone(provider)))?;
            Ok(Arc::new(QueueStore::new(backend, env)))
        }
        url => Err(missing_feature(url.store_name())),
    }
}

pub(super) fn missing_feature(store: &str) -> Error {
    let message = format!("this build has no {store} store: enable the feature `{store}`");
    Error::new(ErrorKind::Unsupported, message)
}
