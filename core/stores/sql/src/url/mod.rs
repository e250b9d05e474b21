//! The URL of a database: `postgres://user:password@host[:port][,host…]/database[?parameters]`, and
//! likewise `mysql://` and the forms that frameworks use.

mod foreign;
mod libpq;
mod search_path;
mod target;
mod tls;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::Result;
use leasehold_engine::raw::queue::{QueueBackend, QueueStore};
use leasehold_engine::raw::url::{DatabaseScheme, invalid, redacted, write_query};
use leasehold_engine::raw::{OpenContext, ParsedUrl, Store, quote_truncated};
use leasehold_net::TlsOptions;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use self::libpq::LibpqEnvironment;
pub(super) use self::target::is_socket;
use self::target::{Target, needs_database};
use self::tls::{TlsMode, TlsParameters};
use super::SqlStore;
use super::budget::{ConnectionBudget, DEFAULT_MAX_CONNECTIONS, MIN_CONNECTIONS};
use super::connector::Connector;
use super::shedlock::ShedLockStore;

/// Shorter than the time after which NAT gateways and load balancers commonly drop a connection.
const DEFAULT_IDLE_TIMEOUT: Duration = Duration::from_secs(120);
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-');
/// Leaves room for the suffixes within PostgreSQL's limit of 63 bytes.
const MAX_PREFIX_LEN: usize = 40;
const MAX_SCHEMA_LEN: usize = 63;

/// The kind of database server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Vendor {
    /// PostgreSQL.
    Postgres,
    /// MySQL or MariaDB.
    Mysql,
}

impl Vendor {
    /// Returns `postgres` or `mysql`.
    #[must_use]
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::Mysql => "mysql",
        }
    }
}

/// A parsed database URL. It is never displayed with its credentials.
///
/// For PostgreSQL, libpq's environment variables supply the credentials and TLS settings that the URL
/// omits. They are read when the URL is parsed.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct SqlUrl {
    /// The kind of server.
    pub(crate) vendor: Vendor,
    /// The hosts or socket paths, and their ports. The first one that accepts writes is used.
    pub(crate) hosts: Vec<(String, u16)>,
    /// The user.
    pub(crate) user: String,
    /// The password.
    pub(crate) password: Option<String>,
    /// A file with the password, which is read for each new connection: `?password_file=`.
    pub(crate) password_file: Option<String>,
    /// libpq's password file, which is read if there is no other password: `?passfile=`.
    pub(crate) passfile: Option<String>,
    /// The database.
    pub(crate) database: String,
    /// The PostgreSQL schema of the tables: `?schema=`, or the search path in `?options=`. By default
    /// it is `public`, or the schema in which ShedLock's table exists.
    pub(crate) schema: Option<String>,
    /// The start of the tables' names: `?table_prefix=`. Default `leasehold_`.
    pub(crate) table_prefix: String,
    /// ShedLock's table, which `?dialect=shedlock` uses instead: `?table=`. Default `shedlock`.
    pub shedlock_table: Option<String>,
    /// The TLS settings, or `None` if TLS is disabled.
    pub(crate) tls: Option<TlsOptions>,
    /// Whether a server that does not offer TLS is rejected.
    pub(crate) require_tls: bool,
    /// How `?max_connections=` is divided.
    pub(crate) connections: ConnectionBudget,
    /// The time for connecting to one host: `?connect_timeout=`.
    pub(crate) connect_timeout: Option<Duration>,
    /// How long an unused connection stays open: `?idle_timeout=`.
    pub(crate) idle_timeout: Duration,
    /// Whether to try PostgreSQL's `LISTEN`. It is turned off by `?listen=no`.
    pub(crate) listen: bool,
    /// The name that PostgreSQL shows for the connections: `?application_name=`.
    pub(crate) application_name: Option<String>,
    /// PostgreSQL's settings for each session: `?options=`.
    pub(crate) options: Option<String>,
    /// Whether SCRAM authentication is bound to the TLS connection: `?channel_binding=`.
    pub(crate) channel_binding: Option<String>,
    /// The parameters that have an effect, by leasehold's names. They contain no secrets.
    parameters: Vec<(String, String)>,
}

impl SqlUrl {
    /// Parses a URL whose scheme is one of PostgreSQL's or MySQL's.
    pub fn parse(text: &str) -> Result<Self> {
        let scheme = DatabaseScheme::parse(text);
        let scheme = scheme.ok_or_else(|| invalid("database", "has no host"))?;
        match scheme.store {
            "postgres" => Self::with_environment(&scheme, &LibpqEnvironment::of_process()),
            _ => Self::with_environment(&scheme, &LibpqEnvironment::default()),
        }
    }

