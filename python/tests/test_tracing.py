"""Spans, as OpenTelemetry's SDK exports them."""

from __future__ import annotations

import subprocess
import sys

import leasehold
import pytest
from conftest import eventually
from leasehold.opentelemetry import instrument, uninstrument
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import Span


def test_a_waiter_links_to_the_request_of_the_holder(request: pytest.FixtureRequest) -> None:
    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    instrument(provider)
    request.addfinalizer(uninstrument)
    tracer, client = provider.get_tracer("test"), leasehold.connect("memory://")

    with tracer.start_as_current_span("holder") as holder:
        lease = client.lock("x").acquire()
    with tracer.start_as_current_span("waiter") as waiter, pytest.raises(leasehold.LockTimeout):
        client.multi_lock(["x"], wait=0.5).acquire()
    lease.release()
    eventually(lambda: len(exporter.get_finished_spans()) == 5, "the spans")

    def children(parent: Span) -> list[ReadableSpan]:
        spans, span_id = exporter.get_finished_spans(), parent.get_span_context().span_id
        return [span for span in spans if span.parent and span.parent.span_id == span_id]

    (acquire, hold), (wait,) = children(holder), children(waiter)
    assert (acquire.name, hold.name) == ("leasehold.acquire", "leasehold.hold")
    assert hold.attributes == {
        "leasehold.lock": "x",
        "leasehold.outcome": "released",
        "leasehold.fencing_token": lease.fencing_token,
    }
    assert 0.4e9 < (hold.end_time or 0) - (hold.start_time or 0) < 300e9
    assert [link.context.span_id for link in wait.links] == [holder.get_span_context().span_id]
    assert hold.status.is_ok and not wait.status.is_ok


def test_the_last_span_is_delivered_at_exit() -> None:
    program = """
import leasehold.opentelemetry
from opentelemetry.sdk.trace import TracerProvider, export
provider = TracerProvider()
provider.add_span_processor(export.BatchSpanProcessor(export.ConsoleSpanExporter()))
leasehold.opentelemetry.instrument(provider)
with provider.get_tracer("test").start_as_current_span("request"):
    leasehold.connect("memory://").lock("x").acquire().release()
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
    assert '"leasehold.hold"' in done.stdout
