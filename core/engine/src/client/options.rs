//! The options of a client.

use std::sync::Arc;

use derive_setters::Setters;

use crate::observability::{AuditSink, LazyMonitor, MetricsOptions, Tracer};
use crate::store::{CredentialsProvider, CustomTransport};
use crate::watchdog::Runtime;
use crate::{LockOptions, Result, RetryPolicy};

/// Options for creating a [`Client`](crate::Client).
///
/// ```
/// use std::time::Duration;
/// use leasehold::{ClientOptions, LockOptions};
/// let defaults = LockOptions::default().ttl(Duration::from_secs(10)).note("billing");
/// let client = leasehold::connect_with("memory://", ClientOptions::default().defaults(defaults))?;
/// assert_eq!(client.lock("invoice:42").options().ttl, Duration::from_secs(10));
/// # Ok::<(), leasehold::Error>(())
/// ```
#[derive(Clone, Debug, Default, Setters)]
#[setters(strip_option)]
#[non_exhaustive]
pub struct ClientOptions {
    /// The default options of this client's locks.
    pub defaults: LockOptions,
    /// The caller's language, shown when a lock is inspected. Default `rust`.
    #[setters(into)]
    pub language: Option<String>,
    /// Receives an event for each force release and release request. Default: none.
    pub audit: Option<Arc<dyn AuditSink>>,
    /// The runtime that renews this client's leases. Default: the process-wide runtime.
    pub runtime: Option<Arc<Runtime>>,
    /// Reaches the servers of Redis URLs through another client library. `raw::redis::transport`
    /// creates the value. Default: leasehold's own connections.
    pub transport: Option<CustomTransport>,
    /// Supplies the user and password of each new connection to Redis or a SQL database, instead of
    /// the URL. Other stores, including Redlock, reject it with [`Unsupported`](crate::ErrorKind::Unsupported).
    /// It cannot be combined with `transport`. Default: none.
    pub credentials: Option<Arc<dyn CredentialsProvider>>,
    /// The maximum number of owners that deadlock detection follows, from 1 to 10,000. Default 64.
    ///
    /// This client does not detect a longer cycle, so unbounded waits in it never end. Truncated
    /// searches are counted in [`DeadlockStats`](crate::observability::DeadlockStats), and the first is logged. Clients that share locks
    /// should use the same depth.
    pub deadlock_search_depth: Option<u32>,
    /// The delays between retries, and the settings of the circuit breaker.
    pub retry: RetryPolicy,
    /// The groups and labels of the client's metrics, and its periodic report.
    pub metrics: MetricsOptions,
    /// Receives a span for each acquire and each lease whose caller has a current span. Default: none.
    pub tracer: Option<Arc<dyn Tracer>>,
}

impl ClientOptions {
    #[doc(hidden)]
    pub fn new_monitor(&self) -> Result<Arc<LazyMonitor>> {
        LazyMonitor::new(self.metrics.clone(), self.runtime.as_ref().map(|it| it.env.clone()))
    }
}
