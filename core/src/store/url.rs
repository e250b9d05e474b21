//! Strict parsing of store URLs. Credentials never appear in output or error messages.

use std::fmt;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::name::quote_truncated;
use crate::store::etcd::EtcdUrl;
use crate::store::redis::RedisUrl;
use crate::store::redlock::RedlockUrl;
use crate::store::sql::{SqlDialect, SqlUrl};
use crate::store::zookeeper::ZooKeeperUrl;
use crate::{Error, Result};

/// A parsed store URL. Its `Display` and `Debug` output hides credentials.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum StoreUrl {
    /// `memory://` is private to one client, and `memory://name` is shared within the process.
    Memory {
        /// The shared store's name, or `None` for a private store.
        name: Option<String>,
    },
    /// `sqlite:///absolute/path` or `sqlite:relative/path`: one database file on this host.
    Sqlite {
        /// The percent-decoded path of the database file.
        path: String,
    },
    /// `redis://[user:password@]host[:port][/database]`, and its variants for TLS, Unix sockets,
    /// Sentinel and Cluster.
    Redis(RedisUrl),
    /// `redlock://[user:password@]host[:port],host[:port],host[:port]…`: independent Redis servers.
    Redlock(RedlockUrl),
    /// `etcd://[user:password@]host[:port][,host[:port]…]`: the members of one cluster.
    Etcd(EtcdUrl),
    /// `postgres://` or `mysql://user[:password]@host[:port]/database`: a SQL database server.
    Sql(Box<SqlUrl>),
    /// `zookeeper://[user:password@]host[:port][,host[:port]…][/path]`: the servers of one ensemble.
    ZooKeeper(Box<ZooKeeperUrl>),
}

/// The characters that are percent-encoded when a path is displayed.
pub(super) const PATH_ESCAPES: &AsciiSet = &CONTROLS.add(b'%').add(b'?').add(b'#').add(b' ');

impl StoreUrl {
    /// Parses a store URL.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if the URL is malformed, with a message that names
    /// the invalid part.
    pub fn parse(text: &str) -> Result<Self> {
        if text.trim().is_empty() {
            return Err(Error::invalid_input(
                "the store URL is empty: expected a URL such as redis://host or sqlite:///path",
            ));
        }
        match text.split_once(':') {
            Some(("memory", rest)) => parse_memory(text, rest),
            Some(("sqlite", rest)) => parse_sqlite(text, rest),
            Some((scheme, _)) if RedisUrl::has_scheme(scheme) => {
                RedisUrl::parse(text).map(StoreUrl::Redis)
            }
            Some(("redlock", _)) => {
                RedlockUrl::from_hosts(&split_hosts(text)?).map(StoreUrl::Redlock)
            }
            Some(("etcd", _)) => EtcdUrl::from_hosts(&split_hosts(text)?).map(StoreUrl::Etcd),
            Some(("postgres" | "postgresql", _)) => parse_sql(SqlDialect::Postgres, text),
            Some(("mysql" | "mariadb", _)) => parse_sql(SqlDialect::Mysql, text),
            Some(("zookeeper", _)) => {
                Ok(StoreUrl::ZooKeeper(Box::new(ZooKeeperUrl::from_hosts(&split_hosts(text)?)?)))
            }
            // Without the slashes, the text before the colon may be a user name.
            Some((scheme, rest)) if is_scheme(scheme) && rest.starts_with("//") => {
                Err(Error::invalid_input(format!(
                    "unknown scheme {} in the store URL {}: expected memory, sqlite, redis, redlock, etcd, \
                     zookeeper, postgres or mysql",
                    quote_truncated(scheme),
                    quote_truncated(&redacted(text))
                )))
            }
            _ => Err(Error::invalid_input(format!(
                "{} is not a store URL: it has no scheme; expected a URL such as \
                 redis://host or sqlite:///path",
                quote_truncated(&redacted(text))
            ))),
        }
    }
}

fn parse_sql(dialect: SqlDialect, text: &str) -> Result<StoreUrl> {
    Ok(StoreUrl::Sql(Box::new(SqlUrl::from_hosts(dialect, &split_hosts(text)?)?)))
}

