package leasehold

import java.time.Duration
import java.util.concurrent.CompletableFuture
import java.util.concurrent.atomic.AtomicInteger
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertIs
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.milliseconds
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.TimeoutCancellationException
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancel
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.joinAll
import kotlinx.coroutines.launch
import kotlinx.coroutines.withTimeout
import kotlinx.coroutines.yield
import org.junit.jupiter.params.ParameterizedTest
import org.junit.jupiter.params.provider.EnumSource

/**
 * An attempt that is cancelled at any point leaves neither a held lock nor a queue entry.
 *
 * The locks have a ttl of one hour, so a lock that becomes free was released and did not expire.
 */
internal class CancelTest {
    private val iterations = scaled(200, 1000)
    private fun Client.hourLock() = lock("a", ttl = 1.hours)

    @ParameterizedTest
    @EnumSource
    fun `an already cancelled coroutine acquires nothing`(store: Store) = store.test { client ->
        repeat(iterations) {
            coroutineScope {
                val job = launch(start = CoroutineStart.UNDISPATCHED) {
                    currentCoroutineContext().cancel()
                    if (it % 2 == 0) client.hourLock().acquire() else client.hourLock().tryAcquire()
                }
                job.join()
                assertTrue(job.isCancelled)
            }
        }
        assertEquals(emptyList(), client.list())
    }

    @ParameterizedTest
    @EnumSource
    fun `a cancelled waiter leaves the queue`(store: Store) = store.test { client ->
        val holder = client.hourLock().acquire()
        for (round in 0 until iterations / 50) {
            coroutineScope {
                val waiters = List(50) { launch(start = CoroutineStart.UNDISPATCHED) { client.hourLock().acquire() } }
                if (round % 2 == 0) {
                    awaitWaiters(client, "a", 50)
                }
                waiters.forEach { it.cancel() }
                waiters.joinAll()
                assertTrue(waiters.all { it.isCancelled })
            }
            awaitWaiters(client, "a", 0)
        }
        assertTrue(holder.isHeld)
        assertEquals(ReleaseStatus.RELEASED, holder.release())
        awaitFree(client, "a")
    }

    @ParameterizedTest
    @EnumSource
    fun `cancelling between the grant and dispatch releases the lock`(store: Store) = store.test { client ->
        var heldBeforeCancel = 0
        repeat(iterations) {
            val dispatcher = ManualDispatcher()
            val holder = client.hourLock().acquire()
            coroutineScope {
                val attempt = async(dispatcher) { client.hourLock().acquire() }
                dispatcher.runPending()
                awaitWaiters(client, "a")
                holder.release()
                // The lock has been granted, but the coroutine has not run yet to receive the lease.
                eventually("the coroutine to be resumed") { dispatcher.hasPending() }
                heldBeforeCancel += if (client.isLocked("a")) 1 else 0
                attempt.cancel()
                dispatcher.runPending()
                assertFailsWith<CancellationException> { attempt.await() }
            }
            awaitFree(client, "a")
        }
        println("$store: the lock was held in $heldBeforeCancel of $iterations attempts before the cancellation")
        assertEquals(iterations, heldBeforeCancel)
    }

    @ParameterizedTest
    @EnumSource
    fun `cancellation that races with the grant leaks nothing`(store: Store) = store.test { client ->
        val random = seededRandom()
        var granted = 0
        repeat(iterations) {
            val lease = arrayOfNulls<Lease>(1)
            coroutineScope {
                val job = launch(Dispatchers.Default) { lease[0] = client.hourLock().acquire() }
                repeat(random.nextInt(12)) { spin -> if (spin % 2 == 0) yield() else Thread.onSpinWait() }
                if (random.nextBoolean()) {
                    java.util.concurrent.locks.LockSupport.parkNanos(random.nextLong(300_000))
                }
                job.cancelAndJoin()
            }
            lease[0]?.let {
                granted += 1
                assertEquals(ReleaseStatus.RELEASED, it.release())
            }
            if (it % 10 == 0) {
                awaitFree(client, "a")
            }
        }
        awaitFree(client, "a")
        println("$store: $granted granted, ${iterations - granted} cancelled")
    }

    @ParameterizedTest
    @EnumSource
    fun `cancelling the body releases the lock`(store: Store) = store.test { client ->
        repeat(iterations) {
            coroutineScope {
                val entered = CompletableDeferred<Lease>()
                val job = launch {
                    client.withLock("a", ttl = 1.hours) { lease ->
                        entered.complete(lease)
                        awaitCancellation()
                    }
                }
                val lease = entered.await()
                job.cancelAndJoin()
                // No polling is needed, because withLock waits for the release.
                assertTrue(!lease.isHeld)
                assertEquals(null, client.inspect("a").holders.firstOrNull())
            }
        }
    }

    @ParameterizedTest
    @EnumSource
    fun `withTimeout removes the waiter from the queue`(store: Store) = store.test { client ->
        val holder = client.hourLock().acquire()
        assertFailsWith<TimeoutCancellationException> { withTimeout(20.milliseconds) { client.hourLock().acquire() } }
        awaitWaiters(client, "a", 0)
        holder.release()
    }

    @ParameterizedTest
    @EnumSource
    fun `cancellation under contention preserves mutual exclusion`(store: Store) = store.test { client ->
        val holders = AtomicInteger()
        repeat(10) { round ->
            coroutineScope {
                val jobs = List(20) {
                    launch {
                        client.withLock("a", ttl = 1.hours) {
                            assertEquals(1, holders.incrementAndGet())
                            try {
                                yield()
                            } finally {
                                holders.decrementAndGet()
                            }
                        }
                    }
                }
                jobs.filterIndexed { n, _ -> n % 3 == round % 3 }.forEach { it.cancel(); yield() }
            }
        }
        awaitFree(client, "a")
    }

    @ParameterizedTest
    @EnumSource
    fun `an interrupted thread leaves the queue`(store: Store) = store.test { client ->
        val holder = client.hourLock().acquire()
        repeat(20) {
            var error: Throwable? = null
            val thread = Thread { error = runCatching { client.blocking().acquire("a") }.exceptionOrNull() }
            thread.start()
            awaitWaiters(client, "a")
            thread.interrupt()
            thread.join()
            assertIs<InterruptedException>(error)
            awaitWaiters(client, "a", 0)
        }
        holder.release()
        awaitFree(client, "a")
    }

    @ParameterizedTest
    @EnumSource
    fun `an interrupted close releases the lock and keeps the interrupt flag`(store: Store) = store.test { client ->
        val lease = client.blocking().acquire("a", LockOptions().ttl(Duration.ofHours(1)))
        val stillInterrupted = CompletableFuture<Boolean>()
        Thread {
            Thread.currentThread().interrupt()
            lease.close()
            stillInterrupted.complete(Thread.interrupted())
        }.start()
        assertTrue(stillInterrupted.join())
        awaitFree(client, "a")
    }

    @ParameterizedTest
    @EnumSource
    fun `a cancelled future leaks nothing`(store: Store) = store.test { client ->
        val blocking = client.blocking()
        repeat(100) {
            val holder = blocking.acquire("a")
            val future = blocking.acquireAsync("a")
            if (it % 2 == 0) {
                awaitWaiters(client, "a")
            }
            holder.release()
            if (!future.cancel(false)) {
                // The grant won the race, so the caller must release the lease.
                future.join().close()
            }
            awaitFree(client, "a")
        }
    }
}
