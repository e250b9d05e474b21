//! The background task that keeps the addresses of a Sentinel or Cluster deployment current.

use std::sync::{Arc, Once};
use std::time::Duration;

use leasehold_engine::raw::Env;
use leasehold_engine::raw::runtime::{run_unless, timeout_at};
use leasehold_engine::{BoxFuture, Error, Result};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

/// Finds a failover that caused neither a notification nor a lost connection.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const MIN_REFRESH_INTERVAL: Duration = Duration::from_millis(100);
/// Shorter than the connect timeout, so that the caller gets the more specific error.
pub(super) const REFRESH_TIMEOUT: Duration = Duration::from_millis(3500);

/// A deployment whose addresses can change.
pub(super) trait Refresh: Send + Sync + 'static {
    /// Reads the current addresses from the servers.
    fn refresh(self: Arc<Self>) -> BoxFuture<'static, Result<()>>;

    /// Returns the time until the next refresh, unless one is requested earlier.
    fn interval(&self) -> Duration {
        REFRESH_INTERVAL
    }
}

/// Runs [`Refresh::refresh`] periodically and on request, one call at a time.
pub(super) struct Discovery {
    env: Env,
    started: Once,
    requested: Notify,
    last_result: watch::Sender<Result<()>>,
    stopped: CancellationToken,
}

impl Discovery {
    pub(super) fn new(env: &Env) -> Arc<Self> {
        Arc::new(Self {
            env: env.clone(),
            started: Once::new(),
            requested: Notify::new(),
            last_result: watch::Sender::new(Ok(())),
            stopped: CancellationToken::new(),
        })
    }

    /// Starts the task if necessary, and returns the result of its next refresh.
    pub(super) async fn refresh(self: &Arc<Self>, target: &Arc<impl Refresh>) -> Result<()> {
        let mut results = self.last_result.subscribe();
        if self.started.is_completed() {
            self.request_refresh();
        }
        self.started.call_once(|| {
            let task = Arc::clone(self).run(Arc::clone(target));
            let task = run_unless(self.stopped.clone().cancelled_owned(), task);
            self.env.spawn(Box::pin(async move { _ = task.await }));
        });
        match run_unless(self.stopped.cancelled(), results.changed()).await {
            Ok(_) => self.last_result.borrow().clone(),
            Err(()) => Err(Error::closed()),
        }
    }

    /// Makes the task refresh soon.
    pub(super) fn request_refresh(&self) {
        self.requested.notify_one();
    }

    pub(super) fn stop(&self) {
        self.stopped.cancel();
    }

    async fn run(self: Arc<Self>, target: Arc<impl Refresh>) {
        let env = &self.env;
        loop {
            let _previous = self.last_result.send_replace(Arc::clone(&target).refresh().await);
            env.sleep_until(env.now() + MIN_REFRESH_INTERVAL).await;
            let next = env.now() + env.jitter(target.interval());
            timeout_at(env, next, self.requested.notified()).await;
        }
    }
}
