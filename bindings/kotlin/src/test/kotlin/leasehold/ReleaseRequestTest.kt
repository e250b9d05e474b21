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

/** The Kotlin API of release requests, semaphore resizing and deadlock priority. The core's tests cover the details. */
internal class ReleaseRequestTest {
    @ParameterizedTest
    @EnumSource
    fun `a holder receives a request and releases`(store: Store) = store.test { client ->
        val lease = client.lock("a", ttl = 1.hours, note = "the holder").acquire()
        coroutineScope {
            val pending = async { client.requestRelease("a", "deploy", HANG_TIMEOUT) }
            val request = lease.releaseRequests.first()
            assertEquals("deploy", request.reason)
            assertEquals("kotlin", request.requester.language)
            assertTrue(request.gracePeriod.toKotlinDuration().let { it > Duration.ZERO && it <= HANG_TIMEOUT })
            lease.release()
            val result = pending.await()
            assertEquals(RequestReleaseStatus.RELEASED to lease.fencingToken, result.status to result.fencingToken)
            assertEquals("the holder", result.holder?.note)
        }
        assertEquals(emptyList(), lease.releaseRequests.toList())
    }

    @ParameterizedTest
    @EnumSource
    fun `the callback runs for each request, even after it throws`(store: Store) = store.test { client ->
        val lease = client.lock("a", ttl = 1.hours).acquire()
        val reasons = LinkedBlockingQueue<String>()
        lease.onReleaseRequested {
            reasons.add(it.reason)
            error("from the callback")
        }
        for (reason in listOf("first", "second")) {
            assertEquals(RequestReleaseStatus.STILL_HELD, client.requestRelease("a", reason, 1.seconds).status)
            assertEquals(reason, reasons.poll(HANG_TIMEOUT.inWholeSeconds, TimeUnit.SECONDS))
        }
        lease.release()
        assertEquals(RequestReleaseStatus.NOT_HELD, client.requestRelease("a", "late", 50.milliseconds).status)
        assertNull(reasons.poll())
    }

    @Test
    fun `a callback can block on leasehold calls`() {
        // Uses a child JVM, because a callback that hangs could block the callbacks of other tests.
        val result = runMain("leasehold.ChildMainKt", "memory://", "blocking-callback")
        assertEquals(5, result.exitCode, "$result")
    }

    @ParameterizedTest
    @EnumSource
    fun `a request is not lost when its collector is cancelled`(store: Store) = store.test { client ->
        val lease = client.lock("a", ttl = 1.hours).acquire()
        for (round in 0..<300) {
            coroutineScope {
                val pending = async(start = CoroutineStart.UNDISPATCHED) { client.requestRelease("a", "$round", HANG_TIMEOUT) }
                var received: ReleaseRequest? = null
                // Records the request in onEach, because a late cancellation discards the result of first().
                val collector = launch(start = CoroutineStart.UNDISPATCHED) {
                    lease.releaseRequests.onEach { received = it }.first()
                }
                // Varies the delay, so that the cancellation hits each stage of the delivery.
                val cancelAt = System.nanoTime() + round * 5_000
                while (System.nanoTime() < cancelAt) Thread.onSpinWait()
                collector.cancelAndJoin()
                val request = received ?: withTimeout(HANG_TIMEOUT) { lease.releaseRequests.first() }
                assertEquals("$round", request.reason)
                pending.cancelAndJoin()
            }
        }
        lease.release()
    }

    @ParameterizedTest
    @EnumSource
    fun `the blocking API can request a release and resize a semaphore`(store: Store) = store.test { client ->
        val blocking = client.blocking()
        val lease = blocking.acquire("a", LockOptions().ttl(JavaDuration.ofHours(1)))
        val gracePeriod = JavaDuration.ofMillis(50)
        val reasons = LinkedBlockingQueue<String>()
        lease.onReleaseRequested { reasons.add(it.reason) }
        assertEquals(RequestReleaseStatus.STILL_HELD, blocking.requestRelease("a", "one", gracePeriod).status)
        assertEquals("one", reasons.poll(HANG_TIMEOUT.inWholeSeconds, TimeUnit.SECONDS))
        lease.release()
        assertNull(lease.awaitReleaseRequest())
        val twoPermits = LockOptions().permits(2, 2)
        blocking.acquire("s", twoPermits).use {
            assertTrue(blocking.resize("s", 2, 3) > 0)
            blocking.tryAcquire("s", LockOptions().permits(1, 3)).orElseThrow().use {
                assertEquals(false, blocking.tryAcquire("s", twoPermits).isPresent)
            }
        }
    }
}
