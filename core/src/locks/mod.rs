//! The lock types. Each is a handle on a named lock, and acquiring it returns a lease.

mod lock;
mod multi_lock;
mod rwlock;
mod semaphore;

pub use lock::Lock;
pub use multi_lock::{MultiLease, MultiLock};
pub use rwlock::RwLock;
pub use semaphore::Semaphore;
