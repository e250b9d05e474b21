//! Parses Redis URLs of the form `redis://[user:password@]host[:port][/database][?parameters]`.
//!
//! The scheme `rediss` enables TLS. The parameters `prefix`, `dialect` and `dual` select the key
//! layout, `lua=no` disables scripts, and `ca` names a file of CA certificates.

use std::fmt;

use url::Url;

use super::Dialect;
use crate::name::quote_truncated;
use crate::store::url::{credentials, redacted};
use crate::{Error, Result};

/// A parsed Redis URL. Its `Display` and `Debug` output hides credentials.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct RedisUrl {
    /// Whether to connect with TLS.
    pub tls: bool,
    /// The host name or IP address.
    pub host: String,
    /// The port. Defaults to 6379.
    pub port: u16,
    /// The ACL user.
    pub username: Option<String>,
    /// The password.
    pub password: Option<String>,
    /// The database number. Defaults to 0.
    pub database: u32,
    /// The text before each lock's name in its key, from `?prefix=`. It is empty by default, and
    /// can have up to 256 bytes and no braces.
    pub prefix: String,
    /// The layout of the lock keys, from `?dialect=`. Defaults to [`Dialect::Plain`].
    pub dialect: Dialect,
    /// Another library's layout whose key is held too during a migration, from `?dual=`.
    pub dual: Option<Dialect>,
    /// Whether to use Lua scripts. It is `true` unless the URL has `?lua=no`.
    pub lua: bool,
    /// A PEM file of CA certificates to trust instead of the system's, from `?ca=`.
    pub ca: Option<String>,
}

/// The settings of a Redis store that do not depend on the network.
#[derive(Clone)]
pub struct RedisConfig {
    /// The ACL user, or `None` for `default`.
    pub username: Option<String>,
    /// The user's password.
    pub password: Option<String>,
    /// The database number.
    pub database: u32,
    /// The start of every key, after the dialect's own prefix. It must not contain a brace.
    pub prefix: String,
    /// The layout of the lock keys.
    pub dialect: Dialect,
    /// Another library's layout whose key is held too, during a migration.
    pub dual: Option<Dialect>,
    /// Whether the server runs scripts.
    pub lua: bool,
    /// The server's name in messages, without credentials.
    pub redacted_url: String,
    /// A Lua expression that replaces the server's clock, for tests.
    #[doc(hidden)]
    pub clock: Option<&'static str>,
}

impl Default for RedisConfig {
    fn default() -> Self {
        Self {
            username: None,
            password: None,
            database: 0,
            prefix: String::new(),
            dialect: Dialect::Plain,
            dual: None,
            lua: true,
            redacted_url: "the Redis server".to_owned(),
            clock: None,
        }
    }
}

impl RedisUrl {
    /// Validates `url` and extracts its settings.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput), with a message that names the invalid part
    /// and contains no credentials.
    pub(crate) fn from_url(url: &Url) -> Result<Self> {
        let host = match url.host() {
            Some(url::Host::Ipv6(address)) => address.to_string(),
            Some(host) => host.to_string(),
            None => String::new(),
        };
        if host.is_empty() {
            return Err(Error::invalid_input("the Redis URL has no host"));
        }
        let (username, password) = credentials(url, "Redis")?;
        if password.is_none() && username.is_some() {
            return Err(Error::invalid_input(
                "the Redis URL has a user without a password: write redis://:password@host to use \
                 only a password",
            ));
        }
        let mut parsed = Self {
            tls: url.scheme() == "rediss",
            host,
            port: url.port().unwrap_or(6379),
            username,
            password,
            database: parse_database(url.path())?,
            prefix: String::new(),
            dialect: Dialect::Plain,
            dual: None,
            lua: true,
            ca: None,
        };
        if url.fragment().is_some() {
            return Err(Error::invalid_input(
                "a Redis URL cannot have a fragment (write %23 for a '#')",
            ));
        }
        for (key, value) in url.query_pairs() {
            match &*key {
                "prefix" if value.contains(['{', '}']) => {
                    return Err(Error::invalid_input(
                        "the prefix in the Redis URL contains a brace, which would break the cluster hash tags",
                    ));
                }
                "prefix" if value.len() <= 256 => parsed.prefix = value.into_owned(),
                "prefix" => {
                    return Err(Error::invalid_input(
                        "the prefix in the Redis URL is longer than 256 bytes",
                    ));
                }
                "dialect" => parsed.dialect = Dialect::named(&value)?,
                "dual" => parsed.dual = Some(Dialect::named(&value)?),
                "lua" => {
                    parsed.lua = match &*value {
                        "yes" => true,
                        "no" => false,
                        _ => {
                            return Err(Error::invalid_input(
                                "lua in the Redis URL must be yes or no",
                            ));
                        }
                    }
                }
                "ca" if parsed.tls && !value.is_empty() => parsed.ca = Some(value.into_owned()),
                "ca" => {
                    return Err(Error::invalid_input(
                        "ca in the Redis URL must be a file path, and requires the rediss scheme",
                    ));
                }
                _ => {
                    return Err(Error::invalid_input(format!(
                        "unknown parameter {} in the Redis URL: expected prefix, dialect, dual, \
                         lua or ca",
                        quote_truncated(&redacted(&key))
                    )));
                }
            }
        }
        if let Some(dual) = parsed.dual {
            parsed.dialect.check_dual(&parsed.prefix, dual)?;
        }
        if !parsed.lua && (parsed.dialect != Dialect::Plain || parsed.dual.is_some()) {
            return Err(Error::invalid_input(
                "lua=no in the Redis URL cannot be combined with dialect or dual, which need scripts",
            ));
        }
        Ok(parsed)
    }

