//! The manager's configuration and the routing of names to stores.
//!
//! The whole configuration is validated before any store is opened. Errors name the offending
//! section. Neither errors nor `Debug` output contain the credentials in a URL.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Bound;

use derive_setters::Setters;
use leasehold_engine::raw::quote_truncated;
use leasehold_engine::raw::url::redacted;
use serde::Deserialize;

use super::sharding::shard_of;
use super::{LockConfig, LockType, MetricsConfig, OperationsConfig, RetryConfig};
use crate::{Error, LockOptions, Name, OnUnavailable, Result};

/// Maps lock names to stores, lock types and options.
///
/// A rule for the exact name takes precedence over prefix rules, and the longest matching prefix
/// wins. Rules are not merged with each other: unset fields come from the defaults only. A name
/// that matches no rule uses the defaults.
///
/// ```
/// use leasehold::manager::{Config, LockConfig};
/// let config = Config::from_toml(r#"
///     [stores.main]
///     url = "memory://orders"
///     [stores.local]
///     url = "memory://"
///
///     [defaults]
///     store = "main"
///     ttl = "30s"
///
///     [prefix."report:"]
///     store = "local"
///     wait = "5s"
///
///     [name."workers"]
///     kind = "semaphore"
///     capacity = 10
///
///     [permissions]
///     force_release = true
/// "#)?;
/// let same = Config::new()
///     .store("main", "memory://orders")?
///     .store("local", "memory://")?
///     .defaults(LockConfig::default().store("main").ttl(std::time::Duration::from_secs(30)));
/// assert_eq!(config.stores, same.stores);
/// # Ok::<(), leasehold::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Config {
    /// The stores, keyed by the names that rules use to refer to them.
    pub stores: BTreeMap<String, StoreConfig>,
    /// Groups of stores over which names are spread by consistent hashing. A rule refers to a group
    /// as it does to a store. All clients must use the same lists: see `docs/how-to/sharding.md`.
    pub shards: BTreeMap<String, Vec<String>>,
    /// The values for fields that a rule leaves unset. If there are multiple stores and no default
    /// store, every rule must specify a store, and names that match no rule are rejected.
    pub defaults: LockConfig,
    /// Rules for exact names.
    pub name: BTreeMap<String, LockConfig>,
    /// Rules for name prefixes.
    pub prefix: BTreeMap<String, LockConfig>,
    /// The administrative actions that this application may take on other clients' leases.
    pub permissions: Permissions,
    /// The delays between retries, and the settings of each store's circuit breaker.
    pub retry: RetryConfig,
    /// The groups and labels of the manager's metrics, and its periodic report.
    pub metrics: MetricsConfig,
    /// The policies that `leasehold serve` runs.
    pub operations: OperationsConfig,
}

/// The configuration of one store.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StoreConfig {
    /// The store's URL, in the format of [`leasehold::connect`](crate::connect). In TOML and JSON,
    /// `${NAME}` stands for an environment variable, which must be set.
    #[serde(deserialize_with = "super::variables::deserialize_url")]
    pub url: String,
}

/// The administrative actions that a manager allows. This prevents mistakes. It is not access
/// control, because any application with the store's credentials can bypass it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize, Setters)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Permissions {
    /// Whether the manager may force-release leases. The default is `false`.
    pub force_release: bool,
}

/// The store, lock type and options that the configuration assigns to a name.
pub(super) struct Route<'c> {
    pub(super) store: &'c str,
    pub(super) kind: LockType,
    pub(super) capacity: u32,
    pub(super) options: LockOptions,
}

impl Config {
    /// Creates an empty configuration.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a store.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if a store with that name already exists.
    pub fn store(mut self, name: impl Into<String>, url: impl Into<String>) -> Result<Self> {
        insert("store", &mut self.stores, name.into(), StoreConfig { url: url.into() })?;
        Ok(self)
    }

