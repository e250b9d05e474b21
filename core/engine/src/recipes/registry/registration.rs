//! Registers an instance, and maintains its entry in the service's record.
//!
//! Every write is idempotent, so one whose response was lost is simply repeated.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::oneshot;

use super::watcher::LeaseKey;
use super::{Member, Members, Metadata, RECORD_TAG, Service, lock_name, read_members};
use crate::client::{KvClient, UpdateAction};
use crate::recipes::record;
use crate::recipes::refusal::RefusalRetry;
use crate::runtime::timeout_at;
use crate::store::KvEntry;
use crate::sys::{BoxFuture, lock};
use crate::watchdog::OnClose;
use crate::{
    Error, ErrorKind, Lease, LockOptions, LostReason, Name, ReleaseStatus, Result, WaitTimeout,
};

/// How long `deregister` waits for the entry to be removed.
const DEREGISTER_TIMEOUT: Duration = Duration::from_secs(1);

/// The options of a new instance. Await it, or call [`acquire`](Self::acquire), to register.
#[derive(Clone, Debug)]
#[must_use = "a registration does nothing until it is awaited"]
pub struct RegistrationBuilder {
    service: Service,
    id: Option<String>,
    metadata: Metadata,
    options: LockOptions,
}

/// A registered instance, listed while its lease is held. Dropping it deregisters in the background.
///
/// If the lease is lost, the instance stays unlisted until the caller registers again.
#[must_use = "dropping the registration deregisters immediately"]
pub struct Registration {
    lease: Lease,
    publisher: Arc<Publisher>,
}

/// Writes one instance's entry.
struct Publisher {
    kv_client: KvClient,
    service: Name,
    id: String,
    token: u64,
    /// The metadata from which a lost entry is restored, or `None` once the registration has ended.
    metadata: Mutex<Option<Metadata>>,
}

impl RegistrationBuilder {
    pub(super) fn new(service: Service) -> Self {
        // Other defaults, such as an owner or `fair = false`, would let instances share a lease.
        let LockOptions { ttl, wait, .. } = *service.client.defaults();
        let options = LockOptions { ttl, wait, ..LockOptions::default() };
        Self { service, id: None, metadata: Metadata::new(), options }
    }

    /// Sets the instance's id, which must not contain a slash. The default is random.
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.id = Some(id.into());
        self
    }

    /// Sets the metadata, such as an address. The default is empty. The ids and metadata of all of a
    /// service's instances must fit in 64 KiB of JSON.
    pub fn metadata(
        mut self,
        metadata: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Self {
        self.metadata = collect(metadata);
        self
    }

    /// Sets how long the lease lasts without a renewal, and so how long a crashed instance stays
    /// listed. The default is the client's default ttl (30 s unless configured).
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options.ttl = ttl;
        self
    }

    /// Sets how long to wait if another instance has the same id. The default is the client's default
    /// wait (forever unless configured).
    pub fn wait(mut self, limit: Duration) -> Self {
        self.options.wait = WaitTimeout::After(limit);
        self
    }

    /// Acquires the instance's lease, then publishes its metadata. Dropping the future releases
    /// anything that it acquired.
    ///
    /// # Errors
    /// * The errors of [`Lock::acquire`](crate::Lock::acquire).
    /// * [`InvalidInput`](ErrorKind::InvalidInput) if the id is invalid, the metadata does not fit,
    ///   or another recipe uses the name.
    /// * [`Unsupported`](ErrorKind::Unsupported) if the store has no KV support.
    /// * [`Lost`](ErrorKind::Lost) if the lease was lost before the metadata was published.
    pub async fn acquire(self) -> Result<Registration> {
        self.options.validate()?;
        let service = self.service.name()?;
        let kv_client = self.service.client.kv_client()?;
        let env = kv_client.runtime.env.clone();
        let id = self.id.unwrap_or_else(|| hex_id(env.attempt_id().as_bytes()));
        let lock = self.service.client.lock(lock_name(&service, &id)?).with_options(self.options);
        let until = lock.wait_deadline(&env);
        let mut refusals = RefusalRetry::new(&kv_client, &service, lock.options());
        loop {
            let register = async {
                let ended = self.service.watch().find_ended(&kv_client.until(until)).await?;
                let acquire = lock.clone().with_remaining_wait(until, &env).acquire();
                let lease = kv_client.unless_closing(acquire).await?;
                let registration = Registration::new(lease, &kv_client, &service, &id);
                registration.publish(self.metadata.clone(), &ended).await.map(|()| registration)
            };
            match register.await {
                Ok(registration) => return Ok(registration.refreshed()),
                // The instance was never listed, and the wait covers the outage.
                Err(error) if error.is_lapse() && env.now() < until => {}
                Err(error) => refusals.backoff(error).await?,
            }
        }
    }
}

