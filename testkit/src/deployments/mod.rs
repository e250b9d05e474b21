//! The stores that the shared suites run on, and how a test starts, isolates and disturbs each.
//!
//! To add a store, add a file with a [`Kind`] and a [`Deployment`], and a line to [`ALL`].

#[cfg(feature = "aws")]
mod aws;
#[cfg(feature = "etcd")]
mod etcd;
mod external;
#[cfg(feature = "kubernetes")]
mod kubernetes;
mod matrix;
mod memory;
#[cfg(feature = "records")]
mod records;
mod redis;
mod redlock;
#[cfg(feature = "sql")]
mod sql;
mod sqlite;
mod target;
#[cfg(feature = "zookeeper")]
mod zookeeper;

use std::net::SocketAddr;

pub use external::{URL_VARIABLE, external_url};
pub use matrix::{MatrixCase, Scope, matrix};
pub use redlock::Redlock;
pub use target::Target;

use crate::proxy::Proxy;
use crate::suite::Need;
use crate::tier::Tier;
use crate::{Language, Process};

pub use self::redis::mapped_proxies;

/// All deployments of the stores in this build.
pub const ALL: &[Kind] = &[
    memory::MEMORY,
    sqlite::SQLITE,
    redis::REDIS,
    redis::VALKEY,
    redis::MINIMAL_USER,
    redis::SENTINEL,
    redis::CLUSTER,
    redis::TWEMPROXY,
    redlock::REDLOCK,
    #[cfg(feature = "sql")]
    sql::POSTGRESQL,
    #[cfg(feature = "sql")]
    sql::PGBOUNCER,
    #[cfg(feature = "sql")]
    sql::MARIADB,
    #[cfg(feature = "sql")]
    sql::MYSQL,
    #[cfg(feature = "etcd")]
    etcd::ETCD,
    #[cfg(feature = "zookeeper")]
    zookeeper::ZOOKEEPER,
    #[cfg(feature = "kubernetes")]
    kubernetes::KUBERNETES,
    #[cfg(feature = "aws")]
    aws::S3,
    #[cfg(feature = "aws")]
    aws::DYNAMODB,
];

/// One way to run a store.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    /// The first segment of its tests' names.
    pub name: &'static str,
    /// The server that it needs, as `REQUIRE` names it.
    pub server: &'static str,
    /// The tier in which all shared suites run on it. A variant of another deployment has
    /// [`Tier::Soak`], and runs a part of them in [`Tier::Rest`]: see [`Scope`].
    pub tier: Tier,
    /// The first words of the URL schemes for which `isolate` and `remove` are right.
    pub schemes: &'static [&'static str],
    /// Starts the servers, or returns why they are not available.
    pub start: fn() -> Result<Box<dyn Deployment>, String>,
    /// Returns the URL of an empty store on the servers at `url`, which shares no data with that of
    /// `url` or of another namespace. A namespace has lower-case letters, digits and underscores.
    pub isolate: fn(url: &str, namespace: &str) -> String,
    /// Deletes what would not expire from the store at an isolated URL.
    pub remove: fn(url: &str) -> leasehold::Result<()>,
}

/// The running servers of one store. They stop when it is dropped.
pub trait Deployment: Send + Sync {
    /// Returns the addresses that appear in the URL.
    fn addresses(&self) -> Vec<SocketAddr> {
        Vec::new()
    }

    /// Returns the store's URL with `hosts`, a comma-separated list, in place of its addresses.
    fn url_with(&self, hosts: &str) -> String;

    /// Returns the store's URL.
    fn url(&self) -> String {
        self.url_with(&join(self.addresses()))
    }

    /// Returns the needs that do not depend on the store's capabilities, and that it meets.
    fn offers(&self) -> &[Need] {
        &[Need::Processes, Need::Persistence, Need::Proxy, Need::Restart]
    }

    /// Kills all servers and starts them again. They keep what they have persisted.
    fn restart(&self) {
        panic!("this deployment cannot be restarted");
    }

    /// Returns a URL whose client reaches the store only through the returned proxies.
    fn behind_proxies(&self) -> (String, Vec<Proxy>) {
        let proxies: Vec<Proxy> = self.addresses().into_iter().map(Proxy::start).collect();
        (self.url_with(&join(proxies.iter().map(Proxy::address))), proxies)
    }

    /// Pauses a client of the store at `url`, at a moment when that blocks no other client.
    fn pause(&self, client: &Process, _url: &str) {
        client.pause();
    }

    /// Returns a language that cannot connect to this store, although its URL suggests so.
    fn excluded_language(&self) -> Option<Language> {
        None
    }

    /// Returns whether a forked child can use the client that it has inherited.
    fn survives_fork(&self) -> bool {
        true
    }

    /// Returns the bytes by which a proxy recognizes a request for the lock `name`.
    fn encoded_name(&self, name: &str) -> String {
        name.to_owned()
    }

    /// Runs a command of the `deployment` program that is specific to this store, and returns its
    /// response, or `None` if the command is unknown.
    fn control(&self, _command: &[&str]) -> Option<String> {
        None
    }
}

/// Returns `addresses` as the comma-separated list of a URL.
pub fn join(addresses: impl IntoIterator<Item = SocketAddr>) -> String {
    addresses.into_iter().map(|address| address.to_string()).collect::<Vec<_>>().join(",")
}

/// Appends `suffix` to the value of each of `parameters` that `url` has, or else adds the first.
/// A prefix in the URL is kept, because the user's permissions may be limited to it.
fn extend_parameter(url: &str, parameters: &[&str], suffix: &str) -> String {
    let (base, query) = url.split_once('?').unwrap_or((url, ""));
    let is_wanted = |pair: &str| {
        let mut names = form_urlencoded::parse(pair.as_bytes()).map(|(name, _)| name);
        names.any(|name| parameters.contains(&&*name))
    };
    let extend = |pair: &str| if is_wanted(pair) { format!("{pair}{suffix}") } else { pair.into() };
    let mut pairs: Vec<String> = query.split_terminator('&').map(extend).collect();
    if !is_wanted(query) {
        pairs.push(format!("{}={suffix}", parameters[0]));
    }
    format!("{base}?{}", pairs.join("&"))
}

fn isolate_by_prefix(url: &str, namespace: &str) -> String {
    extend_parameter(url, &["prefix", "keyPrefix"], &format!("{namespace}:"))
}

#[cfg(any(feature = "zookeeper", feature = "aws"))]
fn isolate_by_path(url: &str, namespace: &str) -> String {
    let (path, query) = url.split_at(url.find('?').unwrap_or(url.len()));
    format!("{}/{namespace}{query}", path.trim_end_matches('/'))
}

/// Deletes the key-value entries of the store at `url`. Its locks expire.
fn remove_entries(url: &str) -> leasehold::Result<()> {
    let env = leasehold::raw::default_env()?;
    let store = leasehold::raw::open(&leasehold::parse_url(url)?, &env)?;
    let Some(kv) = store.kv() else { return Ok(()) };
    leasehold::block_on(async {
        for (name, entry) in kv.list("").await? {
            kv.compare_and_set(&name, entry.version, &[], Some(std::time::Duration::ZERO)).await?;
        }
        store.close().await;
        Ok(())
    })
}
