//! One store, which holds a lock and a stock record for each item.

use std::sync::Arc;
use std::time::Duration;

use leasehold::raw::{KvStore, Store};
use leasehold::recipes::AdaptiveTtl;
use leasehold::{Client, ClientOptions, Error, ErrorKind, Lease, Name, Result, TokenSource};
use tokio::time::Instant;

use crate::fault::Fault;
use crate::stock::Stock;

pub(crate) struct Shard {
    client: Client,
    store: Arc<dyn Store>,
    timeouts: AdaptiveTtl,
}

impl Shard {
    pub(crate) fn connect(url: &str) -> Result<Self> {
        let env = leasehold::raw::default_env()?;
        let store = leasehold::raw::open(&leasehold::parse_url(url)?, &env)?;
        let mut options = ClientOptions::default();
        // Where the store allows it, hand a lock from buyer to buyer within the process.
        options.defaults.fair = store.capabilities().token_source != TokenSource::Clock;
        // Without a history the ttl is 30 s, for which an early crash would block an item.
        let timeouts = AdaptiveTtl::new();
        (0..5).for_each(|_| timeouts.record_hold(Duration::from_millis(1)));
        Ok(Self { client: Client::from_store(Arc::clone(&store), options)?, store, timeouts })
    }

    pub(crate) fn connect_all(urls: &[String]) -> Result<Vec<Self>> {
        urls.iter().map(|url| Self::connect(url)).collect()
    }

    /// Sells up to `wanted` units, and returns how many were sold.
    pub(crate) async fn sell(&self, item: usize, wanted: usize) -> Result<usize> {
        let sell = |stock: &mut Stock| {
            if stock.available > 0 {
                Fault::KillHoldingLock.inject();
                Fault::PauseBeforeWrite.inject();
            }
            stock.sell(wanted)
        };
        let sold = self.update(item, sell).await?;
        if sold > 0 {
            Fault::KillBeforeConfirming.inject();
        }
        Ok(sold)
    }

    /// Changes an item's record under its lock. After a `Timeout` error, nothing was written.
    ///
    /// The lock makes writers take turns. It cannot stop a holder that was paused beyond its lease,
    /// so the write also requires the version that was read.
    pub(crate) async fn update<T>(
        &self,
        item: usize,
        change: impl Fn(&mut Stock) -> T,
    ) -> Result<T> {
        loop {
            // `with_lock` would cancel a write if the lease is lost, and leave its outcome unknown.
            let lease = self.lock(item).await?;
            let granted = Instant::now();
            let (before, version) = self.read(item).await?;
            let mut stock = before.clone();
            let result = change(&mut stock);
            let done = stock == before || self.write(item, version, &stock).await?;
            self.timeouts.record_hold(granted.elapsed());
            lease.release().await;
            if done {
                return Ok(result);
            }
        }
    }

    /// Returns an item's record and its version.
    pub(crate) async fn read(&self, item: usize) -> Result<(Stock, u64)> {
        let entry = self.kv()?.get(&Name::new(key(item))?).await?;
        let Some(entry) = entry else { return Ok((Stock::default(), 0)) };
        let stock = serde_json::from_slice(&entry.value).map_err(|cause| {
            Error::invalid_input(format!("{} is not a stock record", key(item))).with_source(cause)
        })?;
        Ok((stock, entry.version))
    }

    pub(crate) fn kv(&self) -> Result<&dyn KvStore> {
        let unsupported = || Error::new(ErrorKind::Unsupported, "the store has no key-value API");
        self.store.kv().ok_or_else(unsupported)
    }

    async fn write(&self, item: usize, version: u64, stock: &Stock) -> Result<bool> {
        let value = serde_json::to_vec(stock).expect("a record contains only numbers");
        Ok(self.kv()?.compare_and_set(&Name::new(key(item))?, version, &value, None).await?.0)
    }

    async fn lock(&self, item: usize) -> Result<Lease> {
        let (estimate, started) = (self.timeouts.estimate(), Instant::now());
        let lock = self.client.lock(key(item)).ttl(estimate.ttl).wait(estimate.wait);
        let lease = lock.acquire().await;
        self.timeouts.record_wait(started.elapsed());
        lease
    }
}

/// Returns an item's record on each shard. The reads are not one atomic snapshot.
pub(crate) async fn read_all(shards: &[Shard], item: usize) -> Result<Vec<Stock>> {
    let mut records = Vec::new();
    for shard in shards {
        records.push(shard.read(item).await?.0);
    }
    Ok(records)
}

fn key(item: usize) -> String {
    format!("flash-sale:stock:{item}")
}
