//! Acquiring a lock, one side of a read-write lock, or permits.

use std::time::Duration;

use futures_util::TryFutureExt;
use leasehold::internal::parse_duration;
use leasehold::recipes::Batcher;
use leasehold::{
    Client, Error, Lock, LockOptions, OnUnavailable, Owner, Result, RwLock, Semaphore, WaitTimeout,
};
use macro_rules_attribute::apply;

use super::spans::traced;
use crate::message::{Acquisition, Request, Spec, Visitor, input};
use crate::values::{DurationText, optional};
use crate::{Handle, LeaseHandle, Operation};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.spec::<ParseOptions>();
    visitor.acquisition::<Resume>();
    visitor.request::<Resize>();
}

/// The arguments of [`Handle::lock`].
#[derive(Default)]
pub struct LockCall<'a> {
    /// The lock's name.
    pub name: &'a str,
    /// The handle from `ParseOptions`. An empty handle has no options.
    pub options: Option<&'a Handle>,
    /// The owner's id, in hexadecimal.
    pub owner: Option<&'a str>,
    /// Replaces the wait of the options.
    pub wait: Option<&'a str>,
    /// Returns no lease, instead of waiting, if the lock is busy.
    pub try_only: bool,
}

impl LockCall<'_> {
    fn resolve(&self, handle: &Handle) -> Result<Lock> {
        let none = ParsedOptions::default();
        let options = self.options.and_then(Handle::find).unwrap_or(&none);
        let lock = options.lock(handle, self.name, self.owner)?;
        Ok(match self.wait {
            Some(wait) => lock.wait(parse_duration("wait", wait)?),
            None => lock,
        })
    }
}

impl Handle {
    /// Acquires a lock, through a client, a batcher or a managed lock.
    #[must_use]
    pub fn lock(&self, call: &LockCall<'_>) -> Operation {
        let lock = match call.resolve(self) {
            Ok(lock) => lock,
            Err(error) => return Operation::failed(error),
        };
        if self.find::<Batcher>().is_some() {
            Operation::acquire(self.scope(), acquire_in_batch(self.clone(), lock, call.try_only))
        } else if call.try_only {
            let lease = lock.try_acquire().map_ok(|lease| lease.ok().map(LeaseHandle::from));
            Operation::acquire(self.scope(), lease)
        } else {
            Operation::acquire(self.scope(), lock.acquire().map_ok(|lease| Some(lease.into())))
        }
    }
}

async fn acquire_in_batch(
    handle: Handle,
    lock: Lock,
    try_only: bool,
) -> Result<Option<LeaseHandle>> {
    let batcher = handle.get::<Batcher>()?;
    let lease = if try_only {
        batcher.try_acquire(lock).await?.ok()
    } else {
        Some(batcher.acquire(lock).await?)
    };
    Ok(lease.map(LeaseHandle::from))
}

/// A lock within a message.
#[apply(input)]
pub(super) struct LockSpec {
    pub(super) name: String,
    pub(super) options: OptionsSpec,
    /// The owner's id, in hexadecimal.
    owner: Option<String>,
}

impl LockSpec {
    pub(super) fn resolve(&self, handle: &Handle) -> Result<Lock> {
        self.options.parse()?.lock(handle, &self.name, self.owner.as_deref())
    }

    pub(super) fn options(&self, base: &LockOptions) -> Result<LockOptions> {
        self.options.parse()?.apply(base, self.owner.as_deref())
    }
}

/// A lock's mode and options. An option that is absent comes from the client or the manager.
#[apply(input)]
pub(super) struct OptionsSpec {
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
    priority: Option<i32>,
    deadlock_priority: Option<i32>,
    max_queue: Option<u32>,
    fair: Option<bool>,
    /// `wait`, `fail` or `local`.
    on_unavailable: Option<String>,
    note: Option<String>,
}

impl OptionsSpec {
    fn parse(&self) -> Result<ParsedOptions> {
        Ok(ParsedOptions {
            shared: self.shared == Some(true),
            permits: self.permits,
            capacity: self.capacity,
            ttl: optional("ttl", self.ttl.as_ref())?,
            wait: optional("wait", self.wait.as_ref())?,
            renew: self.renew,
            max_hold: optional("max_hold", self.max_hold.as_ref())?,
            min_hold: optional("min_hold", self.min_hold.as_ref())?,
            priority: self.priority,
            deadlock_priority: self.deadlock_priority,
            max_queue: self.max_queue,
            fair: self.fair,
            on_unavailable: self.on_unavailable.as_deref().map(str::parse).transpose()?,
            note: self.note.clone(),
        })
    }
}

/// Parses options for any number of acquires. The handle refers to no client, so all can share it.
#[apply(input)]
struct ParseOptions {
    options: OptionsSpec,
}

impl Spec for ParseOptions {
    fn open(self, parent: &Handle) -> Result<Handle> {
        Ok(parent.with(self.options.parse()?))
    }
}

#[derive(Default)]
struct ParsedOptions {
    shared: bool,
    permits: Option<u32>,
    capacity: Option<u32>,
    ttl: Option<Duration>,
    wait: Option<Duration>,
    renew: Option<bool>,
    max_hold: Option<Duration>,
    min_hold: Option<Duration>,
    priority: Option<i32>,
    deadlock_priority: Option<i32>,
    max_queue: Option<u32>,
    fair: Option<bool>,
    on_unavailable: Option<OnUnavailable>,
    note: Option<String>,
}

impl ParsedOptions {
    /// Returns the lock, from the handle's managed lock if it has one, and otherwise from its client.
    fn lock(&self, handle: &Handle, name: &str, owner: Option<&str>) -> Result<Lock> {
        let mut lock = match (self.permits, self.shared, handle.find::<RwLock>()) {
            (Some(count), ..) => semaphore(handle, name, self.capacity)?.permits(count),
            (None, true, Some(rwlock)) => rwlock.read(),
            (None, false, Some(rwlock)) => rwlock.write(),
            (None, true, None) => handle.get::<Client>()?.rwlock(name).read(),
            (None, false, None) => match handle.find::<Lock>() {
                Some(lock) => lock.clone(),
                None => handle.get::<Client>()?.lock(name),
            },
        };
        let options = self.apply(lock.options(), owner)?;
        // Otherwise the lock keeps sharing its options with the client.
        if options != *lock.options() {
            lock = lock.with_options(options);
        }
        Ok(traced(lock, handle))
    }

    fn apply(&self, base: &LockOptions, owner: Option<&str>) -> Result<LockOptions> {
        let mut options = LockOptions::default();
        options.ttl = self.ttl.unwrap_or(base.ttl);
        options.wait = self.wait.map_or(base.wait, WaitTimeout::After);
        options.renew = self.renew.unwrap_or(base.renew);
        options.max_hold = self.max_hold.or(base.max_hold);
        options.min_hold = self.min_hold.unwrap_or(base.min_hold);
        options.owner = owner.map(parse_owner).transpose()?.or(base.owner);
        options.note = self.note.as_ref().unwrap_or(&base.note).clone();
        options.priority = self.priority.unwrap_or(base.priority);
        options.deadlock_priority = self.deadlock_priority.or(base.deadlock_priority);
        options.max_queue = self.max_queue.unwrap_or(base.max_queue);
        options.fair = self.fair.unwrap_or(base.fair);
        options.on_unavailable = self.on_unavailable.unwrap_or(base.on_unavailable);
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

/// Takes over a detached lease, through a client.
#[apply(input)]
struct Resume {
    ticket: String,
}

impl Acquisition for Resume {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        Ok(Some(handle.get::<Client>()?.resume(&self.ticket).await?.into()))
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
