//! What differs between the systems' stream sockets.

use std::io;
pub(crate) use std::os::fd::AsFd as AsSocket;
use std::time::Duration;

use socket2::SockRef;
pub use tokio::net::UnixStream;

pub(crate) async fn connect_unix(path: &str) -> io::Result<UnixStream> {
    UnixStream::connect(path).await
}

/// Makes the kernel give up on unacknowledged data after `limit`, where it can.
#[cfg_attr(target_vendor = "apple", allow(unused_variables))]
pub(crate) fn limit_retransmission(socket: &SockRef<'_>, limit: Duration) {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let _ = socket.set_tcp_user_timeout(Some(limit));
}