    fn with_environment(
        scheme: &DatabaseScheme<'_>,
        environment: &LibpqEnvironment,
    ) -> Result<Self> {
        let invalid = |problem: String| invalid(scheme.store, &problem);
        let (mut target, parameters) = Target::split(scheme)?;
        let mut parameters = foreign::translate(scheme, &parameters).map_err(invalid)?;
        let has_password = parameters.iter().any(|(name, _)| name == "password");
        target.take(&mut parameters).map_err(invalid)?;
        environment.check(target.hosts.iter().all(|(_, port)| port.is_some())).map_err(invalid)?;
        let mut parsed = Self::with_defaults(scheme.store, target, environment).map_err(invalid)?;
        parsed.parameters = parameters;
        parsed.apply_parameters(environment, has_password).map_err(invalid)?;
        Ok(parsed)
    }

    fn with_defaults(
        store: &str,
        target: Target,
        environment: &LibpqEnvironment,
    ) -> Result<Self, String> {
        let Target { hosts, user, password, database } = target;
        if hosts.is_empty() {
            return Err("has no host: add one, or the path of a socket as host=".into());
        }
        let user = user.filter(|user| !user.is_empty()).or_else(|| environment.get("PGUSER"));
        let user =
            user.ok_or_else(|| format!("has no user: write {store}://user@host/database"))?;
        if database.is_empty() {
            return Err(needs_database(store));
        }
        let (vendor, default_port) = match store {
            "postgres" => (Vendor::Postgres, 5432),
            _ => (Vendor::Mysql, 3306),
        };
        let with_port = |(host, port): (_, Option<u16>)| (host, port.unwrap_or(default_port));
        Ok(Self {
            vendor,
            hosts: hosts.into_iter().map(with_port).collect(),
            user,
            password,
            password_file: None,
            passfile: environment.default_passfile(),
            database,
            schema: None,
            table_prefix: "leasehold_".to_owned(),
            shedlock_table: None,
            tls: None,
            require_tls: false,
            connections: ConnectionBudget::of(DEFAULT_MAX_CONNECTIONS),
            connect_timeout: None,
            idle_timeout: DEFAULT_IDLE_TIMEOUT,
            listen: vendor == Vendor::Postgres,
            application_name: None,
            options: None,
            channel_binding: None,
            parameters: Vec::new(),
        })
    }

