//! The lock types. Each is a handle on a named lock, and acquiring it returns a lease.

mod lock;
mod multi_lock;
mod rwlock;
mod semaphore;

use crate::{Client, Name};

pub use lock::Lock;
pub use multi_lock::{MultiLease, MultiLock};
pub use rwlock::RwLock;
pub use semaphore::Semaphore;

impl Client {
    /// Describes a lock; awaiting or acquiring it yields a [`Lease`](crate::Lease). The name is
    /// checked then.
    pub fn lock(&self, name: impl AsRef<str>) -> Lock {
        Lock::new(self.clone(), Name::from_caller(name))
    }

    /// Describes a read-write lock. The name is checked when it is acquired.
    pub fn rwlock(&self, name: impl AsRef<str>) -> RwLock {
        RwLock::new(self.lock(name))
    }

    /// Describes a semaphore of `capacity` permits. The name is checked when permits are acquired.
    pub fn semaphore(&self, name: impl AsRef<str>, capacity: u32) -> Semaphore {
        Semaphore::new(self.lock(name), capacity)
    }

    /// Describes several locks of this client, to be taken all or none. Each has its own options.
    pub fn multi_lock(&self, locks: impl IntoIterator<Item = Lock>) -> MultiLock {
        MultiLock::new(self.clone(), locks.into_iter().collect())
    }
}
