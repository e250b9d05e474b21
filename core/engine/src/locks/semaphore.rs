//! The distributed semaphore.

use crate::store::LockMode;
use crate::{Lock, Result};

/// A counting semaphore whose permits are held under leases.
///
/// Every request includes the capacity. While the semaphore has holders or waiters, a request with
/// a different capacity is rejected. Once it is idle, the store forgets the capacity. Use
/// [`resize`](Self::resize) to change the capacity while the semaphore is in use.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::connect("memory://")?;
/// let slots = client.semaphore("slots", 10);
/// let (light, heavy) = (slots.permits(2).await?, slots.permits(8).await?);
/// assert!(slots.permits(1).try_acquire().await?.is_err());
/// # heavy.release().await; drop(light);
/// # Ok(()) }) }
/// ```
#[derive(Clone, Debug)]
pub struct Semaphore {
    lock: Lock,
    capacity: u32,
}

impl Semaphore {
    #[doc(hidden)]
    pub fn new(lock: Lock, capacity: u32) -> Self {
        Self { lock, capacity }
    }

    /// Returns the capacity that this handle was created with.
    #[must_use]
    pub fn capacity(&self) -> u32 {
        self.capacity
    }

    /// Returns a handle on `count` permits, which are granted and released together.
    ///
    /// Requests are granted by priority and arrival, so one that does not fit blocks those behind it.
    /// Acquiring fails if `count` is 0 or exceeds the capacity.
    pub fn permits(&self, count: u32) -> Lock {
        self.lock.clone().mode(LockMode::Permits { count, capacity: self.capacity })
    }

    /// Changes the capacity from this handle's [`capacity`](Self::capacity) to `permits`. Returns
    /// the version of the change, which is greater than that of any earlier change.
    ///
    /// Holders keep their permits, even beyond a reduced capacity, and no request is granted until
    /// it fits. Waiters stay in the queue. Those that fit into an increased capacity are granted
    /// immediately, and those that need more than the new capacity are rejected.
    ///
    /// Clients that are still configured with the old capacity use the new one, so they need not
    /// all restart together. The store remembers the change until the old capacity has not been
    /// used for 12 to 24 hours. Until then it rejects any other capacity, even if the semaphore is
    /// idle. Afterwards, each client's configured capacity applies again.
    ///
    /// ```
    /// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
    /// let client = leasehold::connect("memory://")?;
    /// let slots = client.semaphore("slots", 2);
    /// let both = slots.permits(2).await?;
    /// slots.resize(3).await?;
    /// let third = slots.permits(1).await?;
    /// assert!(client.semaphore("slots", 3).permits(1).try_acquire().await?.is_err());
    /// # third.release().await; drop(both);
    /// # Ok(()) }) }
    /// ```
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if the current capacity differs from this
    /// handle's, the name is in use as another lock type, or `permits` is 0.
    /// [`Unsupported`](crate::ErrorKind::Unsupported) if the store cannot resize semaphores. After
    /// [`StoreUnavailable`](crate::ErrorKind::StoreUnavailable) the change may have taken effect,
    /// and retrying is safe.
    pub async fn resize(&self, permits: u32) -> Result<u64> {
        self.lock.resize(self.capacity, permits).await
    }
}
