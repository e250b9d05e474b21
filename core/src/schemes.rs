//! Selects the store that parses and opens a URL. It is the only place that lists the stores' crates.

use std::fmt;
use std::sync::Arc;

use crate::internal::redact::has_secret_parameter;
use crate::raw::memory::MemoryUrl;
use crate::raw::url::{invalid, is_scheme, redacted, store_names, store_of};
use crate::raw::{OpenContext, ParsedUrl, Store, quote_truncated};
use crate::{Error, ErrorKind, Result, StoreUrl};

/// Parses a store URL. The [crate's documentation](crate#stores) lists the schemes.
///
/// If this build lacks the store, the URL is not checked in detail, and opening the store fails.
///
/// # Errors
/// [`InvalidInput`](ErrorKind::InvalidInput) if the URL is malformed, with a message that names the
/// invalid part.
pub fn parse_url(text: &str) -> Result<StoreUrl> {
    // That feature makes rustls's default provider ambiguous for every store.
    #[cfg(feature = "zookeeper-tls")]
    leasehold_zookeeper::ensure_crypto_provider();

    let store = store_of(text).ok_or_else(|| unknown_scheme(text))?;
    let url = parse_for(store, text)?;
    // No store displays the credentials that it has recognized. These are part of another setting.
    if has_secret_parameter(&url.to_string()) {
        let problem = "has a password or token inside another setting: start the parameters with ?, \
                       and separate them with &";
        return Err(invalid(store, problem));
    }
    Ok(url)
}

fn parse_for(store: &'static str, text: &str) -> Result<StoreUrl> {
    Ok(match store {
        "memory" => StoreUrl::new(store, MemoryUrl::parse(text)?),
        #[cfg(feature = "sqlite")]
        "sqlite" => StoreUrl::new(store, leasehold_sqlite::SqliteUrl::parse(text)?),
        #[cfg(feature = "redis-transport")]
        "redis" => StoreUrl::new(store, leasehold_redis::RedisUrl::parse(text)?),
        #[cfg(feature = "redis")]
        "redlock" => StoreUrl::new(store, leasehold_redis::RedlockUrl::parse(text)?),
        #[cfg(feature = "etcd")]
        "etcd" => StoreUrl::new(store, leasehold_etcd::EtcdUrl::parse(text)?),
        #[cfg(feature = "zookeeper")]
        "zookeeper" => StoreUrl::new(store, leasehold_zookeeper::ZooKeeperUrl::parse(text)?),
        #[cfg(feature = "postgres")]
        "postgres" => StoreUrl::new(store, leasehold_sql::SqlUrl::parse(text)?),
        #[cfg(feature = "mysql")]
        "mysql" => StoreUrl::new(store, leasehold_sql::SqlUrl::parse(text)?),
        #[cfg(feature = "kubernetes")]
        "kubernetes" => StoreUrl::new(store, leasehold_kubernetes::KubernetesUrl::parse(text)?),
        #[cfg(feature = "s3")]
        "s3" => StoreUrl::new(store, leasehold_aws::S3Url::parse(text)?),
        #[cfg(feature = "dynamodb")]
        "dynamodb" => StoreUrl::new(store, leasehold_aws::DynamoDbUrl::parse(text)?),
        _ => StoreUrl::new(store, NotBuilt::parse(text, store)?),
    })
}

