//! TLS through `zookeeper-client`, which accepts PEM text but no rustls configuration.

use leasehold_engine::raw::runtime::read_text_file;
use leasehold_engine::{Error, Result};
use leasehold_net::TlsOptions;
use rustls::crypto::{CryptoProvider, ring};
use zookeeper_client as zk;

/// Makes ring the default provider of rustls, unless the application has chosen one.
///
/// `zookeeper-client` enables aws-lc as a second provider. Without a default, rustls then panics in
/// `ClientConfig::builder`, which the clients of other stores call too.
pub fn ensure_crypto_provider() {
    if CryptoProvider::get_default().is_none() {
        let _ = ring::default_provider().install_default();
    }
}

/// Reads the files that `options` name.
pub(super) async fn configure(
    connector: zk::Connector,
    options: &TlsOptions,
) -> Result<zk::Connector> {
    let unusable = |path: &str| {
        Error::invalid_input(format!("cannot use {path:?}, named in the ZooKeeper URL"))
    };
    let read = async |path: &str| {
        read_text_file(path).await.map_err(|cause| unusable(path).with_source(cause))
    };
    let mut tls = zk::TlsOptions::new();
    // A PEM parser's error may quote a key, so it is left out.
    if let Some(ca) = &options.ca {
        let expected = "expected certificates in PEM format";
        tls = tls.with_pem_ca(&read(ca).await?).map_err(|_| unusable(ca).with_source(expected))?;
    }
    if let Some((cert, key)) = &options.identity {
        let expected = "expected a certificate and its unencrypted key in PEM format";
        tls = tls
            .with_pem_identity(&read(cert).await?, &read(key).await?)
            .map_err(|_| unusable(key).with_source(expected))?;
    }
    Ok(connector.with_tls(tls))
}
