//! The URL of a Redlock deployment: a Redis URL with the scheme `redlock` and three or more hosts.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::raw::limits::MAX_TTL;
use leasehold_engine::raw::url::{endpoint, flag, hidden_credentials, split_hosts};
use leasehold_engine::raw::{OpenContext, ParsedUrl, Store};
use leasehold_engine::{Error, Result};
use url::{Position, Url, form_urlencoded};

use super::RedlockStore;
use crate::{Dialect, RedisUrl};

const STORE: &str = "Redlock";
const MIN_NODES: usize = 3;
const DEFAULT_PORT: u16 = 6379;
const DEFAULT_MAX_TTL: Duration = Duration::from_secs(60);
/// All other parameters are passed on to the nodes' URLs.
const OWN_PARAMETERS: [&str; 3] = ["max_ttl", "quarantine", "tls"];

/// A parsed Redlock URL. It is never displayed with its credentials.
#[derive(Clone, PartialEq)]
pub struct RedlockUrl {
    /// The nodes, each as `host:port` and as a URL. There are at least three.
    pub(super) nodes: Vec<(String, RedisUrl)>,
    /// The longest ttl of any client's locks, or `None` if restarted nodes vote immediately.
    pub(super) max_ttl: Option<Duration>,
}

impl RedlockUrl {
    /// Parses the URL. An error names the invalid part, and contains no credentials.
    pub fn parse(text: &str) -> Result<Self> {
        let urls = split_hosts(text)?;
        if urls.len() < MIN_NODES {
            return Err(invalid("needs at least 3 hosts; for one server, write redis://"));
        }
        let [max_ttl, quarantine, tls] = OWN_PARAMETERS.map(|name| {
            urls[0].query_pairs().filter(|(key, _)| key == name).last().map(|(_, value)| value)
        });
        let quarantine = flag(STORE, "quarantine", quarantine.as_deref())?.unwrap_or(true);
        let max_ttl = match (quarantine, max_ttl) {
            (true, None) => Some(DEFAULT_MAX_TTL),
            (true, Some(text)) => Some(parse_max_ttl(&text)?),
            (false, None) => None,
            (false, Some(_)) => return Err(invalid("has max_ttl, which quarantine=no turns off")),
        };
        let uses_tls = flag(STORE, "tls", tls.as_deref())?.unwrap_or(false);
        let scheme = if uses_tls { "rediss" } else { "redis" };
        let mut nodes: Vec<(String, RedisUrl)> = Vec::new();
        for url in &urls {
            let node = parse_node(scheme, url)?;
            let address = endpoint(url, DEFAULT_PORT);
            if nodes.iter().any(|(other, _)| other.eq_ignore_ascii_case(&address)) {
                return Err(invalid(&format!(
                    "lists {address} twice; each node must be a separate server"
                )));
            }
            nodes.push((address, node));
        }
        Ok(Self { nodes, max_ttl })
    }
}

impl ParsedUrl for RedlockUrl {
    fn open(&self, context: &OpenContext) -> Result<Arc<dyn Store>> {
        Ok(Arc::new(RedlockStore::new(self, &context.env)))
    }
}

fn invalid(problem: &str) -> Error {
    leasehold_engine::raw::url::invalid(STORE, problem)
}

fn parse_max_ttl(text: &str) -> Result<Duration> {
    let max_ttl = text.strip_suffix('s').unwrap_or(text).parse().ok().map(Duration::from_secs);
    max_ttl.filter(|it| !it.is_zero() && *it <= MAX_TTL).ok_or_else(|| {
        invalid("has an invalid max_ttl; write whole seconds, up to a year, as in max_ttl=60s")
    })
}

fn parse_node(scheme: &str, url: &Url) -> Result<RedisUrl> {
    let parameters = url.query_pairs().filter(|(key, _)| !OWN_PARAMETERS.contains(&&**key));
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish();
    let server = &url[Position::AfterScheme..Position::AfterPath];
    let text = format!("{scheme}{server}?{query}{}", &url[Position::AfterQuery..]);
    let node = RedisUrl::parse(&text).map_err(|error| {
        invalid(&format!("is read as a Redis URL, apart from max_ttl, quarantine and tls: {error}"))
    })?;
    if node.dialect != Dialect::Plain || node.dual.is_some() {
        return Err(invalid(
            "cannot have dialect or dual; to match another library's keys, set prefix",
        ));
    }
    Ok(node)
}

impl fmt::Display for RedlockUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.nodes[0].1.to_string();
        let (scheme, node) = node.split_once("://").unwrap_or_default();
        let (authority, rest) = node.split_at(node.find(['/', '?']).unwrap_or(node.len()));
        let user = hidden_credentials(authority.contains('@'));
        let hosts: Vec<_> = self.nodes.iter().map(|(address, _)| address.as_str()).collect();
        let tls = if scheme == "rediss" { "tls=yes&" } else { "" };
        let separator = if rest.contains('?') { '&' } else { '?' };
        write!(f, "redlock://{user}{}{rest}{separator}{tls}", hosts.join(","))?;
        match self.max_ttl {
            Some(max_ttl) => write!(f, "max_ttl={}s", max_ttl.as_secs()),
            None => f.write_str("quarantine=no"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_engine::ErrorKind;

    #[test]
    fn nodes_share_everything_but_their_address() {
        let text = "redlock://u:p,w@a,b:1,[::1]:2/3?max_ttl=5&prefix=x%26&tls=yes&ca=c";
        let url = RedlockUrl::parse(text).unwrap();
        let last = RedisUrl::parse("rediss://u:p,w@[::1]:2/3?prefix=x%26&ca=c").unwrap();
        assert_eq!(url.nodes[2].1, last);
        let shown = "redlock://***@a:6379,b:1,[::1]:2/3?prefix=x%26&ca=c&tls=yes&max_ttl=5s";
        assert_eq!(url.to_string(), shown);
    }

    #[test]
    fn displayed_url_round_trips() {
        for text in ["redlock://a,b,c", "redlock://a,b,c,d?quarantine=no"] {
            let url = RedlockUrl::parse(text).unwrap();
            assert!(RedlockUrl::parse(&url.to_string()).unwrap() == url, "{text}");
        }
    }

    #[test]
    fn errors_name_the_invalid_part() {
        for (text, words) in [
            ("redlock://a,b", "at least 3"),
            ("redlock://a,,b", "no host"),
            ("redlock://a,b,A:6379", "A:6379 twice"),
            ("redlock://a,b,c?max_ttl=0", "whole seconds"),
            ("redlock://a,b,c?max_ttl=500ms", "whole seconds"),
            ("redlock://a,b,c?max_ttl=5&quarantine=no", "turns off"),
            ("redlock://a,b,c?quarantine=off", "yes or no"),
            ("redlock://a,b,c?dialect=redisson", "dialect"),
            ("redlock://a,b,c?maxttl=1", "\"maxttl\""),
            ("redlock://a,b,c#x", "fragment"),
        ] {
            let error = RedlockUrl::parse(text).err().expect(text);
            assert_eq!(error.kind(), ErrorKind::InvalidInput);
            assert!(error.message().contains(words), "{text}: {error}");
        }
    }
}
