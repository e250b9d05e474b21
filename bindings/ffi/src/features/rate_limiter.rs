//! The rate limiter.

use leasehold::recipes::RateLimiter;
use leasehold::{Client, Error, Result};
use macro_rules_attribute::apply;

use crate::Handle;
use crate::message::{Request, Spec, Visitor, input, record};
use crate::values::{DurationText, Seconds, optional};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.spec::<OpenRateLimiter>();
    visitor.request::<RateLimiterTryAcquire>();
    visitor.request::<RateLimiterAcquire>();
    visitor.request::<RateLimiterPeek>();
    visitor.request::<RateLimiterReset>();
}

/// Counts are signed in messages, so that the error for a negative one can name it.
fn permits(what: &str, count: i64) -> Result<u64> {
    let negative = |_| Error::invalid_input(format!("{what} is {count}: expected at least 1"));
    u64::try_from(count).map_err(negative)
}

/// Opens a rate limiter on a client. It admits `limit` permits per `window`.
#[apply(input)]
struct OpenRateLimiter {
    name: String,
    limit: i64,
    window: DurationText,
    /// Either `sliding_window`, which is the default, or `token_bucket`.
    algorithm: Option<String>,
    /// How many permits a token bucket holds. The default is the limit.
    burst: Option<i64>,
    /// Whether calls are allowed during an outage instead of failing. Default false.
    fail_open: Option<bool>,
}

impl Spec for OpenRateLimiter {
    fn open(self, parent: &Handle) -> Result<Handle> {
        let limit = permits("limit", self.limit)?;
        let window = self.window.parse("window")?;
        let mut limiter = parent.get::<Client>()?.rate_limiter(self.name, limit, window);
        if let Some(algorithm) = self.algorithm {
            limiter = limiter.algorithm(algorithm.parse()?);
        }
        if let Some(burst) = self.burst {
            limiter = limiter.burst(permits("burst", burst)?);
        }
        Ok(parent.with(limiter.fail_open(self.fail_open.unwrap_or_default())))
    }
}

/// A rate limiter's response to a request for permits.
#[apply(record)]
struct RateDecision {
    /// Whether the permits were available. A denied request takes none.
    allowed: bool,
    /// How many permits are available after this request.
    remaining: u64,
    /// How long until the same request is allowed, unless others take permits first. Zero if it was
    /// allowed.
    retry_after: Seconds,
}

impl From<leasehold::recipes::RateDecision> for RateDecision {
    fn from(decision: leasehold::recipes::RateDecision) -> Self {
        let leasehold::recipes::RateDecision { allowed, remaining, retry_after, .. } = decision;
        Self { allowed, remaining, retry_after: retry_after.into() }
    }
}

/// Takes `weight` permits if they are all available, without waiting for them.
#[apply(input)]
struct RateLimiterTryAcquire {
    weight: i64,
}

impl Request for RateLimiterTryAcquire {
    type Response = RateDecision;
    const CANCELLABLE: bool = true;

    async fn run(self, handle: Handle) -> Result<RateDecision> {
        let weight = permits("weight", self.weight)?;
        Ok(handle.get::<RateLimiter>()?.try_acquire(weight).await?.into())
    }
}

/// Waits until it has taken `weight` permits. It fails with a timeout as soon as they cannot be
/// available within `wait`. Without `wait`, it waits forever.
#[apply(input)]
struct RateLimiterAcquire {
    weight: i64,
    wait: Option<DurationText>,
}

impl Request for RateLimiterAcquire {
    type Response = RateDecision;
    const CANCELLABLE: bool = true;

    async fn run(self, handle: Handle) -> Result<RateDecision> {
        let weight = permits("weight", self.weight)?;
        let wait = optional("wait", self.wait.as_ref())?;
        let mut decision = leasehold::recipes::RateDecision::default();
        decision.remaining = handle.get::<RateLimiter>()?.acquire(weight, wait).await?;
        decision.allowed = true;
        Ok(decision.into())
    }
}

/// Returns whether `weight` permits are available, without taking any.
#[apply(input)]
struct RateLimiterPeek {
    weight: i64,
}

impl Request for RateLimiterPeek {
    type Response = RateDecision;
    const CANCELLABLE: bool = true;

    async fn run(self, handle: Handle) -> Result<RateDecision> {
        let weight = permits("weight", self.weight)?;
        Ok(handle.get::<RateLimiter>()?.peek(weight).await?.into())
    }
}

/// Frees all permits of a rate limiter.
#[apply(input)]
struct RateLimiterReset {}

impl Request for RateLimiterReset {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        handle.get::<RateLimiter>()?.reset().await
    }
}
