//! The TLS parameters of a database URL. An error completes the sentence "the postgres URL …".

use super::libpq::LibpqEnvironment;
use crate::store::{TlsOptions, TlsVerify};

/// libpq's `sslmode`, or MySQL's `ssl-mode`, from the weakest to the strongest.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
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
            "require" | "required" => Ok(Self::Require),
            "verify-ca" => Ok(Self::VerifyCa),
            "verify-full" | "verify-identity" => Ok(Self::VerifyFull),
            _ => {
                let modes = "disable, prefer, require, verify-ca or verify-full";
                Err(format!("has an unknown TLS mode: expected {modes}"))
            }
        }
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
        let required = mode >= TlsMode::Require;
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
