//! TCP and Unix socket connections.
//!
//! Client libraries get these sockets instead of opening their own, because a forked child must
//! close its copy of each. Otherwise the server would still count a dead parent as a subscriber.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use leasehold_engine::raw::sys::fork::CloseOnForkGuard;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::resolver::{Addresses, Answered};
use crate::sys::socket;
use crate::sys::socket::{AsSocket, UnixStream};

/// How long to try one of several addresses before the next.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(1);
/// Some load balancers silently drop a connection that has been idle for a minute.
pub const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// How long the kernel may retransmit after a close. An acquire must not outlive its tombstone.
const RETRANSMIT_AFTER_CLOSE: Duration = Duration::from_secs(5);

/// Connects to `host`. `preferred` is the index of the address to try first. It advances when an
/// address fails, so that all connections that share it lead to the same server.
pub async fn connect(host: Addresses, port: u16, preferred: &AtomicUsize) -> io::Result<Socket> {
    let addresses: Vec<_> = host.list.iter().map(|ip| SocketAddr::new(*ip, port)).collect();
    Socket::new(connect_any(&addresses, preferred).await?, host)
}

/// Connects to the Unix socket at `path`.
pub async fn connect_unix(path: &str) -> io::Result<Socket<UnixStream>> {
    let stream = socket::connect_unix(path).await?;
    Ok(Socket {
        _close_on_fork: CloseOnForkGuard::new(&stream),
        stream,
        answered: None,
        host: Addresses::default(),
    })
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
            let next = self.index.wrapping_add(1);
            let relaxed = Ordering::Relaxed;
            let _ = self.preferred.compare_exchange(self.index, next, relaxed, relaxed);
        }
    }
}

/// A socket that a forked child closes. It offers no vectored writes, which could raise SIGPIPE.
pub struct Socket<S: AsSocket = TcpStream> {
    // Dropped first, before the descriptor's number can be reused.
    _close_on_fork: CloseOnForkGuard,
    stream: S,
    host: Addresses,
    /// Wakes a read when `host` may have become outdated.
    answered: Option<Answered>,
}

impl Socket {
    fn new(stream: TcpStream, host: Addresses) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        let keepalive =
            TcpKeepalive::new().with_time(KEEPALIVE_IDLE).with_interval(KEEPALIVE_INTERVAL);
        SockRef::from(&stream).set_tcp_keepalive(&keepalive)?;
        Ok(Self {
            _close_on_fork: CloseOnForkGuard::new(&stream),
            stream,
            answered: host.answered(),
            host,
        })
    }
}

impl<S: AsSocket> Drop for Socket<S> {
    fn drop(&mut self) {
        let socket = SockRef::from(&self.stream);
        socket::limit_retransmission(&socket, RETRANSMIT_AFTER_CLOSE);
        // A child that was forked just now may not have closed its copy yet.
        let _ = socket.shutdown(Shutdown::Both);
    }
}

impl<S: AsSocket + AsyncRead + Unpin> AsyncRead for Socket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.answered.take_if(|answered| answered.as_mut().poll(context).is_ready());
        self.host.ensure_current()?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsSocket + AsyncWrite + Unpin> AsyncWrite for Socket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.host.ensure_current()?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::net::TcpListener;
    use std::os::fd::AsFd;

    use rustix::net::{AddressFamily, SocketType, sockopt};

    use super::*;

    /// A listener with a full accept queue drops packets, like a broken route.
    #[tokio::test]
    async fn an_unresponsive_address_does_not_hide_the_next() {
        let dead = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
        rustix::net::bind(&dead, &"127.0.0.1:0".parse::<SocketAddr>().unwrap()).unwrap();
        rustix::net::listen(&dead, 0).unwrap();
        let dead = TcpListener::from(dead);
        let good = TcpListener::bind("127.0.0.1:0").unwrap();
        let addresses = [dead.local_addr().unwrap(), good.local_addr().unwrap()];
        let brief = Duration::from_millis(100);
        let fill = || std::net::TcpStream::connect_timeout(&addresses[0], brief).ok();
        let _queued: Vec<_> = std::iter::from_fn(fill).collect();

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
        drop(Socket::new(stream, Addresses::default()).unwrap());
        assert!(sockopt::socket_keepalive(&copy).unwrap());
        assert_eq!(sockopt::tcp_keepidle(&copy).unwrap(), KEEPALIVE_IDLE);
        #[cfg(target_os = "linux")]
        assert_eq!(sockopt::tcp_user_timeout(&copy).unwrap(), 5000);
    }
}
