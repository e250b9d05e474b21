//! A distributed rate limiter.
//!
//! A store that implements [`RateLimitStore`](crate::store::RateLimitStore) decides each request by
//! itself. On the others, the client applies the same rules to a key-value entry.

mod batch;
mod clock;
mod state;

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;

use super::deadline_after;
use crate::client::KvClient;
use crate::options::MAX_WAIT;
use crate::runtime::{run_unless, timeout_at};
use crate::store::{RateAlgorithm, RateDecision, RateOperation, RateRequest};
use crate::sys::{BootTime, Env, ForkSafeOnce};
use crate::{Client, Error, ErrorKind, Name, Result};

pub(super) const RECORD_TAG: &str = "rate_limiter";
/// Lua counts in doubles, which still resolve a thousandth of a permit at this size.
const MAX_PERMITS: u64 = 1_000_000_000_000;
const MIN_WINDOW: Duration = Duration::from_millis(1);

/// Limits how many permits all clients together can take per window.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::connect("memory://")?;
/// let limiter = client.rate_limiter("api:alice", 100, std::time::Duration::from_secs(60));
/// assert_eq!(limiter.try_acquire(70).await?.remaining, 30);
/// assert!(!limiter.try_acquire(70).await?.allowed);
/// # Ok(()) }) }
/// ```
#[derive(Clone)]
pub struct RateLimiter {
    client: Client,
    name: Result<Name, String>,
    limit: u64,
    window: Duration,
    algorithm: RateAlgorithm,
    burst: Option<u64>,
    fail_open: bool,
    /// Queues the waiters of this handle and its clones, so that only the first one polls the store.
    queue: Arc<ForkSafeOnce<Mutex<()>>>,
}

impl Client {
    /// Creates a handle on a rate limiter that admits `limit` permits per `window`.
    ///
    /// The limit is from 1 to 10^12, and the window from 1 ms to 365 days. They and the name are
    /// validated on first use. A handle is cheap, so each user or tenant can have a name.
    pub fn rate_limiter(&self, name: impl AsRef<str>, limit: u64, window: Duration) -> RateLimiter {
        RateLimiter {
            client: self.clone(),
            name: Name::from_caller(name).map_err(|error| error.message().to_owned()),
            limit,
            window,
            algorithm: RateAlgorithm::default(),
            burst: None,
            fail_open: false,
            queue: Arc::default(),
        }
    }
}

impl RateLimiter {
    /// Sets the algorithm. The default is the sliding window.
    #[must_use]
    pub fn algorithm(mut self, algorithm: RateAlgorithm) -> Self {
        self.algorithm = algorithm;
        self
    }

    /// Sets how many permits a token bucket holds. The default is the limit.
    #[must_use]
    pub fn burst(mut self, burst: u64) -> Self {
        self.burst = Some(burst);
        self
    }

    /// Sets whether calls are allowed while the store is unavailable, with no permits remaining. By
    /// default they fail. They always do if the client has never reached its store.
    #[must_use]
    pub fn fail_open(mut self, fail_open: bool) -> Self {
        self.fail_open = fail_open;
        self
    }

    /// Takes `weight` permits if they are all available, without waiting for them.
    ///
    /// A call that is cancelled, or that fails with a store error, may have taken its permits.
    ///
    /// A denial is not an error, so ignoring the decision is a warning:
    ///
    /// ```compile_fail
    /// #![deny(unused_must_use)]
    /// async fn handle(limiter: leasehold::recipes::RateLimiter) -> leasehold::Result<()> {
    ///     limiter.try_acquire(1).await?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// * [`InvalidInput`](ErrorKind::InvalidInput) if `weight` is zero or could never be admitted,
    ///   the name or an option is invalid, or the name is in use with another algorithm or window.
    /// * [`Unsupported`](ErrorKind::Unsupported) if the store has no KV support.
    /// * [`StoreUnavailable`](ErrorKind::StoreUnavailable) once an outage is
    ///   [known](crate::RetryPolicy::breaker_threshold).
    pub async fn try_acquire(&self, weight: u64) -> Result<RateDecision> {
        let kv_client = self.client.kv_client()?;
        let request = self.request(&kv_client.runtime.env, RateOperation::Take, weight)?;
        self.decide_or_fail_fast(&kv_client, &request).await
    }

    /// Returns whether `weight` permits are available now, and how many are, without taking any.
    ///
    /// # Errors
    /// The errors of [`try_acquire`](Self::try_acquire).
    pub async fn peek(&self, weight: u64) -> Result<RateDecision> {
        let kv_client = self.client.kv_client()?;
        let request = self.request(&kv_client.runtime.env, RateOperation::Peek, weight)?;
        self.decide_or_fail_fast(&kv_client, &request).await
    }

    /// Frees all permits, for example after a successful login. A call that is waiting in
    /// [`acquire`](Self::acquire) notices that only when its delay has passed.
    ///
    /// # Errors
    /// The errors of [`try_acquire`](Self::try_acquire). It never [fails open](Self::fail_open).
    pub async fn reset(&self) -> Result<()> {
        let kv_client = self.client.kv_client()?;
        let request = self.request(&kv_client.runtime.env, RateOperation::Reset, 1)?;
        kv_client.fail_fast(&request.name, Box::pin(decide(&kv_client, &request))).await.map(drop)
    }

