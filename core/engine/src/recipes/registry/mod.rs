//! A service registry: each instance holds a lock, and one KV record per service lists them.
//!
//! The lock `<service>/<id>` decides whether an instance is alive. The record holds each instance's
//! metadata and fencing token, and an instance is reported only while that token holds the lock. An
//! entry that a crash or a delayed write leaves behind is therefore harmless, and the next
//! registration removes it.
//!
//! There is one record, instead of one per instance, because a store can watch a name but not a
//! prefix, and because listing a prefix scans the whole database on Redis.

mod registration;
mod watcher;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::record;
use crate::name::quote_truncated;
use crate::store::KvEntry;
use crate::{Client, ClientInfo, Error, Name, Result};

pub use registration::{Registration, RegistrationBuilder};
pub use watcher::ServiceWatcher;

pub(super) const RECORD_TAG: &str = "service";

/// The instances of one service. An instance is listed for as long as its lease lasts.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::connect("memory://")?;
/// let payments = client.service("payments");
/// let registration = payments.register().metadata([("address", "10.0.0.7:8080")]).await?;
/// let mut watcher = payments.watch();
/// assert_eq!(watcher.recv().await?[0].metadata["address"], "10.0.0.7:8080");
/// registration.deregister().await;
/// assert!(watcher.recv().await?.is_empty());
/// # Ok(()) }) }
/// ```
#[derive(Clone, Debug)]
pub struct Service {
    client: Client,
    name: Result<Name, String>,
}

/// A live instance of a service.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ServiceInstance {
    /// The id, which is unique among the service's live instances.
    pub id: String,
    /// The metadata that the instance last published.
    pub metadata: BTreeMap<String, String>,
    /// The fencing token of its lease, greater than that of every earlier instance with this id.
    pub fencing_token: u64,
    /// The instance's process.
    pub client_info: Arc<ClientInfo>,
}

type Metadata = BTreeMap<String, String>;

/// The KV record of a service, by instance id.
type Members = BTreeMap<String, Member>;

#[derive(Clone, Serialize, Deserialize)]
struct Member {
    token: u64,
    metadata: Metadata,
}

impl Client {
    /// Creates a handle on a service in the registry. The name is validated on first use.
    pub fn service(&self, name: impl AsRef<str>) -> Service {
        let name = Name::from_caller(name).map_err(|error| error.message().to_owned());
        Service { client: self.clone(), name }
    }
}

impl Service {
    /// Creates a builder that registers an instance when it is awaited.
    pub fn register(&self) -> RegistrationBuilder {
        RegistrationBuilder::new(self.clone())
    }

    /// Returns the live instances, sorted by id. This costs one request per instance, so frequent
    /// callers should [`watch`](Self::watch) instead.
    ///
    /// # Errors
    /// The errors of [`ServiceWatcher::recv`].
    pub async fn instances(&self) -> Result<Vec<ServiceInstance>> {
        self.watch().recv().await
    }

    /// Returns a watcher that reports the live instances, and then each change.
    #[must_use]
    pub fn watch(&self) -> ServiceWatcher {
        ServiceWatcher::new(self.clone())
    }

    fn name(&self) -> Result<Name> {
        self.name.clone().map_err(Error::invalid_input)
    }
}

/// Returns the name of an instance's lock. An id has no slash, so no two services share a lock.
fn lock_name(service: &Name, id: &str) -> Result<Name> {
    let max = Name::MAX_BYTES.saturating_sub(service.as_str().len() + 1);
    if id.is_empty() || id.len() > max || id.contains('/') {
        return Err(Error::invalid_input(format!(
            "the instance id {} of service {service} is invalid: expected 1 to {max} bytes without \
             a slash",
            quote_truncated(id)
        )));
    }
    Name::new(format!("{}/{id}", service.as_str()))
}

fn read_members(service: &Name, entry: Option<&KvEntry>) -> Result<Members> {
    let record = record::read::<Members>(RECORD_TAG, service, entry)?;
    Ok(record.map(|(members, _)| members).unwrap_or_default())
}
