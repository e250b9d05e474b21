package leasehold

import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertNull
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.hours
import kotlinx.coroutines.flow.first
import org.junit.jupiter.api.Test

/**
 * Tests `detach`, which exchanges a lease for a ticket, and `resume`, which takes the lease over,
 * with `withLock`, `withResumed` and the blocking client. testkit/scenarios covers the protocol.
 */
internal class DetachTest {
    @Test
    fun `leaving a scope after detach keeps the lock, and the resumed scope releases it`() = Store.MEMORY.test { client ->
        val (lease, ticket) = client.withLock("a", ttl = 1.hours) { it to it.detach() }
        assertFalse(lease.isHeld)
        assertEquals(LeaseEvent.Detached, lease.events.first())
        assertNull(client.lock("a").tryAcquire())
        assertEquals("a" to lease.fencingToken, client.withResumed(ticket) { it.name to it.fencingToken })
        assertFalse(client.isLocked("a"))
        assertFailsWith<LockLostException> { client.resume(ticket) }
    }

    @Test
    fun `a ticket passes through each blocking form`() = Store.MEMORY.test { client ->
        val blocking = client.blocking()
        val first = blocking.withLock("a") { it.detach() }
        val second = blocking.resume(first).use { it.detach() }
        val third = blocking.resumeAsync(second).join().use { it.detach() }
        assertTrue(blocking.withResumed(third) { it.isHeld })
        assertFalse(client.isLocked("a"))
    }

    @Test
    fun `a rejected detach leaves the lease held`() = Store.MEMORY.test { client ->
        val lease = client.lock("a", fair = false).acquire()
        assertFailsWith<UnsupportedException> { lease.detach() }
        assertEquals(ReleaseStatus.RELEASED, lease.release())
        assertEquals(LeaseEvent.Released(ReleaseStatus.RELEASED), lease.events.first())
    }
}
