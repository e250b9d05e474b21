package leasehold

import io.micrometer.prometheusmetrics.PrometheusConfig
import io.micrometer.prometheusmetrics.PrometheusMeterRegistry
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertNotNull
import kotlin.test.assertNull
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.flow.toList
import leasehold.micrometer.LeaseholdMetrics
import leasehold.testing.TestStore
import org.junit.jupiter.api.Test

internal class MetricsTest {
    @Test
    fun `events end when the client is closed`() = Store.MEMORY.test { client ->
        val events = client.events()
        val blocking = client.blocking().events()
        val token = client.lock("a").acquire().fencingToken
        client.close(0.seconds)
        val seen = events.toList()
        assertEquals(listOf(LockEventKind.ACQUIRED to token, LockEventKind.LOST to token), seen.map { it.kind to it.fencingToken })
        assertEquals(seen, List(2) { blocking.next() })
        assertNull(blocking.next())
    }

    @Test
    fun `the options reach the metrics`() {
        val options = MetricsOptions(groups = listOf("jo"), labels = mapOf("service" to "billing"))
        Leasehold.connect("memory://", metrics = options).blocking().use { client ->
            client.acquire("job").close()
            assertContains(client.metricsText(), "leasehold_acquires_total{group=\"jo\",service=\"billing\"} 1\n")
            assertEquals(listOf("job" to 1L), client.stats().locks.map { it.name to it.holdTime.count })
        }
    }

    @Test
    fun `Micrometer exports the same samples as the text`() {
        val store = TestStore()
        val client = store.client()
        val registry = PrometheusMeterRegistry(PrometheusConfig.DEFAULT)
        LeaseholdMetrics(client).use { metrics ->
            metrics.bindTo(registry)
            for (holds in listOf(listOf(0.seconds, 7.seconds), listOf(8.seconds, 40.seconds, 2.hours))) {
                holds.forEach { hold -> client.blocking().acquire("job:1").use { store.advance(hold) } }
                metrics.refresh()
            }
        }
        val exported = samples(registry.scrape())
        assertEquals(5.0, exported[setOf("leasehold_hold_seconds_count", "group=\"job:\"")])
        for ((sample, value) in samples(client.metricsText())) {
            assertEquals(value, assertNotNull(exported[sample], "$sample"), 1e-6, "$sample")
        }
    }

    /** Maps a sample's name and labels to its value. The moving averages change between two scrapes. */
    private fun samples(text: String): Map<Set<String>, Double> = text.lines()
        .filter { it.startsWith("leasehold_") && "_ratio" !in it }
        .map { line -> line.replace(Regex("le=\"([\\d.E-]+)\"")) { "le=${it.groupValues[1].toDouble()}" } }
        .map { it.split(Regex("[{,} ]+")) }
        .associate { it.dropLast(1).toSet() to it.last().toDouble() }
}
