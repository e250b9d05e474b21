//! The CA certificates that the system trusts.

use rustls::pki_types::CertificateDer;

pub(crate) fn load() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}
