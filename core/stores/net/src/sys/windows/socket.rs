//! What differs between the systems' stream sockets.

use std::io;
pub(crate) use std::os::windows::io::AsSocket;
use std::time::Duration;

use socket2::SockRef;

/// Tokio has no Unix sockets on Windows, so no such value is ever created.
pub type UnixStream = tokio::net::TcpStream;

pub(crate) async fn connect_unix(_path: &str) -> io::Result<UnixStream> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "Unix sockets are not supported on Windows"))
}

/// Windows gives up after five retransmissions anyway.
pub(crate) fn limit_retransmission(_socket: &SockRef<'_>, _limit: Duration) {}
