//! Exports spans through the OpenTelemetry API.

use opentelemetry::global::BoxedTracer;
use opentelemetry::trace::{
    Link, Span as _, SpanBuilder, SpanContext, SpanId, Status, TraceContextExt, TraceFlags,
    TraceId, TraceState, Tracer as _,
};
use opentelemetry::{Context, KeyValue};

use super::{Span, TraceParent, Tracer};

/// A [`Tracer`] whose spans are children of OpenTelemetry's current context.
///
/// ```
/// use leasehold::observability::OpenTelemetry;
/// use leasehold::{Client, ClientOptions};
/// let tracer = OpenTelemetry::new(opentelemetry::global::tracer("leasehold"));
/// let options = ClientOptions::default().tracer(std::sync::Arc::new(tracer));
/// let client = leasehold::connect_with("memory://", options)?;
/// # Ok::<(), leasehold::Error>(())
/// ```
#[derive(Debug)]
pub struct OpenTelemetry(BoxedTracer);

impl OpenTelemetry {
    /// Creates spans with `tracer`.
    #[must_use]
    pub fn new(tracer: BoxedTracer) -> Self {
        Self(tracer)
    }
}

impl Tracer for OpenTelemetry {
    fn current(&self) -> Option<TraceParent> {
        Context::map_current(|context| {
            let span = context.span();
            let span = Some(span.span_context()).filter(|it| it.is_valid())?;
            let trace_id = span.trace_id();
            let span_id = span.span_id();
            let flags = span.trace_flags();
            TraceParent::parse(&format!("00-{trace_id}-{span_id}-{flags:02x}"))
        })
    }

    fn record(&self, span: Span) {
        let Some(parent) = span_context(&span.parent) else { return };
        let token = span.fencing_token.map(u64::cast_signed);
        let attributes = [
            Some(KeyValue::new("leasehold.lock", span.lock.as_str().to_owned())),
            Some(KeyValue::new("leasehold.outcome", span.outcome)),
            token.map(|token| KeyValue::new("leasehold.fencing_token", token)),
        ];
        let links = span.blocker.iter().filter_map(span_context).map(Link::with_context);
        let builder = SpanBuilder::from_name(span.kind.name())
            .with_start_time(span.start)
            .with_attributes(attributes.into_iter().flatten())
            .with_links(links.collect());
        let parent = Context::new().with_remote_span_context(parent);
        let mut started = self.0.build_with_context(builder, &parent);
        if let Some(error) = span.error {
            started.set_status(Status::error(error));
        }
        started.end_with_timestamp(span.end);
    }
}

fn span_context(header: &TraceParent) -> Option<SpanContext> {
    let mut parts = header.as_str().split('-').skip(1);
    let trace_id = TraceId::from_hex(parts.next()?).ok()?;
    let span_id = SpanId::from_hex(parts.next()?).ok()?;
    let flags = TraceFlags::new(u8::from_str_radix(parts.next()?, 16).ok()?);
    Some(SpanContext::new(trace_id, span_id, flags, true, TraceState::NONE))
}
