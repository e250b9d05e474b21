//! Acquiring multiple locks together.

use leasehold::{Client, MultiLease, MultiLock, Result};
use macro_rules_attribute::apply;

use super::lock::LockSpec;
use crate::error::Failure;
use crate::lease::{Acquired, Selection};
use crate::message::{Acquisition, Request, Visitor, input, record};
use crate::values::DurationText;
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.acquisition::<AcquireAll>();
    visitor.acquisition::<TryAcquireEach>();
    visitor.request::<EachResults>();
}

fn resolve(locks: &[LockSpec], handle: &Handle) -> Result<MultiLock> {
    let locks: Result<Vec<_>> = locks.iter().map(|lock| lock.resolve(handle)).collect();
    Ok(handle.get::<Client>()?.multi_lock(locks?))
}

/// Acquires all locks or none. The default `wait` is the shortest of their own.
#[apply(input)]
struct AcquireAll {
    locks: Vec<LockSpec>,
    wait: Option<DurationText>,
    /// Returns no lease, instead of waiting, if a lock is busy.
    try_only: Option<bool>,
}

impl Acquisition for AcquireAll {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        let mut locks = resolve(&self.locks, &handle)?;
        if let Some(wait) = self.wait {
            locks = locks.wait(wait.parse("wait")?);
        }
        let leases = match self.try_only {
            Some(true) => locks.try_acquire().await?.ok(),
            _ => Some(locks.acquire().await?),
        };
        Ok(leases.map(LeaseHandle::new))
    }
}

/// Tries each lock independently. The lease has a part for each lock that was acquired.
#[apply(input)]
struct TryAcquireEach {
    locks: Vec<LockSpec>,
}

/// The result for one lock. If it has neither field, the lock is busy.
#[apply(record)]
#[schemars(extend("internal" = true))]
struct EachResult {
    /// The index of the lease's part.
    part: Option<u32>,
    error: Option<Failure>,
}

struct Each(MultiLease, Vec<EachResult>);

impl Acquired for Each {
    fn selection(&self) -> Selection<'_> {
        Selection::All(&self.0)
    }
}

impl Acquisition for TryAcquireEach {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        let mut leases = Vec::new();
        let mut results = Vec::new();
        for result in resolve(&self.locks, &handle)?.try_acquire_each().await? {
            let part = matches!(result, Ok(Some(_))).then_some(leases.len() as u32);
            results.push(EachResult { part, error: result.as_ref().err().map(Failure::from) });
            leases.extend(result.ok().flatten());
        }
        Ok(Some(LeaseHandle::new(Each(leases.into_iter().collect(), results))))
    }
}

/// Returns one result per requested lock, for the lease of `TryAcquireEach`.
#[apply(input)]
struct EachResults {}

impl Request for EachResults {
    type Response = Vec<EachResult>;

    async fn run(self, handle: Handle) -> Result<Vec<EachResult>> {
        Ok(handle.get::<LeaseHandle>()?.downcast::<Each>("a list of results")?.1.clone())
    }
}
