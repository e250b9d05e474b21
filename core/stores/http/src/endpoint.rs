//! The address of an HTTP server.

use std::fmt;
use std::net::IpAddr;

use leasehold_engine::Result;
use leasehold_engine::raw::url::invalid;
use url::{Host, Url};

/// An `http` or `https` URL without credentials or a query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint(Url);

impl Endpoint {
    /// Returns `None` if `text` is not such a URL.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let url = Url::parse(text).ok()?;
        let is_plain = !text.contains(['@', '?', '#']);
        (matches!(url.scheme(), "http" | "https") && is_plain).then_some(Self(url))
    }

    /// Returns the parameter `endpoint` of a store's URL. Check it before the other parameters: if it has a
    /// password with `&`, they are parts of that, and an error about them would show it.
    ///
    /// # Errors
    /// `InvalidInput` with `example`, if it is not such a URL.
    pub fn from_query(url: &Url, store: &str, example: &str) -> Result<Option<Self>> {
        let problem = format!("has an invalid endpoint; write it as in endpoint={example}");
        let text = url.query_pairs().filter(|(name, _)| name == "endpoint").last();
        text.map(|(_, text)| Self::parse(&text).ok_or_else(|| invalid(store, &problem))).transpose()
    }

    /// Returns whether connections use TLS.
    #[must_use]
    pub fn uses_tls(&self) -> bool {
        self.0.scheme() == "https"
    }

    /// Returns whether a bearer token is safe on its way: with TLS, or because it stays on this host.
    #[must_use]
    pub fn is_confidential(&self) -> bool {
        let host = self.host();
        self.uses_tls()
            || host == "localhost"
            || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    /// Returns the host's name or address, without the brackets of IPv6.
    #[must_use]
    pub fn host(&self) -> String {
        match self.0.host() {
            Some(Host::Ipv6(address)) => address.to_string(),
            _ => self.0.host_str().unwrap_or_default().to_owned(),
        }
    }

    pub(crate) fn port(&self) -> u16 {
        self.0.port_or_known_default().unwrap_or_default()
    }
}

/// It has no slash at its end, so that a path can be appended.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_str().trim_end_matches('/'))
    }
}
