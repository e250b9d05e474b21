/** Spans, as OpenTelemetry's SDK exports them. */

import assert from "node:assert/strict";
import { test } from "node:test";

import * as opentelemetry from "@opentelemetry/api";
import {
  InMemorySpanExporter,
  NodeTracerProvider,
  SimpleSpanProcessor,
} from "@opentelemetry/sdk-trace-node";
import { LockTimeoutError, connect } from "leasehold";
import { instrument } from "leasehold/opentelemetry";

import { eventually } from "./helpers.mjs";

test("a waiter links to the request of the holder", async () => {
  const exporter = new InMemorySpanExporter();
  new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
  instrument(opentelemetry);
  await using client = connect("memory://");
  const request = <T,>(body: () => Promise<T>) =>
    opentelemetry.trace
      .getTracer("test")
      .startActiveSpan("request", async (span) => [span.spanContext(), await body()] as const);

  await client.withLock("outside a span", () => {});
  const [holder, lease] = await request(() => client.acquire("x"));
  const [waiter] = await request(() =>
    assert.rejects(client.acquire("x", { wait: 500 }), LockTimeoutError),
  );
  await lease.release();
  await eventually(() => exporter.getFinishedSpans().length >= 3, "the spans");

  const spans = exporter.getFinishedSpans();
  const links = (span: (typeof spans)[number]) => span.links.map((link) => link.context.spanId);
  assert.deepEqual(
    spans.map((span) => [span.name, span.parentSpanContext?.spanId, span.status.code, links(span)]),
    [
      ["leasehold.acquire", holder.spanId, opentelemetry.SpanStatusCode.UNSET, []],
      ["leasehold.acquire", waiter.spanId, opentelemetry.SpanStatusCode.ERROR, [holder.spanId]],
      ["leasehold.hold", holder.spanId, opentelemetry.SpanStatusCode.UNSET, []],
    ],
  );
  const { attributes, duration } = spans[2]!;
  assert.deepEqual(attributes, {
    "leasehold.lock": "x",
    "leasehold.outcome": "released",
    "leasehold.fencing_token": lease.fencingToken,
  });
  const seconds = duration[0] + duration[1] / 1e9;
  assert.ok(0.4 < seconds && seconds < 300, `${seconds}`);
});
