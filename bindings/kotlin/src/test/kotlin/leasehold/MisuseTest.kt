package leasehold

import java.util.concurrent.CompletableFuture
import java.util.concurrent.SubmissionPublisher
import java.util.stream.IntStream
import kotlin.concurrent.thread
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.toJavaDuration
import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.flow.MutableStateFlow
import kotlinx.coroutines.flow.flowOf
import kotlinx.coroutines.yield
import org.junit.jupiter.api.Test

/** Mistakes that compile either work or fail with a clear error. */
internal class MisuseTest {
    @Test
    fun `a body that returns unfinished work is rejected, and its lock is released`() = Store.MEMORY.test { client ->
        val future = CompletableFuture<Unit>()
        val results = mapOf(
            "coroutine" to CompletableDeferred<Unit>(),
            "future" to future,
            "thread" to thread(isDaemon = true) { future.join() },
            "Flow" to flowOf(1),
            "Sequence" to sequenceOf(1),
            "Stream" to IntStream.of(1),
            "Publisher" to SubmissionPublisher<Int>(),
        )
        for ((kind, result) in results) {
            val errors = listOf(
                assertFailsWith<InvalidInputException> { client.withLock("a") { result } },
                assertFailsWith<InvalidInputException> { client.blocking().withLock("a") { result } },
            )
            errors.forEach { assertContains(it.message.orEmpty(), kind) }
            assertFalse(client.isLocked("a"))
        }
        future.complete(Unit)
    }

    @Test
    fun `a body may return work that has finished under the lock`() = Store.MEMORY.test { client ->
        val child = client.withLock("a") { lease ->
            async {
                yield()
                lease.isHeld
            }
        }
        assertTrue(child.await())
        assertEquals(1, client.blocking().withLock("a") { CompletableFuture.completedFuture(1) }.get())
        assertEquals(1, client.withLock("a") { MutableStateFlow(1) }.value)
    }

    @Test
    fun `a blocking tryAcquire uses the wait that it is given`() = Store.MEMORY.test { client ->
        val blocking = client.blocking()
        val held = client.lock("a").acquire()
        assertTrue(blocking.tryAcquire("a", LockOptions().wait(10.milliseconds.toJavaDuration())).isEmpty)
        awaitWaiters(client, "a", 0)
        coroutineScope {
            val next = async(Dispatchers.IO) { blocking.tryAcquire("a", LockOptions().wait(HANG_TIMEOUT.toJavaDuration())) }
            awaitWaiters(client, "a")
            held.release()
            next.await().orElseThrow().close()
        }
    }

    @Test
    fun `the result of a call that can refuse must be used`() {
        val types = listOf(
            Client::class, Lock::class, Batcher::class, Election::class, Manager::class, RateLimiter::class,
            BlockingClient::class, BlockingBatcher::class, BlockingElection::class, BlockingManager::class,
            BlockingRateLimiter::class,
        )
        // The name of a method that takes a Duration has a suffix.
        val canRefuse = Regex("(try[A-Z]\\w*|peek|runOnce|requestRelease)(-.*)?")
        val attempts = types.flatMap { it.java.methods.asList() }.filter { canRefuse.matches(it.name) }
        val sagaMethods = Saga::class.java.methods + BlockingSaga::class.java.methods
        val sagaRuns = sagaMethods.filter { it.name in setOf("run", "resume", "retry") }
        val unmarked = (attempts + sagaRuns).filterNot { it.isSynthetic || it.isAnnotationPresent(CheckReturnValue::class.java) }
        assertEquals(emptyList(), unmarked)
    }

    @Test
    fun `an election rejects a lock mode`() = Store.MEMORY.test { client ->
        assertFailsWith<InvalidInputException> { client.blocking().election("e", LockOptions().permits(1, 3)) }
    }
}
