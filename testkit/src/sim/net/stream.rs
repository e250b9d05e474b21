//! The client's side of a simulated connection.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use leasehold::internal::redis::{ByteStream, Connector};
use leasehold::raw::redis::ConnectionRole;
use leasehold::{BoxFuture, Error, ErrorKind};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::network::ConnectError;
use super::{Network, Phase};
use crate::sim::scheduler::Incarnation;

/// The data that has arrived at a client and has not been read yet.
#[derive(Default)]
pub(super) struct ReceiveBuffer(Mutex<Received>);

#[derive(Default)]
struct Received {
    bytes: Vec<u8>,
    is_reset: bool,
    reader: Option<Waker>,
}

impl ReceiveBuffer {
    /// Appends `bytes`, followed by a connection reset if `is_reset` is set, and wakes the reader.
    pub(super) fn deliver(&self, bytes: &[u8], is_reset: bool) {
        let mut state = self.state();
        state.bytes.extend_from_slice(bytes);
        state.is_reset |= is_reset;
        let reader = state.reader.take();
        drop(state);
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    fn state(&self) -> MutexGuard<'_, Received> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct SimStream {
    net: Arc<Network>,
    id: u64,
    received: Arc<ReceiveBuffer>,
}

impl AsyncRead for SimStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.received.state();
        let count = state.bytes.len().min(buffer.remaining());
        if count > 0 {
            buffer.put_slice(state.bytes.drain(..count).as_slice());
            Poll::Ready(Ok(()))
        } else if state.is_reset {
            Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()))
        } else {
            state.reader = Some(context.waker().clone());
            Poll::Pending
        }
    }
}

impl AsyncWrite for SimStream {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.received.state().is_reset {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        Poll::Ready(self.net.send(self.id, bytes).map(|()| bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Drop for SimStream {
    fn drop(&mut self) {
        self.net.close_from_client(self.id);
    }
}

/// Opens connections from one process.
pub(crate) struct SimConnector {
    pub(crate) net: Arc<Network>,
    pub(crate) process: Incarnation,
}

impl Connector for SimConnector {
    fn connect(
        &self,
        role: ConnectionRole,
    ) -> BoxFuture<'_, leasehold::Result<Box<dyn ByteStream>>> {
        Box::pin(async move {
            let mut arrival = self.net.arrival_time(|| Phase::Connect);
            loop {
                self.net.scheduler.sleep_until(arrival).await;
                match self.net.connect(self.process, role) {
                    Ok((id, received)) => {
                        let net = Arc::clone(&self.net);
                        return Ok(Box::new(SimStream { net, id, received }) as Box<dyn ByteStream>);
                    }
                    Err(ConnectError::NoResponse { retry_at }) => arrival = retry_at,
                    Err(ConnectError::Refused) => {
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