fn unknown_scheme(text: &str) -> Error {
    const EXAMPLES: &str = "expected a URL such as redis://host or sqlite:///path";
    let url = quote_truncated(&redacted(text));
    Error::invalid_input(match text.split_once("://") {
        _ if text.trim().is_empty() => format!("the store URL is empty: {EXAMPLES}"),
        // Without the slashes, the text before a colon may be a user name.
        Some((scheme, _)) if is_scheme(scheme) => {
            let scheme = quote_truncated(scheme);
            let stores = store_names().collect::<Vec<_>>().join(", ");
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
struct NotBuilt {
    redacted_url: String,
    store: &'static str,
}

impl NotBuilt {
    fn parse(text: &str, store: &'static str) -> Result<Self> {
        let (scheme, rest) = text.split_once(':').unwrap_or_default();
        let rest = rest.strip_prefix("//").unwrap_or(rest);
        if rest.is_empty() {
            return Err(invalid(scheme, "has no host or path"));
        }
        Ok(Self { redacted_url: redacted(&format!("{scheme}://{rest}")), store })
    }
}

impl ParsedUrl for NotBuilt {
    fn open(&self, _context: &OpenContext) -> Result<Arc<dyn Store>> {
        let feature = if self.store == "redlock" { "redis" } else { self.store };
        let message = if cfg!(target_arch = "wasm32") {
            format!("WebAssembly cannot open {self}: use memory://, or Redis with a transport")
        } else {
            format!("this build has no {} store: enable the feature `{feature}`", self.store)
        };
        Err(Error::new(ErrorKind::Unsupported, message))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_valid_urls() {
        for (text, store, shown) in [
            ("memory://", "memory", "memory://"),
            ("memory://a-b_c.1", "memory", "memory://a-b_c.1"),
            ("sqlite:///var/lib/locks.db", "sqlite", "sqlite:///var/lib/locks.db"),
            ("valkeys+cluster://a", "redis", "rediss+cluster://a:6379"),
            #[cfg(feature = "mysql")]
            ("mariadb://u@h/db", "mysql", "mysql://***@h:3306/db"),
        ] {
            let url = parse_url(text).unwrap();
            assert_eq!((url.store(), url.to_string().as_str()), (store, shown));
        }
    }

    #[test]
    fn urls_are_equal_if_all_their_settings_are() {
        let parse = |text| parse_url(text).unwrap();
        assert_eq!(parse("redis://h"), parse("valkey://h:6379/0"));
        assert_ne!(parse("redis://:one@h"), parse("redis://:two@h"));
        assert_ne!(parse("redis://h"), parse("memory://h"));
    }

    #[test]
    fn a_store_that_was_left_out_names_its_feature() {
        let url = NotBuilt::parse("etcd://user:canary@host", "etcd").unwrap();
        let env = crate::raw::default_env().unwrap();
        let context = OpenContext { env, credentials: None, transport: None };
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
            ("mysql+srv://u@h/d", ErrorKind::InvalidInput, "unknown scheme"),
            ("jdbc:sqlserver://h;password=p", ErrorKind::InvalidInput, "jdbc:postgresql://"),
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
            let error = parse_url(text).expect_err(text);
            assert_eq!(error.kind(), kind, "{text}: {error:?}");
            assert!(error.message().contains(fragment), "{text}: {error:?}");
        }
    }

    #[cfg(feature = "zookeeper")]
    #[test]
    fn dot_segments_do_not_hide_an_unescaped_delimiter() {
        for text in ["zookeeper://user:1/canary/x@host/../locks", "zookeeper://a,b/x@y/../locks"] {
            let error = parse_url(text).expect_err(text);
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
                format!("s3://canary:{password}@bucket/locks"),
                format!("dynamodb://canary:{password}@table?region=r"),
                format!("kubernetes://canary:{password}@default"),
                format!("s3://bucket?endpoint=http://canary:{password}%40host"),
                format!("mysql://canary@host/db?password={password}"),
                format!("jdbc:postgresql://canary:{password}@host/db"),
                format!("jdbc:mysql://host/db?user=canary&password={password}"),
                format!("jdbc:oracle:thin:canary/{password}@host"),
                format!("canary:{password}@host"),
                format!("host:6379,password={password}"),
            ] {
                let output = format!("{:?}", parse_url(&text));
                assert!(!output.contains("canary"), "{text} gives {output}");
            }
        }
        let without_host = format!("{:?}", parse_url("redis://user:canary"));
        assert!(!without_host.contains("canary"), "{without_host}");
    }

    #[test]
    fn a_mistyped_separator_does_not_show_a_credential() {
        let starts = "redis://h?prefix=a redis://h?dialect=a redis://h redis://h/0 unix:///socket \
            redis+sentinel://h/main redlock://a,b,c?prefix=a etcd://h?prefix=a etcd://h/a \
            zookeeper://h/a postgres://u@h/d?sslrootcert=a postgres://u@h/d?sslmode=a \
            mysql://u@h/d?table=a kubernetes://a?context=a s3://b/a s3://b?profile=a \
            s3://b?endpoint=http://h/ dynamodb://t?region=r&prefix=a sqlite:///a memory://a";
        for start in starts.split(' ') {
            for separator in [";", ",", " ", "&", "%26", "%3F", "&amp;", "/", ""] {
                for name in ["password=", "PWD=", "token%3D", "secret_access_key="] {
                    let text = format!("{start}{separator}{name}canary");
                    let output = format!("{:?}", parse_url(&text));
                    assert!(!output.contains("canary"), "{text} gives {output}");
                }
            }
        }
    }
}
