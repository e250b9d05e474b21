//! Redis URLs. Besides leasehold's own parameters, they accept those of redis-py and ioredis, so that
//! an application's URL works unchanged.

mod parameters;

use std::fmt;
use std::time::Duration;

use leasehold_engine::raw::quote_truncated;
use leasehold_engine::raw::url::{
    credentials, hidden_credentials, redacted, split_hosts, write_query,
};
use leasehold_engine::{Error, Result};
use leasehold_net::TlsOptions;
use percent_encoding::{AsciiSet, percent_decode_str, utf8_percent_encode};
use url::Url;

use super::{Dialect, Protocol, RedisConfig, ServerMode};

pub(super) const DEFAULT_WAIT_TIMEOUT: Duration = Duration::from_millis(500);
const PATH_ESCAPES: &AsciiSet = &leasehold_engine::raw::url::PATH_ESCAPES.add(b'@');
const SEGMENT_ESCAPES: &AsciiSet = &PATH_ESCAPES.add(b'/');

/// A host name or IP address, and a port.
pub(crate) type Address = (String, u16);

/// A parsed Redis URL. Its `Display` and `Debug` output hides credentials.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct RedisUrl {
    /// Whether to connect with TLS.
    pub(crate) tls: bool,
    /// The first host name or IP address.
    pub(crate) host: String,
    /// Its port. Defaults to 6379, or to 26379 for a Sentinel.
    pub(crate) port: u16,
    /// How the servers are found.
    pub(crate) topology: Topology,
    /// The ACL user.
    pub(crate) username: Option<String>,
    /// The password.
    pub(crate) password: Option<String>,
    /// A file with the password, which is read for each new connection, from `?password_file=`.
    pub(crate) password_file: Option<String>,
    /// The database number. Defaults to 0.
    pub database: u32,
    /// The text before each lock's name in its key, from `?prefix=`. It is empty by default, and
    /// can have up to 256 bytes and no braces.
    pub prefix: String,
    /// The layout of the lock keys, from `?dialect=`. Defaults to [`Dialect::Plain`].
    pub(crate) dialect: Dialect,
    /// Another library's layout whose key is held too during a migration, from `?dual=`.
    pub(crate) dual: Option<Dialect>,
    /// The certificates, and how the server's is verified.
    pub(crate) tls_options: Box<TlsOptions>,
    /// The protocol version, from `?protocol=`. By default it is negotiated.
    pub(crate) protocol: Option<Protocol>,
    /// How many replicas must acknowledge a grant or renewal, from `?wait_replicas=`. Defaults to 0.
    pub(crate) wait_replicas: u16,
    /// How long to wait for them, from `?wait_timeout_ms=`. Defaults to 500 ms.
    pub(crate) wait_timeout: Duration,
}

/// How the servers of a [`RedisUrl`] are found.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Topology {
    /// The URL's host is the server, or a proxy.
    Single,
    /// The server listens on the Unix socket at this path.
    Unix(String),
    /// The URL's hosts are Sentinels, which name the primary.
    Sentinel(Box<Seeds>, Box<SentinelService>),
    /// The URL's hosts are nodes of a cluster.
    Cluster(Box<Seeds>),
}

/// The servers from which the others are discovered.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct Seeds {
    /// All hosts of the URL.
    pub(crate) addresses: Vec<Address>,
    /// Addresses that servers announce, and those to connect to instead, from `?address_map=`.
    pub(crate) address_map: Vec<(Address, Address)>,
}

/// What to request from the Sentinels.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct SentinelService {
    /// The name under which they monitor the primary.
    pub(crate) name: String,
    /// The Sentinels' own ACL user, from `?sentinel_username=`.
    pub(crate) username: Option<String>,
    /// The Sentinels' own password, from `?sentinel_password=`.
    pub(crate) password: Option<String>,
    /// Whether a lease ends at most one ttl after the Sentinels or the replicas last confirmed the
    /// primary. It is `true` unless the URL has `?confirm_primary=no`.
    pub(crate) confirm_primary: bool,
}

