//! The last stage: batched orders, and stock that moves to the shards where it is in demand.
//!
//! An item is normally sold on its home shard. Each worker sells a hot item on its own local shard
//! instead, so that the workers do not wait for one lock.

use std::sync::{Arc, Mutex};

use leasehold::{BoxFuture, Result};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::demand::Demand;
use crate::fault::Fault;
use crate::inventory::Inventory;
use crate::shard::{Shard, read_all};
use crate::stock::{ITEMS, SHARDS, Stock, total};

const MAX_BATCH: usize = 256;
/// The units preallocated per recent order. A transfer costs several batches, so it should be rare.
const PREALLOCATION_FACTOR: usize = 16;

/// An order for one unit, represented by the channel for its response.
type Order = oneshot::Sender<Result<bool>>;

/// A queue of orders for each item, and the tasks that serve them.
pub(crate) struct Sharded {
    queues: Vec<mpsc::Sender<Order>>,
    _sellers: JoinSet<()>,
}

impl Sharded {
    pub(crate) fn start(shards: Vec<Shard>, worker: usize) -> Self {
        let (shards, demand) = (Arc::<[Shard]>::from(shards), Arc::default());
        let (mut queues, mut sellers) = (Vec::new(), JoinSet::new());
        for item in 0..ITEMS {
            let (shards, demand) = (Arc::clone(&shards), Arc::clone(&demand));
            let seller = Seller { item, shards, local: worker % SHARDS, demand, sold_out: false };
            let (queue, orders) = mpsc::channel(MAX_BATCH);
            sellers.spawn(seller.run(orders));
            queues.push(queue);
        }
        Self { queues, _sellers: sellers }
    }
}

impl Inventory for Sharded {
    fn buy(&self, item: usize) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let (order, response) = oneshot::channel();
            self.queues[item].send(order).await.expect("the seller is running");
            response.await.expect("the seller responds to every order")
        })
    }
}

/// Serves a worker's orders for one item.
struct Seller {
    item: usize,
    shards: Arc<[Shard]>,
    local: usize,
    demand: Arc<Mutex<Demand>>,
    /// Caches that the item is sold out. It never expires, because a sale has no restocking.
    sold_out: bool,
}

impl Seller {
    /// The orders that arrive during one batch form the next, so batching needs no timer.
    async fn run(mut self, mut orders: mpsc::Receiver<Order>) {
        let mut batch = Vec::new();
        while orders.recv_many(&mut batch, MAX_BATCH).await > 0 {
            let refusal = self.sell(&mut batch).await.map(|()| false);
            batch.drain(..).for_each(|order| drop(order.send(refusal.clone())));
        }
    }

    /// Confirms and removes orders until the batch is empty or the item is sold out.
    async fn sell(&mut self, batch: &mut Vec<Order>) -> Result<()> {
        let item = self.item;
        let demand = {
            let mut demand = self.demand.lock().expect("no seller has panicked");
            demand.record(item, batch.len());
            *demand
        };
        let preferred = if demand.is_hot(item) { self.local } else { item % SHARDS };
        let mut shard = preferred;
        while !self.sold_out {
            let sold = self.shards[shard].sell(item, batch.len()).await?;
            batch.drain(..sold).for_each(|order| drop(order.send(Ok(true))));
            if batch.is_empty() {
                break;
            }
            let wanted = demand.recent_orders(item) * PREALLOCATION_FACTOR;
            match self.rebalance(preferred, wanted).await? {
                Some(next) => shard = next,
                None => self.sold_out = true,
            }
        }
        Ok(())
    }

    /// Moves up to `wanted` units to shard `to`, from the shard that has the most. Returns the
    /// shard to try next, or `None` if the item is sold out.
    async fn rebalance(&self, to: usize, wanted: usize) -> Result<Option<usize>> {
        let records = read_all(&self.shards, self.item).await?;
        // `available` would miss stock that moves between the reads, whereas `sold` only grows.
        if total(&records, |stock| stock.sold) >= total(&records, |stock| stock.initial) {
            return Ok(None);
        }
        self.finish_transfers(&records).await?;
        let from = (0..SHARDS).max_by_key(|&shard| records[shard].available).unwrap_or(to);
        // The last units are sold where they are, or workers would keep taking them from each other.
        if from == to || records[from].available <= MAX_BATCH {
            return Ok(Some(from));
        }
        let sent = self.shards[from].update(self.item, |stock| stock.send(to, wanted)).await?;
        Fault::KillInTransfer.inject();
        self.shards[to].update(self.item, |stock| stock.receive(from, sent)).await?;
        Ok(Some(to))
    }

    /// Delivers all stock in transit. This is the only recovery that a crash requires.
    async fn finish_transfers(&self, records: &[Stock]) -> Result<()> {
        for (from, source) in records.iter().enumerate() {
            for (to, &sent) in source.sent.iter().enumerate() {
                if sent > records[to].received[from] {
                    self.shards[to].update(self.item, |stock| stock.receive(from, sent)).await?;
                }
            }
        }
        Ok(())
    }
}
