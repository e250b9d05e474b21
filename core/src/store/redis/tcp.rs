//! TCP and TLS streams to a Redis server.
//!
//! The `redis` crate's own connector is not used, because a forked child must close its copy of
//! each socket. Otherwise the server would still count a dead parent as a subscriber.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::net::sockopt;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{ByteStream, ConnectionRole, Connector, RedisUrl};
use crate::sys::BoxFuture;
use crate::sys::fork::CloseOnForkGuard;
use crate::{Error, ErrorKind, Result};

/// How long to try one of several addresses before the next.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(1);
/// Some load balancers silently drop a connection that has been idle for a minute.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// How long the kernel may retransmit after a close. An acquire must not outlive its tombstone.
#[cfg(target_os = "linux")]
const RETRANSMIT_AFTER_CLOSE_MS: u32 = 5000;

/// Connects to the server of one URL.
pub struct TcpConnector {
    url: RedisUrl,
    tls: OnceLock<TlsConnector>,
    /// The index of the address to try first, so that all connections lead to the same one.
    preferred: AtomicUsize,
}

impl TcpConnector {
    /// Creates a connector for `url`.
    #[must_use]
    pub fn new(url: RedisUrl) -> Self {
        Self { url, tls: OnceLock::new(), preferred: AtomicUsize::new(0) }
    }

    async fn connect_tcp(&self) -> io::Result<Socket> {
        let addresses: Vec<_> =
            tokio::net::lookup_host((&*self.url.host, self.url.port)).await?.collect();
        Socket::new(connect_any(&addresses, &self.preferred).await?)
    }

    fn tls_connector(&self) -> Result<&TlsConnector> {
        if let Some(connector) = self.tls.get() {
            return Ok(connector);
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|cause| {
                Error::new(ErrorKind::StoreFailed, "cannot set up TLS").with_source(cause)
            })?
            .with_root_certificates(root_certificates(self.url.ca.as_deref())?)
            .with_no_client_auth();
        Ok(self.tls.get_or_init(|| Arc::new(config).into()))
    }
}

impl Connector for TcpConnector {
    fn connect(&self, _: ConnectionRole) -> BoxFuture<'_, Result<Box<dyn ByteStream>>> {
        Box::pin(async move {
            let url = &self.url;
            let tls = url.tls.then(|| self.tls_connector()).transpose()?;
            let socket = self.connect_tcp().await.map_err(|cause| {
                Error::new(ErrorKind::StoreUnavailable, format!("cannot connect to {url}"))
                    .with_source(cause)
            })?;
            let Some(tls) = tls else { return Ok(Box::new(socket) as _) };
            let host = ServerName::try_from(url.host.clone()).map_err(|cause| {
                Error::invalid_input(format!("the host of {url} is not a valid TLS name"))
                    .with_source(cause)
            })?;
            let stream = tls.connect(host, socket).await.map_err(|cause| {
                let kind = match cause.get_ref().and_then(|inner| inner.downcast_ref()) {
                    Some(rustls::Error::InvalidCertificate(_)) => ErrorKind::StoreFailed,
                    _ => ErrorKind::StoreUnavailable,
                };
                let message = format!("the TLS handshake with {url} failed");
                Error::new(kind, message).with_source(cause)
            })?;
            Ok(Box::new(stream) as _)
        })
    }
}

fn root_certificates(path: Option<&str>) -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    match path {
        Some(path) => {
            let unusable =
                || Error::invalid_input(format!("cannot use the CA certificates in {path:?}"));
            let certificates = CertificateDer::pem_file_iter(path);
            for certificate in certificates.map_err(|cause| unusable().with_source(cause))? {
                let certificate = certificate.map_err(|cause| unusable().with_source(cause))?;
                roots.add(certificate).map_err(|cause| unusable().with_source(cause))?;
            }
        }
        None => {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
    }
    if roots.is_empty() {
        return Err(Error::invalid_input(
            "found no CA certificates for TLS: specify a file with ?ca= in the URL",
        ));
    }
    Ok(roots)
}

