//! Builds a rustls configuration from [`TlsOptions`].

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;

use leasehold_engine::raw::runtime::read_file;
use leasehold_engine::raw::sys::ForkSafeOnce;
use leasehold_engine::{Error, ErrorKind, Result};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};

use super::{TlsOptions, TlsVerify, pinned};

/// Certificates or a private key in PEM format.
#[derive(Clone)]
pub struct Pem {
    /// Where the text is from, for messages.
    pub origin: String,
    /// The text.
    pub bytes: Vec<u8>,
}

impl Pem {
    /// Reads the file at `path`, which should contain `what`.
    pub async fn read(what: &str, path: &str) -> Result<Self> {
        let origin = format!("{path:?}");
        match read_file(path).await {
            Ok(bytes) => Ok(Self { origin, bytes }),
            Err(cause) => Err(unusable(what, &origin).with_source(cause)),
        }
    }

    fn certificates(&self, what: &str) -> Result<Certificates> {
        let unusable = unusable(what, &self.origin);
        match CertificateDer::pem_slice_iter(&self.bytes).collect::<Result<Vec<_>, _>>() {
            Ok(certificates) if certificates.is_empty() => {
                Err(unusable.with_source("the file has no certificate in PEM format"))
            }
            // The parser's error quotes a line, and the file may also contain a key.
            result => result.map_err(|_| unusable.with_source("the PEM format is damaged")),
        }
    }
}

/// Reads the files that `options` name, and returns the configuration for one connection.
pub async fn client_config(options: &TlsOptions) -> Result<ClientConfig> {
    let ca = match &options.ca {
        Some(path) if options.verify != TlsVerify::None => {
            Some(Pem::read("CA certificates", path).await?)
        }
        _ => None,
    };
    let identity = match &options.identity {
        Some((certificate, key)) => Some((
            Pem::read("client certificate", certificate).await?,
            Pem::read("private key", key).await?,
        )),
        None => None,
    };
    client_config_from_pem(options.verify, ca, identity)
}

/// Returns a configuration that trusts `ca` or the system's certificates. `identity` is the client's
/// certificate and key.
pub fn client_config_from_pem(
    verify: TlsVerify,
    ca: Option<Pem>,
    identity: Option<(Pem, Pem)>,
) -> Result<ClientConfig> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let certificates = match (ca, verify) {
        (_, TlsVerify::None) => Arc::default(),
        (Some(ca), _) => Arc::new(ca.certificates("CA certificates")?),
        (None, _) => system_certificates()?,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates.iter().cloned());
    let algorithms = provider.signature_verification_algorithms;
    let verifier = Verifier { mode: verify, certificates, roots, algorithms };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|cause| Error::new(ErrorKind::Internal, "cannot set up TLS").with_source(cause))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some((certificate, key)) = identity else {
        return Ok(builder.with_no_client_auth());
    };
    let chain = certificate.certificates("client certificate")?;
    // A PEM parser's error may quote the key.
    let unusable_key = || unusable("private key", &key.origin);
    let private_key = PrivateKeyDer::from_pem_slice(&key.bytes)
        .map_err(|_| unusable_key().with_source("expected an unencrypted key in PEM format"))?;
    builder.with_client_auth_cert(chain, private_key).map_err(|cause| match cause {
        rustls::Error::InvalidCertificate(_) => unusable("client certificate", &certificate.origin)
            .with_source(format!("reissue it as X.509 version 3 ({cause})")),
        cause => unusable_key().with_source(cause),
    })
}

/// Returns what to do, if `error` or one of its causes is a failed handshake that a retry cannot fix.
pub fn handshake_advice(error: &(dyn StdError + 'static)) -> Option<&'static str> {
    if let Some(error) = error.downcast_ref::<rustls::Error>() {
        return advice(error);
    }
    // The `source` of an `io::Error` skips the error that it wraps.
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(inner) => handshake_advice(inner),
        None => handshake_advice(error.source()?),
    }
}

fn advice(error: &rustls::Error) -> Option<&'static str> {
    use rustls::AlertDescription::{
        BadCertificate, CertificateExpired, CertificateRequired, CertificateUnknown,
        HandshakeFailure, ProtocolVersion, UnknownCA,
    };
    use rustls::CertificateError as Invalid;
    use rustls::Error::{AlertReceived, InvalidCertificate, PeerIncompatible};
    Some(match error {
        InvalidCertificate(Invalid::UnknownIssuer | Invalid::BadSignature) => {
            "the server's certificate is not signed by a trusted CA; check the certificates, and name \
             the CA's file in the URL"
        }
        InvalidCertificate(Invalid::NotValidForName | Invalid::NotValidForNameContext { .. }) => {
            "the server's certificate is for another host; connect by a name in its subjectAltName"
        }
        InvalidCertificate(
            Invalid::Expired
            | Invalid::ExpiredContext { .. }
            | Invalid::NotValidYet
            | Invalid::NotValidYetContext { .. },
        ) => "the server's certificate is not valid at this time; renew it, or correct the clock",
        InvalidCertificate(_) => {
            "the server's certificate cannot be used, even without verification if it is X.509 \
             version 1; reissue it as version 3, with a subjectAltName and not as a CA (`openssl x509 \
             -req -extfile`), or turn TLS off in the URL"
        }
        AlertReceived(
            BadCertificate | CertificateExpired | CertificateRequired | CertificateUnknown
            | UnknownCA,
        ) => "the server requires a valid client certificate; name it and its key in the URL",
        AlertReceived(HandshakeFailure | ProtocolVersion) | PeerIncompatible(_) => {
            "the server must offer TLS 1.3, or TLS 1.2 with ECDHE and an AEAD cipher; it may also \
             require a client certificate"
        }
        _ => return None,
    })
}

