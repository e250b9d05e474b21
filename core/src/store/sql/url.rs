//! The URL of a database: `postgres://user:password@host[:port][,host…]/database[?parameters]`, and
//! likewise `postgresql://`, `mysql://` and `mariadb://`.

use std::fmt;

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use url::Url;

use crate::name::quote_truncated;
use crate::store::url::{credentials, redacted};
use crate::store::{TlsOptions, TlsVerify};
use crate::{Error, Result};

const DEFAULT_MAX_CONNECTIONS: usize = 4;
/// Leaves room for the suffixes within PostgreSQL's limit of 63 bytes.
const MAX_PREFIX_LEN: usize = 40;

/// The kind of database server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum SqlDialect {
    /// PostgreSQL.
    Postgres,
    /// MySQL or MariaDB.
    Mysql,
}

impl SqlDialect {
    /// Returns `postgres` or `mysql`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::Mysql => "mysql",
        }
    }
}

/// A parsed database URL. It is never displayed with its credentials.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct SqlUrl {
    /// The kind of server.
    pub dialect: SqlDialect,
    /// The hosts and ports. The first one that accepts writes is used.
    pub hosts: Vec<(String, u16)>,
    /// The user.
    pub user: String,
    /// The password.
    pub password: Option<String>,
    /// A file with the password, which is read for each new connection: `?password_file=`.
    pub password_file: Option<String>,
    /// The database.
    pub database: String,
    /// The PostgreSQL schema of the tables: `?schema=`. By default, the search path applies.
    pub schema: Option<String>,
    /// The start of the tables' names: `?table_prefix=`. Default `leasehold_`.
    pub table_prefix: String,
    /// ShedLock's table, which `?dialect=shedlock` uses instead: `?table=`. Default `shedlock`.
    pub shedlock_table: Option<String>,
    /// The TLS settings, or `None` if TLS is disabled.
    pub tls: Option<TlsOptions>,
    /// Whether a server that does not offer TLS is rejected.
    pub require_tls: bool,
    /// The most connections for requests other than renewals: `?max_connections=`. Default 4.
    pub max_connections: usize,
    /// Whether to try PostgreSQL's `LISTEN`. It is turned off by `?listen=no`.
    pub listen: bool,
    /// The query string, which contains no secrets.
    parameters: Vec<(String, String)>,
}

impl SqlUrl {
    /// Builds the URL from its single-host forms, of which there is at least one.
    pub(in crate::store) fn from_hosts(dialect: SqlDialect, urls: &[Url]) -> Result<Self> {
        let (url, store) = (&urls[0], dialect.name());
        let invalid = |problem: String| Error::invalid_input(format!("the {store} URL {problem}"));
        let (user, password) = credentials(url, store)?;
        let user = user
            .ok_or_else(|| invalid(format!("has no user: write {store}://user@host/database")))?;
        let database = percent_decode_str(url.path().trim_start_matches('/')).decode_utf8_lossy();
        if database.is_empty() || url.fragment().is_some() {
            return Err(invalid(format!(
                "must end with the database: write {store}://user@host/database"
            )));
        }
        let default_port = if dialect == SqlDialect::Postgres { 5432 } else { 3306 };
        let host = |url: &Url| {
            let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
            (host.to_owned(), url.port().unwrap_or(default_port))
        };
        let mut parsed = Self {
            dialect,
            hosts: urls.iter().map(host).collect(),
            user,
            password,
            password_file: None,
            database: database.into_owned(),
            schema: None,
            table_prefix: "leasehold_".to_owned(),
            shedlock_table: None,
            tls: None,
            require_tls: false,
            max_connections: DEFAULT_MAX_CONNECTIONS,
            listen: dialect == SqlDialect::Postgres,
            parameters: url.query_pairs().into_owned().collect(),
        };
        parsed.apply_parameters().map_err(invalid)?;
        Ok(parsed)
    }

