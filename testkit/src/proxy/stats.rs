//! Traffic statistics, which let tests wait for an event instead of sleeping.

use std::collections::BTreeMap;
use std::ops::AddAssign;

/// Byte counts for one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ByteCounts {
    /// Bytes read from the sender.
    pub received: u64,
    /// Bytes written to the receiver.
    pub delivered: u64,
    /// Bytes discarded by a fault, or because the receiver had disconnected.
    pub discarded: u64,
    /// Bytes currently held.
    pub held: u64,
}

impl AddAssign for ByteCounts {
    fn add_assign(&mut self, other: Self) {
        self.received += other.received;
        self.delivered += other.delivered;
        self.discarded += other.discarded;
        self.held += other.held;
    }
}

/// The state of one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionStats {
    /// Whether the client's side is open.
    pub client_open: bool,
    /// Whether the server's side is open.
    pub server_open: bool,
    /// Traffic to the server.
    pub to_server: ByteCounts,
    /// Traffic to the client.
    pub to_client: ByteCounts,
}

/// Statistics since the proxy started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// The number of accepted client connections.
    pub accepted: u64,
    /// The number of accepted connections for which the server was unreachable.
    pub unreachable: u64,
    /// The number of connections terminated by a fault.
    pub cut: u64,
    /// Traffic to the server, including closed connections.
    pub to_server: ByteCounts,
    /// Traffic to the client, including closed connections.
    pub to_client: ByteCounts,
    /// The current connections by number, including half-open ones.
    pub connections: BTreeMap<u64, ConnectionStats>,
    pub(super) fired: BTreeMap<u64, u64>,
}

impl Stats {
    /// Returns how often a trigger has fired. See [`super::Proxy::add_trigger`].
    #[must_use]
    pub fn fired(&self, trigger: u64) -> u64 {
        self.fired.get(&trigger).copied().unwrap_or_default()
    }

    /// Returns the number of connections whose client side is open.
    #[must_use]
    pub fn open(&self) -> usize {
        self.connections.values().filter(|connection| connection.client_open).count()
    }
}
