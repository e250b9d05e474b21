//! The read-write lock as Rust users see it: two ways to ask for one name, and the change from one to
//! the other without letting go.
//!
//! The trap is a change whose answer is lost. A lease that is to become a reader's counts as one
//! before the request is sent, and one that is to become a writer's counts as a reader's until the
//! store has said otherwise: whatever became of the request, the lease claims no more than it has.

use std::sync::Arc;

use crate::options::{REQUEST_TIMEOUT, lock_delay};
use crate::runtime::timeout_at;
use crate::store::{AcquireRequest, BatchMode, LockMode, TryAcquire};
use crate::watchdog::LeaseState;
use crate::{Error, ErrorKind, Lease, Lock, Result};

/// A lock that many may hold to read, or one to write.
///
/// Neither readers nor writers starve: a reader that comes while a writer waits queues behind it, and
/// when a writer ends all readers that waited go together.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::Client::connect("memory://")?;
/// let prices = client.rwlock("prices");
/// let (one, other) = (prices.read().await?, prices.read().await?);
/// assert_eq!(one.epoch(), other.epoch());
/// one.release().await;
/// other.release().await;
/// let lease = prices.write().await?;
/// assert!(lease.fencing_token() > one.fencing_token());
/// # Ok(()) }) }
/// ```
#[derive(Clone, Debug)]
pub struct RwLock {
    lock: Lock,
}

impl RwLock {
    pub(crate) fn new(lock: Lock) -> Self {
        Self { lock }
    }

    /// To be held together with other readers.
    pub fn read(&self) -> Lock {
        self.lock.clone().mode(LockMode::Shared)
    }

    /// To be held alone; the same as [`Client::lock`](crate::Client::lock) of the name.
    pub fn write(&self) -> Lock {
        self.lock.clone().mode(LockMode::Exclusive)
    }
}

impl Lease {
    /// Has a writer read on, with no other writer in between: it keeps its fence, which is the epoch
    /// of those that now read with it. Of a reader's lease this changes nothing.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) for permits, while another change of it is under way,
    /// and while its owner has taken the lock more than once; [`Lost`](ErrorKind::Lost) where the lease
    /// is over; as the store fails, and it is then a reader's lease that may keep other readers out
    /// until it is released or this is called again.
    pub async fn downgrade(&self) -> Result<()> {
        let mut change = self.begin_change(LockMode::Shared, "downgraded")?;
        let held = self.state();
        held.set_kind(LockMode::Shared);
        let fencing_token = self.change(&mut change).await?;
        if fencing_token != held.fencing_token().max(self.fencing_token()) && !held.may_write() {
            // Another tenure than ours: the lease was over when the request came.
            return Err(self.lose());
        }
        // Of several that the tenure has, the one that all who read with it know.
        self.set_fencing_token(fencing_token);
        Ok(())
    }

    /// Has the only reader write, with a fence of its own.
    ///
    /// # Errors
    /// [`Deadlock`](ErrorKind::Deadlock) where others read too: two that waited for each other to
    /// leave would wait for ever, so none may; it reads on. [`InvalidInput`](ErrorKind::InvalidInput)
    /// for permits, and while another change of it is under way; [`Unsupported`](ErrorKind::Unsupported)
    /// where a request of its own was never answered; [`Lost`](ErrorKind::Lost) where the lease is over;
    /// as the store fails, and it is then still a reader's lease.
    pub async fn upgrade(&self) -> Result<()> {
        if self.mode() == LockMode::Exclusive {
            // Its owner may take it again, as before.
            return self.check(std::time::Duration::ZERO);
        }
        let capabilities = self.state().store().capabilities();
        if !capabilities.upgrade {
            return Err(capabilities.unsupported("upgrades", self.name()));
        }
        let mut change = self.begin_change(LockMode::Exclusive, "upgraded")?;
        if self.state().is_in_doubt() {
            // It could come after the upgrade, and undo it.
            return Err(Error::new(
                ErrorKind::Unsupported,
                format!(
                    "the lease of lock {} can't be upgraded: the store never answered a request of it",
                    self.name()
                ),
            ));
        }
        let fencing_token = self.change(&mut change).await?;
        self.writes(fencing_token);
        Ok(())
    }

    fn begin_change(&self, mode: LockMode, what: &str) -> Result<ConversionGuard<'_>> {
        self.check(std::time::Duration::ZERO)?;
        let name = self.name();
        if matches!(self.mode(), LockMode::Permits { .. }) {
            return Err(Error::invalid_input(format!("permits of {name} can't be {what}")));
        }
        let refused =
            |reason| Err(Error::invalid_input(format!("lock {name} can't be {what}: {reason}")));
        let held = self.state();
        if !held.begin_change() {
            return refused("another change of it is under way");
        }
        let change = ConversionGuard { held, mode, unanswered: false };
        if !held.seal() {
            return refused("its owner has taken it more than once");
        }
        Ok(change)
    }

    /// The store refused what is not held any more; why it isn't, a renewal is told.
    pub(crate) async fn gone(&self) -> Error {
        match self.runtime().watchdog.renew_now(self.state()).await {
            Err(error) if error.kind() == ErrorKind::Lost => error,
            _ => self.lose(),
        }
    }

    /// Asks the store to hold the lock in another way from now on; the fence it then has.
    async fn change(&self, change: &mut ConversionGuard<'_>) -> Result<u64> {
        let (held, runtime) = (self.state(), self.runtime());
        let sent = runtime.env.now();
        let (ttl, hold) = (held.ttl(), held.lease_ref());
        let request = AcquireRequest {
            name: hold.name.clone(),
            mode: change.mode,
            attempt_id: hold.attempt_id,
            ttl,
            lock_delay: lock_delay(ttl),
            auto_renew: held.renews(),
            wait: None,
            owner: self.owner(),
            // The store has the tenure's own.
            client_info: Arc::default(),
        };
        let limit = held.deadline().min(sent + REQUEST_TIMEOUT);
        change.unanswered = true;
        let convert = held.store().try_acquire(std::slice::from_ref(&request), BatchMode::Convert);
        let mut results =
            timeout_at(&runtime.env, limit, convert).await.ok_or_else(Error::no_response)??;
        change.unanswered = false;
        match results.pop() {
            Some(TryAcquire::Granted(grant)) => {
                held.renewed(grant.valid_until);
                Ok(grant.fencing_token.unwrap_or(0))
            }
            Some(TryAcquire::Rejected(error)) if error.kind() == ErrorKind::Deadlock => Err(error),
            _ => Err(self.gone().await),
        }
    }
}

/// A change that is under way, until the lease says what came of it. The only one of its tenure: the answers to
/// two may be told in another order than the store gave them.
struct ConversionGuard<'a> {
    held: &'a LeaseState,
    mode: LockMode,
    /// Whether the store was asked and has not answered: so it stays where the future is dropped.
    unanswered: bool,
}

impl Drop for ConversionGuard<'_> {
    fn drop(&mut self) {
        if self.unanswered {
            self.held.set_in_doubt();
            if self.mode == LockMode::Exclusive {
                self.held.set_may_write();
            }
        }
        self.held.end_change();
    }
}
