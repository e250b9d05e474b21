//! The [`Store`] trait, and the rules that each family of stores shares.
//!
//! Memory, Redis and the SQL databases keep a queue of waiters and share the [`queue`] protocol.
//! etcd and ZooKeeper order waiters by creation and keep locks alive through a [`session`].
//! Kubernetes, S3 and DynamoDB share the protocol of the crate `leasehold-record`.

pub(crate) mod availability;
pub(crate) mod batch;
pub(crate) mod capabilities;
pub(crate) mod client_record;
pub(crate) mod credentials;
pub(crate) mod deadline;
pub(crate) mod diagnosis;
pub(crate) mod info;
pub(crate) mod kv;
pub(crate) mod listing;
pub(crate) mod login;
pub(crate) mod memory;
pub(crate) mod open;
pub(crate) mod postgres_catalog;
pub(crate) mod provider_cache;
pub(crate) mod queue;
pub(crate) mod rate_limit;
pub(crate) mod scheme;
pub(crate) mod session;
pub(crate) mod sweep;
pub(crate) mod types;
pub(crate) mod url;
pub(crate) mod wait_graph;

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

pub use availability::Availability;
pub(crate) use availability::{MAX_OUTAGE, OutageTimer, Retry};
pub use capabilities::{Capabilities, FaultTolerance, SupportedModes, TokenSource};
pub use credentials::{Credentials, CredentialsProvider};
pub use deadline::lease_deadline;
pub use diagnosis::{DIAGNOSIS_TIMEOUT, Finding, Severity};
pub use info::issued_token;
pub use info::{
    ForceReleaseOptions, ForceReleaseResult, HolderInfo, InspectQuery, LockInfo, MAX_LISTED,
    WaiterInfo,
};
pub(crate) use kv::KvWatchers;
pub use kv::{KvChange, KvEntry, KvStore, WatchResponse};
pub use open::{CustomTransport, OpenContext, ParsedUrl, StoreUrl, open};
pub use rate_limit::{RateAlgorithm, RateDecision, RateLimitStore, RateOperation, RateRequest};
pub use types::{
    AcquireRequest, BatchMode, CurrentHolder, Grant, LeaseRef, LockMode, QueueOptions,
    ReleaseResponse, RenewResponse, ResizeRequest, ResizeResponse, TransferRequest, TryAcquire,
    Wait,
};
pub use wait_graph::{WaitEdge, WaitForGraph};

use crate::options::REQUEST_TIMEOUT;
use crate::runtime::{run_unless, silence};
use crate::sys::{AttemptId, BootTime, BoxFuture};
use crate::{Error, LostReason, Name, Result};

/// One client's connection to a backend that holds lock state.
///
/// Every implementation guarantees the following, and the contract suite checks it:
/// * acquiring, renewing and releasing are idempotent per attempt id, except that a repeated acquire may
///   return a higher fencing token;
/// * an attempt holds a lock at most once, for one uninterrupted lease;
/// * the fencing tokens of a lock strictly increase;
/// * a lease is kept at least until the deadline that the store reported.
///
/// The leases of a batch are renewed and released independently. An error that concerns only some of
/// them is the response `Failed` for those.
///
/// If a returned future is dropped or fails, the request may still take effect. The caller then
/// releases the attempt with `in_doubt`.
///
/// Methods may do a bounded amount of local work on the polling thread. `renew` must never block,
/// because it runs on the watchdog thread.
pub trait Store: Send + Sync {
    /// Returns what this store supports.
    fn capabilities(&self) -> &Capabilities;

    /// Acquires locks without waiting, and returns one result per request, in order. In an
    /// independent batch, it must reject each request that its capabilities exclude.
    fn try_acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<TryAcquire>>>;