fn parse_memory(text: &str, rest: &str) -> Result<StoreUrl> {
    let Some(name) = rest.strip_prefix("//") else {
        return Err(Error::invalid_input(format!(
            "{} is not a valid memory URL: write memory:// or memory://name",
            quote_truncated(&redacted(text))
        )));
    };
    let is_invalid = |c: char| !(c.is_ascii_alphanumeric() || "-_.".contains(c));
    if name.contains(is_invalid) {
        return Err(Error::invalid_input(format!(
            "the memory store's name in {} may contain only letters, digits, '-', '_' and '.'",
            quote_truncated(&redacted(text))
        )));
    }
    Ok(StoreUrl::Memory { name: (!name.is_empty()).then(|| name.to_owned()) })
}

/// Parses a SQLite URL. The path is percent-decoded, so that it can contain any character.
fn parse_sqlite(text: &str, rest: &str) -> Result<StoreUrl> {
    let invalid =
        |what: &str| Error::invalid_input(format!("{}: {what}", quote_truncated(&redacted(text))));
    let path = match rest.strip_prefix("//") {
        Some(absolute) if absolute.starts_with('/') => absolute,
        Some("") => return Err(invalid("the database path is missing")),
        Some(_) => {
            return Err(invalid(
                "a sqlite URL cannot have a host: write sqlite:///absolute/path or sqlite:relative/path",
            ));
        }
        None => rest,
    };
    if path.contains(['?', '#']) {
        return Err(invalid("a sqlite URL takes no parameters (write %3F for a '?' in the path)"));
    }
    let path = percent_encoding::percent_decode_str(path)
        .decode_utf8()
        .ok()
        .map(std::borrow::Cow::into_owned)
        .ok_or_else(|| invalid("the path is not UTF-8 after percent-decoding"))?;
    if path.is_empty() {
        return Err(invalid("the database path is missing"));
    }
    if path.contains('\0') {
        return Err(invalid("the database path contains a NUL character"));
    }
    Ok(StoreUrl::Sqlite { path })
}

/// Returns the error for a URL that cannot be split into its parts.
fn malformed(text: &str, problem: &str) -> Error {
    let hint = if text.contains('@') {
        ": in the user and the password write / as %2F, ? as %3F, # as %23 and % as %25, and after \
         the host write @ as %40"
    } else {
        ""
    };
    Error::invalid_input(format!("{} {problem}{hint}", quote_truncated(&redacted(text))))
}

fn no_host(text: &str) -> Error {
    Error::invalid_input(format!("the store URL {} has no host", quote_truncated(&redacted(text))))
}

/// Parses a URL that must have a host.
fn parse_with_host(text: &str) -> Result<url::Url> {
    match url::Url::parse(text) {
        Err(cause) => Err(malformed(text, "is not a URL").with_source(cause)),
        Ok(url) if url.host_str().is_none_or(str::is_empty) => Err(no_host(text)),
        Ok(url) => Ok(url),
    }
}

/// Parses a URL with comma-separated hosts into one URL per host.
///
/// Its checks use the text, because the `url` crate removes line breaks and resolves `..`.
pub(super) fn split_hosts(text: &str) -> Result<Vec<url::Url>> {
    let colon = text.find(':').filter(|colon| text[*colon..].starts_with("://"));
    let start = colon.ok_or_else(|| no_host(text))? + "://".len();
    let end = text[start..].find(['/', '?', '#']).map_or(text.len(), |index| start + index);
    let start = text[start..end].rfind('@').map_or(start, |index| start + index + 1);
    if text[end..].contains('@') {
        // An unescaped delimiter ends the authority early. Parts of the password would then be
        // parsed as the host, path or query, and appear in later messages.
        return Err(malformed(text, "is ambiguous"));
    }
    let with_host = |host| parse_with_host(&[&text[..start], host, &text[end..]].concat());
    text[start..end].split(',').map(with_host).collect()
}

