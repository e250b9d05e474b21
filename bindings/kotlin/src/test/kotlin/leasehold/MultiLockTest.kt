package leasehold

import java.lang.ref.WeakReference
import java.util.concurrent.CopyOnWriteArrayList
import java.util.concurrent.locks.LockSupport
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertIs
import kotlin.test.assertNotNull
import kotlin.test.assertNull
import kotlin.test.assertTrue
import kotlin.time.Duration
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancel
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.launch
import kotlinx.coroutines.yield
import org.junit.jupiter.params.ParameterizedTest
import org.junit.jupiter.params.provider.EnumSource

/** The Kotlin API for acquiring multiple locks together. The core's tests cover the details. */
internal class MultiLockTest {
    private val names = listOf("d", "b", "a", "c")

    private fun Client.locks(names: List<String> = this@MultiLockTest.names, ttl: Duration = 1.hours) = names.map { lock(it, ttl = ttl) }

    private suspend fun Client.heldNames() = list().filter { it.holders.firstOrNull() != null }.map { it.name }

    @ParameterizedTest
    @EnumSource
    fun `withLocks holds all locks during the body`(store: Store) = store.test { client ->
        val released = client.withLocks(client.locks(ttl = 20.seconds)) { leases ->
            assertEquals(names, leases.map { it.name })
            assertEquals(names.sorted(), client.heldNames())
            assertTrue(leases.isHeld && leases.size == 4)
            assertTrue(leases.remaining > 15.seconds && leases.remaining <= 20.seconds, "${leases.remaining}")
            for (lease in leases) {
                assertEquals(lease.fencingToken, client.inspect(lease.name).holders.firstOrNull()?.fencingToken)
            }
            leases.check(10.seconds)
            leases.touch()
            leases.extend(60.seconds)
            assertTrue(leases.all { it.remaining > 50.seconds })
            assertNull(client.tryAcquireAll(client.locks(listOf("x", "a"))))
            assertEquals(names.sorted(), client.heldNames(), "x must not stay locked")
            assertEquals("<MultiLease of \"d, b, a, c\", held>", "$leases")
            leases
        }
        assertEquals(emptyList(), client.heldNames())
        assertEquals(ReleaseStatus.ALREADY_RELEASED, released.release())
        assertFalse(released.isHeld || released.any { it.isHeld })
        assertNull(released.lostReason)
    }

    @ParameterizedTest
    @EnumSource
    fun `releasing a multi-lease sends an event to each lease`(store: Store) = store.test { client ->
        val leases = client.acquireAll(client.locks())
        coroutineScope {
            val events = leases.map { async(start = CoroutineStart.UNDISPATCHED) { it.events.first() } }
            leases.release()
            assertEquals(names.map { LeaseEvent.Released(ReleaseStatus.RELEASED) }, events.map { it.await() })
        }
    }

    @ParameterizedTest
    @EnumSource
    fun `lock modes and options can be mixed`(store: Store) = store.test { client ->
        val leases = client.acquireAll(
            listOf(
                client.rwlock("prices", ttl = 10.seconds).read(),
                client.semaphore("slots", 5, ttl = 50.seconds).permits(2),
                client.lock("exclusive", note = "mixed"),
            ),
            wait = HANG_TIMEOUT,
        )
        assertEquals(listOf(LockMode.SHARED, LockMode.PERMITS, LockMode.EXCLUSIVE), leases.map { it.mode })
        assertTrue(leases[0].remaining <= 10.seconds && leases[1].remaining > 40.seconds)
        assertEquals("mixed", client.inspect("exclusive").holders.firstOrNull()?.client?.note)
        assertEquals(ReleaseStatus.RELEASED, leases.release())
        assertEquals(LeaseEvent.Released(ReleaseStatus.RELEASED), leases.events.first())
    }

    @ParameterizedTest
    @EnumSource
    fun `leases outlive their multi-lease and can be released separately`(store: Store) = store.test { client ->
        val (first, second) = client.acquireAll(client.locks(listOf("a", "b")))
        val sentinel = WeakReference(Any())
        while (sentinel.get() != null) {
            System.gc()
        }
        assertTrue(first.isHeld && second.isHeld)
        assertEquals(ReleaseStatus.RELEASED, first.release())
        assertEquals(listOf("b"), client.heldNames())
        assertEquals(ReleaseStatus.RELEASED, second.release())
        assertEquals(emptyList(), client.heldNames())
    }

    @ParameterizedTest
    @EnumSource
    fun `losing one lock is reported once and cancels the body`(store: Store) = store.test { client ->
        val expiring = client.lock("b", ttl = 300.milliseconds, renew = false)
        val reasons = CopyOnWriteArrayList<LostReason>()
        val error = assertFailsWith<LockLostException> {
            client.withLocks(listOf(client.lock("a"), expiring)) { leases ->
                leases.onLost(reasons::add)
                try {
                    awaitCancellation()
                } finally {
                    assertTrue(!leases.isHeld && leases[0].isHeld)
                    assertEquals(LostReason.EXPIRED, leases.lostReason)
                }
            }
        }
        assertEquals(LostReason.EXPIRED, error.reason)
        eventually("the onLost callback") { reasons.isNotEmpty() }
        assertEquals(listOf(LostReason.EXPIRED), reasons.toList())
        awaitFree(client, "a")
        val bodyError = IllegalStateException("from the body")
        val thrown = assertFailsWith<IllegalStateException> {
            client.withLocks(listOf(client.lock("a"), expiring)) { throw bodyError }
        }
        assertTrue(thrown === bodyError || thrown.cause === bodyError)
        awaitFree(client, "b")
    }

