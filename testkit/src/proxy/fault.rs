//! Faults, trigger actions and connection selectors.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// A direction of traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the client to the server.
    ToServer,
    /// From the server to the client.
    ToClient,
}

impl Direction {
    /// Both directions.
    pub const BOTH: [Self; 2] = [Self::ToServer, Self::ToClient];

    pub(super) fn index(self) -> usize {
        match self {
            Self::ToServer => 0,
            Self::ToClient => 1,
        }
    }

    pub(super) fn reverse(self) -> Self {
        match self {
            Self::ToServer => Self::ToClient,
            Self::ToClient => Self::ToServer,
        }
    }
}

/// How the proxy treats incoming bytes. A fault that blocks bytes also blocks the notification that
/// the sender has closed the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Forwards bytes immediately.
    Pass,
    /// Discards bytes, and keeps the connection open. When the fault ends, a connection that lost
    /// bytes is reset, because TCP never delivers a stream with a gap. To avoid that reset, keep
    /// the fault set for the connection.
    BlackHole,
    /// Buffers bytes. When the fault ends, they are forwarded in order, even if the client has
    /// disconnected. If the server has disconnected, use [`super::Proxy::replay`].
    Hold,
    /// Forwards this many more bytes per connection. Then the sender sees a reset and the receiver
    /// sees EOF. With 0, this happens when the next byte arrives.
    CutAfter(u64),
    /// Forwards bytes in order after this delay.
    Delay(Duration),
}

/// What a trigger does when its pattern matches. A match may span two reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Only counts the match, for [`super::Proxy::wait_for`].
    Count,
    /// Discards the matching chunk, and resets both sides.
    Cut,
    /// Holds the matching chunk and all later bytes in that direction of the connection.
    Hold,
    /// Discards the matching chunk and all later bytes in that direction of the connection.
    BlackHole,
    /// Forwards the request and lets the server execute it. Then discards the reply, and resets the
    /// client. Valid only for [`Direction::ToServer`].
    DropReply,
}

type HeadPredicate = dyn Fn(&[u8]) -> bool + Send + Sync;

/// Selects among current and future connections.
#[derive(Clone)]
pub enum Selector {
    /// All connections.
    All,
    /// The n-th accepted connection, counting from 1.
    Number(u64),
    /// Connections for which the predicate accepts the client's first bytes.
    FirstBytes(Arc<HeadPredicate>),
}

/// How many of a client's first bytes are kept for [`Selector::FirstBytes`].
pub(super) const MAX_HEAD_LEN: usize = 16 * 1024;

impl Selector {
    /// Selects connections whose client sent `pattern` within its first 16 KiB.
    #[must_use]
    pub fn containing(pattern: impl AsRef<[u8]>) -> Self {
        let pattern = pattern.as_ref().to_owned();
        Self::FirstBytes(Arc::new(move |head| find(head, &pattern).is_some()))
    }

    pub(super) fn matches(&self, number: u64, head: &[u8]) -> bool {
        match self {
            Self::All => true,
            Self::Number(selected) => *selected == number,
            Self::FirstBytes(predicate) => predicate(head),
        }
    }
}

impl fmt::Debug for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("All"),
            Self::Number(number) => write!(f, "Number({number})"),
            Self::FirstBytes(_) => f.write_str("FirstBytes"),
        }
    }
}

/// Returns the offset of the first occurrence of `pattern` in `bytes`.
pub(super) fn find(bytes: &[u8], pattern: &[u8]) -> Option<usize> {
    bytes.windows(pattern.len()).position(|window| window == pattern)
}
