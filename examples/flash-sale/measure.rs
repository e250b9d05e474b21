//! Measures one stage. The workers share this process, but each has its own connections.

use std::sync::Arc;
use std::time::Duration;

use leasehold::Name;
use tokio::task::{JoinSet, yield_now};
use tokio::time::Instant;

use crate::Result;
use crate::audit::{Receipts, outcome};
use crate::inventory::{self, BUYERS, Inventory};
use crate::shard::Shard;

pub(crate) const WORKERS: usize = 4;
/// Enough never to sell out, because refusals would inflate the throughput.
const UNITS: usize = 1_000_000_000;

pub(crate) struct Figures {
    /// Confirmed orders per second.
    pub(crate) throughput: f64,
    pub(crate) p99: Duration,
    /// Writes per second, without locks or contention.
    pub(crate) store_limit: f64,
}

pub(crate) async fn measure(urls: &[String], duration: Duration) -> Result<Figures> {
    let shards = Shard::connect_all(urls)?;
    inventory::reset(&shards, UNITS).await?;
    let (started, mut buyers) = (Instant::now(), JoinSet::new());
    for worker in 0..WORKERS {
        let inventory = inventory::connect(urls, worker)?;
        for buyer in 0..BUYERS {
            buyers.spawn(buy_until(Arc::clone(&inventory), buyer, started + duration));
        }
    }
    let results = buyers.join_all().await;
    let elapsed = started.elapsed().as_secs_f64();

    let (mut receipts, mut latencies) = (Receipts::default(), Vec::new());
    for orders in results {
        for (item, outcome, latency) in orders? {
            receipts.record("ordered", item);
            receipts.record(outcome, item);
            latencies.push(latency);
        }
    }
    receipts.audit(&shards, UNITS).await?;
    latencies.sort_unstable();
    Ok(Figures {
        throughput: receipts.confirmed.iter().sum::<usize>() as f64 / elapsed,
        p99: latencies[latencies.len() * 99 / 100],
        store_limit: store_limit(urls, duration).await?,
    })
}

/// Places one order after another. Returns the item, outcome and latency of each.
async fn buy_until(
    inventory: Arc<dyn Inventory>,
    buyer: usize,
    end: Instant,
) -> leasehold::Result<Vec<(usize, &'static str, Duration)>> {
    let mut orders = Vec::new();
    for item in inventory::orders(buyer) {
        let started = Instant::now();
        // An embedded store responds without yielding, which would let one buyer run alone.
        yield_now().await;
        orders.push((item, outcome(&inventory.buy(item).await)?, started.elapsed()));
        if Instant::now() >= end {
            break;
        }
    }
    Ok(orders)
}

/// Returns the rate of compare-and-set writes if each buyer has a key of its own.
async fn store_limit(urls: &[String], duration: Duration) -> Result<f64> {
    let (started, mut writers) = (Instant::now(), JoinSet::<leasehold::Result<u32>>::new());
    for worker in 0..WORKERS {
        let shard = Arc::new(Shard::connect(&urls[worker % urls.len()])?);
        for buyer in 0..BUYERS {
            let name = Name::new(format!("flash-sale:limit:{worker}:{buyer}"))?;
            let shard = Arc::clone(&shard);
            writers.spawn(async move {
                let (mut version, mut writes) = (0, 0);
                while started.elapsed() < duration {
                    let write = shard.kv()?.compare_and_set(&name, version, b"1", None);
                    let (written, entry) = write.await?;
                    version = entry.map_or(0, |entry| entry.version);
                    writes += u32::from(written);
                    yield_now().await;
                }
                Ok(writes)
            });
        }
    }
    let writes = writers.join_all().await.into_iter().sum::<leasehold::Result<u32>>()?;
    Ok(f64::from(writes) / started.elapsed().as_secs_f64())
}
