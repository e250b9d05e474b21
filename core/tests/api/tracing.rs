//! Spans, as OpenTelemetry's SDK exports them.

use std::sync::{Arc, Mutex};

use leasehold::observability::OpenTelemetry;
use leasehold::{Client, ClientOptions};
use opentelemetry::global::BoxedTracer;
use opentelemetry::trace::{SpanContext, Status, TraceContextExt, Tracer, TracerProvider};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};

use crate::common::{Fixture, expect_granted, seconds, start_waiting};

#[derive(Clone, Debug, Default)]
struct Exported(Arc<Mutex<Vec<SpanData>>>);

impl SpanExporter for Exported {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        self.0.lock().unwrap().extend(batch);
        Ok(())
    }
}

struct Traced {
    fixture: Fixture,
    provider: SdkTracerProvider,
    exported: Exported,
}

impl Traced {
    fn new() -> Self {
        let exported = Exported::default();
        let provider = SdkTracerProvider::builder().with_simple_exporter(exported.clone()).build();
        Self { fixture: Fixture::new(), provider, exported }
    }

    fn client(&self) -> Client {
        let tracer = OpenTelemetry::new(BoxedTracer::new(Box::new(self.provider.tracer("test"))));
        self.fixture.new_client(ClientOptions::default().tracer(Arc::new(tracer)))
    }

    /// Runs `body` in a new trace.
    fn request<T>(&self, body: impl FnOnce() -> T) -> (SpanContext, T) {
        let tracer = self.provider.tracer("test");
        tracer.in_span("request", |context| (context.span().span_context().clone(), body()))
    }

    fn children(&self, parent: &SpanContext) -> Vec<SpanData> {
        let is_child = |span: &&SpanData| {
            span.parent_span_id == parent.span_id()
                && span.span_context.trace_id() == parent.trace_id()
        };
        self.exported.0.lock().unwrap().iter().filter(is_child).cloned().collect()
    }
}

/// Returns the name, the outcome and the duration in seconds.
fn summary(span: &SpanData) -> String {
    let outcome = span.attributes.iter().find(|it| it.key.as_str() == "leasehold.outcome");
    let duration = span.end_time.duration_since(span.start_time).unwrap();
    format!("{} {} {}", span.name, outcome.unwrap().value, duration.as_secs())
}

#[test]
fn the_span_of_a_waiter_links_to_the_request_of_the_holder() {
    let traced = Traced::new();
    let (fixture, runtime) = (&traced.fixture, &traced.fixture.runtime);
    let (first, second) = (traced.client(), traced.client());
    let (holder, lease) = traced.request(|| runtime.run(first.lock("x").acquire()).unwrap());
    runtime.advance(seconds(2));
    let (waiter, mut acquire) = traced.request(|| start_waiting(fixture, second.lock("x")));
    runtime.advance(seconds(1));
    runtime.run(lease.release());
    drop(expect_granted(fixture, &mut acquire));

    let [held, waited] = [&holder, &waiter].map(|parent| traced.children(parent));
    let summaries = |spans: &[SpanData]| spans.iter().map(summary).collect::<Vec<_>>();
    assert_eq!(summaries(&held), ["leasehold.acquire acquired 0", "leasehold.hold released 3"]);
    assert_eq!(summaries(&waited), ["leasehold.acquire acquired 1", "leasehold.hold released 0"]);
    let links =
        waited[0].links.iter().map(|it| (it.span_context.trace_id(), it.span_context.span_id()));
    assert_eq!(links.collect::<Vec<_>>(), [(holder.trace_id(), holder.span_id())]);
    assert!(held[0].links.is_empty() && waited[0].status == Status::Unset);
}

#[test]
fn a_timeout_and_a_loss_are_errors() {
    let traced = Traced::new();
    let (client, runtime) = (traced.client(), &traced.fixture.runtime);
    let (parent, _lease) = traced.request(|| {
        let lease = runtime.run(client.lock("x").max_hold(seconds(5)).acquire()).unwrap();
        runtime.run(client.lock("x").wait(seconds(1)).acquire()).unwrap_err();
        lease
    });
    runtime.advance(seconds(10));
    let errors = traced.children(&parent).into_iter().filter(|it| it.status != Status::Unset);
    let errors: Vec<_> = errors.map(|span| summary(&span)).collect();
    assert_eq!(errors, ["leasehold.acquire timed_out 1", "leasehold.hold lost 5"]);
}

#[test]
fn a_call_outside_a_span_is_not_traced() {
    let traced = Traced::new();
    let _lease = traced.fixture.runtime.run(traced.client().lock("x").acquire()).unwrap();
    assert_eq!(traced.fixture.holder("x").unwrap().client_info.traceparent, None);
    assert!(traced.exported.0.lock().unwrap().is_empty());
}
