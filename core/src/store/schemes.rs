//! The table of URL schemes. It is the only place that lists the stores.

use std::any::Any;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use super::Store;
use super::database_scheme::{DatabaseScheme, store_named};
use super::open::{OpenContext, ParsedUrl};
use super::url::{is_scheme, redacted};
use crate::name::quote_truncated;
use crate::sys::Env;
use crate::{Error, Result};

struct Scheme {
    /// The store's name, followed by its other schemes.
    names: &'static [&'static str],
    parse: fn(&str) -> Result<Arc<dyn ParsedUrl>>,
}

/// Defines the scheme of a store, which may depend on a cargo feature.
macro_rules! scheme {
    ($names:expr, $parse:path) => {
        Scheme { names: $names, parse: |text| Ok(Arc::new($parse(text)?)) }
    };
    ($names:expr, $parse:path, feature = $feature:literal) => {{
        #[cfg(feature = $feature)]
        let scheme = scheme!($names, $parse);
        #[cfg(not(feature = $feature))]
        let scheme = Scheme { names: $names, parse: |text| NotBuilt::parse(text, $feature) };
        scheme
    }};
}

const SCHEMES: &[Scheme] = &[
    scheme!(&["memory"], super::memory::MemoryUrl::parse),
    scheme!(&["sqlite"], super::sqlite::SqliteUrl::parse, feature = "sqlite"),
    // Without its feature, the Redis store uses the caller's transport.
    scheme!(super::redis::SCHEMES, super::redis::RedisUrl::parse),
    scheme!(&["redlock"], super::redlock::RedlockUrl::parse, feature = "redis"),
    scheme!(&["etcd"], super::etcd::EtcdUrl::parse, feature = "etcd"),
    scheme!(&["zookeeper"], super::zookeeper::ZooKeeperUrl::parse, feature = "zookeeper"),
    // `database_scheme.rs` has the databases' other schemes.
    scheme!(&["postgres"], super::sql::SqlUrl::parse, feature = "postgres"),
    scheme!(&["mysql"], super::sql::SqlUrl::parse, feature = "mysql"),
];

/// A valid store URL. Its `Display` and `Debug` output hides credentials, so it is safe to log.
///
/// ```
/// let url = leasehold::StoreUrl::parse("valkey://app:secret@cache.internal/2")?;
/// assert_eq!(url.store(), "redis");
/// assert_eq!(url.to_string(), "redis://***@cache.internal:6379/2");
/// # Ok::<(), leasehold::Error>(())
/// ```
#[derive(Clone)]
pub struct StoreUrl {
    store: &'static str,
    parsed: Arc<dyn ParsedUrl>,
}

impl StoreUrl {
    /// Parses a store URL. The [crate's documentation](crate#stores) lists the schemes.
    ///
    /// If this build lacks the store, the URL is not checked in detail, and opening the store fails.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if the URL is malformed, with a message that names
    /// the invalid part.
    pub fn parse(text: &str) -> Result<Self> {
        let name = text.split_once(':').map_or("", |(name, _)| name);
        let name = DatabaseScheme::parse(text).map_or(name, |scheme| scheme.store);
        let scheme = find_scheme(name).ok_or_else(|| unknown_scheme(text))?;
        Ok(Self { store: scheme.names[0], parsed: (scheme.parse)(text)? })
    }

    /// Returns the store's main scheme, such as `redis` for `rediss://` or `mysql` for `mariadb://`.
    #[must_use]
    pub fn store(&self) -> &'static str {
        self.store
    }

    /// Returns the store's own form of the URL, if that is a `T`.
    #[doc(hidden)]
    #[must_use]
    pub fn downcast<T: Any>(&self) -> Option<&T> {
        (&*self.parsed as &dyn Any).downcast_ref()
    }

    /// Returns whether `scheme` names a store, ignoring a suffix such as `+sentinel` or `+psycopg`.
    pub(crate) fn is_store_scheme(scheme: &str) -> bool {
        let name = scheme.split_once('+').map_or(scheme, |(name, _)| name);
        find_scheme(name).is_some() || store_named(name).is_some()
    }

    pub(crate) fn accepts_credentials_provider(&self) -> bool {
        self.parsed.accepts_credentials_provider()
    }

    pub(crate) fn open(&self, context: &OpenContext) -> Result<Arc<dyn Store>> {
        // That feature makes rustls's default provider ambiguous for every store.
        #[cfg(feature = "zookeeper-tls")]
        super::zookeeper::ensure_crypto_provider();
        self.parsed.open(context)
    }
}

/// Creates the store for `url`. It opens no connection or file before its first request.
///
/// # Errors
/// [`Unsupported`](crate::ErrorKind::Unsupported) if this build lacks the store.
pub fn open(url: &StoreUrl, env: &Env) -> Result<Arc<dyn Store>> {
    url.open(&OpenContext { env: env.clone(), credentials: None, redis_transport: None })
}

