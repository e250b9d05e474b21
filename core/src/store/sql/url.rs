//! The URL of a database: `postgres://user:password@host[:port][,host…]/database[?parameters]`, and
//! likewise `postgresql://`, `mysql://` and `mariadb://`.

use std::fmt;
use std::sync::Arc;

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use url::Url;

use super::connector::Connector;
use super::libpq::LibpqEnvironment;
use super::shedlock::ShedLockStore;
use super::tls_parameters::{TlsMode, TlsParameters};
use super::{SqlStore, search_path};
use crate::Result;
use crate::name::quote_truncated;
use crate::store::queue::{QueueBackend, QueueStore};
use crate::store::url::{credentials, invalid, redacted, split_hosts, write_query};
use crate::store::{OpenContext, ParsedUrl, Store, TlsOptions};

const DEFAULT_MAX_CONNECTIONS: usize = 4;
/// Leaves room for the suffixes within PostgreSQL's limit of 63 bytes.
const MAX_PREFIX_LEN: usize = 40;
const MAX_SCHEMA_LEN: usize = 63;

/// The kind of database server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum SqlDialect {
    /// PostgreSQL.
    Postgres,
    /// MySQL or MariaDB.
    Mysql,
}

impl SqlDialect {
    /// Returns `postgres` or `mysql`.
    #[must_use]
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::Mysql => "mysql",
        }
    }
}

/// A parsed database URL. It is never displayed with its credentials.
///
/// For PostgreSQL, libpq's environment variables supply the credentials and TLS settings that the URL
/// omits. They are read when the URL is parsed.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct SqlUrl {
    /// The kind of server.
    pub(crate) dialect: SqlDialect,
    /// The hosts and ports. The first one that accepts writes is used.
    pub(crate) hosts: Vec<(String, u16)>,
    /// The user.
    pub(crate) user: String,
    /// The password.
    pub(crate) password: Option<String>,
    /// A file with the password, which is read for each new connection: `?password_file=`.
    pub(crate) password_file: Option<String>,
    /// libpq's password file, which is read if there is no other password: `?passfile=`.
    pub(crate) passfile: Option<String>,
    /// The database.
    pub(crate) database: String,
    /// The PostgreSQL schema of the tables: `?schema=`, or the search path in `?options=`. By default
    /// it is `public`, or the schema in which ShedLock's table exists.
    pub(crate) schema: Option<String>,
    /// The start of the tables' names: `?table_prefix=`. Default `leasehold_`.
    pub(crate) table_prefix: String,
    /// ShedLock's table, which `?dialect=shedlock` uses instead: `?table=`. Default `shedlock`.
    pub(crate) shedlock_table: Option<String>,
    /// The TLS settings, or `None` if TLS is disabled.
    pub(crate) tls: Option<TlsOptions>,
    /// Whether a server that does not offer TLS is rejected.
    pub(crate) require_tls: bool,
    /// The most connections for requests other than renewals: `?max_connections=`. Default 4.
    pub(crate) max_connections: usize,
    /// Whether to try PostgreSQL's `LISTEN`. It is turned off by `?listen=no`.
    pub(crate) listen: bool,
    /// The name that PostgreSQL shows for the connections: `?application_name=`.
    pub(crate) application_name: Option<String>,
    /// PostgreSQL's settings for each session: `?options=`.
    pub(crate) options: Option<String>,
    /// Whether SCRAM authentication is bound to the TLS connection: `?channel_binding=`.
    pub(crate) channel_binding: Option<String>,
    /// The query string, which contains no secrets.
    parameters: Vec<(String, String)>,
}

impl SqlUrl {
    /// Parses a URL whose scheme is one of PostgreSQL's or MySQL's.
    pub(in crate::store) fn parse(text: &str) -> Result<Self> {
        let urls = split_hosts(text)?;
        if text.starts_with("postgres") {
            Self::with_environment(SqlDialect::Postgres, &urls, &LibpqEnvironment::of_process())
        } else {
            Self::with_environment(SqlDialect::Mysql, &urls, &LibpqEnvironment::default())
        }
    }

    pub(super) fn with_environment(
        dialect: SqlDialect,
        urls: &[Url],
        environment: &LibpqEnvironment,
    ) -> Result<Self> {
        let url = &urls[0];
        let store = dialect.name();
        let invalid = |problem: String| invalid(store, &problem);
        let (user, password) = credentials(url, store)?;
        let user = user
            .or_else(|| environment.get("PGUSER"))
            .ok_or_else(|| invalid(format!("has no user: write {store}://user@host/database")))?;
        let database = percent_decode_str(url.path().trim_start_matches('/')).decode_utf8_lossy();
        // After a mistyped `?`, the name would include the parameters, and any password with them.
        if database.is_empty() || url.path().contains('=') || url.fragment().is_some() {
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
            passfile: environment.default_passfile(),
            database: database.into_owned(),
            schema: None,
            table_prefix: "leasehold_".to_owned(),
            shedlock_table: None,
            tls: None,
            require_tls: false,
            max_connections: DEFAULT_MAX_CONNECTIONS,
            listen: dialect == SqlDialect::Postgres,
            application_name: None,
            options: None,
            channel_binding: None,
            parameters: url.query_pairs().into_owned().collect(),
        };
        environment.check(urls.iter().all(|url| url.port().is_some())).map_err(invalid)?;
        parsed.apply_parameters(environment).map_err(invalid)?;
        Ok(parsed)
    }

