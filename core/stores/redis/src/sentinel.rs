//! Finds the primary through Sentinels, follows its failovers, and confirms that it is still the primary.
//!
//! This extends the client guidelines in the Redis documentation ("Sentinel client spec"), which
//! trust the first Sentinel that responds. That one may be partitioned together with the old primary,
//! which then accepts writes for as long as the partition lasts. `witnesses.rs` has the rules that
//! choose and confirm the primary, and `backend.rs` limits leases accordingly.

mod backend;
mod diagnose;
mod report;
mod service;
mod witnesses;

use std::sync::Arc;

use leasehold_engine::raw::Env;
use leasehold_engine::raw::queue::QueueBackend;
use leasehold_engine::{BoxFuture, Result};
use tokio_util::sync::CancellationToken;

use self::backend::SentinelBackend;
use self::service::Service;
use super::{
    ByteStream, ConnectionRole, Connector, RedisConfig, RedisUrl, Seeds, SentinelService,
    Standalone,
};

/// Creates the backend for the primary of a service.
pub(super) fn open(
    url: &RedisUrl,
    seeds: &Seeds,
    settings: &SentinelService,
    env: &Env,
    config: &RedisConfig,
) -> Arc<dyn QueueBackend> {
    let service = Arc::new(Service::new(url, &seeds.addresses, settings, env, config));
    let connector = Arc::new(PrimaryConnector(Arc::clone(&service)));
    let transport = Arc::new(Standalone::new(connector, env, config));
    let inner = super::open(Arc::clone(&transport) as _, env, config);
    Arc::new(SentinelBackend { inner, transport, service })
}

/// Connects to the current primary of a service.
struct PrimaryConnector(Arc<Service>);

impl Connector for PrimaryConnector {
    fn connect(&self, role: ConnectionRole) -> BoxFuture<'_, Result<Box<dyn ByteStream>>> {
        Box::pin(async move { self.0.connector().await?.connect(role).await })
    }

    fn replaced(&self) -> CancellationToken {
        self.0.replaced()
    }

    fn close(&self) {
        self.0.close();
    }
}