impl RedisUrl {
    /// Parses a URL with any number of hosts.
    pub fn parse(text: &str) -> Result<Self> {
        let urls = split_hosts(&with_placeholder_host(text)?)?;
        let mut parsed = Self::from_url(&urls[0])?;
        match &mut parsed.topology {
            Topology::Sentinel(seeds, _) | Topology::Cluster(seeds) => {
                seeds.addresses = urls.iter().map(address).collect::<Result<_>>()?;
            }
            _ if urls.len() > 1 => {
                return Err(invalid(
                    "has several hosts: use redis+sentinel:// or redis+cluster://",
                ));
            }
            _ => {}
        }
        Ok(parsed)
    }

    /// Validates a URL with one host, and extracts its settings.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_engine::ErrorKind::InvalidInput), with a message that names the invalid part
    /// and contains no credentials.
    pub(crate) fn from_url(url: &Url) -> Result<Self> {
        if url.fragment().is_some() {
            return Err(invalid("cannot have a fragment (write %23 for a '#')"));
        }
        let (host, port) = address(url)?;
        let (username, password) = credentials(url, "Redis")?;
        let (topology, database) = parse_path(url)?;
        let mut parsed = Self {
            tls: matches!(split_scheme(url.scheme()).0, "rediss" | "valkeys"),
            host,
            port,
            topology,
            username,
            password,
            password_file: None,
            database: database.unwrap_or(0),
            prefix: String::new(),
            dialect: Dialect::Plain,
            dual: None,
            tls_options: Box::default(),
            protocol: None,
            wait_replicas: 0,
            wait_timeout: DEFAULT_WAIT_TIMEOUT,
        };
        parsed.apply_parameters(url)?;
        if database.is_some_and(|database| database != parsed.database) {
            // redis-py would use the parameter, and ioredis the path.
            return Err(invalid("names two databases: remove the path or the db parameter"));
        }
        parsed.check_combination()?;
        Ok(parsed)
    }

    fn check_combination(&self) -> Result<()> {
        if let Some(dual) = self.dual {
            self.dialect.check_dual(&self.prefix, dual)?;
        }
        let has_second_key = self.dual.is_some() || self.dialect == Dialect::PythonRedisLock;
        if has_second_key && matches!(self.topology, Topology::Cluster(_)) {
            return Err(invalid(
                "of a cluster cannot have dual or dialect=python-redis-lock, whose keys are in \
                 different slots",
            ));
        }
        Ok(())
    }

    /// Returns the settings that do not depend on the network.
    #[doc(hidden)]
    #[must_use]
    pub fn config(&self) -> RedisConfig {
        let (mode, protocol) = match self.topology {
            Topology::Single | Topology::Unix(_) => (ServerMode::Standalone, self.protocol),
            // No proxy is involved, and the reply to HELLO shows the server's role.
            Topology::Sentinel(..) => (ServerMode::Standalone, Some(Protocol::Resp3)),
            Topology::Cluster(_) => (ServerMode::Cluster, Some(Protocol::Resp3)),
        };
        RedisConfig {
            username: self.username.clone(),
            password: self.password.clone(),
            password_file: self.password_file.clone(),
            credentials: None,
            database: self.database,
            prefix: self.prefix.clone(),
            dialect: self.dialect,
            dual: self.dual,
            mode,
            protocol,
            wait_replicas: self.wait_replicas,
            wait_timeout: self.wait_timeout,
            redacted_url: self.to_string(),
            clock: None,
        }
    }

    /// Returns the URL of the single server that announces itself as `address`.
    #[cfg(feature = "native")]
    pub(super) fn server(&self, address: &Address) -> Self {
        let mut map = self.seeds().into_iter().flat_map(|seeds| &seeds.address_map);
        let (host, port) = map.find(|(from, _)| from == address).map_or(address, |(_, to)| to);
        Self { host: host.clone(), port: *port, topology: Topology::Single, ..self.clone() }
    }

    fn seeds(&self) -> Option<&Seeds> {
        match &self.topology {
            Topology::Sentinel(seeds, _) | Topology::Cluster(seeds) => Some(seeds),
            Topology::Single | Topology::Unix(_) => None,
        }
    }
}

fn invalid(problem: &str) -> Error {
    leasehold_engine::raw::url::invalid("Redis", problem)
}

