//! Spans for a language's tracing library.
//!
//! The language opens a tracer once, and passes it to [`Handle::traced`] for each acquire. It receives
//! the spans after they have ended.

use std::fmt;
use std::sync::Arc;

use leasehold::observability::{TraceParent, Tracer};
use leasehold::{Error, Lock, Result};
use macro_rules_attribute::apply;

use crate::Handle;
use crate::message::{EventSource, Spec, Topic, Visitor, input, record};
use crate::subscription::EventBuffer;

pub(super) fn visit(visitor: &mut impl Visitor) {
    // The WebAssembly package has no tracing, to keep its module small.
    if cfg!(feature = "native") {
        visitor.spec::<OpenTracer>();
        visitor.topic::<Spans>();
    }
}

/// Further spans are dropped while the language is this far behind.
const MAX_BUFFERED: usize = 10_000;

/// A span that has ended.
#[apply(record)]
#[schemars(extend("internal" = true))]
struct FinishedSpan {
    name: &'static str,
    /// The W3C `traceparent` of the caller's span.
    parent: String,
    /// The `traceparent` of the holder that the call waited for.
    blocker: Option<String>,
    /// In microseconds since the Unix epoch, because JavaScript's dates have only milliseconds.
    start_us: u64,
    end_us: u64,
    lock: String,
    outcome: &'static str,
    fencing_token: Option<u64>,
    error: Option<String>,
}

type SpanBuffer = Arc<EventBuffer<FinishedSpan>>;

/// Creates a tracer.
#[apply(input)]
struct OpenTracer {}

impl Spec for OpenTracer {
    fn open(self, parent: &Handle) -> Result<Handle> {
        Ok(parent.with(SpanBuffer::new(EventBuffer::new())))
    }
}

/// The spans of a tracer. It never ends.
#[apply(input)]
struct Spans {}

impl Topic for Spans {
    type Event = FinishedSpan;

    fn subscribe(self, handle: &Handle) -> Result<impl EventSource<FinishedSpan> + use<>> {
        handle.get::<SpanBuffer>().cloned()
    }
}

impl Handle {
    /// Returns this handle for a caller whose current span has this W3C `traceparent`. Its
    /// acquisitions report their spans to `tracer`, which is from `OpenTracer`.
    ///
    /// # Errors
    /// `INVALID_INPUT` for a malformed `traceparent`.
    pub fn traced(&self, tracer: &Self, traceparent: &str) -> Result<Self> {
        let parent = TraceParent::parse(traceparent).ok_or_else(|| {
            Error::invalid_input(format!("{traceparent:?} is not a W3C traceparent"))
        })?;
        let spans = tracer.get::<SpanBuffer>()?.clone();
        let tracer: Arc<dyn Tracer> = Arc::new(CallTracer { parent, spans });
        Ok(self.with(tracer))
    }
}

/// Traces `lock` if `handle` has the caller's span.
pub(super) fn traced(lock: Lock, handle: &Handle) -> Lock {
    match handle.find::<Arc<dyn Tracer>>() {
        Some(tracer) => lock.tracer(Arc::clone(tracer)),
        None => lock,
    }
}

struct CallTracer {
    parent: TraceParent,
    spans: SpanBuffer,
}

impl Tracer for CallTracer {
    fn current(&self) -> Option<TraceParent> {
        Some(self.parent.clone())
    }

    fn record(&self, span: leasehold::observability::Span) {
        let span = FinishedSpan {
            name: span.kind.name(),
            parent: span.parent.as_str().to_owned(),
            blocker: span.blocker.map(|it| it.as_str().to_owned()),
            start_us: leasehold::raw::sys::wall_time::to_micros(span.start),
            end_us: leasehold::raw::sys::wall_time::to_micros(span.end),
            lock: span.lock.as_str().to_owned(),
            outcome: span.outcome,
            fencing_token: span.fencing_token,
            error: span.error,
        };
        self.spans.push(span, MAX_BUFFERED);
    }
}

impl fmt::Debug for CallTracer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CallTracer").field(&self.parent).finish()
    }
}
