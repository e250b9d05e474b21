//! Sending the acquires of concurrent callers as one request.

use leasehold::recipes::Batcher;
use leasehold::{Client, Result};
use macro_rules_attribute::apply;

use super::lock::LockSpec;
use crate::message::{Acquisition, Spec, Visitor, input};
use crate::values::{DurationText, optional};
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.spec::<OpenBatcher>();
    visitor.acquisition::<BatcherAcquire>();
}

/// Creates a batcher on a client. It accepts `BatcherAcquire`, and needs no closing.
#[apply(input)]
struct OpenBatcher {
    /// The most requests in one batch, from 1 to 1,000. Default 100.
    size: Option<u32>,
    /// The longest delay between a batch's first request and its sending. Default 2 ms.
    flush_interval: Option<DurationText>,
}

impl Spec for OpenBatcher {
    fn open(self, parent: &Handle) -> Result<Handle> {
        let size = self.size.map_or(Batcher::DEFAULT_SIZE, |size| size as usize);
        let flush_interval = optional("flush_interval", self.flush_interval.as_ref())?
            .unwrap_or(Batcher::DEFAULT_FLUSH_INTERVAL);
        Ok(parent.with(Batcher::new(parent.get::<Client>()?, size, flush_interval)?))
    }
}

/// Like `AcquireLock`, as part of the next batch. If the lock is busy, the caller then waits in its
/// queue. A lock that has an owner or is not fair is acquired without batching.
#[apply(input)]
struct BatcherAcquire {
    lock: LockSpec,
    /// Returns no lease, instead of waiting, if the lock is busy.
    try_only: Option<bool>,
}

impl Acquisition for BatcherAcquire {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        let (batcher, lock) = (handle.get::<Batcher>()?, self.lock.resolve(&handle)?);
        let lease = match self.try_only {
            Some(true) => batcher.try_acquire(lock).await?,
            _ => Some(batcher.acquire(lock).await?),
        };
        Ok(lease.map(LeaseHandle::new))
    }
}
