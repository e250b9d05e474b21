//! Distributed locks with leases and fencing tokens.
//!
//! An exclusive lock has one holder at a time, and every grant carries a fencing token. Leases are
//! renewed on a dedicated thread, which user code cannot starve. Waiters are notified instead of
//! polling, and a holder that cannot renew learns of the loss before its lease expires in the
//! store.
//!
//! ```
//! # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
//! let client = leasehold::Client::connect("memory://")?;
//! let total = client.lock("invoice:42").with_lock(async |lease| {
//!     assert!(lease.is_held());
//!     41 + 1
//! }).await?;
//! assert_eq!(total, 42);
//! # Ok(()) }) }
//! ```

mod acquire;
mod client;
mod error;
pub mod fencing;
#[cfg(any(test, leasehold_fuzz))]
pub mod fuzz;
mod lease;
mod locks;
mod lost_reason;
#[cfg(feature = "manager")]
pub mod manager;
mod misuse;
mod name;
mod observability;
pub mod options;
mod outage_policy;
mod owner;
mod recipes;
pub mod redact;
pub mod runtime;
pub mod store;
pub mod sys;
pub mod testing;
mod watchdog;

pub use acquire::DeadlockStats;
pub use client::{Client, ClientOptions};
#[cfg(feature = "sqlite")]
pub use client::{default_sqlite_url, default_url};
pub use error::{Error, ErrorKind, Result};
pub use lease::{Lease, ReleaseStatus, Scope};
pub use locks::{Lock, MultiLease, MultiLock, RwLock, Semaphore};
pub use lost_reason::LostReason;
pub use name::Name;
#[cfg(feature = "native")]
pub use observability::AuditFile;
#[cfg(feature = "opentelemetry")]
pub use observability::OpenTelemetry;
pub use observability::{
    AuditAction, AuditEvent, AuditOutcome, AuditSink, Distribution, Event, EventKind, Events,
    LockStats, MetricFamily, MetricKind, Metrics, MetricsOptions, Series, Span, SpanKind, Stats,
    TraceParent, Tracer,
};
pub use options::{LockOptions, WaitTimeout};
pub use outage_policy::{OnUnavailable, RetryPolicy};
pub use owner::{ClientInfo, Owner};
pub use recipes::{
    AdaptiveTtl, BarrierGuard, Batcher, Campaign, CountDownLatch, DoubleBarrier, Election, Leader,
    LeaderObserver, Leadership, RateLimiter, ReleaseRequest, RequestReleaseOptions,
    RequestReleaseResult, TtlEstimate,
};
pub use recipes::{Cache, CacheEntry, CacheGuard, CacheOptions};
pub use recipes::{Job, JobRun, JobStatus, MissedTicks, Schedule, Tick};
pub use recipes::{Registration, RegistrationBuilder, Service, ServiceInstance, ServiceWatcher};
pub use recipes::{
    Saga, SagaFailure, SagaRetry, SagaRun, SagaState, SagaStatus, SagaStep, SagaTask,
};
#[cfg(feature = "native")]
pub use runtime::block_on;
pub use store::{Credentials, CredentialsProvider, RateAlgorithm, RateDecision, StoreUrl};
pub use watchdog::Runtime;
#[cfg(feature = "native")]
pub use watchdog::{release_all, shutdown, stop_renewing};
