//! Finds out whether a ZooKeeper server is running, even if it accepts no session.
//!
//! During an election a server closes connections without a word, which looks like a wrong URL. It
//! still answers the command `srvr`, if only to say that it is not serving or that it is not allowed.

use std::io;

use futures_util::future::select_ok;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// How those three replies begin.
const REPLIES: [&[u8; 9]; 3] = [b"Zookeeper", b"This ZooK", b"srvr is n"];

/// Returns whether one of `endpoints` replies. A port that requires TLS does not.
pub(super) async fn any_replies(endpoints: &[String]) -> bool {
    select_ok(endpoints.iter().map(|endpoint| Box::pin(ask(endpoint)))).await.is_ok()
}

async fn ask(endpoint: &str) -> io::Result<()> {
    let mut stream = TcpStream::connect(endpoint).await?;
    stream.write_all(b"srvr").await?;
    let mut reply = [0; 9];
    stream.read_exact(&mut reply).await?;
    REPLIES.contains(&&reply).then_some(()).ok_or_else(|| io::ErrorKind::InvalidData.into())
}