    /// Adds a group of [shards](field@Self::shards).
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if a group with that name already exists.
    pub fn shards(
        mut self,
        name: impl Into<String>,
        stores: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Self> {
        let stores = stores.into_iter().map(Into::into).collect();
        insert("shards", &mut self.shards, name.into(), stores)?;
        Ok(self)
    }

    /// Replaces the defaults.
    #[must_use]
    pub fn defaults(mut self, settings: LockConfig) -> Self {
        self.defaults = settings;
        self
    }

    /// Adds a rule for an exact name.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if the name already has a rule.
    pub fn name(mut self, name: impl Into<String>, settings: LockConfig) -> Result<Self> {
        insert("name", &mut self.name, name.into(), settings)?;
        Ok(self)
    }

    /// Adds a rule for all names that start with `prefix`.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if the prefix already has a rule.
    pub fn prefix(mut self, prefix: impl Into<String>, settings: LockConfig) -> Result<Self> {
        insert("prefix", &mut self.prefix, prefix.into(), settings)?;
        Ok(self)
    }

    /// Replaces the permissions.
    #[must_use]
    pub fn permissions(mut self, permissions: Permissions) -> Self {
        self.permissions = permissions;
        self
    }

    /// Validates the whole configuration. `base` supplies the options that it leaves unset.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) with the offending section and the problem,
    /// or [`Unsupported`](crate::ErrorKind::Unsupported) for a store that this build does not
    /// include.
    pub fn validate(&self, base: &LockOptions) -> Result<()> {
        if self.stores.is_empty() {
            return Err(Error::invalid_input(
                "the configuration has no store; add a [stores.NAME] section with a url",
            ));
        }
        for (name, store) in &self.stores {
            crate::parse_url(&store.url).map_err(|error| {
                Error::new(
                    error.kind(),
                    format!("store {}: {}", quote_truncated(name), error.message()),
                )
            })?;
        }
        self.check_shards()?;
        let default_policy = self.defaults.on_unavailable.unwrap_or(base.on_unavailable);
        default_policy.validate_as_default().map_err(|error| with_location("defaults", &error))?;
        self.check_settings("defaults", &LockConfig::default(), base, false)?;
        for (name, settings) in &self.name {
            let location = format!("name {}", quote_truncated(name));
            Name::from_caller(name).map_err(|error| with_location(&location, &error))?;
            self.check_settings(&location, settings, base, true)?;
        }
        for (prefix, settings) in &self.prefix {
            let location = format!("prefix {}", quote_truncated(prefix));
            if prefix.is_empty() {
                let message = "a prefix cannot be empty; use the defaults to configure all names";
                return Err(with_location(&location, &Error::invalid_input(message)));
            }
            Name::from_caller(prefix).map_err(|error| with_location(&location, &error))?;
            self.check_settings(&location, settings, base, true)?;
        }
        self.operations.validate(self.permissions)
    }

    fn check_shards(&self) -> Result<()> {
        let mut listed = BTreeSet::new();
        for (group, stores) in &self.shards {
            let problem = if self.stores.contains_key(group) {
                "a store has the same name; rename one of them".to_owned()
            } else if stores.is_empty() {
                "the list is empty; add the names of stores".to_owned()
            } else if let Some(store) = stores.iter().find(|it| !self.stores.contains_key(*it)) {
                format!("no store {} is defined", quote_truncated(&redacted(store)))
            } else if let Some(store) = stores.iter().find(|it| !listed.insert(*it)) {
                format!(
                    "store {} is listed twice; it can be only one shard",
                    quote_truncated(store)
                )
            } else {
                continue;
            };
            let group = quote_truncated(group);
            return Err(Error::invalid_input(format!("shards {group}: {problem}")));
        }
        Ok(())
    }

    fn check_settings(
        &self,
        location: &str,
        rule: &LockConfig,
        base: &LockOptions,
        needs_store: bool,
    ) -> Result<()> {
        let invalid = |message: String| Err(Error::invalid_input(format!("{location}: {message}")));
        let merged = rule.or(&self.defaults);
        let store_names = || {
            let names = self.stores.keys().chain(self.shards.keys());
            let names: Vec<String> = names.map(|name| quote_truncated(name)).collect();
            names.join(", ")
        };
        match &merged.store {
            Some(store) if !self.stores.contains_key(store) && !self.shards.contains_key(store) => {
                let store = quote_truncated(&redacted(store));
                return invalid(format!(
                    "no store {store} is defined; available: {}",
                    store_names()
                ));
            }
            None if needs_store && self.stores.len() > 1 => {
                return invalid(format!(
                    "no store is set here or in the defaults; choose one of {}",
                    store_names()
                ));
            }
            _ => {}
        }
        let kind = merged.kind.unwrap_or_default();
        match (kind, merged.capacity) {
            (LockType::Semaphore, None | Some(0)) => {
                return invalid("a semaphore needs a capacity of at least 1".to_owned());
            }
            // A capacity in the defaults applies only to semaphores, so it is not an error.
            (LockType::Exclusive | LockType::RwLock, Some(_)) if rule.capacity.is_some() => {
                return invalid(format!(
                    "capacity applies only to semaphores, but the kind is {}",
                    kind.as_str()
                ));
            }
            _ => {}
        }
        // `fair = false` in the defaults applies only to exclusive locks. See `route`.
        if rule.fair == Some(false) && kind != LockType::Exclusive {
            return invalid(format!(
                "fair = false applies only to exclusive locks, but the kind is {}",
                kind.as_str()
            ));
        }
        let options = merged.options(base);
        if options.on_unavailable == OnUnavailable::Local
            && (kind != LockType::Exclusive || !options.fair)
        {
            let message = "on_unavailable = \"local\" requires an exclusive lock with fair = true";
            return invalid(message.to_owned());
        }
        options.validate().map_err(|error| with_location(location, &error))
    }

    /// Returns the route for `name`.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if no rule matches and there is no default
    /// store.
    pub(super) fn route(&self, name: &Name, base: &LockOptions) -> Result<Route<'_>> {
        let rule = self.rule(name.as_str());
        let Some(store) = self.store_of(rule) else {
            return Err(Error::invalid_input(format!(
                "lock {name}: no rule matches this name, and there is no default store"
            )));
        };
        let store = self.shards.get(store).and_then(|it| shard_of(it, name)).unwrap_or(store);
        let empty = LockConfig::default();
        let merged = rule.unwrap_or(&empty).or(&self.defaults);
        let kind = merged.kind.unwrap_or_default();
        let mut options = merged.options(base);
        if kind != LockType::Exclusive {
            // `fair = false` in the defaults applies only to exclusive locks.
            options.fair = true;
        }
        Ok(Route { store, kind, capacity: merged.capacity.unwrap_or_default(), options })
    }

