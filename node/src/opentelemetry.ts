/**
 * Spans for OpenTelemetry. The caller passes its own copy of the API, so this package needs no
 * dependency.
 *
 * @module leasehold/opentelemetry
 */

import { forwardEvents } from "./event-stream.js";
import { ROOT, open, setTraceHook, subscribe } from "./messages.js";
import * as protocol from "./protocol.js";
import type { FinishedSpan } from "./records.js";

interface SpanContext {
  traceId: string;
  spanId: string;
  traceFlags: number;
}

interface Span {
  setStatus(status: { code: number; message: string }): unknown;
  end(time: [number, number]): void;
}

/** A `TracerProvider` of `@opentelemetry/api`. */
export interface TracerProvider {
  getTracer(name: string): { startSpan(name: string, options: object, context: never): Span };
}

/** The module `@opentelemetry/api`. */
export interface OpenTelemetryApi {
  readonly ROOT_CONTEXT: unknown;
  readonly trace: TracerProvider & {
    getActiveSpan(): { spanContext(): SpanContext } | undefined;
    isSpanContextValid(context: SpanContext): boolean;
    setSpanContext(context: never, span: SpanContext): unknown;
  };
}

const STATUS_ERROR = 2;

/**
 * Traces the locks of all clients in this thread, by default with the global provider.
 *
 *     import * as opentelemetry from "@opentelemetry/api";
 *     import { instrument } from "leasehold/opentelemetry";
 *
 *     instrument(opentelemetry);
 *
 * An acquire within an active span adds the children `leasehold.acquire` and `leasehold.hold`. If it
 * has to wait, the first links to the span in which the holder acquired the lock. The spans are
 * created shortly after they have ended, and do not keep the process alive.
 */
export function instrument(api: OpenTelemetryApi, provider: TracerProvider = api.trace): void {
  const handle = open(ROOT, protocol.openTracer());
  forwardEvents("spans", subscribe(handle, protocol.spans()), (span, bytes) =>
    exportSpan(api, provider, protocol.toFinishedSpan(span, bytes)),
  );
  setTraceHook((source) => {
    const span = api.trace.getActiveSpan()?.spanContext();
    if (span === undefined || !api.trace.isSpanContextValid(span)) {
      return source;
    }
    const flags = (span.traceFlags & 0xff).toString(16).padStart(2, "0");
    const traceparent = `00-${span.traceId}-${span.spanId}-${flags}`.toLowerCase();
    // The API has validated the context, so this cannot fail.
    return source.traced(handle, traceparent);
  });
}

/** Stops tracing later acquires. The spans of earlier ones are still delivered. */
export function uninstrument(): void {
  setTraceHook(undefined);
}

function exportSpan(api: OpenTelemetryApi, provider: TracerProvider, span: FinishedSpan): void {
  const options = {
    startTime: toHrTime(span.startUs),
    links: span.blocker === null ? [] : [{ context: toSpanContext(span.blocker) }],
    attributes: {
      "leasehold.lock": span.lock,
      "leasehold.outcome": span.outcome,
      ...(span.fencingToken !== null && { "leasehold.fencing_token": span.fencingToken }),
    },
  };
  const parent = api.trace.setSpanContext(api.ROOT_CONTEXT as never, toSpanContext(span.parent));
  const started = provider.getTracer("leasehold").startSpan(span.name, options, parent as never);
  if (span.error !== null) {
    started.setStatus({ code: STATUS_ERROR, message: span.error });
  }
  started.end(toHrTime(span.endUs));
}

function toSpanContext(traceparent: string): SpanContext {
  const [, traceId = "", spanId = "", flags = ""] = traceparent.split("-");
  return { traceId, spanId, traceFlags: parseInt(flags, 16) };
}

function toHrTime(micros: number): [seconds: number, nanoseconds: number] {
  return [Math.floor(micros / 1e6), (micros % 1e6) * 1000];
}