    /// Returns the value of a parameter in the URL itself.
    fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.iter().rfind(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Applies the environment's defaults, and then the URL's parameters, which override them.
    fn apply_parameters(
        &mut self,
        environment: &LibpqEnvironment,
        has_password: bool,
    ) -> Result<(), String> {
        if self.parameter("dialect") == Some("shedlock") {
            self.shedlock_table = Some("shedlock".to_owned());
            self.listen = false;
        }
        let mut tls = TlsParameters::default();
        for (variable, name, value) in environment.parameters() {
            self.apply_parameter(name, value, &mut tls)
                .map_err(|problem| format!("{problem} (it is set by {variable})"))?;
        }
        for (name, value) in self.parameters.clone() {
            if !self.apply_parameter(&name, value, &mut tls)? {
                return Err(unknown_parameter(&name, has_password));
            }
        }
        if self.schema.is_none() {
            self.schema = self.schema_in_search_path()?;
        }
        if self.password_file.is_none() && self.password.is_none() {
            self.password = environment.get("PGPASSWORD");
        }
        (self.tls, self.require_tls) = tls.resolve(environment)?;
        if self.require_tls && self.hosts.iter().any(|(host, _)| is_socket(host)) {
            return Err(
                "requires TLS, which a Unix socket does not use: set sslmode=disable".into()
            );
        }
        self.listen &= self.connections.listener;
        Ok(())
    }

    /// Returns whether the parameter is known.
    fn apply_parameter(
        &mut self,
        name: &str,
        value: String,
        tls: &mut TlsParameters,
    ) -> Result<bool, String> {
        let postgres = self.vendor == Vendor::Postgres;
        let shedlock = self.shedlock_table.is_some();
        let invalid =
            |expected: &str| format!("has an invalid value for {name}: expected {expected}");
        let identifier = |value: String| {
            Some(value)
                .filter(|value| is_identifier(value))
                .ok_or_else(|| invalid("up to 40 lower-case letters, digits and underscores"))
        };
        // As in other drivers, 0 stands for no setting.
        let seconds = |value: &str| match value.parse::<u32>() {
            Ok(seconds) => Ok((seconds > 0).then(|| Duration::from_secs(seconds.into()))),
            Err(_) => Err(invalid("whole seconds")),
        };
        match (name.replace('-', "_").as_str(), value.as_str()) {
            ("sslmode", _) => tls.mode = Some(TlsMode::parse(&value)?),
            ("sslrootcert", _) => tls.ca = Some(value),
            ("sslcert", _) => tls.cert = Some(value),
            ("sslkey", _) => tls.key = Some(value),
            ("password_file", _) if self.password.is_none() => self.password_file = Some(value),
            ("password_file", _) => return Err("has both a password and a password_file".into()),
            ("dialect", "shedlock") => {}
            ("dialect", _) => return Err(invalid("shedlock")),
            ("table", _) if shedlock => self.shedlock_table = Some(identifier(value)?),
            ("table", _) => return Err("has a table, which needs dialect=shedlock".into()),
            ("table_prefix", _) if shedlock => {
                return Err("has a table_prefix: with dialect=shedlock, use table".into());
            }
            ("table_prefix", _) => self.table_prefix = identifier(value)?,
            ("max_connections", _) => {
                let total = value.parse().ok().filter(|it| (MIN_CONNECTIONS..=1000).contains(it));
                self.connections = ConnectionBudget::of(total.ok_or_else(|| invalid("2 to 1000"))?);
            }
            ("connect_timeout", _) => self.connect_timeout = seconds(&value)?,
            ("idle_timeout", _) => {
                self.idle_timeout = seconds(&value)?.unwrap_or(DEFAULT_IDLE_TIMEOUT);
            }
            ("schema", _) if postgres && is_schema(&value) => self.schema = Some(value),
            ("schema", _) if postgres => {
                return Err(invalid(
                    "up to 63 letters, digits, '_' and '-', not starting with pg_",
                ));
            }
            ("listen", "yes") | ("search_path", _) if postgres => {}
            ("listen", "no") if postgres => self.listen = false,
            ("listen", _) if postgres => return Err(invalid("yes or no")),
            ("channel_binding", "disable" | "prefer" | "require") if postgres => {
                self.channel_binding = Some(value);
            }
            ("channel_binding", _) if postgres => {
                return Err(invalid("disable, prefer or require"));
            }
            ("passfile", _) if postgres => self.passfile = Some(value),
            ("application_name", _) if postgres => self.application_name = Some(value),
            ("options", _) if postgres => self.options = Some(value),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns the schema in which the URL's search path creates tables.
    fn schema_in_search_path(&self) -> Result<Option<String>, String> {
        let in_options = || search_path::in_options(self.parameter("options")?);
        let path = self.parameter("search_path").map(str::to_owned).or_else(in_options);
        let schemas = path.as_deref().map(search_path::schemas).unwrap_or_default();
        match &schemas[..] {
            [] => Ok(None),
            // ShedLock's table may be in any of them.
            [_, _, ..] if self.shedlock_table.is_some() => Ok(None),
            [first, ..] if is_schema(first) => Ok(Some(first.clone())),
            _ => {
                Err("has a search_path that does not start with a fixed schema: add schema=".into())
            }
        }
    }
}

impl ParsedUrl for SqlUrl {
    fn open(&self, context: &OpenContext) -> Result<Arc<dyn Store>> {
        let connector = Connector::new(self, &context.env, None, context.credentials.clone());
        let backend: Arc<dyn QueueBackend> = match self.shedlock_table {
            Some(_) => Arc::new(ShedLockStore::new(connector)),
            None => Arc::new(SqlStore::on(connector)),
        };
        let store = QueueStore::new(backend, &context.env);
        store.availability().set_connect_timeout(self.connect_timeout.unwrap_or_default());
        Ok(Arc::new(store))
    }

    fn accepts_credentials_provider(&self) -> bool {
        true
    }
}

/// After a password with an unescaped `&`, the name would be a part of that password.
fn unknown_parameter(name: &str, has_password: bool) -> String {
    if has_password {
        return "has an unknown parameter (in a password, write & as %26); see docs/stores/sql.md"
            .into();
    }
    format!(
        "has the unknown parameter {}; see docs/stores/sql.md",
        quote_truncated(&redacted(name))
    )
}

/// Excludes `$user` and `pg_temp`, which differ between roles and sessions.
fn is_schema(text: &str) -> bool {
    (1..=MAX_SCHEMA_LEN).contains(&text.len())
        && !text.starts_with("pg_")
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'))
}

fn is_identifier(text: &str) -> bool {
    text.len() <= MAX_PREFIX_LEN
        && text.starts_with(|c: char| !c.is_ascii_digit())
        && text.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_'))
}

impl fmt::Display for SqlUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = |(host, port): &(String, u16)| match host {
            _ if is_socket(host) => format!("{}:{port}", utf8_percent_encode(host, ESCAPED)),
            _ if host.contains(':') => format!("[{host}]:{port}"),
            _ => format!("{host}:{port}"),
        };
        let hosts = self.hosts.iter().map(host).collect::<Vec<_>>().join(",");
        let database = utf8_percent_encode(&self.database, ESCAPED);
        write!(f, "{}://***@{hosts}/{database}", self.vendor.name())?;
        write_query(f, self.parameters.iter().map(|(name, value)| (name.as_str(), Some(value))))
    }
}

impl fmt::Debug for SqlUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests;