    /// Returns the value of a parameter.
    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.iter().rfind(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    fn apply_parameters(&mut self) -> Result<(), String> {
        let postgres = self.dialect == SqlDialect::Postgres;
        let shedlock = self.parameter("dialect") == Some("shedlock");
        if shedlock {
            (self.shedlock_table, self.listen) = (Some("shedlock".to_owned()), false);
        }
        let [mut mode, mut ca, mut cert, mut key] = [const { None }; 4];
        for (name, value) in self.parameters.clone() {
            let invalid =
                |expected: &str| format!("has an invalid value for {name}: expected {expected}");
            let identifier = |value: String| match is_identifier(&value) {
                true => Ok(value),
                false => Err(invalid("up to 40 lower-case letters, digits and underscores")),
            };
            match (name.replace('-', "_").as_str(), value.as_str()) {
                ("sslmode" | "ssl_mode", _) => mode = Some(value),
                ("sslrootcert" | "ssl_ca", _) => ca = Some(value),
                ("sslcert" | "ssl_cert", _) => cert = Some(value),
                ("sslkey" | "ssl_key", _) => key = Some(value),
                ("password_file", _) if self.password.is_none() => self.password_file = Some(value),
                ("password_file", _) => {
                    return Err("has both a password and a password_file".into());
                }
                ("dialect", "shedlock") => {}
                ("dialect", _) => return Err(invalid("shedlock")),
                ("table", _) if shedlock => self.shedlock_table = Some(identifier(value)?),
                ("table", _) => return Err("has a table, which needs dialect=shedlock".into()),
                ("table_prefix", _) if shedlock => {
                    return Err("has a table_prefix: with dialect=shedlock, use table".into());
                }
                ("table_prefix", _) => self.table_prefix = identifier(value)?,
                ("max_connections", _) => {
                    let count = value.parse().ok().filter(|count| (1..=1000).contains(count));
                    self.max_connections = count.ok_or_else(|| invalid("1 to 1000"))?;
                }
                ("schema", _) if postgres => self.schema = Some(identifier(value)?),
                ("listen", "yes") | ("pgbouncer", "false") if postgres => {}
                ("listen", "no") | ("pgbouncer", "true") if postgres => self.listen = false,
                ("listen", _) if postgres => return Err(invalid("yes or no")),
                ("channel_binding", "disable" | "prefer" | "require")
                | ("application_name" | "options", _)
                    if postgres => {}
                // Applications' URLs often have these. They cannot change how leasehold connects.
                ("connect_timeout" | "target_session_attrs" | "charset", _) => {}
                _ => {
                    let name = quote_truncated(&redacted(&name));
                    return Err(format!("has the unknown parameter {name}; see docs/sql.md"));
                }
            }
        }
        if cert.is_some() != key.is_some() {
            return Err("needs both a client certificate and its key, or neither".to_owned());
        }
        self.apply_tls_mode(mode.as_deref(), ca, cert.zip(key))
    }

    /// Interprets libpq's `sslmode` and MySQL's `ssl-mode`. As in both, a CA file is never ignored.
    fn apply_tls_mode(
        &mut self,
        mode: Option<&str>,
        ca: Option<String>,
        identity: Option<(String, String)>,
    ) -> Result<(), String> {
        let system_ca = ca.as_deref() == Some("system");
        let default_verify = match (&ca, system_ca) {
            (_, true) => TlsVerify::Full,
            (Some(_), _) => TlsVerify::Ca,
            (None, _) => TlsVerify::None,
        };
        let (required, verify) = match mode.map(|it| it.to_lowercase().replace('_', "-")).as_deref()
        {
            Some("disable" | "disabled") => return Ok(()),
            None => (ca.is_some(), default_verify),
            Some("allow" | "prefer" | "preferred") => (false, default_verify),
            Some("require" | "required") => (true, default_verify),
            Some("verify-ca") if ca.is_some() => (true, default_verify),
            // A public CA signs certificates for anyone.
            Some("verify-ca") => {
                return Err("has the TLS mode verify-ca, but no CA file".to_owned());
            }
            Some("verify-full" | "verify-identity") => (true, TlsVerify::Full),
            Some(_) => {
                let modes = "disable, prefer, require, verify-ca or verify-full";
                return Err(format!("has an unknown TLS mode: expected {modes}"));
            }
        };
        self.require_tls = required;
        self.tls = Some(TlsOptions { verify, ca: ca.filter(|_| !system_ca), identity });
        Ok(())
    }
}

fn is_identifier(text: &str) -> bool {
    text.len() <= MAX_PREFIX_LEN
        && text.starts_with(|c: char| !c.is_ascii_digit())
        && text.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_'))
}

impl fmt::Display for SqlUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = |(host, port): &(String, u16)| match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        };
        let hosts = self.hosts.iter().map(host).collect::<Vec<_>>().join(",");
        const ESCAPED: &percent_encoding::AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-');
        let database = utf8_percent_encode(&self.database, ESCAPED);
        let mut query = url::form_urlencoded::Serializer::new(String::new());
        let query = query.extend_pairs(&self.parameters).finish();
        let separator = if query.is_empty() { "" } else { "?" };
        write!(f, "{}://***@{hosts}/{database}{separator}{query}", self.dialect.name())
    }
}

