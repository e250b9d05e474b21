//! The lock types. Each is a handle on a named lock, and acquiring it returns a lease.

mod lock;
mod multi_lock;
mod rwlock;
mod semaphore;

use crate::{Client, Name};

pub use lock::{Busy, Lock};
pub use multi_lock::{MultiLease, MultiLock};
pub use rwlock::RwLock;
pub use semaphore::Semaphore;

impl Client {
    /// Creates a handle on an exclusive lock. Awaiting or acquiring it validates the name and
    /// returns a [`Lease`](crate::Lease).
    pub fn lock(&self, name: impl AsRef<str>) -> Lock {
        Lock::new(self.clone(), Name::from_caller(name))
    }

    /// Creates a handle on a read-write lock. The name is validated when it is acquired.
    pub fn rwlock(&self, name: impl AsRef<str>) -> RwLock {
        RwLock::new(self.lock(name))
    }

    /// Creates a handle on a semaphore with `capacity` permits. The name is validated when permits
    /// are acquired.
    pub fn semaphore(&self, name: impl AsRef<str>, capacity: u32) -> Semaphore {
        Semaphore::new(self.lock(name), capacity)
    }

    /// Groups locks of this client, so that either all or none are acquired. Each lock keeps its
    /// own options, except for its wait.
    pub fn multi_lock(&self, locks: impl IntoIterator<Item = Lock>) -> MultiLock {
        MultiLock::new(self.clone(), locks.into_iter().collect())
    }
}
