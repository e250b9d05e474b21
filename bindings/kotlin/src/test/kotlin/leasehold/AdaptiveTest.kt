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

/** The Kotlin API of adaptive ttls. The core's tests cover how the estimate is computed. */
internal class AdaptiveTest {
    @ParameterizedTest
    @EnumSource
    fun `the estimate follows the recorded hold times`(store: Store) = store.test { client ->
        val adaptiveTtl = AdaptiveTtl()
        assertEquals(30.seconds to 0, adaptiveTtl.estimate().let { it.ttl.toKotlinDuration() to it.samples })
        assertContains(adaptiveTtl.estimate().summary, "not enough samples")
        val lock = adaptiveTtl.wrap(client.lock("report", ttl = 1.hours, note = "a report"))
        repeat(5) {
            lock.withLock { lease ->
                assertTrue(lease.remaining > 10.seconds && lease.remaining <= 30.seconds, "${lease.remaining}")
                assertEquals("a report", client.inspect("report").holders.firstOrNull()?.client?.note)
            }
        }
        val estimate = adaptiveTtl.estimate()
        val ttl = estimate.ttl.toKotlinDuration()
        assertEquals(5, estimate.samples)
        assertTrue(ttl >= 1.seconds && ttl < 30.seconds && estimate.wait.toKotlinDuration() >= 1.seconds, estimate.summary)
        assertTrue(estimate.holdP95.toKotlinDuration() in 0.seconds..ttl)
        val lease = lock.acquire()
        assertTrue(lease.remaining <= ttl, "${lease.remaining}")
        assertEquals(5, adaptiveTtl.estimate().samples)
        lease.release()
        assertEquals(ReleaseStatus.ALREADY_RELEASED, lease.release())
        assertEquals(6, adaptiveTtl.estimate().samples)
        assertEquals("<AdaptiveLock \"report\">", "$lock")
        assertEquals("<AdaptiveTtl: ${adaptiveTtl.estimate().summary}>", "$adaptiveTtl")
        awaitFree(client, "report")
    }

    @ParameterizedTest
    @EnumSource
    fun `the estimated wait times out, and a cancelled waiter leaves the queue`(store: Store) = store.test { client ->
        val adaptiveTtl = AdaptiveTtl()
        repeat(10) {
            adaptiveTtl.recordWait(0.seconds)
            adaptiveTtl.recordHold(4.seconds)
        }
        assertTrue((adaptiveTtl.estimate().ttl.toKotlinDuration() - 6.seconds).absoluteValue < 1.milliseconds)
        assertEquals(0.0, adaptiveTtl.estimate().contention)
        val lock = adaptiveTtl.wrap(client.lock("report"))
        client.withLock("report") {
            assertFailsWith<LockTimeoutException> { lock.acquire() }
            coroutineScope {
                val waiter = launch(Dispatchers.Default, CoroutineStart.UNDISPATCHED) { lock.acquire() }
                awaitWaiters(client, "report")
                waiter.cancelAndJoin()
            }
        }
        assertTrue(adaptiveTtl.estimate().contention > 0)
        awaitFree(client, "report")
    }

    @Test
    fun `negative samples are rejected`() {
        val adaptiveTtl = AdaptiveTtl()
        assertFailsWith<InvalidInputException> { adaptiveTtl.recordHold((-1).seconds) }
        assertFailsWith<InvalidInputException> { adaptiveTtl.recordWait((-1).seconds) }
        assertEquals(0, adaptiveTtl.estimate().samples)
    }

    @Test
    fun `a manager's lock can be wrapped`() {
        val adaptiveTtl = AdaptiveTtl()
        val manager = Manager.fromToml("[stores]\nmain = { url = \"memory://\" }\n[defaults]\nstore = \"main\"\n")
        adaptiveTtl.wrap(manager.lock("a")).blocking().acquire().close()
        manager.blocking().close()
        assertEquals(1, adaptiveTtl.estimate().samples)
    }
}
