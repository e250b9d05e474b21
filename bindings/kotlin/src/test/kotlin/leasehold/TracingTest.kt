package leasehold

import io.opentelemetry.api.trace.StatusCode
import io.opentelemetry.sdk.OpenTelemetrySdk
import io.opentelemetry.sdk.testing.exporter.InMemorySpanExporter
import io.opentelemetry.sdk.trace.SdkTracerProvider
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.milliseconds
import leasehold.opentelemetry.LeaseholdTracing
import org.junit.jupiter.api.AfterEach
import org.junit.jupiter.api.Test

internal class TracingTest {
    @AfterEach
    fun uninstrument() = LeaseholdTracing.uninstrument()

    @Test
    fun `a waiter links to the request of the holder`() = Store.MEMORY.test { client ->
        val exporter = InMemorySpanExporter.create()
        val provider = SdkTracerProvider.builder().addSpanProcessor(SimpleSpanProcessor.create(exporter)).build()
        LeaseholdTracing.instrument(OpenTelemetrySdk.builder().setTracerProvider(provider).build())
        val (holder, waiter) = List(2) { provider.get("test").spanBuilder("request").startSpan() }

        val lease = holder.makeCurrent().use { client.blocking().acquire("x") }
        waiter.makeCurrent().use {
            assertFailsWith<LockTimeoutException> { client.lock("x", wait = 500.milliseconds).attempt().block() }
        }
        lease.close()
        eventually("the spans") { exporter.finishedSpanItems.size == 3 }

        val spans = exporter.finishedSpanItems
        val (holderId, waiterId) = listOf(holder, waiter).map { it.spanContext.spanId }
        assertEquals(
            listOf(
                listOf("leasehold.acquire", holderId, StatusCode.UNSET),
                listOf("leasehold.acquire", waiterId, StatusCode.ERROR, holderId),
                listOf("leasehold.hold", holderId, StatusCode.UNSET),
            ),
            spans.map { span -> listOf(span.name, span.parentSpanId, span.status.statusCode) + span.links.map { it.spanContext.spanId } },
        )
        assertEquals(
            mapOf<String, Any>("leasehold.lock" to "x", "leasehold.outcome" to "released", "leasehold.fencing_token" to lease.fencingToken),
            spans[2].attributes.asMap().mapKeys { it.key.key },
        )
        assertTrue(spans[2].endEpochNanos - spans[2].startEpochNanos in 400_000_000..300_000_000_000)
    }
}