    @ParameterizedTest
    @EnumSource
    fun `an already cancelled coroutine acquires nothing`(store: Store) = store.test { client ->
        coroutineScope {
            val job = launch(start = CoroutineStart.UNDISPATCHED) {
                currentCoroutineContext().cancel()
                client.acquireAll(client.locks())
            }
            job.join()
            assertTrue(job.isCancelled)
        }
        assertEquals(emptyList(), client.list())
    }

    @ParameterizedTest
    @EnumSource
    fun `cancellation that races with the grant leaks nothing`(store: Store) = store.test { client ->
        val random = seededRandom()
        var granted = 0
        repeat(200) {
            val holder = if (random.nextBoolean()) client.lock("c", ttl = 1.hours).acquire() else null
            var leases: MultiLease? = null
            coroutineScope {
                val job = launch(Dispatchers.Default) { leases = client.acquireAll(client.locks()) }
                repeat(random.nextInt(12)) { spin -> if (spin % 2 == 0) yield() else Thread.onSpinWait() }
                LockSupport.parkNanos(random.nextLong(400_000))
                val release = launch { holder?.release() }
                if (random.nextBoolean()) {
                    yield()
                }
                job.cancelAndJoin()
                release.join()
            }
            leases?.let {
                granted += 1
                assertEquals(ReleaseStatus.RELEASED, it.release())
            }
            awaitNoLocks(client)
        }
        println("$store: $granted granted, ${200 - granted} cancelled")
    }

    @ParameterizedTest
    @EnumSource
    fun `cancelling the body releases all locks`(store: Store) = store.test { client ->
        coroutineScope {
            val entered = CompletableDeferred<MultiLease>()
            val job = launch {
                client.withLocks(client.locks()) { leases ->
                    entered.complete(leases)
                    awaitCancellation()
                }
            }
            val leases = entered.await()
            job.cancelAndJoin()
            // No polling is needed, because withLocks waits for the release.
            assertFalse(leases.isHeld)
            assertEquals(emptyList(), client.heldNames())
        }
    }

    @ParameterizedTest
    @EnumSource
    fun `an interrupted thread leaks nothing`(store: Store) = store.test { client ->
        val holder = client.lock("c").acquire()
        repeat(20) {
            var error: Throwable? = null
            val thread = Thread { error = runCatching { client.blocking().acquireAll(client.locks()) }.exceptionOrNull() }
            thread.start()
            awaitWaiters(client, "c")
            thread.interrupt()
            thread.join()
            assertIs<InterruptedException>(error)
            eventually("only lock c to be held") { client.list().map { it.name } == listOf("c") && client.inspect("c").waiterCount == 0L }
        }
        assertTrue(holder.isHeld)
    }

    @ParameterizedTest
    @EnumSource
    fun `a cancelled future leaks nothing`(store: Store) = store.test { client ->
        val blocking = client.blocking()
        repeat(50) {
            val holder = blocking.acquire("c")
            val future = blocking.acquireAllAsync(client.locks())
            if (it % 2 == 0) {
                awaitWaiters(client, "c")
            }
            holder.release()
            if (!future.cancel(false)) {
                // The grant won the race, so the caller must release the leases.
                future.join().close()
            }
            awaitNoLocks(client)
        }
    }

    @ParameterizedTest
    @EnumSource
    fun `invalid lists are rejected, and an empty list is accepted`(store: Store) = store.test { client ->
        val other = Leasehold.connect("memory://")
        val tooMany = List(1001) { "$it" }
        for ((locks, messagePart) in listOf(
            client.locks(listOf("a", "b", "a")) to "in the list twice",
            client.locks(listOf("a", "")) to "name",
            client.locks(tooMany) to "1001 locks at once",
            listOf(other.lock("a")) to "another client",
            client.locks(ttl = Duration.ZERO) to "ttl is 0",
        )) {
            val error = assertFailsWith<InvalidInputException> { client.acquireAll(locks) }
            assertContains(error.message.orEmpty(), messagePart)
        }
        val error = assertFailsWith<InvalidInputException> { client.acquireAll(client.locks(), wait = (-1).seconds) }
        assertContains(error.message.orEmpty(), "wait is -1")
        assertEquals(emptyList(), client.list())
        val empty = assertNotNull(client.tryAcquireAll(emptyList()))
        assertTrue(empty.isEmpty() && empty.isHeld)
        assertTrue(empty.remaining.isInfinite())
        empty.release()
    }
}
