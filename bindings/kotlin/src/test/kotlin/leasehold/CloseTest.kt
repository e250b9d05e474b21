package leasehold

import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.hours
import kotlin.time.toJavaDuration
import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.withContext
import org.junit.jupiter.api.Test

/** How `close` learns which leases a caller runs under. The core's tests cover what follows. */
internal class CloseTest {
    @Test
    fun `running work may take nested locks, but other calls are rejected`() = Store.MEMORY.test { client ->
        val entered = CompletableDeferred<Unit>()
        val closing = CompletableDeferred<Unit>()
        coroutineScope {
            val running = async {
                client.withLock("a") { lease ->
                    entered.complete(Unit)
                    closing.await()
                    withContext(Dispatchers.IO) { client.withLock("nested") { lease.isHeld } }
                }
            }
            entered.await()
            val closed = async { client.close(HANG_TIMEOUT) }
            assertFailsWith<ShutDownException> { client.lock("a").acquire() }
            closing.complete(Unit)
            assertTrue(running.await() && closed.await())
        }
    }

    @Test
    fun `a coroutine's own leases are not waited for`() = Store.MEMORY.test { client ->
        assertFailsWith<LockLostException> { client.withLock("outer") { client.withLock("inner") { client.close(1.hours) } } }
    }

    @Test
    fun `a thread's own leases are not waited for`() {
        val client = Leasehold.connect("memory://").blocking()
        val acquired = client.acquire("acquired")
        assertFailsWith<LockLostException> { client.withLock("scoped") { client.close(1.hours.toJavaDuration()) } }
        assertEquals(LostReason.SHUTDOWN, acquired.lostReason)
    }
}
