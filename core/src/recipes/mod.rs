//! Coordination recipes, built on locks and the key-value API.

mod adaptive_ttl;
mod batcher;
mod count_down_latch;
mod double_barrier;
mod election;
mod job;
mod record;
mod release_request;

use std::time::Duration;

use crate::options::MAX_WAIT;
use crate::sys::{BootTime, Env};
use crate::{Client, Error, Name, Result};

pub use adaptive_ttl::{AdaptiveTtl, TtlEstimate};
pub use batcher::Batcher;
pub use count_down_latch::CountDownLatch;
pub use double_barrier::{BarrierGuard, DoubleBarrier};
pub use election::{Campaign, Election, Leader, LeaderObserver, Leadership};
pub use job::{Job, JobRun, JobStatus, MissedTicks, Schedule, Tick};
pub use release_request::{ReleaseRequest, RequestReleaseOptions, RequestReleaseResult};

/// The type tags of the recipes that keep state in the KV store.
const RECORD_TAGS: [&str; 5] = [
    job::RECORD_TAG,
    release_request::RECORD_TAG,
    double_barrier::RECORD_TAG,
    election::RECORD_TAG,
    count_down_latch::RECORD_TAG,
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
