//! Operations and leases by number, for JavaScript, where a native object costs more than a lock's cycle.
//!
//! No id is ever used twice, so a stale one cannot reach another operation or lease.

use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use leasehold::{Error, ErrorKind, Result};

use crate::released_lease::ReleasedLease;
use crate::{CompletionQueue, LeaseHandle, Operation, Output, ReleaseStatus, lock};

/// The operations and leases of one thread. Dropping it drops them all.
pub struct IdTable {
    queue: CompletionQueue,
    last_id: AtomicU64,
    operations: Mutex<HashMap<u64, Operation>>,
    leases: Mutex<HashMap<u64, LeaseHandle>>,
}

impl IdTable {
    /// Creates a table whose finished operations and lost leases are reported to `queue`.
    #[must_use]
    pub fn new(queue: CompletionQueue) -> Self {
        Self {
            queue,
            last_id: AtomicU64::new(0),
            operations: Mutex::default(),
            leases: Mutex::default(),
        }
    }

    /// Takes the ids that the queue has.
    #[must_use]
    pub fn drain(&self) -> Vec<u64> {
        self.queue.drain()
    }

    /// Keeps `operation` until it is taken or cancelled, and returns its id.
    ///
    /// The id is odd if the operation has already finished, which saves the language a call. An even id is
    /// queued when it finishes.
    pub fn add_operation(&self, operation: Operation) -> u64 {
        let even_id = self.next_id();
        let id = if operation.notify(&self.queue, even_id) { even_id } else { even_id + 1 };
        lock(&self.operations).insert(id, operation);
        id
    }

    /// Removes a finished operation, and returns its result.
    ///
    /// # Errors
    /// The call's error, or `CANCELLED` if the table no longer has it.
    pub fn take(&self, id: u64) -> Result<Output> {
        let operation = lock(&self.operations).remove(&id);
        operation.ok_or_else(|| Error::new(ErrorKind::Cancelled, "the call was cancelled"))?.take()
    }

    /// Removes an operation, which stops it if it can be cancelled.
    pub fn cancel(&self, id: u64) {
        let _operation = lock(&self.operations).remove(&id);
    }

    /// Keeps `lease` until it is retired or forgotten, and returns its id.
    pub fn add_lease(&self, lease: LeaseHandle) -> u64 {
        let id = self.next_id();
        lock(&self.leases).insert(id, lease);
        id
    }

    /// Returns a lease.
    ///
    /// # Errors
    /// `INTERNAL` if the table no longer has it.
    pub fn lease(&self, id: u64) -> Result<LeaseHandle> {
        lock(&self.leases).get(&id).cloned().ok_or_else(|| internal("a lease's id is stale"))
    }

    /// Returns a new id, which is queued if the lease is lost.
    ///
    /// # Errors
    /// Those of [`lease`](Self::lease).
    pub fn notify_lost(&self, lease: u64) -> Result<u64> {
        let id = self.next_id();
        self.lease(lease)?.notify_lost(&self.queue, id);
        Ok(id)
    }

    /// Removes a lease that the language no longer refers to. That never releases a lock.
    pub fn forget(&self, id: u64) {
        let _lease = lock(&self.leases).remove(&id);
    }

    /// Removes the finished `release` of `lease`, and returns the code of its status.
    ///
    /// If the status is `released` and a text can stand for the lease, the lease is retired too. The result is
    /// then the text for [`restore`](Self::restore), which starts with that code and a space.
    ///
    /// # Errors
    /// Those of [`take`](Self::take).
    pub fn finish_release(&self, release: u64, lease: u64) -> Result<String> {
        let status = self.take(release)?.into_status();
        if matches!(status, ReleaseStatus::Released)
            && let Some(record) = self.lease(lease)?.to_record()
        {
            self.forget(lease);
            return Ok(record.encode());
        }
        Ok(status.code().to_owned())
    }

    /// Adds a lease that responds as the retired one did, and returns its id.
    ///
    /// # Errors
    /// `INTERNAL` if `record` is not from [`finish_release`](Self::finish_release).
    pub fn restore(&self, record: &str) -> Result<u64> {
        let released =
            ReleasedLease::decode(record).ok_or_else(|| internal("a lease's record is invalid"))?;
        Ok(self.add_lease(LeaseHandle::new(released)))
    }

    /// Returns the number of operations and leases.
    #[must_use]
    pub fn size(&self) -> usize {
        lock(&self.operations).len() + lock(&self.leases).len()
    }

    fn next_id(&self) -> u64 {
        self.last_id.fetch_add(2, Ordering::Relaxed) + 2
    }
}

fn internal(problem: &str) -> Error {
    Error::new(ErrorKind::Internal, format!("internal error: {problem}"))
}