    /// Returns the value of a parameter in the URL itself.
    fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.iter().rfind(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Applies the environment's defaults, and then the URL's parameters, which override them.
    fn apply_parameters(&mut self, environment: &LibpqEnvironment) -> Result<(), String> {
        if self.parameter("dialect") == Some("shedlock") {
            self.shedlock_table = Some("shedlock".to_owned());
            self.listen = false;
        }
        let mut tls = TlsParameters::default();
        for (variable, name, value) in environment.parameters() {
            self.apply_parameter(name, value, &mut tls)
                .map_err(|problem| format!("{problem} (it is set by {variable})"))?;
        }
        for (name, value) in self.parameters.clone() {
            self.apply_parameter(&name, value, &mut tls)?;
        }
        if self.schema.is_none() {
            self.schema = self.schema_in_options()?;
        }
        if self.password_file.is_none() && self.password.is_none() {
            self.password = environment.get("PGPASSWORD");
        }
        (self.tls, self.require_tls) = tls.resolve(environment)?;
        Ok(())
    }

    fn apply_parameter(
        &mut self,
        name: &str,
        value: String,
        tls: &mut TlsParameters,
    ) -> Result<(), String> {
        let postgres = self.dialect == SqlDialect::Postgres;
        let shedlock = self.shedlock_table.is_some();
        let invalid =
            |expected: &str| format!("has an invalid value for {name}: expected {expected}");
        let identifier = |value: String| {
            Some(value)
                .filter(|value| is_identifier(value))
                .ok_or_else(|| invalid("up to 40 lower-case letters, digits and underscores"))
        };
        match (name.replace('-', "_").as_str(), value.as_str()) {
            ("sslmode" | "ssl_mode", _) => tls.mode = Some(TlsMode::parse(&value)?),
            ("sslrootcert" | "ssl_ca", _) => tls.ca = Some(value),
            ("sslcert" | "ssl_cert", _) => tls.cert = Some(value),
            ("sslkey" | "ssl_key", _) => tls.key = Some(value),
            ("password_file", _) if self.password.is_none() => self.password_file = Some(value),
            ("password_file", _) => return Err("has both a password and a password_file".into()),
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
            ("schema", _) if postgres && is_schema(&value) => self.schema = Some(value),
            ("schema", _) if postgres => {
                return Err(invalid(
                    "up to 63 letters, digits, '_' and '-', not starting with pg_",
                ));
            }
            ("listen", "yes") | ("pgbouncer", "false") if postgres => {}
            ("listen", "no") | ("pgbouncer", "true") if postgres => self.listen = false,
            ("listen", _) if postgres => return Err(invalid("yes or no")),
            ("channel_binding", "disable" | "prefer" | "require") if postgres => {
                self.channel_binding = Some(value);
            }
            ("channel_binding", _) if postgres => {
                return Err(invalid("disable, prefer or require"));
            }
            ("passfile", _) if postgres => self.passfile = Some(value),
            ("application_name", _) if postgres => self.application_name = Some(value),
            ("options", _) if postgres => self.options = Some(value),
            // Applications' URLs often have these. They cannot change how leasehold connects.
            ("connect_timeout" | "target_session_attrs" | "charset", _) => {}
            _ => {
                let name = quote_truncated(&redacted(name));
                return Err(format!("has the unknown parameter {name}; see docs/sql.md"));
            }
        }
        Ok(())
    }

    /// Returns the schema in which the search path of the URL's `options` creates tables.
    fn schema_in_options(&self) -> Result<Option<String>, String> {
        let schemas = search_path::schemas(self.parameter("options").unwrap_or_default());
        match &schemas[..] {
            [] => Ok(None),
            // ShedLock's table may be in any of them.
            [_, _, ..] if self.shedlock_table.is_some() => Ok(None),
            [first, ..] if is_schema(first) => Ok(Some(first.clone())),
            _ => {
                Err("has a search_path that does not start with a fixed schema: add schema=".into())
            }
        }
    }
}

impl ParsedUrl for SqlUrl {
    fn open(&self, context: &OpenContext) -> Result<Arc<dyn Store>> {
        let connector = Connector::new(self, &context.env, None, context.credentials.clone());
        let backend: Arc<dyn QueueBackend> = match self.shedlock_table {
            Some(_) => Arc::new(ShedLockStore::new(connector)),
            None => Arc::new(SqlStore::on(connector)),
        };
        Ok(Arc::new(QueueStore::new(backend, &context.env)))
    }

    fn accepts_credentials_provider(&self) -> bool {
        true
    }
}

/// Excludes `$user` and `pg_temp`, which differ between roles and sessions.
fn is_schema(text: &str) -> bool {
    (1..=MAX_SCHEMA_LEN).contains(&text.len())
        && !text.starts_with("pg_")
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'))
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
        write!(f, "{}://***@{hosts}/{database}", self.dialect.name())?;
        write_query(f, self.parameters.iter().map(|(name, value)| (name.as_str(), Some(value))))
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
    use crate::store::TlsVerify;
    use crate::{ErrorKind, StoreUrl};

    fn parse(text: &str) -> SqlUrl {
        SqlUrl::parse(text).expect(text)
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
    fn only_the_url_names_the_schema() {
        for (query, schema) in [
            ("", Some("public")),
            ("options=-c%20jit%3Doff", Some("public")),
            ("options=-c%20search_path%3DOps,public", Some("ops")),
            ("options=-csearch_path=a%20--SEARCH-PATH=%22My-App%22,%5C%20b", Some("My-App")),
            ("options=-csearch_path=$user&schema=ops", Some("ops")),
            ("options=-csearch_path=$user,public", None),
            ("options=-csearch_path=", None),
            ("schema=pg_temp", None),
        ] {
            match SqlUrl::parse(&format!("postgres://u@h/d?{query}")) {
                Ok(url) => assert_eq!(Some(url.schema_or_default()), schema),
                other => assert!(schema.is_none() && format!("{other:?}").contains("schema")),
            }
        }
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
            ("postgres://u@h/d&password=secret", "database"),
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
