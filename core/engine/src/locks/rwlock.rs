//! The read-write lock, and the conversion of a held lease between its two modes.
//!
//! The response to a conversion can be lost, so a lease must never claim more than the store may
//! have granted. A downgraded lease therefore counts as shared before the request is sent, and an
//! upgraded lease counts as shared until the store confirms the upgrade.

use std::sync::Arc;

use crate::options::lock_delay;
use crate::runtime::timeout_at;
use crate::store::{AcquireRequest, BatchMode, LockMode, TryAcquire};
use crate::watchdog::LeaseState;
use crate::{Error, ErrorKind, Lease, Lock, Result};

/// A lock that is held by any number of readers or by one writer.
///
/// Neither readers nor writers starve. A reader that arrives while a writer is waiting queues
/// behind it, and when a writer releases the lock, all waiting readers are granted together.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::connect("memory://")?;
/// let prices = client.rwlock("prices");
/// let (one, other) = (prices.read().await?, prices.read().await?);
/// assert!(one.is_held() && other.is_held());
/// one.release().await;
/// other.release().await;
/// let lease = prices.write().await?;
/// assert!(Some(lease.fencing_token()?) > one.epoch());
/// # Ok(()) }) }
/// ```
#[derive(Clone, Debug)]
pub struct RwLock {
    lock: Lock,
}

impl RwLock {
    #[doc(hidden)]
    pub fn new(lock: Lock) -> Self {
        Self { lock }
    }

    /// Returns a handle that acquires the lock in shared mode.
    pub fn read(&self) -> Lock {
        self.lock.clone().mode(LockMode::Shared)
    }

    /// Returns a handle that acquires the lock in exclusive mode. It is equivalent to
    /// [`Client::lock`](crate::Client::lock) with the same name.
    pub fn write(&self) -> Lock {
        self.lock.clone().mode(LockMode::Exclusive)
    }
}

impl Lease {
    /// Atomically converts a write lease to a read lease, so that no other writer can intervene.
    ///
    /// The lease's fencing token becomes its [`epoch`](Self::epoch).
    /// Downgrading a read lease has no effect.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) for semaphore permits, during another upgrade or
    /// downgrade, or while the owner holds the lock more than once. [`Lost`](ErrorKind::Lost) if
    /// the lease has ended, and [`Unsupported`](ErrorKind::Unsupported) if it is degraded. After a
    /// store error the lease is a read lease, but it may block other readers until it is released or
    /// downgraded again.
    pub async fn downgrade(&self) -> Result<()> {
        let mut guard = self.begin_conversion(LockMode::Shared, "downgrade")?;
        let state = self.state();
        self.set_mode(LockMode::Shared);
        let fencing_token = self.convert(&mut guard).await?;
        if fencing_token != state.fencing_token().max(self.stored_token())
            && !state.may_be_upgraded()
        {
            // The token is that of a different lease, so this one had ended when the request
            // arrived.
            return Err(self.lose());
        }
        // A cohort's lease has several tokens. Use the store's, which the other readers see too.
        self.set_fencing_token(fencing_token);
        Ok(())
    }

    /// Converts a read lease to a write lease with a new fencing token, if it is the only reader.
    ///
    /// # Errors
    /// [`Deadlock`](ErrorKind::Deadlock) if there are other readers. An upgrade never waits,
    /// because two upgrading readers would wait for each other forever.
    /// [`InvalidInput`](ErrorKind::InvalidInput) for semaphore permits or during another upgrade or
    /// downgrade. [`Unsupported`](ErrorKind::Unsupported) if the store does not support upgrades,
    /// or an earlier request for this lease got no response. [`Lost`](ErrorKind::Lost) if the lease
    /// has ended. After any other error, including a store error, the lease remains a read lease.
    pub async fn upgrade(&self) -> Result<()> {
        if self.mode() == LockMode::Exclusive {
            // Return before sealing the lease, so that it stays reentrant.
            return self.check(std::time::Duration::ZERO);
        }
        let capabilities = self.state().store().capabilities();
        if !capabilities.upgrade {
            return Err(capabilities.unsupported("upgrades", self.name()));
        }
        let mut guard = self.begin_conversion(LockMode::Exclusive, "upgrade")?;
        if self.state().is_in_doubt() {
            // The earlier request could arrive after the upgrade and undo it.
            return Err(Error::new(
                ErrorKind::Unsupported,
                format!(
                    "cannot upgrade lock {}: an earlier request for this lease got no response; \
                     release the lease and acquire the write lock instead",
                    self.name()
                ),
            ));
        }
        let fencing_token = self.convert(&mut guard).await?;
        self.finish_upgrade(fencing_token);
        Ok(())
    }

    fn begin_conversion(&self, mode: LockMode, operation: &str) -> Result<ConversionGuard<'_>> {
        self.check(std::time::Duration::ZERO)?;
        let name = self.name();
        if matches!(self.mode(), LockMode::Permits { .. }) {
            return Err(Error::invalid_input(format!("cannot {operation} permits of {name}")));
        }
        if self.is_degraded() {
            let message = format!("cannot {operation} lock {name}: its lease is degraded");
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        let reject =
            |reason| Err(Error::invalid_input(format!("cannot {operation} lock {name}: {reason}")));
        let state = self.state();
        if !state.begin_conversion() {
            return reject("another upgrade or downgrade is in flight");
        }
        let guard = ConversionGuard { state, mode, in_flight: false };
        if !state.seal() {
            return reject("its owner has acquired it more than once");
        }
        Ok(guard)
    }

    /// Reports the loss of a lease that the store no longer has. A renewal finds out the reason.
    pub(crate) async fn report_loss(&self) -> Error {
        match self.runtime().watchdog.renew_now(self.state()).await {
            Err(error) if error.kind() == ErrorKind::Lost => error,
            _ => self.lose(),
        }
    }

    /// Converts the lease to the guard's mode in the store, and returns its fencing token.
    async fn convert(&self, guard: &mut ConversionGuard<'_>) -> Result<u64> {
        let state = self.state();
        let runtime = self.runtime();
        let ttl = state.ttl();
        let lease_ref = state.lease_ref();
        let request = AcquireRequest {
            name: lease_ref.name.clone(),
            mode: guard.mode,
            attempt_id: lease_ref.attempt_id,
            ttl,
            lock_delay: lock_delay(ttl),
            auto_renew: state.renews(),
            wait: None,
            owner: self.owner(),
            // The store keeps the information from the original grant.
            client_info: Arc::default(),
        };
        guard.in_flight = true;
        let send = state.store().try_acquire(std::slice::from_ref(&request), BatchMode::Convert);
        let send = state.store().unless_stalled(send);
        let mut results = timeout_at(&runtime.env, state.deadline(), send)
            .await
            .ok_or_else(Error::no_response)??;
        guard.in_flight = false;
        match results.pop() {
            Some(TryAcquire::Granted(grant)) => {
                state.renewed(grant.valid_until);
                Ok(grant.fencing_token.unwrap_or(0))
            }
            Some(TryAcquire::Rejected(error)) if error.kind() == ErrorKind::Deadlock => Err(error),
            _ => Err(self.report_loss().await),
        }
    }
}

/// Guards a conversion until its result has been applied to the lease. A lease allows only one at a
/// time, because the responses to two could be processed out of order.
struct ConversionGuard<'a> {
    state: &'a LeaseState,
    mode: LockMode,
    /// Whether the request is awaiting its response. It stays true if the future is dropped.
    in_flight: bool,
}

impl Drop for ConversionGuard<'_> {
    fn drop(&mut self) {
        self.state.end_conversion(self.in_flight.then_some(self.mode));
    }
}