    /// Returns the settings that do not depend on the network.
    #[must_use]
    pub fn config(&self) -> RedisConfig {
        RedisConfig {
            username: self.username.clone(),
            password: self.password.clone(),
            database: self.database,
            prefix: self.prefix.clone(),
            dialect: self.dialect,
            dual: self.dual,
            lua: self.lua,
            redacted_url: self.to_string(),
            clock: None,
        }
    }
}

fn parse_database(path: &str) -> Result<u32> {
    match path.strip_prefix('/').unwrap_or(path) {
        "" => Ok(0),
        digits => digits.parse().map_err(|cause| {
            Error::invalid_input(format!(
                "the database in the Redis URL is {}: expected a non-negative integer",
                quote_truncated(&redacted(digits))
            ))
            .with_source(cause)
        }),
    }
}

impl fmt::Display for RedisUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.tls { "rediss://" } else { "redis://" })?;
        if self.password.is_some() {
            f.write_str("***@")?;
        }
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port)?,
            false => write!(f, "{}:{}", self.host, self.port)?,
        }
        if self.database > 0 {
            write!(f, "/{}", self.database)?;
        }
        let mut query = url::form_urlencoded::Serializer::new(String::new());
        if !self.prefix.is_empty() {
            query.append_pair("prefix", &self.prefix);
        }
        if self.dialect != Dialect::Plain {
            query.append_pair("dialect", self.dialect.name());
        }
        if let Some(dual) = self.dual {
            query.append_pair("dual", dual.name());
        }
        if !self.lua {
            query.append_pair("lua", "no");
        }
        if let Some(ca) = &self.ca {
            query.append_pair("ca", ca);
        }
        match query.finish() {
            query if query.is_empty() => Ok(()),
            query => write!(f, "?{query}"),
        }
    }
}

impl fmt::Debug for RedisUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<RedisUrl> {
        RedisUrl::from_url(&Url::parse(text).unwrap())
    }

    #[test]
    fn parses_every_part() {
        let url =
            parse("rediss://us%40er:p%3Aw@[::1]:7000/3?prefix=a%20b:&ca=/etc/ca.pem").unwrap();
        let expected = RedisUrl {
            tls: true,
            host: "::1".to_owned(),
            port: 7000,
            username: Some("us@er".to_owned()),
            password: Some("p:w".to_owned()),
            database: 3,
            prefix: "a b:".to_owned(),
            dialect: Dialect::Plain,
            dual: None,
            lua: true,
            ca: Some("/etc/ca.pem".to_owned()),
        };
        assert_eq!(url, expected);
        assert_eq!(url.to_string(), "rediss://***@[::1]:7000/3?prefix=a+b%3A&ca=%2Fetc%2Fca.pem");
        let plain = parse("redis://localhost").unwrap();
        assert_eq!((plain.port, plain.database, plain.password), (6379, 0, None));
        let (without, with) =
            (parse("redis://h:1?lua=no").unwrap(), parse("redis://h?lua=yes").unwrap());
        assert_eq!((without.lua, with.lua, plain.lua), (false, true, true));
        assert_eq!(without.to_string(), "redis://h:1?lua=no");
        assert_eq!(parse("redis://:pw@h").unwrap().password.as_deref(), Some("pw"));
    }

    #[test]
    fn dialects_round_trip() {
        for (text, dialect, dual) in [
            ("redis://h:1", Dialect::Plain, None),
            ("redis://h:1?dialect=redisson", Dialect::Redisson, None),
            ("redis://h:1?dual=python-redis-lock", Dialect::Plain, Some(Dialect::PythonRedisLock)),
            ("redis://h:1?dialect=pottery&dual=plain", Dialect::Pottery, Some(Dialect::Plain)),
            ("redis://h:1?prefix=new%3A&dual=redisson", Dialect::Plain, Some(Dialect::Redisson)),
        ] {
            let url = parse(text).unwrap();
            assert_eq!((url.dialect, url.dual), (dialect, dual), "{text}");
            assert_eq!(url.to_string(), text);
        }
        for dialect in Dialect::ALL {
            assert_eq!(Dialect::named(dialect.name()).unwrap(), dialect);
        }
    }

    #[test]
    fn rejects_two_layouts_on_one_key() {
        for text in [
            "redis://h?dual=plain",
            "redis://h?dual=redisson",
            "redis://h?dialect=redisson&dual=plain",
            "redis://h?dual=pottery&dialect=pottery",
            "redis://h?prefix=mutex%3A&dual=redis-semaphore",
        ] {
            let error = parse(text).expect_err(text);
            assert!(error.message().contains("the same key"), "{text}: {error}");
        }
        parse("redis://h?dialect=redisson&prefix=x&dual=redisson").unwrap();
    }

    #[test]
    fn errors_name_the_invalid_part() {
        for (text, fragment) in [
            ("redis://h/x", "database"),
            ("redis://h/-1", "database"),
            ("redis://h?timeout=1", "timeout"),
            ("redis://h?dialect=redison", "plain, python-redis-lock, pottery, redis-semaphore"),
            ("redis://h?dual=", "unknown dialect"),
            ("redis://h?ca=/x", "rediss"),
            ("redis://h?prefix={app}:", "brace"),
            ("redis://h?lua=off", "yes or no"),
            ("redis://h?lua=no&dialect=pottery", "need scripts"),
            ("redis://h?prefix=x&dual=pottery&lua=no", "need scripts"),
            ("redis://h#x", "'#'"),
            ("redis://user@h", "without a password"),
            ("redis://:%FF@h", "password"),
        ] {
            let error = parse(text).expect_err(text);
            assert_eq!(error.kind(), crate::ErrorKind::InvalidInput);
            assert!(error.message().contains(fragment), "{text}: {error}");
        }
    }
}
