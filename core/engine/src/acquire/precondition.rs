//! A check that must pass before a lock is requested from its store.

use std::fmt::Debug;

use crate::Result;
use crate::sys::BoxFuture;

/// Runs before each acquire request. Its errors are handled like the store's, so the lock's `wait`
/// and `on_unavailable` apply to them. The manager checks a shard's fingerprint this way.
pub trait Precondition: Debug + Send + Sync {
    /// Fails if the lock must not be acquired.
    fn check(&self) -> BoxFuture<'_, Result<()>>;
}