fn find_scheme(name: &str) -> Option<&'static Scheme> {
    SCHEMES.iter().find(|scheme| scheme.names.contains(&name))
}

fn unknown_scheme(text: &str) -> Error {
    const EXAMPLES: &str = "expected a URL such as redis://host or sqlite:///path";
    let url = quote_truncated(&redacted(text));
    Error::invalid_input(match text.split_once("://") {
        _ if text.trim().is_empty() => format!("the store URL is empty: {EXAMPLES}"),
        // Without the slashes, the text before a colon may be a user name.
        Some((scheme, _)) if is_scheme(scheme) => {
            let scheme = quote_truncated(scheme);
            let stores: Vec<_> = SCHEMES.iter().map(|scheme| scheme.names[0]).collect();
            let stores = stores.join(", ");
            format!("unknown scheme {scheme} in the store URL {url}: expected one of {stores}")
        }
        _ if text.starts_with("jdbc:") => "the store URL is not a supported JDBC URL: expected \
            jdbc:postgresql://, jdbc:mysql:// or jdbc:mariadb://"
            .to_owned(),
        _ => format!("{url} is not a store URL: it has no scheme; {EXAMPLES}"),
    })
}

/// The URL of a store that this build lacks. It is not rejected at once, because a configuration
/// that several programs share may list a store that this one never uses.
#[derive(PartialEq)]
#[allow(dead_code, reason = "unused in a build with all stores")]
struct NotBuilt {
    redacted_url: String,
    feature: &'static str,
}

impl NotBuilt {
    #[allow(dead_code, reason = "unused in a build with all stores")]
    fn parse(text: &str, feature: &'static str) -> Result<Arc<dyn ParsedUrl>> {
        let (scheme, rest) = text.split_once(':').unwrap_or_default();
        let rest = rest.strip_prefix("//").unwrap_or(rest);
        if rest.is_empty() {
            return Err(super::url::invalid(scheme, "has no host or path"));
        }
        Ok(Arc::new(Self { redacted_url: redacted(&format!("{scheme}://{rest}")), feature }))
    }
}

impl ParsedUrl for NotBuilt {
    fn open(&self, _context: &OpenContext) -> Result<Arc<dyn Store>> {
        Err(super::open::missing_feature(self, self.feature))
    }

    /// Opening the store fails with the more useful error.
    fn accepts_credentials_provider(&self) -> bool {
        true
    }
}

impl fmt::Display for NotBuilt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.redacted_url)
    }
}

impl FromStr for StoreUrl {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        Self::parse(text)
    }
}

impl PartialEq for StoreUrl {
    fn eq(&self, other: &Self) -> bool {
        (*self.parsed).equals(&*other.parsed as &dyn Any)
    }
}

impl Eq for StoreUrl {}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parsed.fmt(f)
    }
}

impl fmt::Debug for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorKind;

    #[test]
    fn parses_valid_urls() {
        for (text, store, shown) in [
            ("memory://", "memory", "memory://"),
            ("memory://a-b_c.1", "memory", "memory://a-b_c.1"),
            ("sqlite:///var/lib/locks.db", "sqlite", "sqlite:///var/lib/locks.db"),
            ("valkeys+cluster://a", "redis", "rediss+cluster://a:6379"),
            ("mariadb://u@h/db", "mysql", "mysql://***@h:3306/db"),
        ] {
            let url = StoreUrl::parse(text).unwrap();
            assert_eq!((url.store(), url.to_string().as_str()), (store, shown));
        }
    }

    #[test]
    fn urls_are_equal_if_all_their_settings_are() {
        let parse = |text| StoreUrl::parse(text).unwrap();
        assert_eq!(parse("redis://h"), parse("valkey://h:6379/0"));
        assert_ne!(parse("redis://:one@h"), parse("redis://:two@h"));
        assert_ne!(parse("redis://h"), parse("memory://h"));
    }

    #[test]
    fn a_store_that_was_left_out_names_its_feature() {
        let url = NotBuilt::parse("etcd://user:canary@host", "etcd").unwrap();
        let env = crate::runtime::default_env().unwrap();
        let context = OpenContext { env, credentials: None, redis_transport: None };
        let error = url.open(&context).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unsupported);
        assert!(error.message().ends_with("enable the feature `etcd`"), "{error}");
        assert_eq!(url.to_string(), "etcd://***");
        assert!(NotBuilt::parse("sqlite://", "sqlite").is_err());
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
                format!("jdbc:postgresql://canary:{password}@host/db"),
                format!("jdbc:mysql://host/db?user=canary&password={password}"),
                format!("jdbc:oracle:thin:canary/{password}@host"),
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
