//! The count-down latch.

use leasehold::recipes::CountDownLatch;
use leasehold::{Client, Result};
use macro_rules_attribute::apply;

use crate::Handle;
use crate::message::{Request, Spec, Visitor, input};
use crate::values::{DurationText, optional};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.spec::<OpenLatch>();
    visitor.request::<CountDown>();
    visitor.request::<LatchCount>();
    visitor.request::<AwaitLatch>();
}

/// Opens a latch on a client. Keep the handle to count down more than once.
#[apply(input)]
struct OpenLatch {
    name: String,
    count: u64,
    retention: Option<DurationText>,
}

impl Spec for OpenLatch {
    fn open(self, parent: &Handle) -> Result<Handle> {
        let mut latch = parent.get::<Client>()?.count_down_latch(self.name, self.count);
        if let Some(retention) = self.retention {
            latch = latch.retention(retention.parse("retention")?);
        }
        Ok(parent.with(latch))
    }
}

/// Counts a latch down, and returns the remaining count.
#[apply(input)]
struct CountDown {
    count: u64,
}

impl Request for CountDown {
    type Response = u64;

    async fn run(self, handle: Handle) -> Result<u64> {
        handle.get::<CountDownLatch>()?.count_down(self.count).await
    }
}

/// Returns a latch's remaining count.
#[apply(input)]
struct LatchCount {}

impl Request for LatchCount {
    type Response = u64;

    async fn run(self, handle: Handle) -> Result<u64> {
        handle.get::<CountDownLatch>()?.count().await
    }
}

/// Waits until a latch is open.
#[apply(input)]
struct AwaitLatch {
    wait: Option<DurationText>,
}

impl Request for AwaitLatch {
    type Response = ();
    const CANCELLABLE: bool = true;

    async fn run(self, handle: Handle) -> Result<()> {
        handle.get::<CountDownLatch>()?.wait(optional("wait", self.wait.as_ref())?).await
    }
}
