package leasehold

import java.time.Duration as JavaDuration
import kotlin.test.assertContentEquals
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertSame
import kotlin.test.assertTrue
import kotlin.time.Duration
import kotlin.time.Duration.Companion.hours
import kotlinx.coroutines.async
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Test

internal class OptionsTest {
    @Test
    fun `options are parsed once for all names and owners`() = Store.MEMORY.test { client ->
        val locks = listOf("a", "b").map { client.lock(it, ttl = 1.hours, note = "shared", owner = client.newOwner()) }
        assertSame(checkNotNull(ParsedOptions.of(locks[0].spec)), ParsedOptions.of(locks[1].spec))
        for (lock in locks) {
            lock.withLock { assertEquals(lock.spec.owner, it.owner?.toHex()) }
        }
    }

    @Test
    fun `bytes cross beside the JSON`() = Store.MEMORY.test { client ->
        val value = ByteArray(50_000) { it.toByte() }
        assertTrue(Protocol.cacheSet("page", value).json.length < 50)
        val election = client.election("a")
        election.campaign(value)
        assertContentEquals(value, election.leader()?.value)
    }

    @Test
    fun `minHold keeps a released lock unless it is cancelled`() = Store.MEMORY.test { client ->
        val options = LockOptions().ttl(JavaDuration.ofHours(1)).minHold(JavaDuration.ofHours(1))
        client.withLock("a", ttl = 1.hours, minHold = 1.hours) {}
        client.withLock("b", ttl = 1.hours, minHold = 1.hours) { it.cancelMinHold() }
        client.blocking().withLock("c", options) {}
        client.blocking().withLock("d", options) { it.cancelMinHold() }
        assertEquals(listOf("a", "c"), client.list().map { it.name })
    }

    @Test
    fun `maxQueue rejects a waiter when the queue is full`() = Store.MEMORY.test { client ->
        val held = client.lock("a").acquire()
        val next = client.blocking().acquireAsync("a")
        awaitWaiters(client, "a")
        assertFailsWith<QueueFullException> { client.lock("a", maxQueue = 1).acquire() }
        assertFailsWith<QueueFullException> { client.blocking().acquire("a", LockOptions().maxQueue(1)) }
        held.release()
        next.join().close()
    }

    @Test
    fun `an infinite wait overrides a manager's configuration`(): Unit = runBlocking {
        val manager = Manager.fromToml("stores.main.url = \"memory://\"\ndefaults.wait = \"none\"")
        val first = manager.lock("a").acquire()
        assertFailsWith<LockTimeoutException> { manager.lock("a").acquire() }
        val second = async { manager.lock("a", wait = Duration.INFINITE).acquire() }
        eventually("a waiter") { manager.inspect("a").waiterCount == 1L }
        first.release()
        assertTrue(second.await().isHeld)
        manager.close()
    }

    @Test
    fun `a loop of immediate operations yields to other coroutines`(): Unit = runBlocking {
        val client = Leasehold.connect("memory://")
        val other = launch {}
        repeat(1000) { client.isLocked("a") }
        assertTrue(other.isCompleted)
        client.close()
    }
}