/// Tries each address, starting with the preferred one.
async fn connect_any(addresses: &[SocketAddr], preferred: &AtomicUsize) -> io::Result<TcpStream> {
    let mut error = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for remaining in (0..addresses.len()).rev() {
        let mut guard =
            AddressGuard { preferred, index: preferred.load(Ordering::Relaxed), failed: true };
        let timeout = if remaining > 0 { ADDRESS_TIMEOUT } else { Duration::MAX };
        let connect = TcpStream::connect(addresses[guard.index % addresses.len()]);
        match tokio::time::timeout(timeout, connect)
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
        {
            Ok(socket) => {
                guard.failed = false;
                return Ok(socket);
            }
            Err(cause) => error = cause,
        }
    }
    Err(error)
}

/// Moves on to the next address if a connect fails or is cancelled.
struct AddressGuard<'a> {
    preferred: &'a AtomicUsize,
    index: usize,
    failed: bool,
}

impl Drop for AddressGuard<'_> {
    fn drop(&mut self) {
        if self.failed {
            let (next, relaxed) = (self.index.wrapping_add(1), Ordering::Relaxed);
            let _ = self.preferred.compare_exchange(self.index, next, relaxed, relaxed);
        }
    }
}

/// A socket that a forked child closes. It offers no vectored writes, which could raise SIGPIPE.
struct Socket {
    // Dropped first, before the descriptor's number can be reused.
    _close_on_fork: CloseOnForkGuard,
    stream: TcpStream,
}

impl Socket {
    fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        sockopt::set_socket_keepalive(&stream, true)?;
        sockopt::set_tcp_keepidle(&stream, KEEPALIVE_IDLE)?;
        sockopt::set_tcp_keepintvl(&stream, KEEPALIVE_INTERVAL)?;
        Ok(Self { _close_on_fork: CloseOnForkGuard::new(stream.as_fd()), stream })
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        #[cfg(target_os = "linux")]
        let _ = sockopt::set_tcp_user_timeout(&self.stream, RETRANSMIT_AFTER_CLOSE_MS);
        // A child that was forked just now may not have closed its copy yet.
        let _ = rustix::net::shutdown(&self.stream, rustix::net::Shutdown::Both);
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use rustix::net::{AddressFamily, SocketType};

    use super::*;

    /// A listener with a full backlog drops packets, like a broken route.
    #[tokio::test]
    async fn an_unresponsive_address_does_not_hide_the_next() {
        let dead = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
        rustix::net::bind(&dead, &"127.0.0.1:0".parse::<SocketAddr>().unwrap()).unwrap();
        rustix::net::listen(&dead, 0).unwrap();
        let (dead, good) = (TcpListener::from(dead), TcpListener::bind("127.0.0.1:0").unwrap());
        let addresses = [dead.local_addr().unwrap(), good.local_addr().unwrap()];
        let brief = Duration::from_millis(100);
        let fill = || std::net::TcpStream::connect_timeout(&addresses[0], brief).ok();
        let _backlog: Vec<_> = std::iter::from_fn(fill).collect();

        let socket = connect_any(&addresses, &AtomicUsize::new(0)).await.unwrap();
        assert_eq!(socket.peer_addr().unwrap(), addresses[1]);
        let preferred = AtomicUsize::new(0);
        tokio::time::timeout(brief, connect_any(&addresses, &preferred)).await.unwrap_err();
        assert_eq!(preferred.into_inner(), 1, "the next try starts there");
    }

    #[tokio::test]
    async fn sockets_use_keepalive_and_stop_retransmitting_after_a_close() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let copy = stream.as_fd().try_clone_to_owned().unwrap();
        drop(Socket::new(stream).unwrap());
        assert!(sockopt::socket_keepalive(&copy).unwrap());
        assert_eq!(sockopt::tcp_keepidle(&copy).unwrap(), KEEPALIVE_IDLE);
        #[cfg(target_os = "linux")]
        assert_eq!(sockopt::tcp_user_timeout(&copy).unwrap(), RETRANSMIT_AFTER_CLOSE_MS);
    }
}
