//! An authority of a test's own, and the server certificate that it vouches for: made anew for each
//! server, so that one server's authority can stand for a wrong one of another.

use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};

/// Writes `ca.crt`, a certificate and key for a server with `names` (`server.crt`, `server.key`), and
/// a pair for a client (`client.crt`, `client.key`). They are valid whatever the clock says.
pub(super) fn write(folder: &Path, names: &[String]) {
    let ca_key = generate();
    let mut ca = CertificateParams::default();
    ca.distinguished_name.push(DnType::CommonName, "leasehold test authority");
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    ca.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let ca_certificate = ca.self_signed(&ca_key).expect("an authority");
    let issuer = Issuer::new(ca, ca_key);

    let write = |file: String, pem: String| std::fs::write(folder.join(file), pem).expect("a file");
    write("ca.crt".to_owned(), ca_certificate.pem());
    for (role, usage) in [
        ("server", ExtendedKeyUsagePurpose::ServerAuth),
        ("client", ExtendedKeyUsagePurpose::ClientAuth),
    ] {
        let (mut params, key) = (CertificateParams::new(names).expect("host names"), generate());
        params.distinguished_name.push(DnType::CommonName, format!("leasehold test {role}"));
        params.extended_key_usages = vec![usage];
        params.use_authority_key_identifier_extension = true;
        write(format!("{role}.crt"), params.signed_by(&key, &issuer).expect("a certificate").pem());
        write(format!("{role}.key"), key.serialize_pem());
    }
}

fn generate() -> KeyPair {
    KeyPair::generate().expect("a key")
}
