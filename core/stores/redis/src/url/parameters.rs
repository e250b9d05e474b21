//! The query string of a Redis URL.

use std::str::FromStr;
use std::time::Duration;

use leasehold_engine::raw::quote_truncated;
use leasehold_engine::raw::url::redacted;
use leasehold_engine::{Error, Result};
use leasehold_net::TlsVerify;
use url::Url;

use super::{
    Address, DEFAULT_WAIT_TIMEOUT, RedisUrl, Topology, format_address, invalid, parse_address,
};
use crate::{Dialect, Protocol};

/// These tune another library's pool, timeouts or decoding. They affect neither which keys are locked
/// nor how the connection is secured.
const IGNORED: &str = "client_name decode_responses encoding encoding_errors health_check_interval \
    legacy_responses max_connections retry_on_error retry_on_timeout socket_connect_timeout \
    socket_keepalive socket_read_size socket_timeout \
    commandTimeout connectTimeout connectionName enableAutoPipelining enableOfflineQueue \
    enableReadyCheck family keepAlive lazyConnect maxRetriesPerRequest noDelay socketTimeout";

impl RedisUrl {
    pub(super) fn apply_parameters(&mut self, url: &Url) -> Result<()> {
        for (name, value) in url.query_pairs() {
            let known = IGNORED.split(' ').any(|ignored| ignored == name)
                || self.apply_store_parameter(&name, &value)?
                || self.apply_credential(&name, &value)?
                || self.apply_tls_parameter(&name, &value)?
                || self.apply_discovery_parameter(&name, &value)?;
            if known {
                continue;
            }
            // The name may be the rest of a password with an unescaped `&`.
            let name = if url.query_pairs().any(|(name, _)| name.ends_with("password")) {
                "(in a password, write & as %26)".to_owned()
            } else {
                quote_truncated(&redacted(&name)).to_string()
            };
            return Err(invalid(&format!(
                "has an unknown parameter {name}; see docs/stores/redis.md"
            )));
        }
        // ioredis puts its prefix before the whole key. `prefix` goes after a dialect's own, and is
        // not part of the `dual` key, so the two clients would lock different keys.
        let has_key_prefix = url.query_pairs().any(|(name, _)| name == "keyPrefix");
        if has_key_prefix && (self.dual.is_some() || !self.dialect.prefix().is_empty()) {
            return Err(invalid(
                "combines keyPrefix with dual or with a dialect that has its own prefix; \
                 use only prefix, with the full start of the key, as in prefix=app:mutex:",
            ));
        }
        match &mut self.tls_options.identity {
            Some((certificate, _)) if certificate.is_empty() => {
                return Err(invalid("has an ssl_keyfile, but no ssl_certfile"));
            }
            // As in Python, one file can hold both.
            Some((certificate, key)) if key.is_empty() => key.clone_from(certificate),
            _ => {}
        }
        Ok(())
    }

    // Each of the following functions returns whether it knows the parameter.

