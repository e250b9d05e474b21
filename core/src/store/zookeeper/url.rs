//! The URL of an ensemble: `zookeeper://[user:password@]host[:port][,host[:port]…][/path][?parameters]`.

use std::fmt;

use percent_encoding::{percent_decode_str, utf8_percent_encode};
use url::Url;

use crate::name::quote_truncated;
use crate::store::TlsOptions;
use crate::store::url::{PATH_ESCAPES, credentials, redacted};
use crate::{Error, Result};

const DEFAULT_PORT: u16 = 2181;

/// A parsed ZooKeeper URL. It is never displayed with its credentials.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct ZooKeeperUrl {
    /// The servers, each as `host:port`.
    pub endpoints: Vec<String>,
    /// The user and the password of the `digest` scheme.
    pub credentials: Option<(String, String)>,
    /// The parent of all locks, without a trailing slash. It is empty for the root.
    pub path: String,
    /// Whether only the creator's identities may access new nodes: `?acl=creator` or `?acl=open`.
    /// By default, it is true if there are credentials.
    pub creator_acl: bool,
    /// How nodes are named: `?dialect=`.
    pub dialect: ZooKeeperDialect,
    /// Present with `?ca=`.
    pub tls: Option<TlsOptions>,
}

/// The library that recognizes leasehold's nodes. leasehold itself recognizes those of both.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub enum ZooKeeperDialect {
    /// Curator's `InterProcessMutex`.
    #[default]
    Curator,
    /// kazoo's `Lock`.
    Kazoo,
}

impl ZooKeeperUrl {
    /// Builds the URL from its single-host forms, of which there is at least one.
    pub(in crate::store) fn from_hosts(urls: &[Url]) -> Result<Self> {
        let url = &urls[0];
        let credentials = match credentials(url, "ZooKeeper")? {
            (Some(user), Some(password)) => Some((user, password)),
            (None, None) => None,
            _ => return invalid("needs both a user and a password, or neither"),
        };
        let [acl, dialect, ca, cert, key] = parameters(url)?;
        let creator_acl = match acl.as_deref() {
            None => credentials.is_some(),
            Some("creator") => true,
            Some("open") => false,
            Some(_) => return invalid("has an invalid value for acl; write creator or open"),
        };
        let dialect = match dialect.as_deref() {
            None | Some("curator") => ZooKeeperDialect::Curator,
            Some("kazoo") => ZooKeeperDialect::Kazoo,
            Some(_) => return invalid("has an invalid value for dialect; write curator or kazoo"),
        };
        if cert.is_some() != key.is_some() {
            return invalid("needs both cert and key, or neither");
        }
        if cert.is_some() && ca.is_none() {
            return invalid("has a client certificate, but no ca to verify the servers with");
        }
        let identity = cert.zip(key);
        let tls = ca.map(|ca| TlsOptions { ca: Some(ca), identity, ..TlsOptions::default() });
        let endpoint = |url: &Url| {
            format!("{}:{}", url.host_str().unwrap_or_default(), url.port().unwrap_or(DEFAULT_PORT))
        };
        let endpoints = urls.iter().map(endpoint).collect();
        Ok(Self { endpoints, credentials, path: path(url)?, creator_acl, dialect, tls })
    }
}

fn invalid<T>(problem: &str) -> Result<T> {
    Err(Error::invalid_input(format!("the ZooKeeper URL {problem}")))
}

fn parameters(url: &Url) -> Result<[Option<String>; 5]> {
    const NAMES: [&str; 5] = ["acl", "dialect", "ca", "cert", "key"];
    let mut values = [const { None }; 5];
    for (name, value) in url.query_pairs() {
        let Some(index) = NAMES.iter().position(|known| *known == name) else {
            let (name, known) = (quote_truncated(&redacted(&name)), NAMES.join(", "));
            return invalid(&format!("has the unknown parameter {name}; it takes {known}"));
        };
        values[index] = Some(value.into_owned());
    }
    Ok(values)
}

fn path(url: &Url) -> Result<String> {
    if url.fragment().is_some() {
        return invalid("has a fragment; write %23 for a # in the path");
    }
    let Ok(path) = percent_decode_str(url.path()).decode_utf8() else {
        return invalid("has a path that is not UTF-8 when decoded");
    };
    let path = path.strip_suffix('/').unwrap_or(&path);
    if path.contains(is_forbidden)
        || path.split('/').skip(1).any(|it| ["", ".", ".."].contains(&it))
    {
        return invalid("has a path with an empty segment or a character that ZooKeeper forbids");
    }
    Ok(path.to_owned())
}

/// Returns whether ZooKeeper rejects a character in a path. It sees those above U+FFFF as surrogates.
pub(super) fn is_forbidden(character: char) -> bool {
    character.is_control() || matches!(character, '\u{E000}'..='\u{F8FF}' | '\u{FFF0}'..)
}

impl fmt::Display for ZooKeeperUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut query = url::form_urlencoded::Serializer::new(String::new());
        if self.creator_acl != self.credentials.is_some() {
            query.append_pair("acl", if self.creator_acl { "creator" } else { "open" });
        }
        if self.dialect == ZooKeeperDialect::Kazoo {
            query.append_pair("dialect", "kazoo");
        }
        if let Some(TlsOptions { ca, identity, .. }) = &self.tls {
            query.extend_pairs(ca.iter().map(|ca| ("ca", ca)));
            query.extend_pairs(identity.iter().flat_map(|it| [("cert", &it.0), ("key", &it.1)]));
        }
        let (query, user) = (query.finish(), if self.credentials.is_some() { "***@" } else { "" });
        let separator = if query.is_empty() { "" } else { "?" };
        let path = utf8_percent_encode(&self.path, PATH_ESCAPES);
        write!(f, "zookeeper://{user}{}{path}{separator}{query}", self.endpoints.join(","))
    }
}

impl fmt::Debug for ZooKeeperUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use crate::{ErrorKind, StoreUrl};

    #[test]
    fn every_part_is_parsed() {
        let query = "?acl=open&dialect=kazoo&ca=a&cert=c&key=k";
        let text = format!("zookeeper://us%40er:p,w@a,b:1,[::1]:2/my%20app/locks/{query}");
        let Ok(StoreUrl::ZooKeeper(url)) = StoreUrl::parse(&text) else { panic!("{text}") };
        assert_eq!(url.credentials, Some(("us@er".to_owned(), "p,w".to_owned())));
        assert_eq!(url.path, "/my app/locks");
        let shown = format!("zookeeper://***@a:2181,b:1,[::1]:2/my%20app/locks{query}");
        assert_eq!(url.to_string(), shown);
        assert_eq!(StoreUrl::parse("zookeeper://a/").unwrap().to_string(), "zookeeper://a:2181");
    }

    #[test]
    fn errors_name_the_invalid_part() {
        for (text, words) in [
            ("zookeeper://", "no host"),
            ("zookeeper://a//b", "empty segment"),
            ("zookeeper://a/b%00", "forbids"),
            ("zookeeper://a/b#c", "%23"),
            ("zookeeper://user@a", "both a user and a password"),
            ("zookeeper://a?ca=a&cert=c", "both cert and key"),
            ("zookeeper://a?cert=c&key=k", "no ca"),
            ("zookeeper://a?acl=world", "creator or open"),
            ("zookeeper://a?dialect=java", "curator or kazoo"),
            ("zookeeper://a?timeout=1", "\"timeout\""),
        ] {
            let error = StoreUrl::parse(text).expect_err(text);
            assert_eq!(error.kind(), ErrorKind::InvalidInput);
            assert!(error.message().contains(words), "{text}: {error}");
        }
    }
}
