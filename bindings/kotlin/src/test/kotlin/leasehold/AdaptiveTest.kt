package leasehold

import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds
import kotlin.time.toKotlinDuration
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.launch
import org.junit.jupiter.api.Test
import org.junit.jupiter.params.ParameterizedTest
import org.junit.jupiter.params.provider.EnumSource

/** A ttl from a lock's history. Its numbers are shown in core/src/recipes; here it is what Kotlin makes of them. */
internal class AdaptiveTest {
    @ParameterizedTest
    @EnumSource
    fun `it follows what is taken`(store: Store) = store.test { client ->
        val reports = AdaptiveTtl()
        assertEquals(30.seconds to 0, reports.estimate().let { it.ttl.toKotlinDuration() to it.samples })
        assertContains(reports.estimate().summary, "not enough samples")
        val report = reports.wrap(client.lock("report", ttl = 1.hours, note = "a report"))
        repeat(5) {
            report.withLock { lease ->
                assertTrue(lease.remaining > 25.seconds && lease.remaining <= 30.seconds, "${lease.remaining}")
                assertEquals("a report", client.inspect("report").holders.firstOrNull()?.client?.note)
            }
        }
        val choice = reports.estimate()
        assertEquals(Triple(1.seconds, 1.seconds, 5), Triple(choice.ttl.toKotlinDuration(), choice.wait.toKotlinDuration(), choice.samples))
        assertTrue(choice.holdP95.toKotlinDuration() in 0.seconds..1.seconds)
        val lease = report.acquire()
        assertTrue(lease.remaining > 0.seconds && lease.remaining <= 1.seconds, "${lease.remaining}")
        assertEquals(5, reports.estimate().samples)
        lease.release()
        assertEquals(ReleaseStatus.ALREADY_RELEASED, lease.release())
        assertEquals(6, reports.estimate().samples)
        assertEquals("<AdaptiveLock \"report\">", "$report")
        assertEquals("<AdaptiveTtl: ${reports.estimate().summary}>", "$reports")
        nothingLeft(client, "report")
    }

    @ParameterizedTest
    @EnumSource
    fun `the chosen wait runs out, and a cancelled one leaves nothing`(store: Store) = store.test { client ->
        val reports = AdaptiveTtl()
        repeat(10) {
            reports.recordWait(0.seconds)
            reports.recordHold(4.seconds)
        }
        assertTrue((reports.estimate().ttl.toKotlinDuration() - 6.seconds).absoluteValue < 1.milliseconds)
        assertEquals(0.0, reports.estimate().contention)
        val report = reports.wrap(client.lock("report"))
        client.withLock("report") {
            assertFailsWith<LockTimeoutException> { report.acquire() }
            coroutineScope {
                val waiter = launch(Dispatchers.Default, CoroutineStart.UNDISPATCHED) { report.acquire() }
                queued(client, "report")
                waiter.cancelAndJoin()
            }
        }
        assertTrue(reports.estimate().contention > 0)
        nothingLeft(client, "report")
    }

    @Test
    fun `what is wrong is said`() {
        val reports = AdaptiveTtl()
        assertFailsWith<InvalidInputException> { reports.recordHold((-1).seconds) }
        assertFailsWith<InvalidInputException> { reports.recordWait((-1).seconds) }
        assertEquals(0, reports.estimate().samples)
    }

    @Test
    fun `a manager's lock has a history, too`() {
        val reports = AdaptiveTtl()
        val manager = Manager.fromToml("[stores]\nmain = { url = \"memory://\" }\n[defaults]\nstore = \"main\"\n")
        reports.wrap(manager.lock("a")).blocking().acquire().close()
        manager.blocking().close()
        assertEquals(1, reports.estimate().samples)
    }
}