    /// Waits until it has taken `weight` permits, for at most `wait`. `None` waits forever.
    /// Returns how many permits are left.
    ///
    /// The waiters of one handle are served in order. There is no order between handles, and a new
    /// call takes available permits even if others are waiting for more.
    ///
    /// # Errors
    /// [`Timeout`](ErrorKind::Timeout) as soon as the permits cannot be available within the wait,
    /// and the errors of [`try_acquire`](Self::try_acquire). An outage is retried until the wait
    /// expires, unless the limiter [fails open](Self::fail_open) or the wait is zero.
    pub async fn acquire(&self, weight: u64, wait: Option<Duration>) -> Result<u64> {
        let kv_client = self.client.kv_client()?;
        let request = self.request(&kv_client.runtime.env, RateOperation::Take, weight)?;
        let deadline = deadline_after(&kv_client.runtime.env, wait)?;
        let shutdown = kv_client.attempts.shutdown.token();
        let admitted = run_unless(shutdown.cancelled(), self.wait(&kv_client, &request, deadline));
        admitted.await.unwrap_or_else(|()| Err(Error::closed()))
    }

    async fn wait(
        &self,
        kv_client: &KvClient,
        request: &RateRequest,
        deadline: BootTime,
    ) -> Result<u64> {
        let env = &kv_client.runtime.env;
        let RateRequest { name, weight, .. } = request;
        let timeout = |reason: &str| {
            let message =
                format!("rate limiter {name} cannot admit weight {weight} in time: {reason}");
            Error::new(ErrorKind::Timeout, message)
        };
        let Ok(queue) = self.queue.get_or_try_init(|| Ok::<_, Infallible>(Mutex::new(())));
        let mut turn = None;
        loop {
            let decision = if self.fail_open || deadline <= env.now() {
                self.decide_or_fail_fast(&kv_client.until(deadline), request).await?
            } else {
                decide(&kv_client.until(deadline), request).await?
            };
            if decision.allowed {
                return Ok(decision.remaining);
            }
            let retry_at = env.now() + decision.retry_after;
            if retry_at > deadline {
                return Err(timeout(&format!("retry after {:?}", decision.retry_after)));
            }
            if turn.is_none() {
                let first = timeout_at(env, deadline, queue.lock()).await;
                turn = Some(first.ok_or_else(|| timeout("earlier calls are still waiting"))?);
            }
            env.sleep_until(retry_at).await;
        }
    }

    async fn decide_or_fail_fast(
        &self,
        kv_client: &KvClient,
        request: &RateRequest,
    ) -> Result<RateDecision> {
        match kv_client.fail_fast(&request.name, Box::pin(decide(kv_client, request))).await {
            Err(error) if self.fail_open && kv_client.is_outage(&error).await => {
                Ok(RateDecision { allowed: true, ..RateDecision::default() })
            }
            result => result,
        }
    }

    /// Validates the options and `weight`.
    fn request(&self, env: &Env, operation: RateOperation, weight: u64) -> Result<RateRequest> {
        let Self { limit, window, algorithm, burst, .. } = *self;
        let name = self.name.clone().map_err(Error::invalid_input)?;
        let invalid =
            |problem| Err(Error::invalid_input(format!("rate limiter {name}: {problem}")));
        let capacity = burst.unwrap_or(limit);
        for (option, value) in [("limit", limit), ("burst", capacity)] {
            if !(1..=MAX_PERMITS).contains(&value) {
                return invalid(format!("{option} is {value}: expected 1 to 10^12"));
            }
        }
        if !(MIN_WINDOW..=MAX_WAIT).contains(&window) {
            return invalid(format!("window is {window:?}: expected 1 ms to 365 days"));
        }
        if burst.is_some() && algorithm != RateAlgorithm::TokenBucket {
            return invalid(format!("burst is {capacity}, but only token_bucket has a burst"));
        }
        if window.as_nanos() * u128::from(capacity) > MAX_WAIT.as_nanos() * u128::from(limit) {
            return invalid(format!("burst is {capacity}, which takes over 365 days to refill"));
        }
        if !(1..=capacity).contains(&weight) {
            let bound = if burst.is_some() { "burst" } else { "limit" };
            return invalid(format!("weight is {weight}: expected 1 to the {bound} of {capacity}"));
        }
        let id = format!("{},", &env.attempt_id().to_hex()[..RateRequest::ID_LEN - 1]);
        let window_us = window.as_nanos().div_ceil(1000) as u64;
        Ok(RateRequest { name, operation, algorithm, window_us, limit, capacity, weight, id })
    }
}

async fn decide(kv_client: &KvClient, request: &RateRequest) -> Result<RateDecision> {
    let send = || match kv_client.store.rate_limits() {
        Some(store) => store.decide(request),
        None => Box::pin(batch::decide(kv_client, request)),
    };
    kv_client.call(&request.name, send).await
}

impl fmt::Debug for RateLimiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RateLimiter")
            .field("name", &self.name)
            .field("limit", &self.limit)
            .field("window", &self.window)
            .field("algorithm", &self.algorithm)
            .field("burst", &self.burst)
            .field("fail_open", &self.fail_open)
            .finish()
    }
}
