//! The names by which URLs refer to stores.
//!
//! The engine opens no URL, but needs these names to reject a store URL as the name of a lock.

/// Each store's name, followed by its other schemes.
#[rustfmt::skip]
const SCHEMES: &[&[&str]] = &[
    &["memory"], &["sqlite"], REDIS, &["redlock"], &["etcd"], &["zookeeper"], &POSTGRES, &MYSQL,
    &["kubernetes"], &["s3"], &["dynamodb"],
];

#[rustfmt::skip]
const REDIS: &[&str] = &[
    "redis", "rediss", "valkey", "valkeys",
    "redis+sentinel", "rediss+sentinel", "valkey+sentinel", "valkeys+sentinel",
    "redis+cluster", "rediss+cluster", "valkey+cluster", "valkeys+cluster",
    "unix", "redis+unix", "valkey+unix", "redis+socket", "valkey+socket",
];
const POSTGRES: [&str; 6] = ["postgres", "postgresql", "postgis", "pgsql", "psql", "pdo-pgsql"];
const MYSQL: [&str; 5] = ["mysql", "mariadb", "mysql2", "trilogy", "pdo-mysql"];
/// How a JDBC driver chooses among several hosts. leasehold always uses the one that accepts writes.
const JDBC_MODES: [&str; 5] = ["aurora", "failover", "loadbalance", "replication", "sequential"];

/// Returns the names of all stores.
pub fn store_names() -> impl Iterator<Item = &'static str> {
    SCHEMES.iter().map(|names| names[0])
}

/// Returns the name of the store that `url` refers to, such as `redis` for `rediss://host`.
#[must_use]
pub fn store_of(url: &str) -> Option<&'static str> {
    match DatabaseScheme::parse(url) {
        Some(scheme) => Some(scheme.store),
        None => store_named(url.split_once(':')?.0),
    }
}

/// Returns whether `scheme` names a store, ignoring a suffix such as `+sentinel` or `+psycopg`.
pub(crate) fn is_store_scheme(scheme: &str) -> bool {
    store_named(scheme.split_once('+').map_or(scheme, |(name, _)| name)).is_some()
}

fn store_named(scheme: &str) -> Option<&'static str> {
    SCHEMES.iter().find(|names| names.contains(&scheme)).map(|names| names[0])
}

/// The start of a database URL, such as `postgresql+psycopg://` or `jdbc:mariadb:sequential://`.
pub struct DatabaseScheme<'a> {
    /// `postgres` or `mysql`.
    pub store: &'static str,
    /// The name of the JDBC driver, if this is a JDBC URL.
    pub jdbc_driver: Option<&'a str>,
    /// The text after `://`.
    pub rest: &'a str,
}

impl<'a> DatabaseScheme<'a> {
    /// Returns `None` if `url` is not the URL of a SQL database.
    #[must_use]
    pub fn parse(url: &'a str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://")?;
        let Some(jdbc) = scheme.strip_prefix("jdbc:") else {
            // SQLAlchemy names its driver after a plus. `+srv` would instead change the host's meaning.
            let (name, driver) = scheme.split_once('+').unwrap_or((scheme, ""));
            let is_driver = driver.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            let store = database_named(name).filter(|_| is_driver && driver != "srv")?;
            return Some(Self { store, jdbc_driver: None, rest });
        };
        let jdbc = jdbc.strip_prefix("aws-wrapper:").unwrap_or(jdbc);
        let name = match jdbc.split_once(':') {
            Some((name, mode)) if JDBC_MODES.contains(&mode) => name,
            _ => jdbc,
        };
        Some(Self { store: database_named(name)?, jdbc_driver: Some(name), rest })
    }
}

/// Returns the store that a scheme without a driver stands for.
fn database_named(name: &str) -> Option<&'static str> {
    [&POSTGRES[..], &MYSQL].into_iter().find(|names| names.contains(&name)).map(|names| names[0])
}
