package leasehold.opentelemetry

import io.opentelemetry.api.OpenTelemetry
import io.opentelemetry.api.trace.Span
import io.opentelemetry.api.trace.SpanContext
import io.opentelemetry.api.trace.StatusCode
import io.opentelemetry.api.trace.TraceFlags
import io.opentelemetry.api.trace.TraceState
import io.opentelemetry.api.trace.Tracer
import io.opentelemetry.context.Context
import java.util.concurrent.TimeUnit
import kotlinx.coroutines.launch
import leasehold.Dispatcher
import leasehold.EventStream
import leasehold.FinishedSpan
import leasehold.Log
import leasehold.Protocol
import leasehold.mapFailure
import leasehold.open
import leasehold.rootHandle
import leasehold.traceHook

/**
 * Spans for OpenTelemetry. The application must depend on `opentelemetry-api`.
 *
 *     LeaseholdTracing.instrument(GlobalOpenTelemetry.get())
 */
public object LeaseholdTracing {
    /**
     * Traces the locks of all clients in this process.
     *
     * An acquire within an active span adds the children `leasehold.acquire` and `leasehold.hold`. If it has to wait, the
     * first links to the span in which the holder acquired the lock. A daemon thread creates the spans after they have
     * ended. The active span is the thread's, so a coroutine needs OpenTelemetry's `asContextElement`, and calls that
     * return a `CompletableFuture` are not traced.
     */
    @JvmStatic
    public fun instrument(openTelemetry: OpenTelemetry) {
        val tracer = openTelemetry.getTracer("leasehold")
        val handle = rootHandle.open(Protocol.openTracer())
        val spans = EventStream(handle, Protocol.spans())
        Dispatcher.scope.launch {
            spans.asFlow().collect { span ->
                runCatching { export(tracer, span) }.onFailure { Log.warn("cannot export a span", it) }
            }
        }
        traceHook = { source ->
            Span.current().spanContext.takeIf { it.isValid }?.let {
                mapFailure { source.traced(handle, "00-${it.traceId}-${it.spanId}-${it.traceFlags.asHex()}") }
            }
        }
    }

    /** Stops tracing later acquires. The spans of earlier ones are still delivered. */
    @JvmStatic
    public fun uninstrument() {
        traceHook = null
    }

    private fun export(tracer: Tracer, span: FinishedSpan) {
        val builder = tracer.spanBuilder(span.name)
            .setParent(Context.root().with(Span.wrap(spanContext(span.parent))))
            .setStartTimestamp(span.startUs, TimeUnit.MICROSECONDS)
            .setAttribute("leasehold.lock", span.lock)
            .setAttribute("leasehold.outcome", span.outcome)
        span.fencingToken?.let { builder.setAttribute("leasehold.fencing_token", it) }
        span.blocker?.let { builder.addLink(spanContext(it)) }
        val started = builder.startSpan()
        span.error?.let { started.setStatus(StatusCode.ERROR, it) }
        started.end(span.endUs, TimeUnit.MICROSECONDS)
    }

    private fun spanContext(traceparent: String): SpanContext {
        val (_, traceId, spanId, flags) = traceparent.split('-')
        return SpanContext.createFromRemoteParent(traceId, spanId, TraceFlags.fromHex(flags, 0), TraceState.getDefault())
    }
}
