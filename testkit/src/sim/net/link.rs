//! A client's end of a simulated connection, and the dialling of one.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use leasehold::store::redis::{ByteStream, ConnectionRole, Connector};
use leasehold::sys::BoxFuture;
use leasehold::{Error, ErrorKind};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{Net, Step};
use crate::sim::kernel::Life;

/// What has arrived at a client.
#[derive(Default)]
pub(crate) struct End {
    state: Mutex<Arrived>,
}

#[derive(Default)]
struct Arrived {
    bytes: Vec<u8>,
    over: Option<io::ErrorKind>,
    waker: Option<Waker>,
}

impl End {
    /// These bytes arrived.
    pub(super) fn bytes(&self, bytes: &[u8]) {
        let mut state = self.state();
        state.bytes.extend_from_slice(bytes);
        wake(state);
    }

    /// Nothing comes any more.
    pub(super) fn over(&self, why: io::ErrorKind) {
        let mut state = self.state();
        state.over.get_or_insert(why);
        wake(state);
    }

    fn state(&self) -> MutexGuard<'_, Arrived> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn wake(mut state: MutexGuard<'_, Arrived>) {
    let waker = state.waker.take();
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// One connection, as the client holds it.
pub(super) struct SimLink {
    pub(super) net: Arc<Net>,
    pub(super) id: u64,
    pub(super) end: Arc<End>,
}

impl SimLink {
    fn send(&self, bytes: &[u8]) -> io::Result<()> {
        if let Some(why) = self.end.state().over {
            return Err(why.into());
        }
        self.net.send(self.id, bytes)
    }
}

impl AsyncRead for SimLink {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.end.state();
        let count = state.bytes.len().min(buffer.remaining());
        buffer.put_slice(state.bytes.drain(..count).as_slice());
        match state.over {
            Some(why) if count == 0 && why != io::ErrorKind::UnexpectedEof => {
                return Poll::Ready(Err(why.into()));
            }
            over if count > 0 || over.is_some() => return Poll::Ready(Ok(())),
            _ => {}
        }
        state.waker = Some(context.waker().clone());
        Poll::Pending
    }
}

impl AsyncWrite for SimLink {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(self.send(bytes).map(|()| bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Drop for SimLink {
    fn drop(&mut self) {
        self.net.client_closed(self.id);
    }
}

/// Makes connections from one life of a machine.
pub(crate) struct SimDial {
    pub(crate) net: Arc<Net>,
    pub(crate) life: Life,
}

impl Connector for SimDial {
    fn connect(
        &self,
        purpose: ConnectionRole,
    ) -> BoxFuture<'_, leasehold::Result<Box<dyn ByteStream>>> {
        Box::pin(async move {
            let mut until = self.net.after_trip(|| Step::Connect);
            loop {
                self.net.kernel.sleep(until).await;
                match self.net.connect(self.life, purpose) {
                    Ok((id, end)) => {
                        let net = Arc::clone(&self.net);
                        return Ok(Box::new(SimLink { net, id, end }) as Box<dyn ByteStream>);
                    }
                    // No answer at all: the handshake is sent again.
                    Err(Some(again)) => until = again,
                    Err(None) => {
                        return Err(Error::new(
                            ErrorKind::StoreUnavailable,
                            "connection refused by the simulated server",
                        ));
                    }
                }
            }
        })
    }
}

/// Both, whichever is ready first; the second is dropped with the first's end.
pub(crate) async fn first<T>(
    future: impl Future<Output = T>,
    limit: impl Future<Output = ()>,
) -> Option<T> {
    let (mut future, mut limit) = (std::pin::pin!(future), std::pin::pin!(limit));
    poll_fn(|context| {
        if let Poll::Ready(value) = future.as_mut().poll(context) {
            return Poll::Ready(Some(value));
        }
        limit.as_mut().poll(context).map(|()| None)
    })
    .await
}
