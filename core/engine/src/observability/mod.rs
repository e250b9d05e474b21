//! Events, metrics, statistics and spans of a client's locks, and the audit log.
//!
//! | To | Use |
//! |---|---|
//! | serve metrics to Prometheus | [`Client::metrics_text`](crate::Client::metrics_text) |
//! | read percentiles per lock | [`Client::stats`](crate::Client::stats) |
//! | react to acquires, losses and outages | [`Events`] |
//! | trace waiting and holding | [`Tracer`] |
//! | record force releases | [`AuditSink`] |

// Each acquire call has a `Call`, which turns into a `Hold` when the caller gets its lease. Both report
// to the client's `Monitor`.
pub(crate) mod audit;
mod call;
mod counters;
mod events;
#[cfg(feature = "prometheus")]
mod exposition;
#[cfg(feature = "native")]
mod file;
mod histogram;
mod jobs;
mod ledger;
mod metrics;
pub(crate) mod monitor;
#[cfg(feature = "opentelemetry")]
mod opentelemetry;
mod options;
mod stats;
mod trace;

#[cfg(feature = "opentelemetry")]
pub use self::opentelemetry::OpenTelemetry;
pub(crate) use audit::{Audit, AuditTarget};
pub use audit::{AuditAction, AuditEvent, AuditOutcome, AuditSink};
pub use call::CALLS_TARGET;
pub(crate) use call::{Call, Hold};
pub use events::{Event, EventKind, Events};
#[cfg(feature = "native")]
pub use file::AuditFile;
pub use histogram::Distribution;
pub use metrics::{MetricFamily, MetricKind, Metrics, Series};
pub(crate) use monitor::{LazyMonitor, Monitor};
pub use options::MetricsOptions;
pub use stats::{DeadlockStats, LockStats, Stats};
pub(crate) use trace::Trace;
pub use trace::{Span, SpanKind, TraceParent, Tracer};