    /// Returns the sorted names of the stores that can hold locks whose names start with `prefix`.
    pub(super) fn stores_of(&self, prefix: &str) -> Vec<&str> {
        let names_with_prefix = |rules: &BTreeMap<String, LockConfig>| {
            let from = (Bound::Included(prefix), Bound::Unbounded);
            let rules: Vec<_> = rules
                .range::<str, _>(from)
                .take_while(|(name, _)| name.starts_with(prefix))
                .map(|(name, _)| name.clone())
                .collect();
            rules
        };
        let names =
            names_with_prefix(&self.name).into_iter().filter_map(|name| self.name.get(&name));
        let prefixes =
            names_with_prefix(&self.prefix).into_iter().filter_map(|name| self.prefix.get(&name));
        let mut stores: Vec<&str> = names
            .chain(prefixes)
            .map(Some)
            .chain([self.longest_prefix_rule(prefix)])
            .filter_map(|settings| self.store_of(settings))
            .flat_map(|store| match self.shards.get(store) {
                Some(shards) => shards.iter().map(String::as_str).collect(),
                None => vec![store],
            })
            .collect();
        stores.sort_unstable();
        stores.dedup();
        stores
    }

    fn rule(&self, name: &str) -> Option<&LockConfig> {
        self.name.get(name).or_else(|| self.longest_prefix_rule(name))
    }

    /// Returns the rule with the longest prefix that matches `name`.
    fn longest_prefix_rule(&self, name: &str) -> Option<&LockConfig> {
        let mut bound = name;
        loop {
            let up_to = (Bound::Unbounded, Bound::Included(bound));
            let (prefix, settings) = self.prefix.range::<str, _>(up_to).next_back()?;
            if name.starts_with(prefix.as_str()) {
                return Some(settings);
            }
            // Any prefix of `name` that sorts before this one is also a prefix of their common
            // part.
            let shared = name.chars().zip(prefix.chars()).take_while(|(one, other)| one == other);
            bound = &name[..shared.map(|(one, _)| one.len_utf8()).sum()];
        }
    }

    fn store_of<'c>(&'c self, rule: Option<&'c LockConfig>) -> Option<&'c str> {
        let configured = rule.and_then(|rule| rule.store.as_ref()).or(self.defaults.store.as_ref());
        let single = || match self.stores.len() {
            1 => self.stores.keys().next(),
            _ => None,
        };
        configured.or_else(single).map(String::as_str)
    }
}

fn insert<T>(what: &str, into: &mut BTreeMap<String, T>, name: String, value: T) -> Result<()> {
    if into.contains_key(&name) {
        return Err(Error::invalid_input(format!(
            "{what} {} is defined twice",
            quote_truncated(&name)
        )));
    }
    into.insert(name, value);
    Ok(())
}

/// Prefixes the message of `error` with its location in the configuration.
fn with_location(location: &str, error: &Error) -> Error {
    Error::new(error.kind(), format!("{location}: {}", error.message()))
}

impl fmt::Debug for StoreConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parsed = crate::parse_url(&self.url);
        let url = parsed.map_or_else(|_| redacted(&self.url), |url| url.to_string());
        f.debug_struct("StoreConfig").field("url", &url).finish()
    }
}
