//! The URL of a store: parsed once, strictly, and never shown with its password.

use std::fmt;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::name::quote_truncated;
use crate::store::etcd::EtcdUrl;
use crate::store::redis::RedisUrl;
use crate::{Error, ErrorKind, Result};

/// Where the locks live.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum StoreUrl {
    /// `memory://`: private to the client; `memory://name`: shared within the process.
    Memory {
        /// The shared store's name.
        name: Option<String>,
    },
    /// `sqlite:///absolute/path` or `sqlite:relative/path`: one database file on this host.
    Sqlite {
        /// The path as given.
        path: String,
    },
    /// `redis://[user:password@]host[:port][/database]`, `rediss://` for TLS: one server.
    Redis(RedisUrl),
    /// `etcd://[user:password@]host[:port][,host[:port]…]`: the members of one cluster.
    Etcd(EtcdUrl),
}

/// Schemes that the design has and this version has not.
const PLANNED: [&str; 6] =
    ["redis+sentinel", "redis+cluster", "redlock", "postgres", "mysql", "zookeeper"];

/// What a path may not show as it is.
const SPECIAL: &AsciiSet = &CONTROLS.add(b'%').add(b'?').add(b'#').add(b' ');

impl StoreUrl {
    /// Parses `text`.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) for what is no URL of a store, naming the part
    /// that is wrong; [`Unsupported`](ErrorKind::Unsupported) for a store this version lacks.
    pub fn parse(text: &str) -> Result<Self> {
        match text.split_once(':') {
            Some(("memory", rest)) => memory(text, rest),
            Some(("sqlite", rest)) => sqlite(text, rest),
            Some(("redis" | "rediss", _)) => RedisUrl::read(&authority(text)?).map(StoreUrl::Redis),
            Some(("etcd", _)) => EtcdUrl::from_hosts(&split_hosts(text)?).map(StoreUrl::Etcd),
            Some((scheme, _)) if PLANNED.contains(&scheme) => Err(planned(text, scheme)),
            // Without the slashes, the text before the colon may be a user name.
            Some((scheme, rest)) if is_scheme(scheme) && rest.starts_with("//") => {
                Err(Error::invalid_input(format!(
                    "unknown scheme {} in the store URL {}: this version has memory, sqlite, redis and etcd",
                    quote_truncated(scheme),
                    quote_truncated(&redacted(text))
                )))
            }
            _ => Err(Error::invalid_input(format!(
                "{} is not a store URL: it has no scheme, as in redis://host or sqlite:///path",
                quote_truncated(&redacted(text))
            ))),
        }
    }
}

fn memory(text: &str, rest: &str) -> Result<StoreUrl> {
    let Some(name) = rest.strip_prefix("//") else {
        return Err(Error::invalid_input(format!(
            "{}: write memory:// or memory://name",
            quote_truncated(&redacted(text))
        )));
    };
    let odd = |c: char| !(c.is_ascii_alphanumeric() || "-_.".contains(c));
    if name.contains(odd) {
        return Err(Error::invalid_input(format!(
            "the memory store's name in {} may have letters, digits, '-', '_' and '.' only",
            quote_truncated(&redacted(text))
        )));
    }
    Ok(StoreUrl::Memory { name: (!name.is_empty()).then(|| name.to_owned()) })
}

/// The path is taken after percent-decoding, so that any file name can be written.
fn sqlite(text: &str, rest: &str) -> Result<StoreUrl> {
    let wrong =
        |what: &str| Error::invalid_input(format!("{}: {what}", quote_truncated(&redacted(text))));
    let path = match rest.strip_prefix("//") {
        Some(absolute) if absolute.starts_with('/') => absolute,
        Some("") => return Err(wrong("the database path is missing")),
        Some(_) => {
            return Err(wrong(
                "a host has no place in a sqlite URL: write sqlite:///absolute/path or sqlite:relative/path",
            ));
        }
        None => rest,
    };
    if path.contains(['?', '#']) {
        return Err(wrong("a sqlite URL takes no parameters (write %3F for a '?' in the path)"));
    }
    let path = percent_encoding::percent_decode_str(path)
        .decode_utf8()
        .ok()
        .map(std::borrow::Cow::into_owned)
        .ok_or_else(|| wrong("the path is not UTF-8 after percent-decoding"))?;
    if path.is_empty() {
        return Err(wrong("the database path is missing"));
    }
    if path.contains('\0') {
        return Err(wrong("the database path has a NUL character"));
    }
    Ok(StoreUrl::Sqlite { path })
}

fn planned(text: &str, scheme: &str) -> Error {
    match authority(text) {
        Err(error) => error,
        Ok(_) => Error::new(
            ErrorKind::Unsupported,
            format!(
                "the {scheme} store is not in this version: it has memory, sqlite, redis and etcd"
            ),
        ),
    }
}

