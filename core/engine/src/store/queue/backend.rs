//! The interface between the queue protocol's client side and a backend.

use std::sync::Weak;
use std::time::Duration;

use super::rules::HandOff;
use crate::store::{
    AcquireRequest, BatchMode, Capabilities, CurrentHolder, Finding, ForceReleaseOptions,
    ForceReleaseResult, InspectQuery, KvStore, LeaseRef, LockInfo, LockMode, QueueOptions,
    RateLimitStore, ReleaseResponse, RenewResponse, ResizeRequest, ResizeResponse, TransferRequest,
    WaitForGraph,
};
use crate::sys::{AttemptId, BootTime, BoxFuture};
use crate::{Name, Result};

/// A backend that runs the lock state machine. Each operation on a lock is atomic, and none waits.
///
/// Methods without further documentation behave like those of [`Store`](crate::store::Store).
pub trait QueueBackend: Send + Sync {
    /// Returns what this backend supports.
    fn capabilities(&self) -> &Capabilities;

    /// Grants each lock, or queues the request if it waits. Returns one response per request.
    ///
    /// An error may concern only one request of an independent batch, and others may have been
    /// granted.
    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>>;

    /// Keeps waiters in their queues, and returns one result per heartbeat. It is called only if
    /// the backend has a [queue](Capabilities::queue). Otherwise each waiter repeats its request.
    fn heartbeat<'a>(
        &'a self,
        heartbeats: &'a [Heartbeat],
    ) -> BoxFuture<'a, Result<Vec<Result<HeartbeatResponse>>>> {
        let unsupported = |it: &Heartbeat| Err(self.capabilities().unsupported("queues", &it.name));
        Box::pin(std::future::ready(Ok(heartbeats.iter().map(unsupported).collect())))
    }

    /// Returns whether a hand-off can see that its notification reaches a live client, and is as
    /// durable as any other grant. Only then may it grant the full ttl.
    ///
    /// If a request can still find a waiter in the queue after its lease has begun, the notice must say
    /// [when that was at the earliest](HandOffNotice::not_before).
    fn sees_delivery(&self) -> bool {
        false
    }

    /// Extends leases, and confirms provisional ones.
    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>>;

    /// Ends leases and waits, and hands the locks off. Later requests of these attempts are rejected
    /// for `tombstone_ttl`.
    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>>;

    /// Moves a lease to another attempt, and returns its fencing token, or 0 if it has none.
    fn transfer<'a>(&'a self, request: &'a TransferRequest) -> BoxFuture<'a, Result<Option<u64>>> {
        let error = self.capabilities().unsupported("transferring leases", &request.to.name);
        Box::pin(std::future::ready(Err(error)))
    }

    /// Returns snapshots of locks.
    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>>;

    /// Ends other clients' leases.
    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>>;

    /// Changes a semaphore's capacity.
    fn resize<'a>(
        &'a self,
        name: &'a Name,
        _request: &'a ResizeRequest,
    ) -> BoxFuture<'a, Result<ResizeResponse>> {
        Box::pin(std::future::ready(Err(self.capabilities().unsupported("resizing", name))))
    }

    /// Returns the wait-for graph.
    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        None
    }

    /// Returns the key-value API.
    fn kv(&self) -> Option<&dyn KvStore> {
        None
    }

    /// Returns the store's own implementation of rate limiters, if it has one.
    fn rate_limits(&self) -> Option<&dyn RateLimitStore> {
        None
    }

    /// Sets the receiver of notifications. Called once, before the first request.
    fn subscribe(&self, listener: Weak<dyn BackendListener>);

    /// Returns when the backend last responded.
    fn last_response_at(&self) -> BootTime {
        BootTime::default()
    }

    /// Checks that the backend responds.
    fn ping(&self) -> BoxFuture<'_, Result<()>>;

    /// Checks the configuration, as [`Store::diagnose`](crate::store::Store::diagnose) describes.
    fn diagnose<'a>(&'a self, _findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        self.ping()
    }

    /// Closes all connections and files.
    fn close(&self) {}

    /// Like [`close`](Self::close), for an async task. A backend overrides it if closing can block.
    fn close_async(&self) -> BoxFuture<'_, ()> {
        self.close();
        Box::pin(std::future::ready(()))
    }
}

