"""Spans for OpenTelemetry. The package ``opentelemetry-api`` must be installed separately."""

from __future__ import annotations

import atexit
import functools

from opentelemetry import trace
from opentelemetry.context import Context

from leasehold import _native, _protocol, _tracing
from leasehold._event_pump import EventPump
from leasehold._operation import ROOT, open_handle, take
from leasehold.records import FinishedSpan

__all__ = ["instrument", "uninstrument"]


def instrument(tracer_provider: trace.TracerProvider | None = None) -> None:
    """Traces the locks of all clients in this process, by default with the global provider.

    An acquire within an active span adds the children ``leasehold.acquire`` and ``leasehold.hold``.
    If it has to wait, the first links to the span in which the holder acquired the lock. A daemon
    thread creates the spans after they have ended. Call this after creating the provider, so that
    the last spans are delivered before it shuts down at exit.
    """
    tracer = trace.get_tracer("leasehold", _native.VERSION, tracer_provider)
    handle = open_handle(ROOT, _protocol.open_tracer())
    pump = EventPump(handle, _protocol.spans(), functools.partial(_export, tracer))
    atexit.register(pump.flush)

    def add_span(source: _native.Handle) -> _native.Handle:
        span = trace.get_current_span().get_span_context()
        if not span.is_valid:
            return source
        # Here, because a forked child needs a thread of its own.
        pump.start()
        traceparent = f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}"
        return take(functools.partial(source.traced, handle, traceparent), None)

    _tracing.add_span = add_span


def uninstrument() -> None:
    """Stops tracing later acquires. The spans of earlier ones are still delivered."""
    _tracing.add_span = None


def _export(tracer: trace.Tracer, span: FinishedSpan) -> None:
    parent = trace.NonRecordingSpan(_span_context(span.parent))
    started = tracer.start_span(
        span.name,
        trace.set_span_in_context(parent, Context()),
        attributes={"leasehold.lock": span.lock, "leasehold.outcome": span.outcome},
        links=[] if span.blocker is None else [trace.Link(_span_context(span.blocker))],
        start_time=span.start_us * 1000,
    )
    if span.fencing_token is not None:
        started.set_attribute("leasehold.fencing_token", span.fencing_token)
    if span.error is not None:
        started.set_status(trace.StatusCode.ERROR, span.error)
    started.end(span.end_us * 1000)


def _span_context(traceparent: str) -> trace.SpanContext:
    _, trace_id, span_id, flags = (int(part, 16) for part in traceparent.split("-"))
    return trace.SpanContext(trace_id, span_id, True, trace.TraceFlags(flags))
