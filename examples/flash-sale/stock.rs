//! The record of one item on one shard. Each change is a single atomic write of this record.

use serde::{Deserialize, Serialize};

/// The number of items on sale. An item is identified by its index.
pub(crate) const ITEMS: usize = 4;
/// The number of shards in the last stage.
pub(crate) const SHARDS: usize = 4;

/// Two shards cannot be written atomically, so a transfer has two steps: [`send`](Self::send) and
/// [`receive`](Self::receive). Both sides keep running totals. Their difference is the stock in
/// transit, so any process can finish a transfer, and finishing it twice changes nothing.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Stock {
    /// The units that were put on sale on this shard.
    pub(crate) initial: usize,
    pub(crate) available: usize,
    pub(crate) sold: usize,
    /// The total sent to each shard.
    pub(crate) sent: [usize; SHARDS],
    /// The total received from each shard.
    pub(crate) received: [usize; SHARDS],
}

impl Stock {
    pub(crate) fn new(units: usize) -> Self {
        Self { initial: units, available: units, ..Self::default() }
    }

    /// Sells up to `wanted` units, and returns how many were sold.
    pub(crate) fn sell(&mut self, wanted: usize) -> usize {
        let units = wanted.min(self.available);
        self.available -= units;
        self.sold += units;
        units
    }

    /// Sends up to `wanted` units to shard `to`, but keeps at least half. Returns the running total.
    pub(crate) fn send(&mut self, to: usize, wanted: usize) -> usize {
        let units = wanted.min(self.available / 2);
        self.available -= units;
        self.sent[to] += units;
        self.sent[to]
    }

    /// Adds the part of shard `from`'s running total that has not been received yet.
    pub(crate) fn receive(&mut self, from: usize, total: usize) {
        let units = total.saturating_sub(self.received[from]);
        self.available += units;
        self.received[from] += units;
    }
}

/// Returns the sum of `field` over an item's records.
pub(crate) fn total(records: &[Stock], field: impl Fn(&Stock) -> usize) -> usize {
    records.iter().map(field).sum()
}
