//! What a store supports. Anything else is rejected with a typed error, never emulated.

use std::time::Duration;

use super::{AcquireRequest, LockMode, ResizeRequest};
use crate::{Error, ErrorKind, Name, Result};

/// The features and guarantees of a store.
///
/// ```
/// let capabilities = leasehold::connect("memory://")?.capabilities()?;
/// assert!(capabilities.modes.shared && !capabilities.fault_tolerance.store_restart);
/// # Ok::<(), leasehold::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Capabilities {
    /// The store's name, as in its URL scheme.
    pub store: &'static str,
    /// The lock modes that it grants.
    pub modes: SupportedModes,
    /// Where its fencing tokens come from.
    pub token_source: TokenSource,
    /// Whether waiters are notified. Otherwise they poll. It becomes false if the client finds that
    /// a proxy or connection pooler delivers no notifications.
    pub push: bool,
    /// Whether waiters are served in arrival order.
    pub queue: bool,
    /// Whether one client's concurrent requests join a queue in the order in which they were made.
    pub ordered_requests: bool,
    /// Whether a writer's release admits all waiting readers, even those behind another writer.
    pub phase_fair: bool,
    /// Whether a release skips a waiter as soon as its client's connection has closed. Otherwise
    /// the waiter of a dead process delays the next one until a timeout.
    pub skips_dead_waiters: bool,
    /// Whether waiters can have priorities.
    pub priorities: bool,
    /// Whether a shared lease can be upgraded to an exclusive one.
    pub upgrade: bool,
    /// Whether a lease can move to another attempt, which `detach` and `min_hold` need.
    pub transfer: bool,
    /// Whether a lease can be extended by more than the ttl that it was acquired with.
    pub ttl_increase: bool,
    /// Whether a semaphore's capacity can be changed while it is in use.
    pub resize: bool,
    /// Whether it has key-value entries, which the recipes need.
    pub kv: bool,
    /// Whether it reports a change of a watched entry, even if it has to poll for that. Otherwise
    /// the recipes notice changes only at their next heartbeat.
    pub watch_events: bool,
    /// Whether clients can read its clock. Otherwise a rate limiter relies on each client's own.
    pub readable_clock: bool,
    /// Whether it has a wait-for graph, without which deadlocks are not detected.
    pub deadlock_detection: bool,
    /// Whether locks and key-value entries can be listed by prefix.
    pub listing: bool,
    /// Whether a delayed request of a cancelled attempt is rejected. Otherwise it can keep the lock
    /// busy for one ttl.
    pub tombstones: bool,
    /// The most locks that can be acquired in one atomic operation.
    pub max_atomic_batch: usize,
    /// Whether the renewals of different locks are sent together. Otherwise each lock has its own
    /// request and timeout.
    pub batched_renewals: bool,
    /// The longest ttl or `min_hold`, if the store's URL limits it.
    pub max_ttl: Option<Duration>,
    /// Whether a lease ends by itself if it is not renewed. Otherwise it lasts as long as its
    /// session, and the client must release it at its deadline.
    pub unrenewed_leases_expire: bool,
    /// How much later than its ttl and lock-delay a lease can expire, and an entry than its ttl, because
    /// clients know the store's time only roughly.
    pub expiry_margin: Duration,
    /// Whether expiry is measured on this machine's boot clock.
    pub local_clock: bool,
    /// The failures that mutual exclusion survives.
    pub fault_tolerance: FaultTolerance,
}

/// The lock modes that a store grants.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct SupportedModes {
    /// One holder at a time.
    pub exclusive: bool,
    /// Readers and writers.
    pub shared: bool,
    /// Semaphores.
    pub permits: bool,
}

/// How a store generates fencing tokens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum TokenSource {
    /// `max(previous + 1, clock in µs)`.
    Clock,
    /// The revision at which the holder's key was created.
    Revision,
    /// The store has no fencing tokens.
    None,
}

/// The failures after which a store still guarantees mutual exclusion.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct FaultTolerance {
    /// The holder's process dies.
    pub holder_crash: bool,
    /// The store's process dies and restarts.
    pub store_restart: bool,
    /// The store's wall clock steps.
    pub clock_step: bool,
}

impl FaultTolerance {
    /// Only the death of a holder is survived.
    pub const HOLDER_CRASH: Self =
        Self { holder_crash: true, store_restart: false, clock_step: false };
    /// A restart of the store is survived too, but not a step of its clock.
    pub const DURABLE: Self = Self { store_restart: true, ..Self::HOLDER_CRASH };
    /// All of these failures are survived.
    pub const ALL: Self = Self { clock_step: true, ..Self::DURABLE };
}

