//! Coordination recipes, built on locks and the key-value API.

mod adaptive_ttl;
mod batcher;
mod count_down_latch;
mod double_barrier;
mod election;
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
pub use release_request::{ReleaseRequest, RequestReleaseOptions, RequestReleaseResult};

/// The kinds that keep a state in the cell of their name, by their words there.
const WITH_STATE: [&str; 4] = [
    release_request::RECORD_TAG,
    double_barrier::RECORD_TAG,
    election::RECORD_TAG,
    count_down_latch::RECORD_TAG,
];

/// When a wait of at most `limit` that begins now is over.
fn until(env: &Env, limit: Option<Duration>) -> Result<BootTime> {
    match limit {
        None => Ok(BootTime::NEVER),
        Some(limit) if limit <= MAX_WAIT => Ok(env.now() + limit),
        Some(limit) => {
            Err(Error::invalid_input(format!("wait is {limit:?}: at most 365 days are allowed")))
        }
    }
}

impl Client {
    /// Describes an election. The name is checked when someone campaigns or observes.
    pub fn election(&self, name: impl AsRef<str>) -> Election {
        Election::new(self.clone(), self.lock(&name), Name::from_caller(name))
    }

    /// Describes a latch that opens once it was counted down by `count`. The name is checked when it is
    /// used. Who counts down several times should keep the object: the latch remembers each.
    pub fn count_down_latch(&self, name: impl AsRef<str>, count: u64) -> CountDownLatch {
        CountDownLatch::new(self.clone(), Name::from_caller(name), count)
    }

    /// Describes a double barrier for so many parties. The name is checked when it is used.
    pub fn double_barrier(&self, name: impl AsRef<str>, parties: u32) -> DoubleBarrier {
        DoubleBarrier::new(self.clone(), Name::from_caller(name), parties)
    }
}