    /// Waits until the lock is granted. The caller enforces the deadline by dropping the future.
    ///
    /// After a transient error, calling it again with the same attempt id keeps the position in the
    /// queue. [`Cancelled`](crate::ErrorKind::Cancelled) means that the attempt id is used up.
    fn acquire<'a>(
        &'a self,
        request: &'a AcquireRequest,
        wait: &'a Arc<Wait>,
    ) -> BoxFuture<'a, Result<Grant>>;

    /// Extends leases. It never shortens a lease or recreates a lost one. A store that reports
    /// failovers must also accept a ttl of zero, which only checks the lease.
    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>>;

    /// Ends leases and waits. With `in_doubt`, an acquire request of these attempts may still be in
    /// flight, and must not take effect when it arrives.
    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        in_doubt: bool,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>>;

    /// Atomically moves a lease to another attempt, with the same fencing token and without an owner.
    /// Returns `None` if neither attempt holds the lock. Repeating the request is safe.
    fn transfer<'a>(&'a self, request: &'a TransferRequest)
    -> BoxFuture<'a, Result<Option<Grant>>>;

    /// Returns snapshots of locks.
    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>>;

    /// Ends other clients' leases. A holder learns of it at its next renewal.
    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>>;

    /// Changes a semaphore's capacity, and grants the waiters that then fit.
    fn resize<'a>(
        &'a self,
        name: &'a Name,
        _request: &'a ResizeRequest,
    ) -> BoxFuture<'a, Result<ResizeResponse>> {
        Box::pin(std::future::ready(Err(self.capabilities().unsupported("resizing", name))))
    }

    /// Returns the key that exists exactly as long as `lease` is held, if the store has one.
    fn holder_key(&self, _lease: &LeaseRef) -> Option<String> {
        None
    }

    /// Returns the wait-for graph, without which deadlocks are not detected.
    fn wait_graph(&self) -> Option<&dyn WaitForGraph>;

    /// Returns the key-value API, which the recipes need.
    fn kv(&self) -> Option<&dyn KvStore>;

    /// Returns the store's own implementation of rate limiters, if it has one.
    fn rate_limits(&self) -> Option<&dyn RateLimitStore> {
        None
    }

    /// Sets the receiver of notifications. Called once, before the first request.
    fn subscribe(&self, listener: Weak<dyn StoreListener>);

    /// Returns the record of this store's recent responses and failures.
    fn availability(&self) -> &Availability;

    /// Returns when the store last responded, if requests queue up on their way to it. A request
    /// does not time out while responses to earlier ones are still arriving.
    fn last_response_at(&self) -> BootTime {
        BootTime::default()
    }

    /// Checks that the store responds.
    fn ping(&self) -> BoxFuture<'_, Result<()>>;

    /// Adds the problems of the store's configuration to `findings`, without changing any lock. An
    /// error ends the checks, and becomes a finding too. By default, it only checks for a response.
    fn diagnose<'a>(&'a self, _findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        self.ping()
    }

    /// Closes all connections and files. Later requests fail.
    fn close(&self) -> BoxFuture<'_, ()>;
}

/// Receives a store's notifications. It is called outside the store's own locks.
pub trait StoreListener: Send + Sync {
    /// These leases have ended without a release, for example with their session.
    fn on_lease_lost(&self, attempts: &[AttemptId], reason: LostReason);

    /// A watched key-value entry has changed.
    fn on_kv_change(&self, name: &Name);

    /// Notifications may have been lost, so watchers should check again.
    fn on_disconnect(&self);

    /// The store may have lost leases, so they should be checked now.
    fn on_failover(&self) {}
}

impl dyn Store + '_ {
    /// Returns this store's [time limit](crate::sys::Env::time_limit) for `floor`.
    pub(crate) fn time_limit(&self, floor: Duration) -> Duration {
        self.availability().env().time_limit(floor)
    }

    /// Completes once this store has made no progress after `since` for the time limit of a request.
    pub(crate) async fn stalled(&self, since: BootTime) {
        let progress = || since.max(self.last_response_at());
        silence(self.availability().env(), REQUEST_TIMEOUT, progress).await;
    }

    /// Awaits `request` for as long as this store makes progress.
    pub(crate) async fn unless_stalled<T>(
        &self,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let stalled = self.stalled(self.availability().env().now());
        run_unless(request, stalled).await.err().unwrap_or_else(|| Err(Error::no_response()))
    }

    /// Like [`unless_stalled`](Self::unless_stalled) with another `floor`, and records the outcome.
    pub(crate) fn request<T>(
        &self,
        floor: Duration,
        request: impl Future<Output = Result<T>>,
    ) -> impl Future<Output = Result<T>> {
        self.availability().request(floor, || self.last_response_at(), request)
    }
}

impl fmt::Debug for dyn Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({})", self.capabilities().store)
    }
}