impl IntoFuture for RegistrationBuilder {
    type Output = Result<Registration>;
    type IntoFuture = BoxFuture<'static, Result<Registration>>;
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.acquire())
    }
}

impl Registration {
    fn new(lease: Lease, kv_client: &KvClient, service: &Name, id: &str) -> Self {
        lease.on_close(OnClose::Release);
        let publisher = Arc::new(Publisher {
            kv_client: kv_client.clone(),
            service: service.clone(),
            id: id.to_owned(),
            token: lease.stored_token(),
            metadata: Mutex::new(Some(Metadata::new())),
        });
        let on_lost = Arc::clone(&publisher);
        lease.on_lost_inline(move |reason| {
            drop(on_lost.spawn_remove(reason == LostReason::Shutdown))
        });
        Self { lease, publisher }
    }

    /// Keeps the published entry from expiring.
    fn refreshed(self) -> Self {
        let publisher = Arc::clone(&self.publisher);
        let service = publisher.service.clone();
        record::refresh_while_held(&self.lease, service, move |lease_ttl, current| {
            publisher.refresh(lease_ttl, current)
        });
        self
    }

    /// Returns the instance's id.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.publisher.id
    }

    /// Returns the underlying lease, which reports its loss.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Replaces all of the instance's metadata.
    ///
    /// # Errors
    /// [`Lost`](ErrorKind::Lost) if the registration has ended,
    /// [`InvalidInput`](ErrorKind::InvalidInput) if the metadata does not fit, or any store error.
    /// After a store error, watchers may see either the old or the new metadata.
    pub async fn set_metadata(
        &self,
        metadata: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Result<()> {
        self.publish(collect(metadata), &[]).await
    }

    /// Removes the instance and notifies watchers. This method is idempotent. If the store is slow,
    /// the release and the notification continue in the background.
    pub async fn deregister(&self) -> ReleaseStatus {
        // After a loss, the listener has started the removal.
        let removed = self.lease.lost_reason().is_none().then(|| self.publisher.spawn_remove(true));
        let status = self.lease.release().await;
        if let Some(removed) = removed {
            let env = &self.publisher.kv_client.runtime.env;
            let limit = self.publisher.kv_client.store.time_limit(DEREGISTER_TIMEOUT);
            timeout_at(env, env.now() + limit, removed).await;
        }
        status
    }

    /// Writes the instance's entry, and removes those of the `ended` leases.
    async fn publish(&self, metadata: Metadata, ended: &[LeaseKey]) -> Result<()> {
        let Self { lease, publisher } = self;
        lease.check(Duration::ZERO)?;
        let update = publisher.kv_client.update(&publisher.service, |current| {
            if lock(&publisher.metadata).is_none() {
                lease.check(Duration::ZERO)?;
                let message = format!("instance {} was deregistered", lease.name());
                return Err(Error::new(ErrorKind::Lost, message));
            }
            let mut members = read_members(&publisher.service, current)?;
            if members.get(&publisher.id).is_some_and(|it| it.token > publisher.token) {
                return Err(Error::lost(lease.name(), LostReason::Superseded));
            }
            members.retain(|id, it| !ended.iter().any(|key| (&key.0, key.1) == (id, it.token)));
            let member = Member { token: publisher.token, metadata: metadata.clone() };
            members.insert(publisher.id.clone(), member);
            publisher.write(&members, lease.state().ttl(), current)
        });
        lease.while_held(update).await.map_err(|reason| Error::lost(lease.name(), reason))??;
        if let Some(published) = &mut *lock(&publisher.metadata) {
            *published = metadata;
        }
        Ok(())
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        // There is nothing to do after a deregistration or a loss, or in a forked child.
        if self.lease.is_held() {
            drop(self.publisher.spawn_remove(true));
        }
    }
}

