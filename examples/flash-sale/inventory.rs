//! The interface of all four stages.

use std::sync::Arc;

use leasehold::{BoxFuture, Result};

use crate::shard::Shard;
use crate::sharded::Sharded;
use crate::stock::{ITEMS, Stock};

/// The number of concurrent buyers of each worker.
pub(crate) const BUYERS: usize = 32;

pub(crate) trait Inventory: Send + Sync {
    /// Buys one unit. Returns false if the item is sold out.
    ///
    /// After a `Timeout` error, nothing was sold. After any other error, the order is in doubt.
    fn buy(&self, item: usize) -> BoxFuture<'_, Result<bool>>;
}

/// The first three stages lock the item for each order. They differ only in the store's URL.
impl Inventory for Shard {
    fn buy(&self, item: usize) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { Ok(self.sell(item, 1).await? == 1) })
    }
}

/// Connects worker number `worker` to one store, or to one store per shard.
pub(crate) fn connect(urls: &[String], worker: usize) -> Result<Arc<dyn Inventory>> {
    Ok(match urls {
        [url] => Arc::new(Shard::connect(url)?),
        _ => Arc::new(Sharded::start(Shard::connect_all(urls)?, worker)),
    })
}

/// Starts a new sale, with `units` of each item on its home shard. No worker may be running.
pub(crate) async fn reset(shards: &[Shard], units: usize) -> Result<()> {
    for (index, shard) in shards.iter().enumerate() {
        for item in 0..ITEMS {
            let units = if index == item % shards.len() { units } else { 0 };
            shard.update(item, |stock| *stock = Stock::new(units)).await?;
        }
    }
    Ok(())
}

/// Returns the items that a buyer orders, without end. Four orders in five are for item 0.
pub(crate) fn orders(buyer: usize) -> impl Iterator<Item = usize> {
    (buyer..).map(|order| if order % 5 == 0 { 1 + order % (ITEMS - 1) } else { 0 })
}