/// A URL with a host.
fn authority(text: &str) -> Result<url::Url> {
    let invalid = |problem: &str| {
        let hint = if text.contains('@') {
            ": in the user and the password write / as %2F, ? as %3F, # as %23 and % as %25, and \
             after the host write @ as %40"
        } else {
            ""
        };
        Error::invalid_input(format!("{} {problem}{hint}", quote_truncated(&redacted(text))))
    };
    match url::Url::parse(text) {
        Err(cause) => Err(invalid("is not a URL").with_source(cause)),
        // An unescaped delimiter ends the authority early. Parts of the password would then be taken
        // for the host, path or query, and be shown in later messages.
        Ok(url) if url[url::Position::BeforePath..].contains('@') => Err(invalid("is ambiguous")),
        Ok(url) if url.host_str().is_none_or(str::is_empty) => Err(Error::invalid_input(format!(
            "the store URL {} has no host",
            quote_truncated(&redacted(text))
        ))),
        Ok(url) => Ok(url),
    }
}

/// Parses a URL with comma-separated hosts into one URL per host.
fn split_hosts(text: &str) -> Result<Vec<url::Url>> {
    let start = text.find("//").map_or(0, |index| index + 2);
    let end = text[start..].find(['/', '?', '#']).map_or(text.len(), |index| start + index);
    let start = text[start..end].rfind('@').map_or(start, |index| start + index + 1);
    if text[end..].contains('@') {
        // What looks like hosts may be part of a password.
        return authority(text).map(|url| vec![url]);
    }
    let with_host = |host| authority(&[&text[..start], host, &text[end..]].concat());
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

/// Returns `text` for an error message, with everything after the scheme hidden if it could contain a
/// credential. A malformed URL cannot be split reliably, because an unescaped password may contain
/// any delimiter.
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
                write!(f, "sqlite:{root}{}", utf8_percent_encode(path, SPECIAL))
            }
            Self::Redis(url) => fmt::Display::fmt(url, f),
            Self::Etcd(url) => fmt::Display::fmt(url, f),
        }
    }
}

impl fmt::Debug for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl StoreUrl {
    /// Returns the store's name, which is also the name of its cargo feature.
    pub(super) fn store_name(&self) -> &'static str {
        match self {
            Self::Memory { .. } => "memory",
            Self::Sqlite { .. } => "sqlite",
            Self::Redis(_) => "redis",
            Self::Etcd(_) => "etcd",
        }
    }

    /// The URL of the database file at `path`.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) for a path that is not UTF-8.
    pub fn from_path(path: &std::path::Path) -> Result<Self> {
        let text = path.to_str().ok_or_else(|| {
            Error::invalid_input(format!("the database path {} is not UTF-8", path.display()))
        })?;
        Ok(Self::Sqlite { path: text.to_owned() })
    }

    /// With a relative path made absolute: the store is opened later, and the process may have
    /// changed its folder by then.
    pub(crate) fn anchored(self) -> Result<Self> {
        match self {
            Self::Sqlite { path } => {
                let absolute = std::path::absolute(&path).map_err(|cause| {
                    Error::invalid_input(format!("the database path {}", quote_truncated(&path)))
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

    #[test]
    fn good_urls() {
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

    /// The shown URL must lead back to the same file, whatever its name.
    #[test]
    fn a_shown_url_parses_to_itself() {
        for path in ["/a b", "/a?b#c", "/100%", "/%41", "/ä/日本", "rel/x.db"] {
            let url = StoreUrl::Sqlite { path: path.to_owned() };
            assert_eq!(StoreUrl::parse(&url.to_string()).unwrap(), url, "{url}");
        }
    }

    #[test]
    fn bad_urls_are_named_with_their_reason() {
        for (text, kind, words) in [
            ("", ErrorKind::InvalidInput, "no scheme"),
            ("locks.db", ErrorKind::InvalidInput, "no scheme"),
            ("carrier-pigeon://x", ErrorKind::InvalidInput, "unknown scheme \"carrier-pigeon\""),
            ("redis://", ErrorKind::InvalidInput, "no host"),
            ("redis:///0", ErrorKind::InvalidInput, "no host"),
            ("redis://h/database", ErrorKind::InvalidInput, "database"),
            ("mysql://localhost", ErrorKind::Unsupported, "mysql store is not in this version"),
            ("memory://a/b", ErrorKind::InvalidInput, "name"),
            ("sqlite://host/path", ErrorKind::InvalidInput, "host has no place"),
            ("sqlite://", ErrorKind::InvalidInput, "path is missing"),
            ("sqlite:", ErrorKind::InvalidInput, "path is missing"),
            ("sqlite:///a?timeout=1", ErrorKind::InvalidInput, "no parameters"),
            ("sqlite:///a%00b", ErrorKind::InvalidInput, "NUL"),
            ("sqlite:///a%FF", ErrorKind::InvalidInput, "not UTF-8"),
        ] {
            let error = StoreUrl::parse(text).expect_err(text);
            assert_eq!(error.kind(), kind, "{text}: {error:?}");
            assert!(error.message().contains(words), "{text}: {error:?}");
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
                format!("etcd://canary:{password}@host"),
                format!("etcd://canary:1,{password}@host,other:bad"),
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
