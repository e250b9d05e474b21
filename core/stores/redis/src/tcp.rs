//! TCP, TLS and Unix socket streams to a Redis server.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use leasehold_engine::raw::Env;
use leasehold_engine::{BoxFuture, Error, ErrorKind, Result};
use leasehold_net::{Resolver, tcp, tls};
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;

use super::{ByteStream, ConnectionRole, Connector, RedisUrl, Topology};

/// Connects to the server of one URL.
pub struct TcpConnector {
    url: RedisUrl,
    resolver: Resolver,
    preferred_address: AtomicUsize,
}

impl TcpConnector {
    /// Creates a connector for `url`.
    #[must_use]
    pub fn new(url: RedisUrl, env: &Env) -> Self {
        Self { url, resolver: Resolver::new(env), preferred_address: AtomicUsize::new(0) }
    }
}

impl Connector for TcpConnector {
    fn connect(&self, role: ConnectionRole) -> BoxFuture<'_, Result<Box<dyn ByteStream>>> {
        Box::pin(async move {
            let url = &self.url;
            let unreachable = |cause| {
                Error::new(ErrorKind::StoreUnavailable, format!("cannot connect to {url}"))
                    .with_source(cause)
            };
            if let Topology::Unix(path) = &url.topology {
                return Ok(Box::new(tcp::connect_unix(path).await.map_err(unreachable)?) as _);
            }
            let config =
                if url.tls { Some(tls::client_config(&url.tls_options).await?) } else { None };
            let host = self.resolver.resolve(&url.host, role == ConnectionRole::Renewal).await;
            let host = host.map_err(unreachable)?;
            let socket = tcp::connect(host, url.port, &self.preferred_address).await;
            let socket = socket.map_err(unreachable)?;
            let Some(config) = config else { return Ok(Box::new(socket) as _) };
            let host = ServerName::try_from(url.host.clone()).map_err(|cause| {
                Error::invalid_input(format!("the host of {url} is not a valid TLS name"))
                    .with_source(cause)
            })?;
            let stream = TlsConnector::from(Arc::new(config)).connect(host, socket).await;
            let stream = stream.map_err(|cause| {
                let message = format!("the TLS handshake with {url} failed");
                let error = match tls::handshake_advice(&cause) {
                    Some(advice) => {
                        Error::new(ErrorKind::StoreFailed, format!("{message}: {advice}"))
                    }
                    None => Error::new(ErrorKind::StoreUnavailable, message),
                };
                error.with_source(cause)
            })?;
            Ok(Box::new(stream) as _)
        })
    }
}
