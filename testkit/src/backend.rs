//! Builds Redis backends for tests that need more than a URL.

use std::sync::Arc;

use leasehold::StoreUrl;
use leasehold::store::queue::QueueBackend;
use leasehold::store::redis::{self, Connector, RedisConfig, RedisUrl, Standalone, TcpConnector};
use leasehold::sys::Env;

/// Creates a Redis backend whose connections come from `connector`.
#[must_use]
pub fn redis_on(
    connector: impl Connector + 'static,
    env: &Env,
    config: &RedisConfig,
) -> Arc<dyn QueueBackend> {
    redis::open(Arc::new(Standalone::new(Arc::new(connector), env, config)), env, config)
}

/// Creates the Redis backend for `url`, with a configuration that `adjust` may change.
///
/// # Panics
/// If `url` is not a Redis URL.
pub fn redis_at(url: &str, adjust: impl FnOnce(&mut RedisConfig)) -> Arc<dyn QueueBackend> {
    let Ok(StoreUrl::Redis(url)) = StoreUrl::parse(url) else { panic!("not a Redis URL") };
    let mut config = RedisUrl::config(&url);
    adjust(&mut config);
    redis_on(
        TcpConnector::new(url),
        &leasehold::runtime::default_env().expect("start the runtime"),
        &config,
    )
}
