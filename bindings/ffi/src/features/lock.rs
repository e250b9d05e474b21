//! Acquiring a lock, one side of a read-write lock, or permits.

use leasehold::{Client, Error, Lock, LockOptions, Owner, Result, RwLock, Semaphore, WaitTimeout};
use macro_rules_attribute::apply;

use super::spans::traced;
use crate::message::{Acquisition, Request, Visitor, input};
use crate::values::{DurationText, optional};
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.acquisition::<AcquireLock>();
    visitor.acquisition::<Resume>();
    visitor.request::<Resize>();
}

/// A lock and its options. An option that is absent comes from the client or the manager.
#[apply(input)]
pub(super) struct LockSpec {
    pub(super) name: String,
    /// Requests a read lock.
    shared: Option<bool>,
    /// Requests this many permits of a semaphore with `capacity` permits.
    permits: Option<u32>,
    capacity: Option<u32>,
    ttl: Option<DurationText>,
    pub(super) wait: Option<DurationText>,
    renew: Option<bool>,
    max_hold: Option<DurationText>,
    min_hold: Option<DurationText>,
    /// The owner's id, in hexadecimal.
    owner: Option<String>,
    priority: Option<i32>,
    deadlock_priority: Option<i32>,
    max_queue: Option<u32>,
    fair: Option<bool>,
    /// `wait`, `fail` or `local`.
    on_unavailable: Option<String>,
    note: Option<String>,
}

impl LockSpec {
    /// Returns the lock, from the handle's managed lock if it has one, and otherwise from its client.
    pub(super) fn resolve(&self, handle: &Handle) -> Result<Lock> {
        let lock = match (self.permits, self.shared == Some(true), handle.find::<RwLock>()) {
            (Some(count), ..) => semaphore(handle, &self.name, self.capacity)?.permits(count),
            (None, true, Some(rwlock)) => rwlock.read(),
            (None, false, Some(rwlock)) => rwlock.write(),
            (None, true, None) => handle.get::<Client>()?.rwlock(&self.name).read(),
            (None, false, None) => match handle.find::<Lock>() {
                Some(lock) => lock.clone(),
                None => handle.get::<Client>()?.lock(&self.name),
            },
        };
        let options = self.options(lock.options())?;
        Ok(traced(lock.with_options(options), handle))
    }

    pub(super) fn options(&self, base: &LockOptions) -> Result<LockOptions> {
        let on_unavailable = self.on_unavailable.as_deref().map(str::parse).transpose()?;
        let mut options = LockOptions::default();
        options.ttl = optional("ttl", self.ttl.as_ref())?.unwrap_or(base.ttl);
        options.wait = optional("wait", self.wait.as_ref())?.map_or(base.wait, WaitTimeout::After);
        options.renew = self.renew.unwrap_or(base.renew);
        options.max_hold = optional("max_hold", self.max_hold.as_ref())?.or(base.max_hold);
        options.min_hold = optional("min_hold", self.min_hold.as_ref())?.unwrap_or(base.min_hold);
        options.owner = self.owner.as_deref().map(parse_owner).transpose()?.or(base.owner);
        options.note = self.note.as_ref().unwrap_or(&base.note).clone();
        options.priority = self.priority.unwrap_or(base.priority);
        options.deadlock_priority = self.deadlock_priority.or(base.deadlock_priority);
        options.max_queue = self.max_queue.unwrap_or(base.max_queue);
        options.fair = self.fair.unwrap_or(base.fair);
        options.on_unavailable = on_unavailable.unwrap_or(base.on_unavailable);
        Ok(options)
    }
}

fn parse_owner(id: &str) -> Result<Owner> {
    let invalid = |_| Error::invalid_input(format!("owner is {id:?}: expected a 128-bit id"));
    u128::from_str_radix(id, 16).map(Owner::from_id).map_err(invalid)
}

fn semaphore(handle: &Handle, name: &str, capacity: Option<u32>) -> Result<Semaphore> {
    Ok(match handle.find::<Semaphore>() {
        Some(semaphore) => semaphore.clone(),
        None => handle.get::<Client>()?.semaphore(name, capacity.unwrap_or(0)),
    })
}

/// Acquires a lock, through a client or a managed lock.
#[apply(input)]
struct AcquireLock {
    lock: LockSpec,
    /// Returns no lease, instead of waiting, if the lock is busy.
    try_only: Option<bool>,
}

impl Acquisition for AcquireLock {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        let lock = self.lock.resolve(&handle)?;
        let lease = match self.try_only {
            Some(true) => lock.try_acquire().await?,
            _ => Some(lock.acquire().await?),
        };
        Ok(lease.map(LeaseHandle::new))
    }
}

/// Takes over a detached lease, through a client.
#[apply(input)]
struct Resume {
    ticket: String,
}

impl Acquisition for Resume {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        Ok(Some(LeaseHandle::new(handle.get::<Client>()?.resume(&self.ticket).await?)))
    }
}

/// Changes a semaphore's capacity, through a client or a managed lock. Returns the change's version.
#[apply(input)]
struct Resize {
    name: String,
    capacity: Option<u32>,
    new_capacity: u32,
}

impl Request for Resize {
    type Response = u64;

    async fn run(self, handle: Handle) -> Result<u64> {
        semaphore(&handle, &self.name, self.capacity)?.resize(self.new_capacity).await
    }
}
