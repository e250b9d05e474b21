//! The TLS parameters of a database URL. An error completes the sentence "the postgres URL …".

use leasehold_engine::raw::url::DatabaseScheme;
use leasehold_net::{TlsOptions, TlsVerify};

use super::libpq::LibpqEnvironment;

/// libpq's `sslmode`, or MySQL's `ssl-mode`, from the weakest to the strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TlsMode {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

impl TlsMode {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match text.to_lowercase().replace('_', "-").as_str() {
            "disable" | "disabled" => Ok(Self::Disable),
            "allow" | "prefer" | "preferred" => Ok(Self::Prefer),
            // node-postgres and MariaDB's Connector/J have names of their own.
            "require" | "required" | "no-verify" | "trust" => Ok(Self::Require),
            "verify-ca" => Ok(Self::VerifyCa),
            "verify-full" | "verify-identity" => Ok(Self::VerifyFull),
            _ => {
                let modes = "disable, prefer, require, verify-ca or verify-full";
                Err(format!("has an unknown TLS mode: expected {modes}"))
            }
        }
    }

    pub(super) fn name(self) -> &'static str {
        ["disable", "prefer", "require", "verify-ca", "verify-full"][self as usize]
    }
}

/// What other drivers' switches say about the mode. If they disagree, the strongest applies.
pub(super) struct TlsFlags {
    mysql: bool,
    minimum: Option<TlsMode>,
    /// Whether `ssl=true` and `useSSL=true` also verify the server, if no mode requires TLS.
    ssl_verifies: bool,
    use_ssl_verifies: bool,
    verification_is_implied: bool,
    verification_is_waived: bool,
}

impl TlsFlags {
    pub(super) fn new(scheme: &DatabaseScheme<'_>) -> Self {
        let mysql = scheme.store == "mysql";
        Self {
            mysql,
            minimum: None,
            // libpq reads it as `require`. The other drivers verify.
            ssl_verifies: mysql || scheme.jdbc_driver.is_some(),
            use_ssl_verifies: scheme.jdbc_driver == Some("mariadb"),
            verification_is_implied: false,
            verification_is_waived: false,
        }
    }

    /// Returns whether `key` is such a switch.
    pub(super) fn apply(&mut self, key: &str, value: &str) -> Result<bool, String> {
        use TlsMode::{Disable, Require, VerifyFull};
        let value = value.to_ascii_lowercase().replace(' ', "");
        let value = match value.as_str() {
            "" | "1" | "yes" | "on" => "true",
            "0" | "no" | "off" => "false",
            value => value,
        };
        let invalid = || format!("has a value of {key} that is not supported: use sslmode instead");
        let mode = match key {
            "ssl" | "usessl" | "tls" => Some(match value {
                "true" => self.enable(key),
                "false" => Disable,
                "skip-verify" | r#"{"rejectunauthorized":false}"# => Require,
                r#"{"rejectunauthorized":true}"# | "{}" => VerifyFull,
                mode => TlsMode::parse(mode).map_err(|_| invalid())?,
            }),
            "requiressl" => value.parse::<bool>().map_err(|_| invalid())?.then_some(Require),
            "ssldisabled" => value.parse::<bool>().map_err(|_| invalid())?.then_some(Disable),
            "verifyservercertificate"
            | "sslverify"
            | "sslverifycert"
            | "sslverifyidentity"
            | "sslcheckhostname"
            | "trustservercertificate" => {
                let is_set = value.parse::<bool>().map_err(|_| invalid())?;
                self.verify(is_set != (key == "trustservercertificate"))
            }
            "sslaccept" => match value {
                "strict" => self.verify(true),
                "accept_invalid_certs" => self.verify(false).or(self.mysql.then_some(Require)),
                _ => return Err(invalid()),
            },
            "sslfactory" => match value {
                "org.postgresql.ssl.defaultjavasslfactory" => self.verify(true),
                "org.postgresql.ssl.nonvalidatingfactory" => self.verify(false),
                _ => return Err(invalid()),
            },
            _ => return Ok(false),
        };
        self.minimum = self.minimum.max(mode);
        Ok(true)
    }

    fn enable(&mut self, key: &str) -> TlsMode {
        self.verification_is_implied |= match key {
            "ssl" => self.ssl_verifies,
            "usessl" => self.use_ssl_verifies,
            _ => true,
        };
        TlsMode::Require
    }

    fn verify(&mut self, is_wanted: bool) -> Option<TlsMode> {
        self.verification_is_waived |= !is_wanted;
        is_wanted.then_some(TlsMode::VerifyFull)
    }

    /// Returns the mode that results from the switches and the URL's `stated` mode.
    pub(super) fn mode(&self, stated: Option<TlsMode>) -> Option<TlsMode> {
        let is_implied = self.verification_is_implied && !self.verification_is_waived;
        // As in pgJDBC, a mode that requires TLS says how much to verify.
        let is_open = stated < Some(TlsMode::Require);
        stated.max((is_implied && is_open).then_some(TlsMode::VerifyFull)).max(self.minimum)
    }
}

/// The parameters, which are interpreted together.
#[derive(Default)]
pub(super) struct TlsParameters {
    pub(super) mode: Option<TlsMode>,
    pub(super) ca: Option<String>,
    pub(super) cert: Option<String>,
    pub(super) key: Option<String>,
}

impl TlsParameters {
    /// Adds libpq's default files. Returns the settings, and whether TLS is required.
    pub(super) fn resolve(
        self,
        environment: &LibpqEnvironment,
    ) -> Result<(Option<TlsOptions>, bool), String> {
        // As in the vendors' clients, a CA file that was named is never ignored.
        let default_mode = if self.ca.is_some() { TlsMode::Require } else { TlsMode::Prefer };
        let mode = self.mode.unwrap_or(default_mode);
        if mode == TlsMode::Disable {
            return Ok((None, false));
        }
        let required = mode >= TlsMode::Require || self.ca.as_deref() == Some("system");
        let ca = self.ca.or_else(|| environment.default_ca().filter(|_| required));
        let verify = match (mode, ca.as_deref()) {
            (TlsMode::VerifyFull, _) | (_, Some("system")) => TlsVerify::Full,
            (_, Some(_)) => TlsVerify::Ca,
            // A public CA signs certificates for anyone.
            (TlsMode::VerifyCa, None) => {
                return Err("has the TLS mode verify-ca, but no CA file".to_owned());
            }
            (_, None) => TlsVerify::None,
        };
        if let Some(path) = environment.default_crl().filter(|_| verify != TlsVerify::None) {
            return Err(format!("needs the revocation list {path:?}, which is not supported"));
        }
        let identity = match (self.cert.or_else(|| environment.default_certificate()), self.key) {
            (None, None) => None,
            (cert, key) => {
                let pair = cert.zip(key.or_else(|| environment.default_key()));
                Some(pair.ok_or("needs both a client certificate and its key, or neither")?)
            }
        };
        let ca = ca.filter(|ca| ca != "system");
        Ok((Some(TlsOptions { verify, ca, identity }), required))
    }
}
