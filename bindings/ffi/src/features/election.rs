//! Leader election.

use futures_util::future::BoxFuture;
use leasehold::recipes::{LeaderObserver, Leadership};
use leasehold::{Client, ReleaseStatus, Result};
use macro_rules_attribute::apply;

use super::inspect::ClientInfo;
use super::lock::LockSpec;
use crate::lease::{Acquired, Selection};
use crate::message::{Acquisition, EventSource, Request, Topic, Visitor, input, record};
use crate::payload::Bytes;
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.acquisition::<Campaign>();
    visitor.request::<Proclaim>();
    visitor.request::<GetLeader>();
    visitor.topic::<LeaderChanges>();
}

/// The current leader of an election.
#[apply(record)]
struct Leader {
    /// The fencing token of its lease, which is greater than that of every earlier leader.
    fencing_token: u64,
    /// The value that it proclaimed last.
    value: Bytes,
    /// The leader's process.
    client: ClientInfo,
}

impl From<leasehold::recipes::Leader> for Leader {
    fn from(leader: leasehold::recipes::Leader) -> Self {
        let leasehold::recipes::Leader { fencing_token, value, client_info, .. } = leader;
        Self { fencing_token, value: Bytes(value), client: (&*client_info).into() }
    }
}

impl Acquired for Leadership {
    fn selection(&self) -> Selection<'_> {
        Selection::One(self.lease())
    }

    fn release(&self) -> BoxFuture<'_, ReleaseStatus> {
        Box::pin(self.resign())
    }
}

/// Becomes the leader of the election with the lock's name.
#[apply(input)]
struct Campaign {
    lock: LockSpec,
    value: Bytes,
    /// Returns no lease, instead of waiting, if there is a leader.
    try_only: Option<bool>,
}

impl Acquisition for Campaign {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        let client = handle.get::<Client>()?;
        let campaign = client.election(&self.lock.name).campaign().value(self.value.0);
        let campaign = campaign.with_options(self.lock.options(client.defaults())?);
        let leadership = match self.try_only {
            Some(true) => campaign.try_acquire().await?.ok(),
            _ => Some(campaign.acquire().await?),
        };
        Ok(leadership.map(LeaseHandle::new))
    }
}

/// Publishes a new value under a leadership lease.
#[apply(input)]
struct Proclaim {
    value: Bytes,
}

impl Request for Proclaim {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        let leadership =
            handle.get::<LeaseHandle>()?.downcast::<Leadership>("a leadership lease")?;
        leadership.proclaim(self.value.0).await
    }
}

/// Returns an election's leader, if it has one.
#[apply(input)]
struct GetLeader {
    name: String,
}

impl Request for GetLeader {
    type Response = Option<Leader>;
    const CANCELLABLE: bool = true;

    async fn run(self, handle: Handle) -> Result<Option<Leader>> {
        Ok(handle.get::<Client>()?.election(self.name).leader().await?.map(Leader::from))
    }
}

/// An election's current leader, and then each change. It never ends.
#[apply(input)]
struct LeaderChanges {
    name: String,
}

impl Topic for LeaderChanges {
    type Event = Option<Leader>;

    fn subscribe(self, handle: &Handle) -> Result<impl EventSource<Option<Leader>> + use<>> {
        Ok(handle.get::<Client>()?.election(self.name).observe())
    }
}

impl EventSource<Option<Leader>> for LeaderObserver {
    async fn next(&mut self) -> Result<Option<Option<Leader>>> {
        Ok(Some(self.recv().await?.map(Leader::from)))
    }
}