type Certificates = Vec<CertificateDer<'static>>;

/// Returns the operating system's CA certificates.
pub fn system_certificates() -> Result<Arc<Certificates>> {
    static SYSTEM: ForkSafeOnce<Certificates> = ForkSafeOnce::new();
    SYSTEM.get_or_try_init(|| match crate::sys::certificates::load() {
        certificates if certificates.is_empty() => Err(Error::invalid_input(
            "found no CA certificates for TLS on this system: specify a file in the store URL",
        )),
        certificates => Ok(certificates),
    })
}

fn unusable(what: &str, origin: &str) -> Error {
    Error::invalid_input(format!("cannot use the {what} in {origin}"))
}

#[derive(Debug)]
struct Verifier {
    mode: TlsVerify,
    certificates: Arc<Certificates>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.mode == TlsVerify::None {
            return Ok(ServerCertVerified::assertion());
        }
        if self.certificates.contains(certificate) {
            pinned::verify(certificate, (self.mode == TlsVerify::Full).then_some(name), now)?;
            return Ok(ServerCertVerified::assertion());
        }
        let parsed = ParsedCertificate::try_from(certificate)?;
        let algorithms = self.algorithms.all;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            algorithms,
        )?;
        if self.mode == TlsVerify::Full {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From `openssl x509 -req` without extensions, as in PostgreSQL's manual.
    const VERSION_1: &str = "\
-----BEGIN CERTIFICATE-----
MIIBFjCBvQIUBzrqzE4k+L/0hdRlXeYXhxCgFQ4wCgYIKoZIzj0EAwIwDTELMAkG
A1UEAwwCZGIwIBcNMjYxMjI5MTgxNDEyWhgPMjEyNjEyMDUxODE0MTJaMA0xCzAJ
BgNVBAMMAmRiMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEYAAPhuVl9KTdx7z0
YqcSBBQtz+J6VhfJhaNvu5Pau2NLYbnc2qI5NCSd7EVo+HXgMZxMpynCxj+r2Dc0
ix/ySDAKBggqhkjOPQQDAgNIADBFAiAfMb8ZJZ4n0r7mjswP8ePIu1+PXtKhB8ST
RJ7t3sFVewIhAPvZbTzTF7fEOm1bgpLI3ZTE96kWSVZj1XtWJ92l1QIs
-----END CERTIFICATE-----
";

    #[test]
    fn a_version_1_certificate_is_explained() {
        let certificate = CertificateDer::from_pem_slice(VERSION_1.as_bytes()).unwrap();
        let error = io::Error::other(ParsedCertificate::try_from(&certificate).err().unwrap());
        assert!(handshake_advice(&error).unwrap().contains("reissue it as version 3"));
        assert_eq!(handshake_advice(&io::Error::from(io::ErrorKind::ConnectionReset)), None);
    }

    /// Verifies a certificate for the 2020s that is itself in the CA file. Its common name is `common`.
    fn accepts_pinned(
        mode: TlsVerify,
        alternative_name: Option<&str>,
        host: &str,
        year: u64,
    ) -> bool {
        let names = Vec::from_iter(alternative_name.map(str::to_owned));
        let mut params = rcgen::CertificateParams::new(names).unwrap();
        params.distinguished_name.push(rcgen::DnType::CommonName, "common");
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        params.not_before = rcgen::date_time_ymd(2020, 1, 1);
        params.not_after = rcgen::date_time_ymd(2030, 1, 1);
        let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        let verifier = Verifier {
            mode,
            certificates: Arc::new(vec![certificate.der().clone()]),
            roots: RootCertStore::empty(),
            algorithms: rustls::crypto::ring::default_provider().signature_verification_algorithms,
        };
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_hours((year - 1970) * 8766));
        let host = ServerName::try_from(host).unwrap();
        verifier.verify_server_cert(certificate.der(), &[], &host, &[], now).is_ok()
    }

    #[test]
    fn a_pinned_certificate_must_be_current() {
        for mode in [TlsVerify::Ca, TlsVerify::Full] {
            let accepted =
                [2019, 2025, 2031].map(|year| accepts_pinned(mode, Some("db"), "db", year));
            assert_eq!(accepted, [false, true, false]);
        }
    }

    #[test]
    fn a_pinned_certificate_must_name_the_host() {
        for (alternative_name, host, expected) in [
            (Some("db"), "other", false),
            (Some("db"), "common", false),
            (Some("10.0.0.1"), "10.0.0.1", true),
            (Some("10.0.0.1"), "common", true),
            (None, "COMMON", true),
            (None, "other", false),
        ] {
            let accepted = accepts_pinned(TlsVerify::Full, alternative_name, host, 2025);
            assert_eq!(accepted, expected, "{alternative_name:?} for {host}");
            assert!(accepts_pinned(TlsVerify::Ca, alternative_name, host, 2025));
        }
    }
}
