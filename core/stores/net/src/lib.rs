//! TCP and TLS connections to a store's servers.

#[cfg(feature = "native")]
mod limited_stream;
#[cfg(feature = "native")]
mod pinned;
#[cfg(feature = "native")]
mod resolver;
mod response_size;
#[cfg(feature = "native")]
pub mod sys;
#[cfg(feature = "native")]
pub mod tcp;
#[cfg(feature = "native")]
pub mod tls;

#[cfg(feature = "native")]
pub use limited_stream::LimitedStream;
#[cfg(feature = "native")]
pub use resolver::{Addresses, Resolver};
pub use response_size::ResponseSize;

/// The TLS settings of a store URL. Files are read for each new connection, so they can be rotated.
#[derive(Clone, PartialEq, Eq, Hash, Default, Debug)]
pub struct TlsOptions {
    /// How the server's certificate is verified.
    pub verify: TlsVerify,
    /// A PEM file of certificates to trust instead of the system's.
    pub ca: Option<String>,
    /// The PEM files of the client's certificate and private key.
    pub identity: Option<(String, String)>,
}

impl TlsOptions {
    /// Returns the URL parameters that name the files.
    pub fn files(&self) -> [(&str, Option<&str>); 3] {
        let identity = self.identity.as_ref();
        let (cert, key) = identity.map(|(cert, key)| (cert.as_str(), key.as_str())).unzip();
        [("ca", self.ca.as_deref()), ("cert", cert), ("key", key)]
    }
}

/// How a server's certificate is verified.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub enum TlsVerify {
    /// It must be signed by a trusted CA and match the host name, or be a trusted certificate itself.
    #[default]
    Full,
    /// Like `Full`, for any host name.
    Ca,
    /// Any certificate is accepted. The connection is encrypted, but the server is not authenticated.
    None,
}