impl Publisher {
    /// Extends the record's ttl, and restores the entry if the store has lost it.
    fn refresh(&self, lease_ttl: Duration, current: Option<&KvEntry>) -> Result<UpdateAction<()>> {
        let Some(metadata) = lock(&self.metadata).clone() else {
            return Ok(UpdateAction::Done(()));
        };
        let mut members = read_members(&self.service, current)?;
        if members.get(&self.id).is_none_or(|member| member.token < self.token) {
            members.insert(self.id.clone(), Member { token: self.token, metadata });
        } else if record::is_fresh(lease_ttl, current) {
            return Ok(UpdateAction::Done(()));
        }
        self.write(&members, lease_ttl, current)
    }

    /// Removes the entry in a background task, and returns a receiver that completes with it. If
    /// `track_in_flight` is set, shutdown waits for the task, as it does for a release.
    fn spawn_remove(self: &Arc<Self>, track_in_flight: bool) -> oneshot::Receiver<()> {
        *lock(&self.metadata) = None;
        let publisher = Arc::clone(self);
        let runtime = &self.kv_client.runtime;
        let in_flight =
            track_in_flight.then(|| runtime.reaper.track_in_flight(&self.kv_client.store));
        let (done, removed) = oneshot::channel();
        runtime.env.spawn(Box::pin(async move {
            let Self { kv_client, service, .. } = &*publisher;
            if let Err(error) = kv_client.update(service, |it| publisher.remove(it)).await {
                let service = service.clone();
                kv_client.runtime.env.log_debug(move || {
tracing::debug!(%service, %error, "could not deregister; watchers wait for expiry");
});
            }
            let _ = done.send(());
            drop(in_flight);
        }));
        removed
    }

    fn remove(&self, current: Option<&KvEntry>) -> Result<UpdateAction<()>> {
        let mut members = read_members(&self.service, current)?;
        match members.remove(&self.id) {
            Some(it) if it.token == self.token => self.write(&members, Duration::ZERO, current),
            _ => Ok(UpdateAction::Done(())),
        }
    }

    fn write(
        &self,
        members: &Members,
        lease_ttl: Duration,
        current: Option<&KvEntry>,
    ) -> Result<UpdateAction<()>> {
        let value = record::write(RECORD_TAG, members, b"")?;
        if value.len() > KvEntry::MAX_VALUE {
            let service = &self.service;
            let count = members.len();
            let len = value.len();
            return Err(Error::invalid_input(format!(
                "the ids and metadata of the {count} instances of service {service} would take {len} \
                 bytes, but at most {} are allowed; use less metadata, or split the service",
                KvEntry::MAX_VALUE
            )));
        }
        Ok(UpdateAction::Write(value, Some(record::ttl(lease_ttl, current)), ()))
    }
}

fn collect(metadata: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>) -> Metadata {
    metadata.into_iter().map(|(key, value)| (key.into(), value.into())).collect()
}

/// Returns a short id. 64 random bits make a collision unlikely.
fn hex_id(random: &[u8; 16]) -> String {
    format!("{:016x}", u128::from_be_bytes(*random) >> 64)
}

impl fmt::Debug for Registration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Registration").field(&self.lease).finish()
    }
}
