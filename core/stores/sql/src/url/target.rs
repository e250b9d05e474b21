//! The servers, database and login of a URL. Each can be in its usual place, or in a parameter. An error
//! completes the sentence "the postgres URL …".

use leasehold_engine::Result;
use leasehold_engine::raw::url::{DatabaseScheme, credentials, invalid, split_hosts};
use percent_encoding::percent_decode_str;
use url::Url;

use super::foreign::Parameters;

/// Stands for a missing host, which the `url` crate rejects. RFC 2606 reserves the name.
const NO_HOST: &str = "host.invalid";

pub(super) struct Target {
    /// Host names, addresses and socket paths, each with its port if that is given.
    pub(super) hosts: Vec<(String, Option<u16>)>,
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    pub(super) database: String,
}

impl Target {
    /// Returns the parts that are in their usual places, and the parameters.
    pub(super) fn split(scheme: &DatabaseScheme<'_>) -> Result<(Self, Parameters)> {
        let urls = split_hosts(&standard_form(scheme))?;
        let url = &urls[0];
        // After a mistyped `?`, the name would include the parameters, and any password with them.
        if url.path().contains('=') || url.fragment().is_some() {
            return Err(invalid(scheme.store, &needs_database(scheme.store)));
        }
        let (user, password) = credentials(url, scheme.store)?;
        let hosts = urls.iter().map(host).filter(|(name, _)| name != NO_HOST).collect();
        let database = decode(url.path().trim_start_matches('/'));
        Ok((Self { hosts, user, password, database }, parameters(url, scheme)))
    }

    /// Applies the parameters that belong to the target, and removes them.
    pub(super) fn take(&mut self, parameters: &mut Parameters) -> Result<(), String> {
        let mut take = |wanted: &str| -> Vec<String> {
            parameters.extract_if(.., |(name, _)| name == wanted).map(|(_, value)| value).collect()
        };
        for (field, name) in [(&mut self.user, "user"), (&mut self.password, "password")] {
            for value in take(name) {
                if *field.get_or_insert_with(|| value.clone()) != value {
                    return Err(format!("has more than one {name}"));
                }
            }
        }
        for database in take("dbname") {
            if !self.database.is_empty() && self.database != database {
                return Err("names two databases: remove the path or the parameter".into());
            }
            self.database = database;
        }
        // As in libpq, they replace the URL's host. Prisma needs a placeholder there.
        let hosts = take("host").join(",");
        if !hosts.is_empty() {
            let port = self.hosts.first().and_then(|(_, port)| *port);
            self.hosts =
                hosts.split(',').map(|it| parse_host(it, port)).collect::<Result<_, _>>()?;
        }
        take("port").iter().try_for_each(|ports| self.set_ports(ports))
    }

    fn set_ports(&mut self, list: &str) -> Result<(), String> {
        let ports: Option<Vec<u16>> = list.split(',').map(|port| port.parse().ok()).collect();
        let ports = ports.filter(|ports| [1, self.hosts.len()].contains(&ports.len()));
        let ports =
            ports.ok_or("has an invalid value for port: expected one, or one for each host")?;
        for ((_, port), new) in self.hosts.iter_mut().zip(ports.iter().cycle()) {
            *port = Some(*new);
        }
        Ok(())
    }
}

pub(super) fn needs_database(store: &str) -> String {
    format!("must end with the database: write {store}://user@host/database")
}

/// Returns whether a host is the path of a Unix socket or, on PostgreSQL, of its directory.
pub(crate) fn is_socket(host: &str) -> bool {
    host.starts_with('/')
}

/// Returns the URL with the store's own scheme, and with a host.
fn standard_form(scheme: &DatabaseScheme<'_>) -> String {
    let DatabaseScheme { store, rest, .. } = scheme;
    let (authority, rest) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let host = if authority.is_empty() || authority.ends_with('@') { NO_HOST } else { "" };
    match rest.split_once('?') {
        // JDBC has the login in the parameters, where it need not escape an `@`.
        Some((path, query)) if scheme.jdbc_driver.is_some() && !authority.contains('@') => {
            format!("{store}://{authority}{host}{path}?{}", query.replace('@', "%40"))
        }
        _ => format!("{store}://{authority}{host}{rest}"),
    }
}

fn parameters(url: &Url, scheme: &DatabaseScheme<'_>) -> Parameters {
    let pairs = url.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    let parse = |pair: &str| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        // libpq does not read a plus as a space, and generated passwords often have one.
        let is_literal = name == "password" && scheme.jdbc_driver.is_none();
        (decode(name), decode(&value.replace('+', if is_literal { "+" } else { " " })))
    };
    pairs.map(parse).collect()
}

fn host(url: &Url) -> (String, Option<u16>) {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let socket = Some(decode(host)).filter(|host| is_socket(host));
    (socket.unwrap_or_else(|| host.to_owned()), url.port())
}

/// Parses a socket's path, `host`, `host:port`, or an IPv6 address with or without brackets.
fn parse_host(text: &str, default_port: Option<u16>) -> Result<(String, Option<u16>), String> {
    if is_socket(text) {
        return Ok((text.to_owned(), default_port));
    }
    let is_valid = text.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:[]".contains(c));
    let parse = |text: &str| Url::parse(&format!("tcp://{text}")).ok().filter(|_| is_valid);
    let parsed = parse(text).or_else(|| parse(&format!("[{text}]"))).map(|url| host(&url));
    match parsed.filter(|(name, _)| !name.is_empty() && name != NO_HOST) {
        Some((name, port)) => Ok((name, port.or(default_port))),
        None => Err("has an invalid value for host: expected a name or an absolute path".into()),
    }
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
