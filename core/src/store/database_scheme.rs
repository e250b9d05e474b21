//! The schemes with which frameworks write the URL of a SQL database.

const POSTGRES: [&str; 6] = ["postgres", "postgresql", "postgis", "pgsql", "psql", "pdo-pgsql"];
const MYSQL: [&str; 5] = ["mysql", "mariadb", "mysql2", "trilogy", "pdo-mysql"];
/// How a JDBC driver chooses among several hosts. leasehold always uses the one that accepts writes.
const JDBC_MODES: [&str; 5] = ["aurora", "failover", "loadbalance", "replication", "sequential"];

/// The start of a database URL, such as `postgresql+psycopg://` or `jdbc:mariadb:sequential://`.
#[cfg_attr(not(feature = "sql"), allow(dead_code, reason = "only the store is needed"))]
pub(super) struct DatabaseScheme<'a> {
    /// `postgres` or `mysql`.
    pub(super) store: &'static str,
    /// The name of the JDBC driver, if this is a JDBC URL.
    pub(super) jdbc_driver: Option<&'a str>,
    /// The text after `://`.
    pub(super) rest: &'a str,
}

impl<'a> DatabaseScheme<'a> {
    pub(super) fn parse(url: &'a str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://")?;
        let Some(jdbc) = scheme.strip_prefix("jdbc:") else {
            // SQLAlchemy names its driver after a plus. `+srv` would instead change the host's meaning.
            let (name, driver) = scheme.split_once('+').unwrap_or((scheme, ""));
            let is_driver = driver.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            let store = store_named(name).filter(|_| is_driver && driver != "srv")?;
            return Some(Self { store, jdbc_driver: None, rest });
        };
        let jdbc = jdbc.strip_prefix("aws-wrapper:").unwrap_or(jdbc);
        let name = match jdbc.split_once(':') {
            Some((name, mode)) if JDBC_MODES.contains(&mode) => name,
            _ => jdbc,
        };
        Some(Self { store: store_named(name)?, jdbc_driver: Some(name), rest })
    }
}

/// Returns the store that a scheme without a driver stands for.
pub(super) fn store_named(name: &str) -> Option<&'static str> {
    [&POSTGRES[..], &MYSQL].into_iter().find(|names| names.contains(&name)).map(|names| names[0])
}
