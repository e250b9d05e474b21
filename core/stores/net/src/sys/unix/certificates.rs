//! The CA certificates that the system trusts.

use rustls::pki_types::CertificateDer;

#[cfg(any(target_os = "linux", target_os = "macos"))]
pub(crate) fn load() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

/// Since Android 14, updates go to the first directory.
#[cfg(target_os = "android")]
pub(crate) fn load() -> Vec<CertificateDer<'static>> {
    let load =
        |dir: &str| rustls_native_certs::load_certs_from_paths(None, Some(dir.as_ref())).certs;
    let directories = ["/apex/com.android.conscrypt/cacerts", "/system/etc/security/cacerts"];
    directories.into_iter().map(load).find(|found| !found.is_empty()).unwrap_or_default()
}

/// An app cannot list the system's certificates, so these are Mozilla's.
#[cfg(all(target_vendor = "apple", not(target_os = "macos")))]
pub(crate) fn load() -> Vec<CertificateDer<'static>> {
    webpki_root_certs::TLS_SERVER_ROOT_CERTS.to_vec()
}