/// Returns the decoded user and password of a URL of `store`.
pub(super) fn credentials(url: &url::Url, store: &str) -> Result<(Option<String>, Option<String>)> {
    let decode =
        |what: &str, text: &str| match percent_encoding::percent_decode_str(text).decode_utf8() {
            Ok(text) => Ok(text.into_owned()),
            Err(_) => Err(Error::invalid_input(format!(
                "the {what} in the {store} URL is not UTF-8 when decoded"
            ))),
        };
    let user = Some(decode("user", url.username())?).filter(|user| !user.is_empty());
    Ok((user, url.password().map(|text| decode("password", text)).transpose()?))
}

/// Returns `text` for an error message, with everything after the scheme hidden if it could contain
/// a credential. A malformed URL cannot be split reliably, because an unescaped password may
/// contain any delimiter.
pub(crate) fn redacted(text: &str) -> String {
    let (scheme, rest) = match text.split_once("://") {
        Some((scheme, _)) if is_scheme(scheme) => text.split_at(scheme.len() + 3),
        _ => ("", text),
    };
    let rest = if rest.contains([':', '@', '?', '#', '=']) { "***" } else { rest };
    format!("{scheme}{rest}")
}

fn is_scheme(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Memory { name } => write!(f, "memory://{}", name.as_deref().unwrap_or_default()),
            Self::Sqlite { path } => {
                let root = if path.starts_with('/') { "//" } else { "" };
                write!(f, "sqlite:{root}{}", utf8_percent_encode(path, PATH_ESCAPES))
            }
            Self::Redis(url) => fmt::Display::fmt(url, f),
            Self::Redlock(url) => fmt::Display::fmt(url, f),
            Self::Etcd(url) => fmt::Display::fmt(url, f),
            Self::Sql(url) => fmt::Display::fmt(url, f),
            Self::ZooKeeper(url) => fmt::Display::fmt(url, f),
        }
    }
}

impl fmt::Debug for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl StoreUrl {
    /// Returns whether `scheme` names a store, ignoring a suffix such as `+sentinel` or `+psycopg`.
    pub(crate) fn is_store_scheme(scheme: &str) -> bool {
        let name = scheme.split_once('+').map_or(scheme, |(name, _)| name);
        RedisUrl::has_scheme(name)
            || matches!(name, "memory" | "sqlite" | "redlock" | "etcd" | "zookeeper")
            || matches!(name, "postgres" | "postgresql" | "mysql" | "mariadb")
    }