/// Splits a scheme such as `redis+cluster`.
fn split_scheme(scheme: &str) -> (&str, &str) {
    match scheme {
        "unix" => ("redis", "unix"),
        _ => scheme.split_once('+').unwrap_or((scheme, "")),
    }
}

/// Adds a host to the URL of a Unix socket, because the `url` crate rejects credentials without one.
fn with_placeholder_host(text: &str) -> Result<String> {
    let (scheme, rest) = text.split_once(':').unwrap_or_default();
    if !matches!(split_scheme(scheme).1, "unix" | "socket") {
        return Ok(text.to_owned());
    }
    match rest.strip_prefix("//").and_then(|rest| rest.split_once('/')) {
        Some((user, path)) if (user.is_empty() || user.ends_with('@')) && !path.is_empty() => {
            Ok(format!("{scheme}://{user}localhost/{path}"))
        }
        _ => Err(invalid("of a socket needs an absolute path: write unix:///path")),
    }
}

fn address(url: &Url) -> Result<Address> {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    // StackExchange.Redis writes `host:port,password=…`.
    if host.is_empty() || host.contains('=') {
        return Err(invalid("has no host, or an invalid one"));
    }
    let default_port = if split_scheme(url.scheme()).1 == "sentinel" { 26379 } else { 6379 };
    Ok((host.to_owned(), url.port().unwrap_or(default_port)))
}

/// Parses `host:port`, where an IPv6 address may lack its brackets.
pub(super) fn parse_address(text: &str) -> Option<Address> {
    let (host, port) = text.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
}

pub(super) fn format_address((host, port): &Address) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Returns the topology, and the database if the path names one.
fn parse_path(url: &Url) -> Result<(Topology, Option<u32>)> {
    let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let path = url.path().trim_matches('/');
    let (topology, database) = match split_scheme(url.scheme()).1 {
        "unix" | "socket" => {
            let path = decode(url.path());
            // The URL parser has resolved `.` and `..`, unless a slash was percent-encoded.
            if path.ends_with('/') || path.split('/').any(|it| it == "." || it == "..") {
                return Err(invalid("of a socket must name a file: write unix:///path/redis.sock"));
            }
            (Topology::Unix(path), "")
        }
        "cluster" => (Topology::Cluster(Box::default()), path),
        "sentinel" if path.is_empty() => {
            return Err(invalid("names no service: write redis+sentinel://host/service"));
        }
        "sentinel" => {
            let (name, database) = path.split_once('/').unwrap_or((path, ""));
            let service = SentinelService {
                name: decode(name),
                username: None,
                password: None,
                confirm_primary: true,
            };
            (Topology::Sentinel(Box::default(), Box::new(service)), database)
        }
        _ => (Topology::Single, path),
    };
    let parse = |digits: &str| {
        digits.parse().map_err(|_| {
            let digits = quote_truncated(&redacted(digits));
            invalid(&format!("has the database {digits}: expected a non-negative integer"))
        })
    };
    Ok((topology, Some(database).filter(|it| !it.is_empty()).map(parse).transpose()?))
}

impl fmt::Display for RedisUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls { "rediss" } else { "redis" };
        let user = hidden_credentials(self.password.is_some() || self.username.is_some());
        let hosts = match self.seeds() {
            Some(seeds) => seeds.addresses.iter().map(format_address).collect::<Vec<_>>().join(","),
            None => format_address(&(self.host.clone(), self.port)),
        };
        match &self.topology {
            Topology::Single => write!(f, "{scheme}://{user}{hosts}")?,
            Topology::Unix(path) => {
                write!(f, "unix://{user}{}", utf8_percent_encode(path, PATH_ESCAPES))?;
            }
            Topology::Sentinel(_, service) => {
                let name = utf8_percent_encode(&service.name, SEGMENT_ESCAPES);
                write!(f, "{scheme}+sentinel://{user}{hosts}/{name}")?;
            }
            Topology::Cluster(_) => write!(f, "{scheme}+cluster://{user}{hosts}")?,
        }
        if self.database > 0 && !matches!(self.topology, Topology::Unix(_)) {
            write!(f, "/{}", self.database)?;
        }
        write_query(f, self.parameters())
    }
}

impl fmt::Debug for RedisUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests;
