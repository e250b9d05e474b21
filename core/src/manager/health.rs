//! Store health checks.

use std::time::Duration;

use leasehold_engine::raw::limits::REQUEST_TIMEOUT;
use leasehold_engine::raw::runtime::timeout_at;

use super::sharding::Shard;
use crate::{Capabilities, Client, Error, StoreUrl};

/// The result of a health check of one store.
#[derive(Debug)]
#[non_exhaustive]
pub struct StoreHealth {
    /// The store's name in the configuration.
    pub store: String,
    /// The store's URL, with credentials redacted.
    pub url: String,
    /// The duration of the ping, or `None` if the check failed.
    pub round_trip: Option<Duration>,
    /// The store's capabilities, or `None` if it cannot be opened.
    pub capabilities: Option<Capabilities>,
    /// The error, if the ping failed or a shard's fingerprint could not be verified.
    pub error: Option<Error>,
    /// The number of leases that this process holds in the store through the manager.
    pub held: usize,
    /// The number of this process's acquires in the store that are in flight or waiting.
    pub waiting: usize,
}

impl StoreHealth {
    /// Returns whether the check succeeded.
    #[must_use]
    pub fn is_reachable(&self) -> bool {
        self.round_trip.is_some()
    }
}

pub(super) async fn health_of(store: &str, client: &Client, shard: Option<&Shard>) -> StoreHealth {
    let ping = async {
        let env = client.env()?;
        let started = env.now();
        client.ping().await?;
        let elapsed = env.now().since(started);
        if let Some(shard) = shard {
            let verified = timeout_at(&env, started + REQUEST_TIMEOUT, shard.verify()).await;
            verified.ok_or_else(Error::no_response)??;
        }
        Ok(elapsed)
    };
    let (round_trip, error) = match ping.await {
        Ok(elapsed) => (Some(elapsed), None),
        Err(error) => (None, Some(error)),
    };
    let (held, waiting) = client.counts();
    StoreHealth {
        store: store.to_owned(),
        url: client.url().map(StoreUrl::to_string).unwrap_or_default(),
        round_trip,
        capabilities: client.capabilities().ok(),
        error,
        held,
        waiting,
    }
}
