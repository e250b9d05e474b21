//! Builds Redis backends for tests that need more than a URL.

use std::sync::Arc;

use leasehold::internal::redis::{self, Connector, RedisConfig, Standalone, TcpConnector};
use leasehold::raw::Env;
use leasehold::raw::queue::QueueBackend;
use leasehold::raw::redis::RedisUrl;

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
    let url = redis_url(url);
    let mut config = RedisUrl::config(&url);
    adjust(&mut config);
    redis_on(
        TcpConnector::new(url),
        &leasehold::raw::default_env().expect("start the runtime"),
        &config,
    )
}

/// Parses a Redis URL.
///
/// # Panics
/// If `url` is not one.
#[must_use]
pub fn redis_url(url: &str) -> RedisUrl {
    leasehold::parse_url(url).expect("a URL").downcast::<RedisUrl>().expect("a Redis URL").clone()
}
