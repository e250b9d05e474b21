//! Detects connections that have died silently, by watching their byte streams.
//!
//! The stream is watched instead of the requests, because the reply to a cancelled request also
//! shows that the server is alive.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use leasehold_engine::raw::limits::MAX_RESPONSE_BYTES;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{BootTime, Env};
use redis::RedisError;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::ByteStream;
use super::reply_limit::ReplyLimit;

/// The recent traffic of one connection.
#[derive(Clone, Copy, Default)]
pub(super) struct Activity {
    pub(super) last_read: BootTime,
    /// The time of the first write since the last read.
    pub(super) unanswered_since: Option<BootTime>,
    has_rejected_reply: bool,
}

impl Activity {
    /// Returns the cause of `error`. The `redis` crate reports every failed read as a broken pipe.
    pub(super) fn explain(&self, error: RedisError) -> RedisError {
        if !self.has_rejected_reply {
            return error;
        }
        let limit = MAX_RESPONSE_BYTES >> 20;
        io::Error::other(format!("the server's response is damaged, or exceeds {limit} MiB")).into()
    }
}

/// A stream that records its [`Activity`], and limits its replies.
pub(super) struct Monitored {
    pub(super) stream: Box<dyn ByteStream>,
    pub(super) env: Env,
    pub(super) activity: Arc<Mutex<Activity>>,
    pub(super) limit: ReplyLimit,
}

impl AsyncRead for Monitored {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        let checked = self.limit.check(&buffer.filled()[start..]);
        *lock(&self.activity) = Activity {
            last_read: self.env.now(),
            unanswered_since: None,
            has_rejected_reply: checked.is_err(),
        };
        Poll::Ready(checked)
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
