//! Verifies a server's certificate that is itself in the CA file, as libpq does.
//!
//! `openssl req -x509` marks a self-signed certificate as a CA, which webpki rejects for a server. It
//! needs no chain, because the handshake proves that the server has its key.

use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error};
use x509_cert::der::Decode;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::{Certificate, TbsCertificate};

/// Checks the period of validity, and that the certificate is for `host` if that is given.
pub(crate) fn verify(
    certificate: &CertificateDer<'_>,
    host: Option<&ServerName<'_>>,
    now: UnixTime,
) -> Result<(), Error> {
    let parsed = Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let fields = parsed.tbs_certificate;
    if now.as_secs() < fields.validity.not_before.to_unix_duration().as_secs() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now.as_secs() > fields.validity.not_after.to_unix_duration().as_secs() {
        return Err(CertificateError::Expired.into());
    }
    let Some(host) = host else { return Ok(()) };
    // The command in PostgreSQL's manual sets only the common name, which webpki ignores.
    if lacks_alternative_names(&fields, host) && has_common_name(&fields, host) {
        return Ok(());
    }
    verify_server_name(&ParsedCertificate::try_from(certificate)?, host)
}

/// Returns whether no alternative name is of the same kind as `host`.
fn lacks_alternative_names(fields: &TbsCertificate, host: &ServerName<'_>) -> bool {
    let is_same_kind = |name: &GeneralName| match host {
        ServerName::IpAddress(_) => matches!(name, GeneralName::IpAddress(_)),
        _ => matches!(name, GeneralName::DnsName(_)),
    };
    let extension = fields.get::<SubjectAltName>();
    extension.is_ok_and(|found| found.is_none_or(|(_, names)| !names.0.iter().any(is_same_kind)))
}

fn has_common_name(fields: &TbsCertificate, host: &ServerName<'_>) -> bool {
    let mut attributes = fields.subject.0.iter().flat_map(|part| part.0.iter());
    let common_name = attributes.find(|attribute| attribute.oid == COMMON_NAME);
    common_name
        .is_some_and(|name| name.value.value().eq_ignore_ascii_case(host.to_str().as_bytes()))
}
