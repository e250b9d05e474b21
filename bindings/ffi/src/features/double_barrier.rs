//! The double barrier.

use futures_util::future::BoxFuture;
use leasehold::recipes::BarrierGuard;
use leasehold::{Client, ReleaseStatus, Result};
use macro_rules_attribute::apply;

use super::lock::LockSpec;
use crate::lease::{Acquired, Selection};
use crate::message::{Acquisition, Request, Visitor, input};
use crate::values::{DurationText, optional};
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.acquisition::<EnterBarrier>();
    visitor.request::<LeaveBarrier>();
}

impl Acquired for BarrierGuard {
    fn selection(&self) -> Selection<'_> {
        Selection::One(self.lease())
    }

    fn release(&self) -> BoxFuture<'_, ReleaseStatus> {
        Box::pin(BarrierGuard::release(self))
    }
}

/// Enters a barrier, and waits for the other parties. Uses the lock's name, ttl, wait and note.
#[apply(input)]
struct EnterBarrier {
    lock: LockSpec,
    parties: u32,
}

impl Acquisition for EnterBarrier {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        let client = handle.get::<Client>()?;
        let options = self.lock.options(client.defaults())?;
        let barrier = client.double_barrier(&self.lock.name, self.parties);
        let wait = optional("wait", self.lock.options.wait.as_ref())?;
        Ok(Some(LeaseHandle::new(barrier.ttl(options.ttl).note(options.note).enter(wait).await?)))
    }
}

/// Leaves a barrier, and waits until all members have. If it is cancelled, release the lease.
#[apply(input)]
struct LeaveBarrier {
    wait: Option<DurationText>,
}

impl Request for LeaveBarrier {
    type Response = ();
    const CANCELLABLE: bool = true;

    async fn run(self, handle: Handle) -> Result<()> {
        let guard = handle.get::<LeaseHandle>()?.downcast::<BarrierGuard>("a barrier's lease")?;
        guard.leave(optional("wait", self.wait.as_ref())?).await
    }
}