/// A backend's response to one [`AcquireRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AcquireResponse {
    /// The attempt holds the lock.
    Granted {
        /// The lease's token, which a repeated request returns again. Readers that hold the lock
        /// together have the same one. It is 0 if the backend has no tokens.
        fencing_token: u64,
        /// The backend keeps the lease at least this long after the request was sent.
        granted_ttl: Duration,
    },
    /// The attempt is in the queue.
    Queued {
        /// Whether it is first. Its exact position would cost O(n) per heartbeat.
        is_head: bool,
        /// When to send a heartbeat: after its interval, or when a lease expires.
        retry_after: Duration,
    },
    /// The lock is busy, and the request does not wait.
    Busy {
        /// `None` if the lock was free, but another lock of an atomic batch was not.
        holder: Option<CurrentHolder>,
    },
    /// The lock is busy, and its queue is full.
    QueueFull {
        /// The request's `max_queue`.
        limit: u32,
    },
    /// The attempt was cancelled or its lease has ended. It will never be granted.
    Cancelled,
    /// The lock is in use in an incompatible mode.
    ModeConflict {
        /// That mode.
        current: LockMode,
    },
    /// A reader cannot upgrade, because other readers hold the lock.
    Deadlock {
        /// A description of each member of the cycle.
        cycle: Vec<String>,
    },
}

/// One client's waiters for one lock.
#[derive(Clone, Debug)]
pub struct Heartbeat {
    /// The lock.
    pub name: Name,
    /// The waiters' requests, with their current [`QueueOptions`].
    pub waiters: Vec<AcquireRequest>,
}

impl Heartbeat {
    /// Returns the waiters' attempts.
    pub fn attempts(&self) -> impl Iterator<Item = AttemptId> {
        self.waiters.iter().map(|request| request.attempt_id)
    }

    /// Returns each waiter's attempt and options.
    pub fn options(&self) -> impl Iterator<Item = (AttemptId, &QueueOptions)> {
        self.waiters.iter().filter_map(|it| Some((it.attempt_id, it.wait.as_ref()?)))
    }

    /// Returns the longest time until the next heartbeat.
    #[must_use]
    pub fn interval(&self) -> Duration {
        self.options().map(|(_, wait)| wait.heartbeat_interval).min().unwrap_or_default()
    }
}

/// A backend's response to one [`Heartbeat`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeartbeatResponse {
    /// The waiters that must repeat their requests, because they have been granted or are no longer
    /// in the queue. A backend whose heartbeat cannot advance the queue also lists a head that can
    /// be granted.
    pub repeat: Vec<AttemptId>,
    /// Whether one of the waiters is first.
    pub is_head: bool,
    /// When to send the next heartbeat.
    pub retry_after: Duration,
}

/// Receives a backend's notifications. It is called outside the backend's own locks.
pub trait BackendListener: Send + Sync {
    /// A lock was handed off to a waiter of this client.
    fn on_grant(&self, notice: HandOffNotice);

    /// A watched key-value entry has changed.
    fn on_kv_change(&self, name: &Name);

    /// Notifications may have been lost.
    fn on_disconnect(&self);

    /// The backend may have lost leases, as in a failover to an asynchronous replica.
    fn on_failover(&self) {}
}

/// The notification of a lease that a waiter was granted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HandOffNotice {
    /// The attempt that now holds the lock.
    pub attempt_id: AttemptId,
    /// Its fencing token.
    pub fencing_token: u64,
    /// Whether the lease must be confirmed. Otherwise it has its full ttl.
    pub provisional: bool,
    /// When the request that made the hand-off was sent, if this client sent it. The lease began later.
    pub not_before: Option<BootTime>,
}

impl HandOffNotice {
    /// Returns the notice of `handoff`.
    #[doc(hidden)]
    #[must_use]
    pub fn of(handoff: &HandOff) -> Self {
        let &HandOff { attempt_id, fencing_token, provisional, .. } = handoff;
        Self { attempt_id, fencing_token, provisional, not_before: None }
    }
}