impl Capabilities {
    /// Returns the capabilities of a complete implementation of the queue protocol.
    #[must_use]
    pub fn of_queue_store(
        store: &'static str,
        local_clock: bool,
        fault_tolerance: FaultTolerance,
    ) -> Self {
        Self {
            store,
            modes: SupportedModes { exclusive: true, shared: true, permits: true },
            token_source: TokenSource::Clock,
            push: true,
            queue: true,
            ordered_requests: true,
            phase_fair: true,
            skips_dead_waiters: true,
            priorities: true,
            upgrade: true,
            transfer: true,
            ttl_increase: true,
            resize: true,
            kv: true,
            watch_events: true,
            readable_clock: true,
            deadlock_detection: true,
            listing: true,
            tombstones: true,
            max_atomic_batch: usize::MAX,
            batched_renewals: true,
            max_ttl: None,
            unrenewed_leases_expire: true,
            expiry_margin: Duration::ZERO,
            local_clock,
            fault_tolerance,
        }
    }

    /// Returns the capabilities that every implementation of the session protocol has.
    #[must_use]
    pub fn of_session_store(store: &'static str) -> Self {
        Self {
            modes: SupportedModes { exclusive: true, shared: true, permits: true },
            token_source: TokenSource::Revision,
            push: true,
            queue: true,
            ttl_increase: false,
            kv: true,
            watch_events: true,
            deadlock_detection: true,
            listing: true,
            tombstones: true,
            unrenewed_leases_expire: false,
            ..Self::minimal(store, FaultTolerance::ALL)
        }
    }

    /// Returns the capabilities of a store that has only exclusive locks, whose waiters poll.
    #[must_use]
    pub fn minimal(store: &'static str, fault_tolerance: FaultTolerance) -> Self {
        Self {
            store,
            modes: SupportedModes { exclusive: true, shared: false, permits: false },
            token_source: TokenSource::None,
            push: false,
            queue: false,
            ordered_requests: false,
            phase_fair: false,
            skips_dead_waiters: false,
            priorities: false,
            upgrade: false,
            transfer: false,
            ttl_increase: true,
            resize: false,
            kv: false,
            watch_events: false,
            readable_clock: false,
            deadlock_detection: false,
            listing: false,
            tombstones: false,
            max_atomic_batch: 1,
            batched_renewals: true,
            max_ttl: None,
            unrenewed_leases_expire: true,
            expiry_margin: Duration::ZERO,
            local_clock: false,
            fault_tolerance,
        }
    }

    /// Checks that this store can serve `requests`.
    ///
    /// # Errors
    /// [`Unsupported`](ErrorKind::Unsupported) for a mode or option that the store lacks;
    /// [`InvalidInput`](ErrorKind::InvalidInput) for permits that could never be granted, or a ttl
    /// above [`max_ttl`](Self::max_ttl).
    pub fn ensure_supported(&self, requests: &[AcquireRequest]) -> Result<()> {
        for AcquireRequest { name, mode, wait, ttl, .. } in requests {
            self.ensure_within_max_ttl("ttl", *ttl, name)?;
            let (supported, feature) = match *mode {
                LockMode::Permits { count, capacity } if !(1..=capacity).contains(&count) => {
                    return Err(Error::invalid_input(format!(
                        "cannot acquire {count} permits of {capacity} (lock {name})"
                    )));
                }
                LockMode::Permits { .. } => (self.modes.permits, "permits"),
                LockMode::Shared => (self.modes.shared, "shared locks"),
                LockMode::Exclusive => (self.modes.exclusive, "exclusive locks"),
            };
            if !supported {
                return Err(self.unsupported(feature, name));
            }
            if !self.priorities && wait.is_some_and(|wait| wait.priority != 0) {
                return Err(self.unsupported("priorities", name));
            }
        }
        Ok(())
    }

    /// Checks that this store can resize a semaphore as requested.
    ///
    /// # Errors
    /// [`Unsupported`](ErrorKind::Unsupported) if it has no semaphores;
    /// [`InvalidInput`](ErrorKind::InvalidInput) for a capacity of 0.
    #[doc(hidden)]
    pub fn ensure_resizable(&self, name: &Name, request: &ResizeRequest) -> Result<()> {
        if !self.modes.permits {
            return Err(self.unsupported("permits", name));
        }
        if request.to == 0 {
            return Err(Error::invalid_input(format!("semaphore {name} cannot have 0 permits")));
        }
        Ok(())
    }

    #[doc(hidden)]
    pub fn ensure_within_max_ttl(&self, option: &str, value: Duration, name: &Name) -> Result<()> {
        match self.max_ttl {
            Some(limit) if value > limit => Err(Error::invalid_input(format!(
                "the {option} of lock {name} is {value:?}, but the store's max_ttl is {limit:?}: \
                 shorten it, or raise max_ttl in the URL of every client"
            ))),
            _ => Ok(()),
        }
    }

    #[doc(hidden)]
    pub fn unsupported(&self, feature: &str, name: &Name) -> Error {
        let message = format!("the {} store does not support {feature} (lock {name})", self.store);
        Error::new(ErrorKind::Unsupported, message)
    }
}
