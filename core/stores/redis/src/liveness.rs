//! Detects connections that have died silently, by watching their byte streams.
//!
//! The stream is watched instead of the requests, because the reply to a cancelled request also
//! shows that the server is alive.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{BootTime, Env};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::ByteStream;

/// The recent traffic of one connection.
#[derive(Clone, Copy, Default)]
pub(super) struct Activity {
    pub(super) last_read: BootTime,
    /// The time of the first write since the last read.
    pub(super) unanswered_since: Option<BootTime>,
}

/// A stream that records its [`Activity`].
pub(super) struct Monitored {
    pub(super) stream: Box<dyn ByteStream>,
    pub(super) env: Env,
    pub(super) activity: Arc<Mutex<Activity>>,
}

impl AsyncRead for Monitored {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        *lock(&self.activity) = Activity { last_read: self.env.now(), unanswered_since: None };
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Monitored {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        lock(&self.activity).unanswered_since.get_or_insert_with(|| self.env.now());
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
