//! Generates TLS certificates. Each server gets a new CA, so a test can use another server's CA as
//! an untrusted one.

use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};

/// Writes a `.crt` and a `.key` file for `ca`, `server` and `client` to `dir`. The
/// certificates are issued for `names`, and are valid at any system time.
pub fn write(dir: &Path, names: &[String]) {
    let ca_key = generate_key();
    let mut ca = CertificateParams::new(names).expect("valid host names");
    ca.distinguished_name.push(DnType::CommonName, "leasehold test authority");
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    ca.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    let ca_certificate = ca.self_signed(&ca_key).expect("sign the CA certificate");
    let ca_key_pem = ca_key.serialize_pem();
    let issuer = Issuer::new(ca, ca_key);

    let write =
        |file: String, pem: String| std::fs::write(dir.join(file), pem).expect("write a PEM file");
    write("ca.crt".to_owned(), ca_certificate.pem());
    write("ca.key".to_owned(), ca_key_pem);
    for (role, usage) in [
        ("server", ExtendedKeyUsagePurpose::ServerAuth),
        ("client", ExtendedKeyUsagePurpose::ClientAuth),
    ] {
        let (mut params, key) =
            (CertificateParams::new(names).expect("valid host names"), generate_key());
        params.distinguished_name.push(DnType::CommonName, format!("leasehold test {role}"));
        params.extended_key_usages = vec![usage];
        params.use_authority_key_identifier_extension = true;
        write(
            format!("{role}.crt"),
            params.signed_by(&key, &issuer).expect("sign the certificate").pem(),
        );
        write(format!("{role}.key"), key.serialize_pem());
    }
}

fn generate_key() -> KeyPair {
    KeyPair::generate().expect("generate a key")
}