    /// Returns the store's name, which is also the name of its cargo feature.
    pub(super) fn store_name(&self) -> &'static str {
        match self {
            Self::Memory { .. } => "memory",
            Self::Sqlite { .. } => "sqlite",
            Self::Redis(_) | Self::Redlock(_) => "redis",
            Self::Etcd(_) => "etcd",
            Self::Sql(url) => url.dialect.name(),
            Self::ZooKeeper(_) => "zookeeper",
        }
    }

    /// Returns the URL of the SQLite database at `path`.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if the path is not UTF-8.
    pub fn from_path(path: &std::path::Path) -> Result<Self> {
        let text = path.to_str().ok_or_else(|| {
            Error::invalid_input(format!("the database path {} is not UTF-8", path.display()))
        })?;
        Ok(Self::Sqlite { path: text.to_owned() })
    }

    /// Makes a relative database path absolute. The store is opened lazily, and the working
    /// directory may have changed by then.
    pub(crate) fn into_absolute(self) -> Result<Self> {
        match self {
            Self::Sqlite { path } if cfg!(feature = "sqlite") => {
                let absolute = std::path::absolute(&path).map_err(|cause| {
                    Error::invalid_input(format!(
                        "cannot make the database path {} absolute",
                        quote_truncated(&path)
                    ))
                    .with_source(cause)
                })?;
                Self::from_path(&absolute)
            }
            other => Ok(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorKind;

    #[test]
    fn parses_valid_urls() {
        let sqlite = |path: &str| StoreUrl::Sqlite { path: path.to_owned() };
        for (text, url) in [
            ("memory://", StoreUrl::Memory { name: None }),
            ("memory://a-b_c.1", StoreUrl::Memory { name: Some("a-b_c.1".to_owned()) }),
            ("sqlite:///var/lib/locks.db", sqlite("/var/lib/locks.db")),
            ("sqlite:locks.db", sqlite("locks.db")),
            ("sqlite:///a%20b%3Fc", sqlite("/a b?c")),
        ] {
            assert_eq!(StoreUrl::parse(text).unwrap(), url, "{text}");
        }
    }

    /// A displayed URL must refer to the same file, whatever characters its path contains.
    #[test]
    fn displayed_url_round_trips() {
        for path in ["/a b", "/a?b#c", "/100%", "/%41", "/ä/日本", "rel/x.db"] {
            let url = StoreUrl::Sqlite { path: path.to_owned() };
            assert_eq!(StoreUrl::parse(&url.to_string()).unwrap(), url, "{url}");
        }
    }

    #[test]
    fn errors_name_the_invalid_part() {
        for (text, kind, fragment) in [
            ("", ErrorKind::InvalidInput, "is empty"),
            ("locks.db", ErrorKind::InvalidInput, "no scheme"),
            ("carrier-pigeon://x", ErrorKind::InvalidInput, "unknown scheme \"carrier-pigeon\""),
            ("redis://", ErrorKind::InvalidInput, "no host"),
            ("redis:///0", ErrorKind::InvalidInput, "no host"),
            ("redis:/\n/a,b", ErrorKind::InvalidInput, "no host"),
            ("redis://h/database", ErrorKind::InvalidInput, "database"),
            ("memory://a/b", ErrorKind::InvalidInput, "name"),
            ("sqlite://host/path", ErrorKind::InvalidInput, "cannot have a host"),
            ("sqlite://", ErrorKind::InvalidInput, "path is missing"),
            ("sqlite:", ErrorKind::InvalidInput, "path is missing"),
            ("sqlite:///a?timeout=1", ErrorKind::InvalidInput, "no parameters"),
            ("sqlite:///a%00b", ErrorKind::InvalidInput, "NUL"),
            ("sqlite:///a%FF", ErrorKind::InvalidInput, "not UTF-8"),
        ] {
            let error = StoreUrl::parse(text).expect_err(text);
            assert_eq!(error.kind(), kind, "{text}: {error:?}");
            assert!(error.message().contains(fragment), "{text}: {error:?}");
        }
    }

    #[test]
    fn dot_segments_do_not_hide_an_unescaped_delimiter() {
        for text in ["zookeeper://user:1/canary/x@host/../locks", "zookeeper://a,b/x@y/../locks"] {
            let error = StoreUrl::parse(text).expect_err(text);
            assert!(error.message().contains("write / as %2F"), "{text}: {error}");
        }
    }

    /// Tries every pair of delimiters, unescaped, between the parts of a password.
    #[test]
    fn no_output_shows_any_part_of_a_credential() {
        let delimiters =
            ["", "@", "/", "?", "#", ":", "%", "=", "&", "://", "?prefix=", " ", "\\", ","];
        for (a, b) in delimiters.iter().flat_map(|a| delimiters.map(|b| (a, b))) {
            let password = format!("canary{a}canary{b}canary");
            for text in [
                format!("redis://:{password}@host:1"),
                format!("redis://canary:{password}@host:bad/0"),
                format!("redis://canary:1{a}{password}@host"),
                format!("redis://host?password={password}"),
                format!("sqlite://canary:{password}@host/path"),
                format!("pigeon://canary:{password}@host"),
                format!("redlock://canary:{password}@a,b,c"),
                format!("etcd://canary:{password}@host"),
                format!("etcd://canary:1,{password}@host,other:bad"),
                format!("zookeeper://canary:{password}@host,other/locks"),
                format!("postgres://canary:{password}@host/db"),
                format!("mysql://canary@host/db?password={password}"),
                format!("canary:{password}@host"),
                format!("host:6379,password={password}"),
            ] {
                let output = format!("{:?}", StoreUrl::parse(&text));
                assert!(!output.contains("canary"), "{text} gives {output}");
            }
        }
        let without_host = format!("{:?}", StoreUrl::parse("redis://user:canary"));
        assert!(!without_host.contains("canary"), "{without_host}");
    }
}
