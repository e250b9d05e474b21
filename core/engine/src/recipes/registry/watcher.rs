//! Follows a service's record, and checks each instance's lock whenever its lease could have expired.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::Stream;
use futures_util::future::try_join_all;

use super::{Members, Service, ServiceInstance, lock_name, read_members};
use crate::client::KvClient;
use crate::recipes::refusal::RefusalRetry;
use crate::recipes::watch_stream::{self, StreamState, Watcher};
use crate::store::KvEntry;
use crate::sys::BootTime;
use crate::{Client, ClientInfo, Name, Result};

/// How many locks are inspected concurrently.
const INSPECT_BATCH: usize = 32;

/// An instance's id and fencing token.
pub(super) type LeaseKey = (String, u64);

/// Reports changes of a service's live instances. A clone continues from the same position.
///
/// It is also a [`Stream`] of the results of [`recv`](Self::recv), which ends after an error that
/// would only repeat, as when the client is closed.
#[derive(Clone)]
pub struct ServiceWatcher {
    service: Service,
    members: Members,
    /// The last check of each member's lease. `None` means that it has ended, which is final.
    leases: BTreeMap<LeaseKey, Option<LiveLease>>,
    /// The version of the record, if the fields above are complete for it.
    version: Option<u64>,
    last_reported: Option<Vec<ServiceInstance>>,
    stream: StreamState<Self>,
}

#[derive(Clone)]
struct LiveLease {
    client_info: Arc<ClientInfo>,
    /// Just after the lease expires, unless it is renewed.
    next_check: BootTime,
}

impl ServiceWatcher {
    pub(super) fn new(service: Service) -> Self {
        let (members, leases) = Default::default();
        Self {
            service,
            members,
            leases,
            version: None,
            last_reported: None,
            stream: StreamState::Idle,
        }
    }

    /// Returns the live instances, sorted by id. The first call returns the current state. Later
    /// calls wait until an instance joins, leaves or changes its metadata.
    ///
    /// Of several rapid changes, only the last may be reported. A crash is reported when the
    /// instance's lease expires in the store, and other changes immediately.
    ///
    /// This method is cancel safe: if the future is dropped, the next call misses nothing.
    ///
    /// # Errors
    /// * [`InvalidInput`](crate::ErrorKind::InvalidInput) if the name is invalid or another recipe
    ///   uses it.
    /// * [`Unsupported`](crate::ErrorKind::Unsupported) if the store has no KV support.
    /// * [`StoreUnavailable`](crate::ErrorKind::StoreUnavailable) after an outage of 15 s. The
    ///   watcher can be used again.
    pub async fn recv(&mut self) -> Result<Vec<ServiceInstance>> {
        self.stream = StreamState::Idle;
        let name = self.service.name()?;
        let kv_client = self.service.client.kv_client()?;
        let mut refusals =
            RefusalRetry::for_observer(&kv_client, &name, self.last_reported.is_some());
        loop {
            match self.next_change(&kv_client, &name).await {
                Err(error) => refusals.backoff(error).await?,
                change => return change,
            }
        }
    }

    async fn next_change(
        &mut self,
        kv_client: &KvClient,
        name: &Name,
    ) -> Result<Vec<ServiceInstance>> {
        loop {
            let next_check = self.leases.values().flatten().map(|lease| lease.next_check).min();
            let next_check = next_check.unwrap_or(BootTime::NEVER);
            // The version is taken, so that the record is read again after a cancellation or an error.
            let version = match self.version.take() {
                Some(version) if kv_client.runtime.env.now() < next_check => {
                    match kv_client.changed(name, version, next_check).await? {
                        Some(entry) => self.load(name, entry.as_ref())?,
                        None => version,
                    }
                }
                _ => self.load(name, kv_client.get(name).await?.as_ref())?,
            };
            self.check_leases(kv_client, name).await?;
            self.version = Some(version);
            let instances = self.instances();
            if self.last_reported.as_ref() != Some(&instances) {
                self.last_reported = Some(instances.clone());
                return Ok(instances);
            }
        }
    }

    /// Returns the members of the record whose leases have ended.
    pub(super) async fn find_ended(mut self, kv_client: &KvClient) -> Result<Vec<LeaseKey>> {
        let name = self.service.name()?;
        self.load(&name, kv_client.get(&name).await?.as_ref())?;
        self.check_leases(kv_client, &name).await?;
        Ok(self.leases.into_iter().filter_map(|(key, it)| it.is_none().then_some(key)).collect())
    }

    /// Replaces the members with those of `entry`, and returns its version.
    fn load(&mut self, name: &Name, entry: Option<&KvEntry>) -> Result<u64> {
        self.members = read_members(name, entry)?;
        self.leases
            .retain(|(id, token), _| self.members.get(id).is_some_and(|it| it.token == *token));
        Ok(entry.map_or(0, |entry| entry.version))
    }

    /// Checks the leases that are new, or that may have expired.
    async fn check_leases(&mut self, kv_client: &KvClient, name: &Name) -> Result<()> {
        let now = kv_client.runtime.env.now();
        let mut due: Vec<_> = self.members.iter().map(|(id, it)| (id.clone(), it.token)).collect();
        due.retain(|key| match self.leases.get(key) {
            Some(Some(lease)) => lease.next_check <= now,
            Some(None) => false,
            None => true,
        });
        for keys in due.chunks(INSPECT_BATCH) {
            let checks: Vec<_> = keys.iter().map(|key| check_lease(kv_client, name, key)).collect();
            let leases = try_join_all(checks).await?;
            self.leases.extend(keys.iter().cloned().zip(leases));
        }
        Ok(())
    }

    fn instances(&self) -> Vec<ServiceInstance> {
        let instances = self.leases.iter().filter_map(|((id, token), lease)| {
            Some(ServiceInstance {
                id: id.clone(),
                metadata: self.members.get(id)?.metadata.clone(),
                fencing_token: *token,
                client_info: Arc::clone(&lease.as_ref()?.client_info),
            })
        });
        instances.collect()
    }
}

impl Watcher for ServiceWatcher {
    type Item = Vec<ServiceInstance>;

    fn client(&self) -> &Client {
        &self.service.client
    }

    fn stream_state(&mut self) -> &mut StreamState<Self> {
        &mut self.stream
    }

    fn next_item(&mut self) -> impl Future<Output = Result<Self::Item>> + Send {
        self.recv()
    }
}

impl Stream for ServiceWatcher {
    type Item = Result<Vec<ServiceInstance>>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        watch_stream::poll_next(self.get_mut(), context)
    }
}

async fn check_lease(
    kv_client: &KvClient,
    service: &Name,
    (id, token): &LeaseKey,
) -> Result<Option<LiveLease>> {
    let lock = kv_client.inspect(&lock_name(service, id)?).await?;
    Ok(lock.holder.filter(|holder| holder.fencing_token == Some(*token)).map(|holder| LiveLease {
        next_check: kv_client.runtime.env.now() + holder.store_ttl + Duration::from_millis(1),
        client_info: holder.client_info,
    }))
}

impl fmt::Debug for ServiceWatcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceWatcher").field("name", &self.service.name).finish_non_exhaustive()
    }
}
