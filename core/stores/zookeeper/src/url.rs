//! The URL of an ensemble: `zookeeper://[user:password@]host[:port][,host[:port]…][/path][?parameters]`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::Result;
use leasehold_engine::raw::url::{
    Login, PATH_ESCAPES, both_or_neither, endpoint, hidden_credentials, parameters, split_hosts,
    write_query,
};
use leasehold_engine::raw::{OpenContext, ParsedUrl, Store};
use leasehold_net::TlsOptions;
use percent_encoding::{percent_decode_str, utf8_percent_encode};
use url::Url;

use super::ZooKeeperStore;

const STORE: &str = "ZooKeeper";
const DEFAULT_PORT: u16 = 2181;
const DEFAULT_CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// A parsed ZooKeeper URL. It is never displayed with its credentials.
#[derive(Clone, PartialEq)]
pub struct ZooKeeperUrl {
    /// The servers, each as `host:port`.
    pub(super) endpoints: Vec<String>,
    /// The user and the password of the `digest` scheme.
    pub(super) credentials: Option<Login>,
    /// The parent of all locks, without a trailing slash. It is empty for the root.
    pub(super) path: String,
    /// Whether only the creator's identities may access new nodes: `?acl=creator` or `?acl=open`.
    /// By default, it is true if there are credentials.
    pub(super) creator_acl: bool,
    /// How nodes are named: `?dialect=`.
    pub(super) dialect: ZooKeeperDialect,
    /// How long a server may be silent before the next one is tried: `?connection_timeout=`.
    pub(super) connection_timeout: Duration,
    /// Present with `?ca=`.
    pub(super) tls: Option<TlsOptions>,
}

/// The library that recognizes leasehold's nodes. leasehold itself recognizes those of both.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub(crate) enum ZooKeeperDialect {
    /// Curator's `InterProcessMutex`.
    #[default]
    Curator,
    /// kazoo's `Lock`.
    Kazoo,
}

impl ZooKeeperUrl {
    /// Parses the URL. An error names the invalid part, and contains no credentials.
    pub fn parse(text: &str) -> Result<Self> {
        let urls = split_hosts(text)?;
        let url = &urls[0];
        let names = ["acl", "dialect", "connection_timeout", "ca", "cert", "key", "password_file"];
        let [acl, dialect, timeout, ca, cert, key, password_file] = parameters(url, STORE, names)?;
        let credentials = Login::parse(url, STORE, password_file)?;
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
        let connection_timeout = match timeout.map(|text| text.parse()) {
            None => DEFAULT_CONNECTION_TIMEOUT,
            Some(Ok(seconds @ 1..=60)) => Duration::from_secs(seconds),
            Some(_) => {
                return invalid("has an invalid connection_timeout; write 1 to 60 whole seconds");
            }
        };
        let identity = both_or_neither(cert, key, STORE, "cert and key")?;
        if identity.is_some() && ca.is_none() {
            return invalid("has a client certificate, but no ca to verify the servers with");
        }
        let tls = ca.map(|ca| TlsOptions { ca: Some(ca), identity, ..TlsOptions::default() });
        let endpoints = urls.iter().map(|url| endpoint(url, DEFAULT_PORT)).collect();
        Ok(Self {
            endpoints,
            credentials,
            path: path(url)?,
            creator_acl,
            dialect,
            connection_timeout,
            tls,
        })
    }
}

impl ParsedUrl for ZooKeeperUrl {
    fn open(&self, context: &OpenContext) -> Result<Arc<dyn Store>> {
        Ok(ZooKeeperStore::new(self, &context.env)?)
    }
}

fn invalid<T>(problem: &str) -> Result<T> {
    Err(leasehold_engine::raw::url::invalid(STORE, problem))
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
        let user = hidden_credentials(self.credentials.is_some());
        let path = utf8_percent_encode(&self.path, PATH_ESCAPES);
        write!(f, "zookeeper://{user}{}{path}", self.endpoints.join(","))?;
        let acl = if self.creator_acl { "creator" } else { "open" };
        let timeout = self.connection_timeout.as_secs().to_string();
        let has_timeout = self.connection_timeout != DEFAULT_CONNECTION_TIMEOUT;
        let own = [
            ("acl", (self.creator_acl != self.credentials.is_some()).then_some(acl)),
            ("dialect", (self.dialect == ZooKeeperDialect::Kazoo).then_some("kazoo")),
            ("connection_timeout", has_timeout.then_some(timeout.as_str())),
            ("password_file", self.credentials.as_ref().and_then(Login::password_file)),
        ];
        write_query(f, own.into_iter().chain(self.tls.iter().flat_map(TlsOptions::files)))
    }
}

#[cfg(test)]
mod tests {
    use leasehold_engine::ErrorKind;

    use super::*;

    #[test]
    fn every_part_is_parsed() {
        let query = "?acl=open&dialect=kazoo&connection_timeout=9&ca=a&cert=c&key=k";
        let text = format!("zookeeper://us%40er:p,w@a,b:1,[::1]:2/my%20app/locks/{query}");
        let url = super::ZooKeeperUrl::parse(&text).unwrap();
        let login = url.credentials.as_ref().unwrap();
        let password = leasehold_engine::block_on(login.password()).unwrap();
        assert_eq!((&*login.user, &*password), ("us@er", "p,w"));
        assert_eq!(url.path, "/my app/locks");
        let shown = format!("zookeeper://***@a:2181,b:1,[::1]:2/my%20app/locks{query}");
        assert_eq!(url.to_string(), shown);
        assert_eq!(
            ZooKeeperUrl::parse("zookeeper://a/").unwrap().to_string(),
            "zookeeper://a:2181"
        );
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
            ("zookeeper://a?connection_timeout=0", "1 to 60"),
            ("zookeeper://a?timeout=1", "\"timeout\""),
        ] {
            let error = ZooKeeperUrl::parse(text).err().expect(text);
            assert_eq!(error.kind(), ErrorKind::InvalidInput);
            assert!(error.message().contains(words), "{text}: {error}");
        }
    }
}
