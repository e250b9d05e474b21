//! The circuit breaker, which decides when `on_unavailable` applies, and ends degraded leases.
//!
//! A failed or unanswered request only starts the probes. It is weak evidence: its connection may
//! have been closed while idle, or this process may have been paused. The breaker opens once
//! several probe intervals have passed without a successful probe. It closes at the first response
//! to a probe, or at the first grant. Callers' requests never serve as probes, so no caller has to
//! wait for one while the breaker is open.
//!
//! Only caches, rate limiters, and acquires whose policy is `fail` or `local` consult the breaker or
//! start its probes.

use std::future::pending;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::SetOnce;
use tokio_util::sync::CancellationToken;

use super::{LeaseState, Runtime};
use crate::options::REQUEST_TIMEOUT;
use crate::runtime::{limit_after, run_unless, timeout_at};
use crate::store::Store;
use crate::sys::{BoxFuture, lock};
use crate::{Error, ErrorKind, LostReason, Name, Result, RetryPolicy};

/// How often a pending call checks whether the store still responds.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The circuit breaker of one client.
pub(crate) struct CircuitBreaker {
    runtime: Arc<Runtime>,
    store: Arc<dyn Store>,
    policy: RetryPolicy,
    /// Present while the store is being probed.
    outage: Mutex<Option<Arc<Outage>>>,
}

/// A suspected or confirmed outage.
#[derive(Default)]
pub(crate) struct Outage {
    /// The error of the probe that confirmed the outage, and so opened the breaker.
    cause: SetOnce<Error>,
    ended: CancellationToken,
    degraded: Mutex<Vec<Weak<LeaseState>>>,
}

impl CircuitBreaker {
    pub(crate) fn new(runtime: Arc<Runtime>, store: Arc<dyn Store>, policy: RetryPolicy) -> Self {
        Self { runtime, store, policy, outage: Mutex::default() }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.outage().is_some_and(|outage| outage.cause.initialized())
    }

    /// Runs `work` until the breaker opens. If it is open already, `work` sends nothing.
    pub(crate) async fn until_open<T>(
        self: &Arc<Self>,
        shutdown: &CancellationToken,
        work: BoxFuture<'_, Result<T>>,
    ) -> Result<Result<T>, Arc<Outage>> {
        let result = run_unless(self.opened(shutdown), work).await?;
        if result.is_err() {
            // Otherwise calls that end quickly would never open the breaker.
            self.probe_if_failing(shutdown);
        }
        Ok(result)
    }

    /// Waits until the breaker is open, and starts the probes if the store stops responding.
    async fn opened(self: &Arc<Self>, shutdown: &CancellationToken) -> Arc<Outage> {
        let env = &self.runtime.env;
        loop {
            if let Some(outage) = self.confirmed_outage().await {
                return outage;
            }
            env.sleep_until(env.now() + CHECK_INTERVAL).await;
            self.probe_if_failing(shutdown);
        }
    }

    /// Waits for the result of the current probes. Returns `None` if there are none, or if the
    /// store responds.
    pub(crate) async fn confirmed_outage(&self) -> Option<Arc<Outage>> {
        let outage = self.outage()?;
        run_unless(outage.ended(), outage.cause.wait()).await.ok()?;
        Some(outage)
    }

    /// Starts the probes if the latest requests have failed. They stop at `shutdown`.
    fn probe_if_failing(self: &Arc<Self>, shutdown: &CancellationToken) {
        if !self.store.availability().is_failing(CHECK_INTERVAL / 2) {
            return;
        }
        let outage = match &mut *lock(&self.outage) {
            Some(_) => return,
            none => Arc::clone(none.insert(Arc::default())),
        };
        let breaker = Arc::downgrade(self);
        let shutdown = shutdown.clone();
        self.runtime.env.spawn(Box::pin(async move {
            let probes = run_unless(outage.ended(), probe(&breaker, &outage));
            let reason = match run_unless(shutdown.cancelled(), probes).await {
                Ok(_) => LostReason::StoreRecovered,
                Err(()) => LostReason::Shutdown,
            };
            if let Some(breaker) = breaker.upgrade() {
                breaker.end(&outage, reason);
            }
        }));
    }

