//! libpq's environment variables and default files (PostgreSQL manual, "Environment Variables" and
//! "SSL Support").
//!
//! They supply what a URL leaves open about how to connect and authenticate. They never choose the
//! server, the database or the schema, because only the URL decides which clients exclude each other.
//! A setting that leasehold cannot honour is an error if ignoring it would weaken the connection.

use std::path::PathBuf;

/// Each variable is the default of a URL parameter.
const DEFAULTS: [(&str, &str); 6] = [
    ("PGSSLMODE", "sslmode"),
    ("PGSSLROOTCERT", "sslrootcert"),
    ("PGCHANNELBINDING", "channel_binding"),
    ("PGPASSFILE", "passfile"),
    ("PGAPPNAME", "application_name"),
    ("PGOPTIONS", "options"),
];

/// Variables that are not implemented, each with the values that describe what leasehold does anyway.
const UNSUPPORTED: [(&str, &[&str]); 11] = [
    // A service file can contain any setting.
    ("PGSERVICE", &[]),
    ("PGHOSTADDR", &[]),
    ("PGREQUIREAUTH", &[]),
    ("PGSSLCRL", &[]),
    ("PGSSLCRLDIR", &[]),
    ("PGSSLCERTMODE", &["allow"]),
    ("PGSSLSNI", &["1"]),
    ("PGSSLNEGOTIATION", &["postgres"]),
    ("PGGSSENCMODE", &["disable", "prefer"]),
    ("PGSSLMINPROTOCOLVERSION", &["TLSv1", "TLSv1.1", "TLSv1.2"]),
    ("PGSSLMAXPROTOCOLVERSION", &["TLSv1.3"]),
];

/// Returns the acceptable values, if `key` is the parameter of an unsupported variable, in lower case
/// and without underscores.
pub(super) fn harmless_values(key: &str) -> Option<&'static [&'static str]> {
    let is_named = |variable: &str| variable["PG".len()..].eq_ignore_ascii_case(key);
    UNSUPPORTED.iter().find(|(variable, _)| is_named(variable)).map(|(_, values)| *values)
}

/// libpq's password file, and the directory of its TLS files. On Windows they are under `%APPDATA%`.
const PASSFILE: &str = if cfg!(windows) { "postgresql/pgpass.conf" } else { ".pgpass" };
const TLS_DIRECTORY: &str = if cfg!(windows) { "postgresql" } else { ".postgresql" };

/// The variables and the home directory that apply to a URL. The default has neither.
#[derive(Default)]
pub(super) struct LibpqEnvironment {
    variables: Vec<(String, String)>,
    home: Option<PathBuf>,
}

impl LibpqEnvironment {
    pub(super) fn of_process() -> Self {
        let others = ["PGUSER", "PGPASSWORD", "PGPORT", "PGREQUIRESSL", "PGSSLCERT", "PGSSLKEY"];
        let names = (DEFAULTS.iter().map(|(name, _)| *name))
            .chain(UNSUPPORTED.iter().map(|(name, _)| *name))
            .chain(others);
        let read = |name: &str| {
            Some((name.to_owned(), std::env::var_os(name)?.to_string_lossy().into_owned()))
        };
        let home = if cfg!(windows) {
            std::env::var_os("APPDATA").map(PathBuf::from)
        } else {
            std::env::home_dir()
        };
        Self { variables: names.filter_map(read).collect(), home }
    }

    /// Returns a variable's value, unless it is empty.
    pub(super) fn get(&self, name: &str) -> Option<String> {
        let (_, value) = self.variables.iter().find(|(key, _)| key == name)?;
        (!value.is_empty()).then(|| value.clone())
    }

    /// Rejects the settings that cannot be honoured. The error completes "the postgres URL …".
    pub(super) fn check(&self, has_ports: bool) -> Result<(), String> {
        if !has_ports && self.get("PGPORT").is_some_and(|port| port != "5432") {
            return Err("has no port, and PGPORT may not select the server: add the port".into());
        }
        for (name, harmless) in UNSUPPORTED {
            if self.get(name).is_some_and(|value| !harmless.contains(&value.as_str())) {
                return Err(format!(
                    "cannot be used with the value of {name}, which leasehold does not support: \
                     unset the variable for this process"
                ));
            }
        }
        Ok(())
    }

