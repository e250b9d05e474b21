//! The URL of an etcd cluster: `etcd://[user:password@]host[:port][,host[:port]…][?parameters]`.

use std::fmt;
use std::sync::Arc;

use leasehold_engine::Result;
use leasehold_engine::raw::url::{
    Login, both_or_neither, endpoint, flag, hidden_credentials, invalid, parameters, split_hosts,
    write_query,
};
use leasehold_engine::raw::{OpenContext, ParsedUrl, Store};
use leasehold_net::TlsOptions;

use super::EtcdStore;

const STORE: &str = "etcd";
const DEFAULT_PORT: u16 = 2379;
const MAX_PREFIX_BYTES: usize = 256;

/// A parsed etcd URL. It is never displayed with its credentials.
#[derive(Clone, PartialEq)]
pub struct EtcdUrl {
    /// The members, each as `host:port`.
    pub(super) endpoints: Vec<String>,
    /// The user and the password.
    pub(super) credentials: Option<Login>,
    /// The start of every key: `?prefix=`.
    pub(super) prefix: String,
    /// Present with `?tls=yes`, or if a certificate is given.
    pub(super) tls: Option<TlsOptions>,
}

impl EtcdUrl {
    /// Parses the URL. An error names the invalid part, and contains no credentials.
    pub fn parse(text: &str) -> Result<Self> {
        let urls = split_hosts(text)?;
        let url = &urls[0];
        if !matches!(url.path(), "" | "/") || url.fragment().is_some() {
            return Err(invalid(STORE, "has a path or fragment; for a key prefix, write ?prefix="));
        }
        let [prefix, tls, ca, cert, key, password_file] =
            parameters(url, STORE, ["prefix", "tls", "ca", "cert", "key", "password_file"])?;
        let credentials = Login::parse(url, STORE, password_file)?;
        let identity = both_or_neither(cert, key, STORE, "cert and key")?;
        let has_files = ca.is_some() || identity.is_some();
        let uses_tls = flag(STORE, "tls", tls.as_deref())?.unwrap_or(has_files);
        if has_files && !uses_tls {
            return Err(invalid(STORE, "has tls=no, but also a certificate"));
        }
        let tls = uses_tls.then(|| TlsOptions { ca, identity, ..TlsOptions::default() });
        let prefix = prefix.unwrap_or_default();
        if prefix.len() > MAX_PREFIX_BYTES {
            let problem = format!("has a prefix of more than {MAX_PREFIX_BYTES} bytes");
            return Err(invalid(STORE, &problem));
        }
        let endpoints = urls.iter().map(|url| endpoint(url, DEFAULT_PORT)).collect();
        Ok(Self { endpoints, credentials, prefix, tls })
    }
}

impl ParsedUrl for EtcdUrl {
    fn open(&self, context: &OpenContext) -> Result<Arc<dyn Store>> {
        Ok(Arc::new(EtcdStore::new(self, &context.env)))
    }
}

impl fmt::Display for EtcdUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = hidden_credentials(self.credentials.is_some());
        write!(f, "etcd://{user}{}", self.endpoints.join(","))?;
        let prefix = Some(self.prefix.as_str()).filter(|prefix| !prefix.is_empty());
        let own = [
            ("prefix", prefix),
            ("password_file", self.credentials.as_ref().and_then(Login::password_file)),
            ("tls", self.tls.as_ref().map(|_| "yes")),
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
        let text = "etcd://us%40er:p,w@a,b:1,[::1]:2/?prefix=app/&cert=c&key=k";
        let url = super::EtcdUrl::parse(text).unwrap();
        let login = url.credentials.as_ref().unwrap();
        let password = leasehold_engine::block_on(login.password()).unwrap();
        assert_eq!((&*login.user, &*password), ("us@er", "p,w"));
        let shown = "etcd://***@a:2379,b:1,[::1]:2?prefix=app%2F&tls=yes&cert=c&key=k";
        assert_eq!(url.to_string(), shown);
        assert_eq!(EtcdUrl::parse("etcd://a?tls=no").unwrap().to_string(), "etcd://a:2379");
    }

    #[test]
    fn errors_name_the_invalid_part() {
        for (text, words) in [
            ("etcd://", "no host"),
            ("etcd://a,,b", "no host"),
            ("etcd://a,b:port", "not a URL"),
            ("etcd://a/locks", "?prefix="),
            ("etcd://user@a", "both a user and a password"),
            ("etcd://a?password_file=f", "both a user and a password"),
            ("etcd://u:p@a?password_file=f", "both a password and a password_file"),
            ("etcd://a?cert=c", "both cert and key"),
            ("etcd://a?tls=on", "yes or no"),
            ("etcd://a?tls=no&ca=c", "tls=no"),
            ("etcd://a?timeout=1", "\"timeout\""),
        ] {
            let error = EtcdUrl::parse(text).err().expect(text);
            assert_eq!(error.kind(), ErrorKind::InvalidInput);
            assert!(error.message().contains(words), "{text}: {error}");
        }
    }
}
