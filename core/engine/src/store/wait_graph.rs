//! The wait-for graph that deadlock detection reads.

use std::sync::Arc;

use super::{HolderInfo, LockMode};
use crate::sys::{AttemptId, BoxFuture};
use crate::{ClientInfo, Name, Owner, Result};

/// One waiting attempt and the holders that block it.
///
/// Waits and leases are uninterrupted. If the same attempt id and fencing token are read twice,
/// both therefore existed for the whole time between the reads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WaitEdge {
    /// The lock.
    pub name: Name,
    /// The waiting attempt.
    pub attempt: AttemptId,
    /// The requested mode.
    pub mode: LockMode,
    /// The waiter's priority.
    pub priority: i32,
    /// The waiter.
    pub client_info: Arc<ClientInfo>,
    /// Up to 100 holders of the lock.
    pub holders: Vec<HolderInfo>,
}

/// Finds what an owner is waiting for.
pub trait WaitForGraph: Send + Sync {
    /// Returns the live waits of `owner`. Each edge is a consistent snapshot of one lock.
    fn edges(&self, owner: Owner) -> BoxFuture<'_, Result<Vec<WaitEdge>>>;

    /// Allows the store to drop its index entry for a finished wait. This is only an optimisation.
    fn remove_edge(&self, _owner: Owner, _attempt: AttemptId, _name: &Name) {}
}