    /// Closes the breaker. When this returns, all degraded leases are lost.
    pub(crate) fn close(&self, reason: LostReason) {
        if let Some(outage) = self.outage() {
            self.end(&outage, reason);
        }
    }

    fn end(&self, outage: &Arc<Outage>, reason: LostReason) {
        outage.ended.cancel();
        let leases: Vec<_> = lock(&outage.degraded).iter().filter_map(Weak::upgrade).collect();
        for lease in leases {
            if self.runtime.watchdog.lose(&lease, reason) {
                self.runtime.watchdog.release_in_background(&lease);
            }
        }
        // Removed last, so that a concurrent `close` cannot return while a lease is still held.
        let removed = lock(&self.outage).take_if(|current| Arc::ptr_eq(current, outage));
        if removed.is_some() && outage.cause.initialized() && reason != LostReason::Shutdown {
            self.runtime
                .env
                .log(|| tracing::info!("the store responds again; circuit breaker closed"));
        }
    }

    fn outage(&self) -> Option<Arc<Outage>> {
        lock(&self.outage).clone()
    }
}

impl Outage {
    /// Completes when the outage has ended.
    pub(crate) async fn ended(&self) {
        self.ended.cancelled().await;
    }

    /// Makes a degraded lease end with this outage. Returns false if the outage has ended already.
    pub(crate) fn admit(&self, lease: &Arc<LeaseState>) -> bool {
        let mut degraded = lock(&self.degraded);
        degraded.retain(|lease| lease.strong_count() > 0);
        degraded.push(Arc::downgrade(lease));
        !self.ended.is_cancelled()
    }

    /// Returns the error for a call that fails because of this outage.
    pub(crate) fn error(&self, name: &Name) -> Error {
        self.error_with(format!("cannot acquire lock {name}: the store is unavailable"))
    }

    pub(crate) fn error_with(&self, message: String) -> Error {
        let cause = self.cause.get().cloned().unwrap_or_else(Error::no_response);
        Error::new(ErrorKind::StoreUnavailable, message).with_source(cause)
    }
}

/// Pings the store once per interval, until it responds or the client is dropped.
///
/// A probe outlives its interval, because connecting may take longer than that. Intervals are
/// counted instead of measuring time, so that a pause of this process counts only once.
async fn probe(breaker: &Weak<CircuitBreaker>, outage: &Outage) {
    let parts =
        |it: Arc<CircuitBreaker>| (it.runtime.env.clone(), Arc::clone(&it.store), it.policy);
    let Some((env, store, policy)) = breaker.upgrade().map(parts) else { return };
    let mut probes = FuturesUnordered::new();
    let mut failures = 0_u32;
    let first_sent = env.now();
    while breaker.strong_count() > 0 {
        let started = env.now();
        let mut error = None;
        probes.push(ping(&*store));
        let response = async {
            loop {
                match probes.next().await {
                    Some(Err(cause)) if cause.kind() == ErrorKind::StoreUnavailable => {
                        error = Some(cause);
                    }
                    // Any other error, such as a wrong password, is not an outage.
                    Some(_) => return,
                    None => pending().await,
                }
            }
        };
        if timeout_at(&env, started + policy.probe_interval, response).await.is_some() {
            return;
        }
        if error.is_none() && store.last_response_at() > started {
            // The store is working through earlier requests.
            failures = 0;
            continue;
        }
        failures = failures.saturating_add(1);
        let limit = limit_after(store.availability().env(), Duration::ZERO, first_sent);
        if error.is_none() && started + policy.probe_interval <= limit {
            // The store has recently been as slow as this, or its name is being looked up.
            continue;
        }
        let error = error.unwrap_or_else(Error::no_response);
        if failures >= policy.breaker_threshold && outage.cause.set(error.clone()).is_ok() {
            env.log(
                move || tracing::warn!(%error, "the store is unavailable; circuit breaker opened"),
            );
        }
    }
}

fn ping(store: &dyn Store) -> BoxFuture<'_, Result<()>> {
    Box::pin(store.request(REQUEST_TIMEOUT + store.availability().time_to_wake(), store.ping()))
}
