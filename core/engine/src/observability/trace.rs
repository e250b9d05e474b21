//! Spans for acquiring and holding locks, independent of any tracing library.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::SystemTime;

use crate::Name;

/// Identifies a span in another process: a [W3C `traceparent`](https://www.w3.org/TR/trace-context/).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TraceParent(Arc<str>);

impl TraceParent {
    /// Parses `00-<trace id>-<span id>-<flags>`. Returns `None` if it is malformed or an id is zero.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let is_hex = |part: &str, digits| {
            part.len() == digits && part.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
        };
        let is_id = |part: &str, digits| is_hex(part, digits) && part.bytes().any(|it| it != b'0');
        let (trace_id, rest) = text.strip_prefix("00-")?.split_once('-')?;
        let (span_id, flags) = rest.split_once('-')?;
        (is_id(trace_id, 32) && is_id(span_id, 16) && is_hex(flags, 2)).then(|| Self(text.into()))
    }

    /// Returns the text of the header.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn is_sampled(&self) -> bool {
        self.0.ends_with(['1', '3', '5', '7', '9', 'b', 'd', 'f'])
    }
}

/// What a [`Span`] covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum SpanKind {
    /// An acquire call, including its wait.
    Acquire,
    /// A lease, until its release or loss.
    Hold,
}

impl SpanKind {
    /// Returns the span's name, which is the same in every language.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Acquire => "leasehold.acquire",
            Self::Hold => "leasehold.hold",
        }
    }
}

/// A span that has ended.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Span {
    /// What it covers.
    pub kind: SpanKind,
    /// The caller's span at the start of the acquire.
    pub parent: TraceParent,
    /// The lock's name.
    pub lock: Name,
    /// When it started.
    pub start: SystemTime,
    /// When it ended.
    pub end: SystemTime,
    /// `acquired`, `busy`, `timed_out`, `deadlock`, `cancelled` or `failed` for an acquire, and
    /// `released` or `lost` for a lease.
    pub outcome: &'static str,
    /// The lease's fencing token, if there is one.
    pub fencing_token: Option<u64>,
    /// The error message, if the acquire failed or the lease was lost.
    pub error: Option<String>,
    /// The span in which the lock's holder acquired it, if the call had to wait for a traced holder.
    pub blocker: Option<TraceParent>,
}

/// Connects leasehold to a tracing library. The cargo feature `opentelemetry` provides one.
pub trait Tracer: fmt::Debug + Send + Sync {
    /// Returns the caller's current span. Without one, the acquire is not traced.
    fn current(&self) -> Option<TraceParent>;

    /// Exports a span. It should not block, because it runs within the acquire or release.
    fn record(&self, span: Span);
}

/// The tracer and the parent span of one call.
#[derive(Clone)]
pub(crate) struct Trace {
    tracer: Arc<dyn Tracer>,
    pub(crate) parent: TraceParent,
}

impl Trace {
    pub(crate) fn current(tracer: &Arc<dyn Tracer>) -> Option<Self> {
        Some(Self { parent: tracer.current()?, tracer: Arc::clone(tracer) })
    }

    /// A panic of the tracer must not interrupt a release.
    pub(super) fn record(&self, span: Span) {
        let _ = catch_unwind(AssertUnwindSafe(|| self.tracer.record(span)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_malformed_headers() {
        let valid = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        assert!(TraceParent::parse(valid).is_some_and(|it| it.is_sampled()));
        assert!(
            TraceParent::parse(&valid.replace("-01", "-02")).is_some_and(|it| !it.is_sampled())
        );
        for (from, to) in [
            ("00-4", "01-4"),
            ("4b", "4B"),
            ("00f067aa0ba902b7", "0000000000000000"),
            ("-01", "-01-"),
        ] {
            assert_eq!(TraceParent::parse(&valid.replace(from, to)), None, "{to}");
        }
    }
}
