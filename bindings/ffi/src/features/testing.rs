//! The in-memory store with which users test their code.

use leasehold::Result;
use leasehold::testing::TestStore;
use macro_rules_attribute::apply;

use super::client::ClientSpec;
use crate::Handle;
use crate::message::{Request, Spec, Visitor, input};
use crate::values::DurationText;

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.spec::<OpenTestStore>();
    visitor.spec::<ConnectTestStore>();
    visitor.request::<Advance>();
    visitor.request::<Lose>();
    visitor.request::<SetOutage>();
}

/// Creates an empty test store.
#[apply(input)]
struct OpenTestStore {}

impl Spec for OpenTestStore {
    fn open(self, parent: &Handle) -> Result<Handle> {
        Ok(parent.with(TestStore::new()?))
    }
}

/// Creates a client of a test store.
#[apply(input)]
struct ConnectTestStore {
    client: ClientSpec,
}

impl Spec for ConnectTestStore {
    fn open(self, parent: &Handle) -> Result<Handle> {
        let (options, handle) = self.client.resolve(parent)?;
        Ok(handle.with(parent.get::<TestStore>()?.client_with(options)?))
    }
}

/// Skips time in a test store. The renewals and expiries in between happen before it finishes.
#[apply(input)]
struct Advance {
    duration: DurationText,
}

impl Request for Advance {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        handle.get::<TestStore>()?.advance(self.duration.parse("duration")?)
    }
}

/// Ends all leases of a lock in a test store immediately, and returns whether there was one.
#[apply(input)]
struct Lose {
    name: String,
}

impl Request for Lose {
    type Response = bool;

    async fn run(self, handle: Handle) -> Result<bool> {
        handle.get::<TestStore>()?.lose(&self.name)
    }
}

/// Starts or ends an outage of a test store.
#[apply(input)]
struct SetOutage {
    outage: bool,
}

impl Request for SetOutage {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        handle.get::<TestStore>()?.set_outage(self.outage);
        Ok(())
    }
}