    /// Returns the defaults of URL parameters, each with the variable that it comes from.
    pub(super) fn parameters(&self) -> Vec<(&'static str, &'static str, String)> {
        let mut parameters = Vec::new();
        // The predecessor of PGSSLMODE, which overrides it.
        if self.get("PGREQUIRESSL").is_some_and(|value| value.starts_with('1')) {
            parameters.push(("PGREQUIRESSL", "sslmode", "require".to_owned()));
        }
        for (variable, parameter) in DEFAULTS {
            parameters.extend(self.get(variable).map(|value| (variable, parameter, value)));
        }
        parameters
    }

    pub(super) fn default_passfile(&self) -> Option<String> {
        self.home_file(PASSFILE)
    }

    pub(super) fn default_ca(&self) -> Option<String> {
        self.tls_file("root.crt").filter(|path| exists(path))
    }

    /// Returns the revocation list that libpq would apply along with a CA file.
    pub(super) fn default_crl(&self) -> Option<String> {
        self.tls_file("root.crl").filter(|path| exists(path))
    }

    /// As in libpq, a file that does not exist means that the client has no certificate.
    pub(super) fn default_certificate(&self) -> Option<String> {
        let path = self.get("PGSSLCERT").or_else(|| self.tls_file("postgresql.crt"));
        path.filter(|path| exists(path))
    }

    pub(super) fn default_key(&self) -> Option<String> {
        let default = || self.tls_file("postgresql.key").filter(|path| exists(path));
        self.get("PGSSLKEY").or_else(default)
    }

    fn tls_file(&self, name: &str) -> Option<String> {
        self.home_file(&format!("{TLS_DIRECTORY}/{name}"))
    }

    fn home_file(&self, name: &str) -> Option<String> {
        Some(self.home.as_ref()?.join(name).to_string_lossy().into_owned())
    }
}

fn exists(path: &str) -> bool {
    std::path::Path::new(path).exists()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SqlUrl;
    use leasehold_engine::Result;
    use leasehold_engine::raw::url::DatabaseScheme;
    use leasehold_net::TlsVerify;

    fn parse(text: &str, variables: &[(&str, &str)]) -> Result<SqlUrl> {
        let variables = variables.iter().map(|&(name, value)| (name.into(), value.into()));
        let environment = LibpqEnvironment { variables: variables.collect(), home: None };
        SqlUrl::with_environment(&DatabaseScheme::parse(text).unwrap(), &environment)
    }

    #[test]
    fn variables_supply_only_what_the_url_omits() {
        let variables = [
            ("PGUSER", "ambient"),
            ("PGPASSWORD", "canary"),
            ("PGSSLMODE", "verify-ca"),
            ("PGSSLROOTCERT", "ca"),
            ("PGCHANNELBINDING", "require"),
        ];
        let url = parse("postgres://h/d", &variables).unwrap();
        assert_eq!((&*url.user, url.password.as_deref()), ("ambient", Some("canary")));
        assert_eq!(url.channel_binding.as_deref(), Some("require"));
        assert_eq!(url.to_string(), "postgres://***@h:5432/d");
        assert!(url.require_tls);
        assert_eq!(url.tls.unwrap().verify, TlsVerify::Ca);

        let url = parse("postgres://u@h/d?ssl-mode=disable&password_file=f", &variables).unwrap();
        assert_eq!((&*url.user, url.password, url.tls), ("u", None, None));
        assert!(parse("postgres://u@h/d", &[("PGREQUIRESSL", "1")]).unwrap().require_tls);
    }

    #[test]
    fn variables_do_not_select_the_locks() {
        let variables = [("PGOPTIONS", "-c search_path=other"), ("PGPORT", "6432")];
        let url = parse("postgres://u@h:1/d", &variables).unwrap();
        assert_eq!(url.hosts, [("h".to_owned(), 1)]);
        assert_eq!(url.table("locks"), "\"public\".leasehold_locks");
    }

    #[test]
    fn a_variable_that_cannot_be_honoured_is_named() {
        for variable in [
            ("PGPORT", "6432"),
            ("PGSSLMODE", "canary"),
            ("PGCHANNELBINDING", "canary"),
            ("PGSERVICE", "canary"),
            ("PGREQUIREAUTH", "scram-sha-256"),
            ("PGGSSENCMODE", "require"),
            ("PGSSLMINPROTOCOLVERSION", "TLSv1.3"),
        ] {
            let error = parse("postgres://u@h/d", &[variable]).unwrap_err().to_string();
            assert!(error.contains(variable.0) && !error.contains("canary"), "{error}");
        }
        parse("postgres://u@h/d", &[("PGGSSENCMODE", "disable"), ("PGSERVICE", "")]).unwrap();
    }
}
