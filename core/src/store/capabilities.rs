//! What a store supports. Anything else is rejected with a typed error, never emulated.

use std::time::Duration;

use super::{AcquireRequest, LockMode, ResizeRequest};
use crate::{Error, ErrorKind, Name, Result};

/// The features and guarantees of a store.
///
/// ```
/// let capabilities = leasehold::Client::connect("memory://")?.capabilities()?;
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
    /// Whether waiters are notified. Otherwise they poll.
    pub push: bool,
    /// Whether waiters are served in arrival order.
    pub queue: bool,
    /// Whether waiters can have priorities.
    pub priorities: bool,
    /// Whether a shared lease can be upgraded to an exclusive one.
    pub upgrade: bool,
    /// Whether a lease can move to another attempt, which `detach` and `min_hold` need.
    pub transfer: bool,
    /// Whether a delayed request of a cancelled attempt is rejected. Otherwise it can keep the lock
    /// busy for one ttl.
    pub tombstones: bool,
    /// The most locks that can be acquired in one atomic operation.
    pub max_atomic_batch: usize,
    /// The longest ttl or `min_hold`, if the store's URL limits it.
    pub max_ttl: Option<Duration>,
    /// Whether a lease ends by itself if it is not renewed. Otherwise it lasts as long as its
    /// session, and the client must release it at its deadline.
    pub unrenewed_leases_expire: bool,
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
            priorities: true,
            upgrade: true,
            transfer: true,
            tombstones: true,
            max_atomic_batch: usize::MAX,
            max_ttl: None,
            unrenewed_leases_expire: true,
            local_clock,
            fault_tolerance,
        }
    }

    /// Checks that this store can serve `requests`.
    ///
    /// # Errors
    /// [`Unsupported`](ErrorKind::Unsupported) for a mode or option that the store lacks;
    /// [`InvalidInput`](ErrorKind::InvalidInput) for permits that could never be granted, or a ttl
    /// above [`max_ttl`](Self::max_ttl).
    #[doc(hidden)]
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

    pub(crate) fn ensure_within_max_ttl(
        &self,
        option: &str,
        value: Duration,
        name: &Name,
    ) -> Result<()> {
        match self.max_ttl {
            Some(limit) if value > limit => Err(Error::invalid_input(format!(
                "the {option} of lock {name} is {value:?}, but the store's max_ttl is {limit:?}: \
                 shorten it, or raise max_ttl in the URL of every client"
            ))),
            _ => Ok(()),
        }
    }

    pub(crate) fn unsupported(&self, feature: &str, name: &Name) -> Error {
        let message = format!("the {} store does not support {feature} (lock {name})", self.store);
        Error::new(ErrorKind::Unsupported, message)
    }
}
