package leasehold

import java.time.Duration as JavaDuration
import java.util.concurrent.LinkedBlockingQueue
import java.util.concurrent.TimeUnit
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertNotNull
import kotlin.test.assertNull
import kotlin.test.assertTrue
import kotlin.time.Duration
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds
import kotlin.time.toKotlinDuration
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.async
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.onEach
import kotlinx.coroutines.flow.toList
import kotlinx.coroutines.launch
import kotlinx.coroutines.withTimeout
import org.junit.jupiter.api.Test
import org.junit.jupiter.params.ParameterizedTest
import org.junit.jupiter.params.provider.EnumSource

/**
 * Asking for a lock back, and hearing that one is asked; permits that change. The rules are shown in
 * core/tests/system/manager; here it is what Kotlin makes of them.
 */
internal class ReleaseRequestTest {
    @ParameterizedTest
    @EnumSource
    fun `a holder hears and gives back`(store: Store) = store.test { client ->
        val lease = client.lock("a", ttl = 1.hours, note = "mine").acquire()
        coroutineScope {
            val asking = async { client.requestRelease("a", "a newer one", PATIENCE) }
            val asked = lease.releaseRequests.first()
            assertEquals("a newer one", asked.reason)
            assertEquals("kotlin", asked.requester.language)
            assertTrue(asked.gracePeriod.toKotlinDuration().let { it > Duration.ZERO && it <= PATIENCE })
            lease.release()
            val returned = asking.await()
            assertEquals(RequestReleaseStatus.RELEASED to lease.fencingToken, returned.status to returned.fencingToken)
            assertEquals("mine", returned.holder?.note)
        }
        assertEquals(emptyList(), lease.releaseRequests.toList())
    }

    @ParameterizedTest
    @EnumSource
    fun `a holder that holds on`(store: Store) = store.test { client ->
        client.withLock("a") { lease ->
            val returned = client.requestRelease("a", "now", 50.milliseconds, lease.fencingToken)
            assertEquals(RequestReleaseStatus.STILL_HELD to lease.fencingToken, returned.status to returned.fencingToken)
            val other = client.requestRelease("a", "now", 50.milliseconds, lease.fencingToken + 1)
            assertEquals(RequestReleaseResult(RequestReleaseStatus.NOT_HELD, null, null, emptyList()), other)
            assertFailsWith<InvalidInputException> { client.requestRelease("a", "now", Duration.ZERO) }
            assertFailsWith<InvalidInputException> { client.requestRelease("a", "now", 1.seconds, -1) }
        }
    }

    @ParameterizedTest
    @EnumSource
    fun `a callback is called with each request`(store: Store) = store.test { client ->
        val lease = client.lock("a", ttl = 1.hours).acquire()
        val told = LinkedBlockingQueue<String>()
        lease.onReleaseRequested {
            told.add(it.reason)
            error("it is told the next all the same")
        }
        for (why in listOf("one", "other")) {
            assertEquals(RequestReleaseStatus.STILL_HELD, client.requestRelease("a", why, 1.seconds).status)
            assertEquals(why, told.poll(PATIENCE.inWholeSeconds, TimeUnit.SECONDS))
        }
        lease.release()
        assertEquals(RequestReleaseStatus.NOT_HELD, client.requestRelease("a", "late", 50.milliseconds).status)
        assertNull(told.poll())
    }

    @Test
    fun `a callback may wait for leasehold`() {
        // In a JVM of its own: a callback that hangs may hold up all others there.
        val end = run("leasehold.TestExitKt", "memory://", "asked")
        assertEquals(5, end.code, "$end")
    }

    @ParameterizedTest
    @EnumSource
    fun `what a cancelled collector was told is told again`(store: Store) = store.test { client ->
        val lease = client.lock("a", ttl = 1.hours).acquire()
        for (turn in 0..<300) {
            coroutineScope {
                val asking = async(start = CoroutineStart.UNDISPATCHED) { client.requestRelease("a", "$turn", PATIENCE) }
                var told: ReleaseRequest? = null
                // Not by what `first` returns: a job that is cancelled at the last moment drops that.
                val collecting = launch(start = CoroutineStart.UNDISPATCHED) {
                    lease.releaseRequests.onEach { told = it }.first()
                }
                // At any moment of the request's coming.
                val end = System.nanoTime() + turn * 5_000
                while (System.nanoTime() < end) Thread.onSpinWait()
                collecting.cancelAndJoin()
                val asked = told ?: withTimeout(PATIENCE) { lease.releaseRequests.first() }
                assertEquals("$turn", asked.reason)
                asking.cancelAndJoin()
            }
        }
        lease.release()
    }

    @ParameterizedTest
    @EnumSource
    fun `by calls that block`(store: Store) = store.test { client ->
        val blocking = client.blocking()
        val lease = blocking.acquire("a", LockOptions().ttl(JavaDuration.ofHours(1)))
        val grace = JavaDuration.ofMillis(50)
        val told = LinkedBlockingQueue<String>()
        lease.onReleaseRequested { told.add(it.reason) }
        assertEquals(RequestReleaseStatus.STILL_HELD, blocking.requestRelease("a", "one", grace).status)
        assertEquals("one", told.poll(PATIENCE.inWholeSeconds, TimeUnit.SECONDS))
        lease.release()
        assertNull(lease.awaitReleaseRequest())
        val slots = LockOptions().permits(2, 2)
        blocking.acquire("s", slots).use {
            assertTrue(blocking.resize("s", 2, 3) > 0)
            blocking.tryAcquire("s", LockOptions().permits(1, 3)).orElseThrow().use {
                assertEquals(false, blocking.tryAcquire("s", slots).isPresent)
            }
        }
    }

    @ParameterizedTest
    @EnumSource
    fun `the number of permits is changed`(store: Store) = store.test { client ->
        val slots = client.semaphore("slots", 2, ttl = 1.hours)
        val both = slots.permits(2).acquire()
        coroutineScope {
            val waiting = async { slots.permits().acquire() }
            eventually("one waits") { client.inspect("slots").waiterCount == 1L }
            val first = slots.resize(3)
            val third = waiting.await()
            assertNull(client.semaphore("slots", 3).permits().tryAcquire())
            assertFailsWith<InvalidInputException> { slots.resize(5) }
            assertFailsWith<InvalidInputException> { client.semaphore("slots", 3).resize(0) }
            assertTrue(client.semaphore("slots", 3).resize(4) > first)
            slots.permits().withLock { }
            both.release()
            third.release()
        }
    }

    @ParameterizedTest
    @EnumSource
    fun `the victim is the wait of smallest deadlock priority`(store: Store) = store.test { client ->
        val (one, other) = List(2) { client.newOwner() }
        val first = client.lock("a", owner = one).acquire()
        val second = client.lock("b", owner = other).acquire()
        coroutineScope {
            // Not that of smallest priority in the queue, and not the last that came.
            val victim = async {
                runCatching { client.lock("b", owner = one, priority = 5, deadlockPriority = -1).acquire() }
            }
            eventually("one waits") { client.inspect("b").waiterCount == 1L }
            val last = async { client.lock("a", owner = other, priority = -5, deadlockPriority = 1).acquire() }
            assertTrue(victim.await().exceptionOrNull() is DeadlockException)
            first.release()
            last.await().release()
            second.release()
        }
        assertFailsWith<InvalidInputException> { Leasehold.connect("memory://", deadlockSearchDepth = 0) }
    }
}