    fn apply_store_parameter(&mut self, name: &str, value: &str) -> Result<bool> {
        match (name, value) {
            // `virtual_host` is Celery's name.
            ("db" | "virtual_host", _) => self.database = number(name, value)?,
            ("prefix" | "keyPrefix", _) if value.contains(['{', '}']) => {
                return Err(expected(name, "no brace, which would break the cluster hash tags"));
            }
            ("prefix" | "keyPrefix", _) if value.len() > 256 => {
                return Err(expected(name, "at most 256 bytes"));
            }
            ("prefix" | "keyPrefix", _) => self.prefix = value.to_owned(),
            ("dialect", _) => self.dialect = Dialect::named(value)?,
            ("dual", _) => self.dual = Some(Dialect::named(value)?),
            ("protocol", "2") => self.protocol = Some(Protocol::Resp2),
            ("protocol", "3") => self.protocol = Some(Protocol::Resp3),
            ("protocol", _) => return Err(expected(name, "2 or 3")),
            ("wait_replicas", _) => self.wait_replicas = number(name, value)?,
            ("wait_timeout_ms", _) => match number(name, value)? {
                millis @ 1..=2000 => self.wait_timeout = Duration::from_millis(millis),
                _ => return Err(expected(name, "1 to 2000")),
            },
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn apply_credential(&mut self, name: &str, value: &str) -> Result<bool> {
        let has_password = self.password.is_some() || self.password_file.is_some();
        let field = match name {
            "username" if self.username.is_some() => return Err(invalid("has more than one user")),
            "password" | "password_file" if has_password => {
                return Err(invalid("has more than one password"));
            }
            "username" => &mut self.username,
            "password" => &mut self.password,
            "password_file" => &mut self.password_file,
            _ => return Ok(false),
        };
        *field = Some(value.to_owned()).filter(|value| !value.is_empty());
        Ok(true)
    }

    fn apply_tls_parameter(&mut self, name: &str, value: &str) -> Result<bool> {
        let options = &mut *self.tls_options;
        let path = value.to_owned();
        match (name, value.to_lowercase().trim_start_matches("cert_")) {
            ("ca" | "ssl_ca_certs" | "ssl_certfile" | "ssl_keyfile", _) if value.is_empty() => {
                return Err(expected(name, "a file path"));
            }
            ("ca" | "ssl_ca_certs", _) => options.ca = Some(path),
            ("ssl_certfile", _) => options.identity.get_or_insert_default().0 = path,
            ("ssl_keyfile", _) => options.identity.get_or_insert_default().1 = path,
            ("ssl_cert_reqs", "none") => options.verify = TlsVerify::None,
            // For a client, Python treats these two alike.
            ("ssl_cert_reqs", "optional" | "required") => {}
            ("ssl_cert_reqs", _) => return Err(expected(name, "none, optional or required")),
            ("ssl_check_hostname", "false" | "no" | "0") if options.verify == TlsVerify::Full => {
                options.verify = TlsVerify::Ca;
            }
            ("ssl_check_hostname", "false" | "no" | "0" | "true" | "yes" | "1") => {}
            ("ssl_check_hostname", _) => return Err(expected(name, "true or false")),
            _ => return Ok(false),
        }
        if self.tls {
            Ok(true)
        } else {
            Err(invalid(&format!("has {name}, which requires the rediss scheme")))
        }
    }

    fn apply_discovery_parameter(&mut self, name: &str, value: &str) -> Result<bool> {
        let needs = |schemes| Err(invalid(&format!("has {name}, which requires {schemes}")));
        match (name, &mut self.topology) {
            ("sentinel_username", Topology::Sentinel(_, it)) => it.username = Some(value.into()),
            ("sentinel_password", Topology::Sentinel(_, it)) => it.password = Some(value.into()),
            ("confirm_primary", Topology::Sentinel(_, service)) => match value {
                "yes" | "no" => service.confirm_primary = value == "yes",
                _ => return Err(expected(name, "yes or no")),
            },
            ("sentinel_username" | "sentinel_password" | "confirm_primary", _) => {
                return needs("redis+sentinel://");
            }
            ("address_map", Topology::Sentinel(seeds, _) | Topology::Cluster(seeds)) => {
                let entry = |text: &str| {
                    let (from, to) = text.split_once('=')?;
                    parse_address(from).zip(parse_address(to))
                };
                let map = value.split(',').map(entry).collect::<Option<_>>();
                seeds.address_map = map.ok_or_else(|| expected(name, "HOST:PORT=HOST:PORT,…"))?;
            }
            ("address_map", _) => return needs("redis+sentinel:// or redis+cluster://"),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns the parameters that differ from their defaults, except for credentials.
    pub(super) fn parameters(&self) -> impl Iterator<Item = (&str, Option<String>)> {
        let tls = &self.tls_options;
        let text = |text: &str| text.to_owned();
        let is_socket = matches!(self.topology, Topology::Unix(_));
        let entry = |(from, to): &(Address, Address)| [from, to].map(format_address).join("=");
        let map = self.seeds().into_iter().flat_map(|seeds| &seeds.address_map).map(entry);
        let timeout = Some(self.wait_timeout).filter(|timeout| *timeout != DEFAULT_WAIT_TIMEOUT);
        let is_unconfirmed =
            matches!(&self.topology, Topology::Sentinel(_, service) if !service.confirm_primary);
        let parameters = [
            ("db", (is_socket && self.database > 0).then(|| self.database.to_string())),
            ("prefix", Some(self.prefix.clone())),
            ("dialect", (self.dialect != Dialect::Plain).then(|| text(self.dialect.name()))),
            ("dual", self.dual.map(|dual| text(dual.name()))),
            ("ca", tls.ca.clone()),
            ("ssl_certfile", tls.identity.clone().map(|(certificate, _)| certificate)),
            ("ssl_keyfile", tls.identity.clone().map(|(_, key)| key)),
            ("ssl_cert_reqs", (tls.verify == TlsVerify::None).then(|| text("none"))),
            ("ssl_check_hostname", (tls.verify == TlsVerify::Ca).then(|| text("false"))),
            ("password_file", self.password_file.clone()),
            ("protocol", self.protocol.map(|version| (version as u8).to_string())),
            ("wait_replicas", (self.wait_replicas > 0).then(|| self.wait_replicas.to_string())),
            ("wait_timeout_ms", timeout.map(|timeout| timeout.as_millis().to_string())),
            ("confirm_primary", is_unconfirmed.then(|| text("no"))),
            ("address_map", Some(map.collect::<Vec<_>>().join(","))),
        ];
        parameters.into_iter().map(|(name, value)| (name, value.filter(|value| !value.is_empty())))
    }
}

fn number<T: FromStr>(name: &str, value: &str) -> Result<T> {
    value.parse().map_err(|_| expected(name, "a non-negative integer"))
}

fn expected(name: &str, what: &str) -> Error {
    invalid(&format!("has an invalid value for {name}: expected {what}"))
}
