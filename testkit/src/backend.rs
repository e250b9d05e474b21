//! Builds Redis backends for tests that need more than a URL.

use std::sync::{Arc, mpsc};

use futures_util::FutureExt;
use futures_util::future::{join_all, maybe_done};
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
    let env = leasehold::raw::default_env().expect("start the runtime");
    redis_on(TcpConnector::new(url, &env), &env, &config)
}

/// Parses a Redis URL.
///
/// # Panics
/// If `url` is not one.
#[must_use]
pub fn redis_url(url: &str) -> RedisUrl {
    leasehold::parse_url(url).expect("a URL").downcast::<RedisUrl>().expect("a Redis URL").clone()
}

/// Runs `requests`, all of which are queued before any is sent. It blocks the I/O thread meanwhile.
///
/// # Panics
/// If that thread cannot be started.
pub fn queued_together<F: Future>(requests: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let (blocked, is_blocked) = mpsc::channel();
    let (resume, is_resumed) = mpsc::channel::<()>();
    let block = async move {
        let _ = blocked.send(());
        let _ = is_resumed.recv();
    };
    leasehold::internal::spawn(block).expect("start the runtime");
    is_blocked.recv().expect("the I/O thread runs");
    let mut requests: Vec<_> =
        requests.into_iter().map(|each| Box::pin(maybe_done(each))).collect();
    requests.iter_mut().for_each(|request| _ = request.now_or_never());
    drop(resume);
    leasehold::block_on(join_all(&mut requests));
    requests.iter_mut().filter_map(|request| request.as_mut().take_output()).collect()
}
