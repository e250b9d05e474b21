//! The URL of an etcd cluster: `etcd://[user:password@]host[:port][,host[:port]…][?parameters]`.

use std::fmt;

use url::Url;

use crate::name::quote_truncated;
use crate::store::url::{credentials, redacted};
use crate::{Error, Result};

const DEFAULT_PORT: u16 = 2379;
const MAX_PREFIX_BYTES: usize = 256;

/// A parsed etcd URL. It is never displayed with its credentials.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct EtcdUrl {
    /// The members, each as `host:port`.
    pub endpoints: Vec<String>,
    /// The user and the password.
    pub credentials: Option<(String, String)>,
    /// The start of every key: `?prefix=`.
    pub prefix: String,
    /// Present with `?tls=yes`, or if a certificate is given.
    pub tls: Option<EtcdTls>,
}

/// The paths of PEM files. They are read for each new connection, so they can be rotated.
#[derive(Clone, PartialEq, Eq, Hash, Default, Debug)]
pub struct EtcdTls {
    /// The authorities to trust instead of the system's: `?ca=`.
    pub ca: Option<String>,
    /// The client's certificate and private key: `?cert=` and `?key=`.
    pub identity: Option<(String, String)>,
}

impl EtcdUrl {
    /// Builds the URL from its single-host forms, of which there is at least one.
    pub(in crate::store) fn from_hosts(urls: &[Url]) -> Result<Self> {
        let invalid = |problem: &str| Err(Error::invalid_input(format!("the etcd URL {problem}")));
        let url = &urls[0];
        if !matches!(url.path(), "" | "/") || url.fragment().is_some() {
            return invalid("has a path or fragment; for a key prefix, write ?prefix=");
        }
        let credentials = match credentials(url, "etcd")? {
            (Some(user), Some(password)) => Some((user, password)),
            (None, None) => None,
            _ => return invalid("needs both a user and a password, or neither"),
        };
        let [mut prefix, mut tls, mut ca, mut cert, mut key] = [const { None }; 5];
        for (name, value) in url.query_pairs() {
            let parameter = match &*name {
                "prefix" => &mut prefix,
                "tls" => &mut tls,
                "ca" => &mut ca,
                "cert" => &mut cert,
                "key" => &mut key,
                _ => {
                    let name = quote_truncated(&redacted(&name));
                    let known = "prefix, tls, ca, cert and key";
                    return invalid(&format!("has the unknown parameter {name}; it takes {known}"));
                }
            };
            *parameter = Some(value.into_owned());
        }
        if cert.is_some() != key.is_some() {
            return invalid("needs both cert and key, or neither");
        }
        let files = EtcdTls { ca, identity: cert.zip(key) };
        let tls = match (tls.as_deref(), files != EtcdTls::default()) {
            (Some("yes"), _) | (None, true) => Some(files),
            (Some("no") | None, false) => None,
            (Some("no"), true) => return invalid("has tls=no, but also a certificate"),
            (Some(_), _) => return invalid("has an invalid value for tls; write yes or no"),
        };
        let prefix = prefix.unwrap_or_default();
        if prefix.len() > MAX_PREFIX_BYTES {
            return invalid(&format!("has a prefix of more than {MAX_PREFIX_BYTES} bytes"));
        }
        let endpoint = |url: &Url| {
            format!("{}:{}", url.host_str().unwrap_or_default(), url.port().unwrap_or(DEFAULT_PORT))
        };
        Ok(Self { endpoints: urls.iter().map(endpoint).collect(), credentials, prefix, tls })
    }
}

impl fmt::Display for EtcdUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut query = url::form_urlencoded::Serializer::new(String::new());
        if !self.prefix.is_empty() {
            query.append_pair("prefix", &self.prefix);
        }
        if let Some(EtcdTls { ca, identity }) = &self.tls {
            query.append_pair("tls", "yes").extend_pairs(ca.iter().map(|ca| ("ca", ca)));
            query.extend_pairs(identity.iter().flat_map(|it| [("cert", &it.0), ("key", &it.1)]));
        }
        let (query, user) = (query.finish(), if self.credentials.is_some() { "***@" } else { "" });
        let separator = if query.is_empty() { "" } else { "?" };
        write!(f, "etcd://{user}{}{separator}{query}", self.endpoints.join(","))
    }
}

impl fmt::Debug for EtcdUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use crate::{ErrorKind, StoreUrl};

    #[test]
    fn every_part_is_parsed() {
        let text = "etcd://us%40er:p,w@a,b:1,[::1]:2/?prefix=app/&cert=c&key=k";
        let Ok(StoreUrl::Etcd(url)) = StoreUrl::parse(text) else { panic!("{text}") };
        assert_eq!(url.credentials, Some(("us@er".to_owned(), "p,w".to_owned())));
        let shown = "etcd://***@a:2379,b:1,[::1]:2?prefix=app%2F&tls=yes&cert=c&key=k";
        assert_eq!(url.to_string(), shown);
        assert_eq!(StoreUrl::parse("etcd://a?tls=no").unwrap().to_string(), "etcd://a:2379");
    }

    #[test]
    fn errors_name_the_invalid_part() {
        for (text, words) in [
            ("etcd://", "no host"),
            ("etcd://a,,b", "no host"),
            ("etcd://a,b:port", "not a URL"),
            ("etcd://a/locks", "?prefix="),
            ("etcd://user@a", "both a user and a password"),
            ("etcd://a?cert=c", "both cert and key"),
            ("etcd://a?tls=on", "yes or no"),
            ("etcd://a?tls=no&ca=c", "tls=no"),
            ("etcd://a?timeout=1", "\"timeout\""),
        ] {
            let error = StoreUrl::parse(text).expect_err(text);
            assert_eq!(error.kind(), ErrorKind::InvalidInput);
            assert!(error.message().contains(words), "{text}: {error}");
        }
    }
}
