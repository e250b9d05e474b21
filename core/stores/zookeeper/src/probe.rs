//! Sends ZooKeeper's four-letter commands, which need no session.
//!
//! During an election a server closes connections without a word, which looks like a wrong URL. It
//! still answers the command `srvr`, if only to say that it is not serving or that it is not allowed.

use std::io;
use std::sync::Arc;

use futures_util::future::{TryFutureExt, select_ok};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::ZooKeeperUrl;
use leasehold_net::tls;

/// How those three replies begin.
const REPLIES: [&str; 3] = ["Zookeeper", "This ZooKeeper", "srvr is not"];
const MAX_REPLY_BYTES: u64 = 64 * 1024;

/// What shows whether a URL leads to ZooKeeper.
pub(super) enum Probe {
    Replied,
    /// With what to do about it.
    HandshakeFailed(&'static str),
    Silent,
}

/// Asks all of the URL's servers, until one replies.
pub(super) async fn probe(url: &ZooKeeperUrl) -> Probe {
    // A server that leaves its quorum closes all connections, including that of a probe.
    let mut asks = Vec::new();
    for endpoint in &url.endpoints {
        asks.push(Box::pin(ask(url, endpoint).or_else(|_| ask(url, endpoint))));
    }
    match select_ok(asks).await {
        Ok(_) => Probe::Replied,
        Err(error) => tls::handshake_advice(&error).map_or(Probe::Silent, Probe::HandshakeFailed),
    }
}

async fn ask(url: &ZooKeeperUrl, endpoint: &str) -> io::Result<()> {
    let reply = command(url, endpoint, "srvr").await?;
    let is_known = REPLIES.iter().any(|start| reply.starts_with(start));
    is_known.then_some(()).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Returns the reply of the server at `endpoint` to the command `name`.
pub(super) async fn command(url: &ZooKeeperUrl, endpoint: &str, name: &str) -> io::Result<String> {
    let stream = TcpStream::connect(endpoint).await?;
    let Some(options) = &url.tls else { return exchange(stream, name).await };
    let config = tls::client_config(options).await.map_err(io::Error::other)?;
    let host = endpoint.rsplit_once(':').unwrap_or_default().0.trim_matches(['[', ']']);
    let host = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    exchange(TlsConnector::from(Arc::new(config)).connect(host, stream).await?, name).await
}

async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    name: &str,
) -> io::Result<String> {
    stream.write_all(name.as_bytes()).await?;
    stream.flush().await?;
    let mut reply = Vec::new();
    match stream.take(MAX_REPLY_BYTES).read_to_end(&mut reply).await {
        // The server may reset the connection after its reply.
        Err(error) if reply.is_empty() => Err(error),
        _ => Ok(String::from_utf8_lossy(&reply).into_owned()),
    }
}