impl fmt::Debug for SqlUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ErrorKind, StoreUrl};

    fn parse(text: &str) -> SqlUrl {
        let Ok(StoreUrl::Sql(url)) = StoreUrl::parse(text) else { panic!("{text}") };
        *url
    }

    #[test]
    fn parses_every_part() {
        let url = parse("postgresql://us%40er:p,w@a,[::1]:2/my%20db?schema=ops&listen=no");
        assert_eq!((&*url.user, url.password.as_deref()), ("us@er", Some("p,w")));
        assert_eq!(url.hosts, [("a".to_owned(), 5432), ("::1".to_owned(), 2)]);
        assert_eq!(
            (&*url.database, url.schema.as_deref(), url.listen),
            ("my db", Some("ops"), false)
        );
        assert_eq!(url.to_string(), "postgres://***@a:5432,[::1]:2/my%20db?schema=ops&listen=no");
        assert_eq!(parse("mariadb://u@h/db").to_string(), "mysql://***@h:3306/db");
        let url = parse("postgres://u@h/d?table=jobs&schema=ops&dialect=shedlock");
        assert_eq!(url.table("locks"), "\"ops\".jobs");
    }

    #[test]
    fn tls_modes_follow_the_vendors_clients() {
        for (text, required, verify) in [
            ("postgres://u@h/d", false, Some(TlsVerify::None)),
            ("postgres://u@h/d?sslmode=disable", false, None),
            ("postgres://u@h/d?sslmode=require", true, Some(TlsVerify::None)),
            ("postgres://u@h/d?sslmode=require&sslrootcert=ca", true, Some(TlsVerify::Ca)),
            ("postgres://u@h/d?sslrootcert=system", true, Some(TlsVerify::Full)),
            ("postgres://u@h/d?sslmode=verify-full", true, Some(TlsVerify::Full)),
            ("mysql://u@h/d?ssl-ca=ca", true, Some(TlsVerify::Ca)),
            ("mysql://u@h/d?ssl-mode=VERIFY_IDENTITY", true, Some(TlsVerify::Full)),
        ] {
            let url = parse(text);
            assert_eq!(
                (url.require_tls, url.tls.map(|it| it.verify)),
                (required, verify),
                "{text}"
            );
        }
    }

    #[test]
    fn errors_name_the_invalid_part() {
        for (text, fragment) in [
            ("postgres://h/d", "no user"),
            ("mysql://u@h", "database"),
            ("postgres://u@h/d?sslmode=yes", "TLS mode"),
            ("postgres://u@h/d?sslmode=verify-ca", "no CA file"),
            ("postgres://u@h/d?sslcert=c", "its key"),
            ("postgres://u@h/d?table_prefix=a;b", "table_prefix"),
            ("postgres://u@h/d?max_connections=0", "1 to 1000"),
            ("postgres://u:p@h/d?password_file=f", "both"),
            ("mysql://u@h/d?dialect=spring", "expected shedlock"),
            ("mysql://u@h/d?table=t", "needs dialect=shedlock"),
            ("mysql://u@h/d?table_prefix=t&dialect=shedlock", "use table"),
            ("mysql://u@h/d?schema=s", "\"schema\""),
        ] {
            let error = StoreUrl::parse(text).expect_err(text);
            assert_eq!(error.kind(), ErrorKind::InvalidInput);
            assert!(error.message().contains(fragment), "{text}: {error}");
        }
    }
}
