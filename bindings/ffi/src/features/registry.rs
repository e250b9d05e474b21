//! The service registry.

use futures_util::future::BoxFuture;
use leasehold::recipes::{Registration, ServiceWatcher};
use leasehold::{Client, ReleaseStatus, Result};
use macro_rules_attribute::apply;

use super::inspect::ClientInfo;
use crate::lease::{Acquired, Selection};
use crate::message::{Acquisition, EventSource, Request, Topic, Visitor, input, record};
use crate::values::{DurationText, optional};
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.acquisition::<ServiceRegister>();
    visitor.request::<ServiceInstanceId>();
    visitor.request::<ServiceSetMetadata>();
    visitor.request::<ServiceList>();
    visitor.topic::<ServiceChanges>();
}

/// A live instance of a service.
#[apply(record)]
struct ServiceInstance {
    /// The id, which is unique among the service's live instances.
    id: String,
    /// The metadata that it published last, sorted by key.
    metadata: Vec<ServiceMetadataEntry>,
    /// The fencing token of its lease, which is greater than that of every earlier instance with
    /// this id.
    fencing_token: u64,
    /// The instance's process.
    client: ClientInfo,
}

/// One entry of an instance's metadata.
#[apply(record)]
struct ServiceMetadataEntry {
    /// The key.
    key: String,
    /// The value.
    value: String,
}

/// One entry of the metadata to publish. Of entries with the same key, the last one counts.
#[apply(input)]
struct ServiceMetadataInput {
    key: String,
    value: String,
}

fn pairs(metadata: Vec<ServiceMetadataInput>) -> Vec<(String, String)> {
    metadata.into_iter().map(|entry| (entry.key, entry.value)).collect()
}

impl From<leasehold::recipes::ServiceInstance> for ServiceInstance {
    fn from(instance: leasehold::recipes::ServiceInstance) -> Self {
        let leasehold::recipes::ServiceInstance {
            id, metadata, fencing_token, client_info, ..
        } = instance;
        let metadata = metadata.into_iter().map(|(key, value)| ServiceMetadataEntry { key, value });
        Self { id, metadata: metadata.collect(), fencing_token, client: (&*client_info).into() }
    }
}

impl Acquired for Registration {
    fn selection(&self) -> Selection<'_> {
        Selection::One(self.lease())
    }

    fn release(&self) -> BoxFuture<'_, ReleaseStatus> {
        Box::pin(self.deregister())
    }
}

/// Registers an instance of a service, and always returns a lease. Releasing it deregisters.
#[apply(input)]
struct ServiceRegister {
    name: String,
    /// The instance's id, without a slash. Default: random.
    id: Option<String>,
    metadata: Vec<ServiceMetadataInput>,
    /// How long a crashed instance stays listed. Default: the client's ttl.
    ttl: Option<DurationText>,
    /// How long to wait if another instance has the same id. Default: the client's wait.
    wait: Option<DurationText>,
}

impl Acquisition for ServiceRegister {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        let service = handle.get::<Client>()?.service(self.name);
        let mut builder = service.register().metadata(pairs(self.metadata));
        if let Some(id) = self.id {
            builder = builder.id(id);
        }
        if let Some(ttl) = optional("ttl", self.ttl.as_ref())? {
            builder = builder.ttl(ttl);
        }
        if let Some(wait) = optional("wait", self.wait.as_ref())? {
            builder = builder.wait(wait);
        }
        Ok(Some(LeaseHandle::new(builder.await?)))
    }
}

fn registration(handle: &Handle) -> Result<&Registration> {
    handle.get::<LeaseHandle>()?.downcast("the lease of a service instance")
}

/// Returns the id of the instance that a lease registers, without contacting the store.
#[apply(input)]
struct ServiceInstanceId {}

impl Request for ServiceInstanceId {
    type Response = String;

    async fn run(self, handle: Handle) -> Result<String> {
        Ok(registration(&handle)?.id().to_owned())
    }
}

/// Replaces all metadata of the instance that a lease registers.
#[apply(input)]
struct ServiceSetMetadata {
    metadata: Vec<ServiceMetadataInput>,
}

impl Request for ServiceSetMetadata {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        registration(&handle)?.set_metadata(pairs(self.metadata)).await
    }
}

/// Returns a service's live instances, sorted by id.
#[apply(input)]
struct ServiceList {
    name: String,
}

impl Request for ServiceList {
    type Response = Vec<ServiceInstance>;
    const CANCELLABLE: bool = true;

    async fn run(self, handle: Handle) -> Result<Vec<ServiceInstance>> {
        let instances = handle.get::<Client>()?.service(self.name).instances().await?;
        Ok(instances.into_iter().map(ServiceInstance::from).collect())
    }
}

/// A service's live instances, sorted by id, and then the whole list again after each change. It
/// never ends.
#[apply(input)]
struct ServiceChanges {
    name: String,
}

impl Topic for ServiceChanges {
    type Event = Vec<ServiceInstance>;

    fn subscribe(self, handle: &Handle) -> Result<impl EventSource<Vec<ServiceInstance>> + use<>> {
        Ok(handle.get::<Client>()?.service(self.name).watch())
    }
}

impl EventSource<Vec<ServiceInstance>> for ServiceWatcher {
    async fn next(&mut self) -> Result<Option<Vec<ServiceInstance>>> {
        Ok(Some(self.recv().await?.into_iter().map(ServiceInstance::from).collect()))
    }
}
