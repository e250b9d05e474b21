package leasehold

import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertNotNull
import kotlin.test.assertNull
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.minutes
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.ensureActive
import kotlinx.coroutines.runBlocking
import leasehold.testing.TestStore
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.Timeout

@Timeout(60)
internal class TestStoreTest {
    private val store = TestStore()
    private val client = store.client()

    @Test
    fun `advancing the clock renews or expires leases`(): Unit = runBlocking {
        val renewed = client.lock("a", ttl = 1.minutes).acquire()
        val expiring = client.lock("b", ttl = 1.minutes, renew = false).acquire()
        store.advance(1.hours)
        assertTrue(renewed.isHeld)
        assertEquals(LostReason.EXPIRED, expiring.lostReason)
        assertNull(store.client().lock("a").tryAcquire())
        assertNotNull(store.client().lock("b").tryAcquire()).release()
        renewed.release()
    }

    @Test
    fun `losing a lock cancels its block`(): Unit = runBlocking {
        assertFalse(store.lose("a"))
        assertFailsWith<LockLostException> {
            client.withLock("a") { lease ->
                assertTrue(store.lose("a"))
                assertFalse(lease.isHeld)
                awaitCancellation()
            }
        }
    }

    @Test
    fun `a block is cancelled before the call that loses its lease returns`(): Unit = runBlocking {
        repeat(100) { round ->
            var continued = false
            assertFailsWith<LockLostException> {
                client.withLock("a", ttl = 1.minutes, renew = false) {
                    if (round % 2 == 0) store.lose("a") else store.advance(1.hours)
                    ensureActive()
                    continued = true
                }
            }
            assertFalse(continued, "round $round")
        }
    }

    @Test
    fun `the retry policy reaches the core`() {
        val tooLong = java.time.Duration.ofHours(2)
        val policies = mapOf(
            "initial_delay" to RetryPolicy(initialDelay = tooLong),
            "max_delay" to RetryPolicy(maxDelay = tooLong),
            "breaker_threshold" to RetryPolicy(breakerThreshold = 0),
            "probe_interval" to RetryPolicy(probeInterval = tooLong),
        )
        for ((key, policy) in policies) {
            val error = assertFailsWith<InvalidInputException> { Leasehold.connect("memory://", retry = policy) }
            assertTrue("retry.$key is" in "$error", "$error")
        }
    }

    @Test
    fun `an outage stops renewals until it ends`(): Unit = runBlocking {
        val lease = client.lock("a", ttl = 1.minutes).acquire()
        store.outage = true
        store.advance(2.minutes)
        assertEquals(LostReason.STORE_UNREACHABLE, lease.lostReason)
        store.outage = false
        assertTrue(client.withLock("a") { it.isHeld })
    }
}
