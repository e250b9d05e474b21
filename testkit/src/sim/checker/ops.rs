//! The record of each operation: one call that acquires a lock, and the lease that it returns.

use std::ops::Range;
use std::sync::{Arc, Weak};

use leasehold::{Lease, MultiLease};

use crate::sim::mix::Mode;
use crate::sim::net::AttemptId;
use crate::sim::scheduler::Incarnation;

/// The parameters of an operation. Durations are on the node's clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpRequest {
    pub(crate) lock: usize,
    pub(crate) mode: Mode,
    /// The time within which the call must return, if it is bounded.
    pub(crate) timeout: Option<u64>,
    /// Whether the call waits in the queue if the lock is busy.
    pub(crate) queues: bool,
    /// The longest ttl requested so far, including extensions.
    pub(crate) ttl: u64,
    /// Whether the lease is renewed and has no `max_hold`, so that only a fault can cause its loss.
    pub(crate) renews_forever: bool,
}

/// The way in which an operation ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    /// It was released, cancelled or rejected. The client must clean up.
    Clean,
    /// The lease was lost, and is left to expire in the store.
    Lost,
    Crashed,
}

/// A weak reference to a lease that a worker owns.
#[derive(Clone, Default)]
pub(super) struct LeaseHandle {
    leases: Weak<MultiLease>,
    index: usize,
}

pub(super) struct Op {
    pub(super) process: Incarnation,
    pub(super) request: OpRequest,
    /// The shortest ttl requested so far, including extensions.
    pub(super) min_ttl: u64,
    /// The operations of the same multi-lock call, or only this operation.
    pub(super) group: Range<usize>,
    pub(super) started: u64,
    pub(super) started_local: u64,
    pub(super) held: bool,
    pub(super) lease: LeaseHandle,
    pub(super) held_since: u64,
    /// The token of the grant or the latest conversion, or 0 before the grant.
    pub(super) fencing_token: u64,
    /// The attempt ids with their creation times. Each one supersedes the previous one.
    pub(super) attempts: Vec<(AttemptId, u64)>,
    /// The most recently observed deadline, in local time.
    pub(super) deadline: Option<u64>,
    pub(super) ended: Option<(u64, Outcome)>,
    /// The time at which the holder was notified of the loss.
    pub(super) lost_at: Option<u64>,
    /// The time at which the lease was first seen to have expired without a notification.
    pub(super) expired_since: Option<u64>,
    /// Whether the worker has leaked the lease, which then ends at its `max_hold`.
    pub(super) leaked: bool,
    /// Whether data loss, a clock step or a force release has voided the lease's guarantees.
    pub(super) exempt: bool,
    /// Whether a proxy duplicated a request and dropped the reply that contained the grant.
    pub(super) grant_hidden: bool,
    /// Whether a proxy duplicated a request, so that a reply may belong to either copy.
    pub(super) duplicated: bool,
    /// The time at which the operation's own release ended its lease in the store.
    pub(super) released_at: Option<u64>,
}

impl Op {
    pub(super) fn new(
        process: Incarnation,
        request: OpRequest,
        group: Range<usize>,
        started: u64,
        started_local: u64,
    ) -> Self {
        Self {
            process,
            request,
            min_ttl: request.ttl,
            group,
            started,
            started_local,
            held: false,
            lease: LeaseHandle::default(),
            held_since: 0,
            fencing_token: 0,
            attempts: Vec::new(),
            deadline: None,
            ended: None,
            lost_at: None,
            expired_since: None,
            leaked: false,
            exempt: false,
            grant_hidden: false,
            duplicated: false,
            released_at: None,
        }
    }

    /// Returns the current attempt id.
    pub(super) fn attempt(&self) -> Option<&AttemptId> {
        self.attempts.last().map(|(id, _)| id)
    }

    pub(super) fn is_current_attempt(&self, attempt: &[u8]) -> bool {
        self.attempt().is_some_and(|id| id == attempt)
    }

    /// Returns when and how `attempt` ended: it was superseded, or it ended with the operation.
    pub(super) fn attempt_end(&self, attempt: &[u8]) -> Option<(u64, Outcome)> {
        let next = self.attempts.iter().skip_while(|(id, _)| id != attempt).nth(1);
        let superseded = next.map(|(_, at)| (*at, Outcome::Clean));
        superseded.or(self.lost_at.map(|at| (at, Outcome::Lost))).or(self.ended)
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.held && self.lost_at.is_none() && self.ended.is_none()
    }

    pub(super) fn is_multi_lock(&self) -> bool {
        self.group.len() > 1
    }
}

impl LeaseHandle {
    pub(super) fn new(leases: &Arc<MultiLease>, index: usize) -> Self {
        Self { leases: Arc::downgrade(leases), index }
    }

    /// Calls `read` with the lease, unless the worker has dropped it.
    pub(super) fn with<T>(&self, read: impl FnOnce(&Lease) -> T) -> Option<T> {
        self.leases.upgrade().map(|leases| read(&leases[self.index]))
    }
}
