//! Coordination recipes, which are built on locks. A [`Client`] creates them.
//!
//! | To | Use |
//! |---|---|
//! | have one leader, which others can observe | [`Election`] |
//! | run a scheduled job once per tick, on any host | [`Job`] |
//! | let one process load a missing value | [`Cache`] |
//! | share a rate limit between processes | [`RateLimiter`] |
//! | wait for other processes | [`CountDownLatch`], [`DoubleBarrier`] |
//! | find the live instances of a service | [`Service`] |
//! | run steps under locks, and undo them after a failure | [`Saga`] |
//! | ask a holder to release its lock | [`Client::request_release`] |
//! | merge many acquires into few requests | [`Batcher`] |
//! | derive a ttl from recent hold times | [`AdaptiveTtl`] |

mod adaptive_ttl;
mod batcher;
mod cache;
mod count_down_latch;
mod double_barrier;
mod election;
mod job;
mod rate_limiter;
mod record;
mod refusal;
mod registry;
mod release_request;
mod saga;
mod watch_stream;

use std::time::Duration;

use crate::options::MAX_WAIT;
use crate::sys::{BootTime, Env};
use crate::{Client, Error, Name, Result};

pub use adaptive_ttl::{AdaptiveTtl, TtlEstimate};
pub use batcher::Batcher;
pub use cache::{Cache, CacheEntry, CacheGuard, CacheLoad, CacheOptions};
pub use count_down_latch::CountDownLatch;
pub use double_barrier::{BarrierGuard, DoubleBarrier};
pub use election::{Campaign, Election, Leader, LeaderObserver, Leadership};
pub use job::{Job, JobInfo, JobRun, JobStatus, MissedTicks, Schedule, Tick};
pub use rate_limiter::RateLimiter;
pub use registry::{Registration, RegistrationBuilder, Service, ServiceInstance, ServiceWatcher};
pub use release_request::{ReleaseRequest, RequestReleaseOptions, RequestReleaseResult};
pub use saga::{
    Saga, SagaFailure, SagaInfo, SagaRecovery, SagaRetry, SagaRun, SagaState, SagaStatus, SagaStep,
    SagaTask,
};

pub use crate::store::{RateAlgorithm, RateDecision};

/// The type tags of the recipes that keep state in the KV store under the caller's name.
const RECORD_TAGS: &[&str] = &[
    cache::RECORD_TAG,
    count_down_latch::RECORD_TAG,
    double_barrier::RECORD_TAG,
    election::RECORD_TAG,
    rate_limiter::RECORD_TAG,
    registry::RECORD_TAG,
    release_request::RECORD_TAG,
];

/// Returns the deadline of a wait that starts now and lasts at most `limit`.
fn deadline_after(env: &Env, limit: Option<Duration>) -> Result<BootTime> {
    match limit {
        None => Ok(BootTime::NEVER),
        Some(limit) if limit <= MAX_WAIT => Ok(env.now() + limit),
        Some(limit) => {
            Err(Error::invalid_input(format!("wait is {limit:?}: at most 365 days are allowed")))
        }
    }
}

impl Client {
    /// Creates a handle on a leader election. The name is validated on first use.
    pub fn election(&self, name: impl AsRef<str>) -> Election {
        Election::new(self.clone(), self.lock(&name), Name::from_caller(name))
    }

    /// Creates a handle on a latch that opens after it has been counted down by `count`. The name
    /// is validated on first use.
    ///
    /// Reuse the handle to count down multiple times, because the latch stores an entry for every
    /// handle that has counted down.
    pub fn count_down_latch(&self, name: impl AsRef<str>, count: u64) -> CountDownLatch {
        CountDownLatch::new(self.clone(), Name::from_caller(name), count)
    }

    /// Creates a handle on a double barrier for `parties` participants. The name is validated on
    /// first use.
    pub fn double_barrier(&self, name: impl AsRef<str>, parties: u32) -> DoubleBarrier {
        DoubleBarrier::new(self.clone(), Name::from_caller(name), parties)
    }
}
