//! A worker's recent demand for each item, which identifies the hot items.

use crate::stock::ITEMS;

/// The counts are halved when their sum reaches this, so that old orders fade, as in TinyLFU.
const WINDOW: usize = 8192;
/// An item with fewer recent orders is not hot, whatever its share.
const MIN_HOT_ORDERS: usize = 16;

#[derive(Clone, Copy, Default)]
pub(crate) struct Demand([usize; ITEMS]);

impl Demand {
    pub(crate) fn record(&mut self, item: usize, orders: usize) {
        self.0[item] += orders;
        if self.total() >= WINDOW {
            self.0 = self.0.map(|count| count / 2);
        }
    }

    pub(crate) fn recent_orders(&self, item: usize) -> usize {
        self.0[item]
    }

    /// Returns whether the item has at least a third of the recent orders.
    pub(crate) fn is_hot(&self, item: usize) -> bool {
        self.0[item] >= MIN_HOT_ORDERS.max(self.total() / 3)
    }

    fn total(&self) -> usize {
        self.0.iter().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hot_item_follows_recent_orders() {
        let mut demand = Demand::default();
        for hot in [0, 1] {
            (0..2 * WINDOW).for_each(|_| demand.record(hot, 1));
            assert!(demand.is_hot(hot) && !demand.is_hot(1 - hot));
        }
    }
}
