package leasehold

import java.util.concurrent.ConcurrentLinkedQueue
import java.util.concurrent.locks.LockSupport
import kotlin.random.Random
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertIs
import kotlin.test.assertNull
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.milliseconds
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.TimeoutCancellationException
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancel
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.launch
import kotlinx.coroutines.withTimeout
import kotlinx.coroutines.yield
import org.junit.jupiter.params.ParameterizedTest
import org.junit.jupiter.params.provider.EnumSource

/**
 * Cancelling a campaign, a barrier, a latch wait or a multi-lock at any point leaves nothing in the store.
 *
 * The leases have a ttl of one hour, so a lock that becomes free was released and did not expire.
 */
internal class RecipesCancelTest {
    private val iterations = scaled(40, 200)

    /** Cancellable operations that acquire lock "a". [acquire] returns a function that releases what it acquired. */
    private enum class Acquisition(val acquire: suspend (Client) -> suspend () -> ReleaseStatus) {
        CAMPAIGN({ client -> client.election("a", ttl = 1.hours).campaign("v").let { { it.resign() } } }),
        MULTI_LOCK({ client -> client.acquireAll(listOf("b", "a", "c").map { client.lock(it, ttl = 1.hours) }).let { { it.release() } } }),
    }

    private suspend fun randomPause(random: Random) {
        repeat(random.nextInt(12)) { spin -> if (spin % 2 == 0) yield() else Thread.onSpinWait() }
        if (random.nextBoolean()) {
            LockSupport.parkNanos(random.nextLong(500_000))
        }
    }

    private fun Client.twoPartyBarrier() = doubleBarrier("b", 2, ttl = 1.hours)

    @ParameterizedTest
    @EnumSource
    fun `an already cancelled coroutine acquires nothing`(store: Store) = store.test { client ->
        val guard = client.doubleBarrier("in", 1, ttl = 1.hours).enter()
        val calls = listOf<suspend () -> Any?>(
            { Acquisition.CAMPAIGN.acquire(client) },
            { Acquisition.MULTI_LOCK.acquire(client) },
            { client.election("a").tryCampaign() },
            { client.election("a").withLeadership { error("the body must not run") } },
            { client.election("a").leader() },
            { client.countDownLatch("l", 1).await() },
            { client.doubleBarrier("a", 1).enter() },
            { client.doubleBarrier("a", 1).withBarrier { error("the body must not run") } },
            { client.tryAcquireEach(listOf(client.lock("a"))) },
            { guard.leave() },
        )
        for (call in calls) {
            coroutineScope {
                val job = launch(start = CoroutineStart.UNDISPATCHED) {
                    currentCoroutineContext().cancel()
                    call()
                }
                job.join()
                assertTrue(job.isCancelled)
            }
        }
        awaitNoLocks(client)
        assertNull(client.election("a").leader())
    }

    @ParameterizedTest
    @EnumSource
    fun `a cancelled waiter leaves the queue`(store: Store) = store.test { client ->
        val holder = client.lock("a", ttl = 1.hours).acquire()
        for (acquisition in Acquisition.entries) {
            for (round in 0 until 10) {
                coroutineScope {
                    val waiters = List(20) { launch(start = CoroutineStart.UNDISPATCHED) { acquisition.acquire(client) } }
                    if (round % 2 == 0) {
                        awaitWaiters(client, "a", 20)
                    }
                    waiters.forEach { it.cancelAndJoin() }
                }
                awaitWaiters(client, "a", 0)
            }
        }
        assertTrue(holder.isHeld)
        holder.release()
        awaitNoLocks(client)
    }

    @ParameterizedTest
    @EnumSource
    fun `cancelling between the grant and dispatch releases the locks`(store: Store) = store.test { client ->
        for (acquisition in Acquisition.entries) {
            repeat(iterations) {
                val dispatcher = ManualDispatcher()
                val holder = client.lock("a", ttl = 1.hours).acquire()
                coroutineScope {
                    val attempt = async(dispatcher) { acquisition.acquire(client) }
                    dispatcher.runPending()
                    awaitWaiters(client, "a")
                    holder.release()
                    // The lock has been granted, but the coroutine has not run yet to receive the lease.
                    eventually("the coroutine to be resumed") { dispatcher.hasPending() }
                    assertTrue(client.isLocked("a"))
                    attempt.cancel()
                    dispatcher.runPending()
                    assertFailsWith<CancellationException> { attempt.await() }
                }
                awaitNoLocks(client)
            }
        }
        assertNull(client.election("a").leader())
    }

    @ParameterizedTest
    @EnumSource
    fun `cancellation that races with the grant leaks nothing`(store: Store) = store.test { client ->
        val random = seededRandom()
        for (acquisition in Acquisition.entries) {
            var granted = 0
            repeat(iterations) {
                var release: (suspend () -> ReleaseStatus)? = null
                coroutineScope {
                    val job = launch(Dispatchers.Default) { release = acquisition.acquire(client) }
                    randomPause(random)
                    job.cancelAndJoin()
                }
                release?.let {
                    granted += 1
                    assertEquals(ReleaseStatus.RELEASED, it())
                }
                awaitNoLocks(client)
            }
            println("$store: $acquisition: $granted granted, ${iterations - granted} cancelled")
        }
        assertNull(client.election("a").leader())
    }

    @ParameterizedTest
    @EnumSource
    fun `cancelling while parties enter a barrier leaks nothing`(store: Store) = store.test { client ->
        val random = seededRandom()
        var entered = 0
        repeat(iterations) {
            val guards = ConcurrentLinkedQueue<BarrierGuard>()
            coroutineScope {
                val jobs = List(2) { launch(Dispatchers.Default) { guards += client.twoPartyBarrier().enter() } }
                randomPause(random)
                jobs.forEach { it.cancelAndJoin() }
            }
            entered += guards.size
            guards.forEach { it.release() }
            awaitNoLocks(client)
        }
        println("$store: $entered of ${2 * iterations} parties entered")
    }

    @ParameterizedTest
    @EnumSource
    fun `a party cancelled inside a barrier or while leaving does not block the other`(store: Store) = store.test { client ->
        val random = seededRandom()
        repeat(iterations / 10) {
            coroutineScope {
                val (one, two) = List(2) { async { client.twoPartyBarrier().enter(HANG_TIMEOUT) } }.awaitAll()
                // Starts undispatched, because a coroutine that is cancelled before it starts would never call leave().
                val leaving = launch(start = CoroutineStart.UNDISPATCHED) { one.leave() }
                randomPause(random)
                leaving.cancelAndJoin()
                two.leave(HANG_TIMEOUT)
                assertIs<LeaseEvent.Released>(one.events.first())
            }
            coroutineScope {
                val member = launch { client.twoPartyBarrier().withBarrier { awaitCancellation() } }
                val two = client.twoPartyBarrier().enter(HANG_TIMEOUT)
                member.cancelAndJoin()
                two.leave(HANG_TIMEOUT)
            }
            awaitNoLocks(client)
        }
    }

    @ParameterizedTest
    @EnumSource
    fun `cancelling a latch wait does not affect the count`(store: Store) = store.test { client ->
        val random = seededRandom()
        val closedLatch = client.countDownLatch("never", 1)
        assertFailsWith<TimeoutCancellationException> { withTimeout(20.milliseconds) { closedLatch.await() } }
        repeat(iterations / 4) {
            val latch = client.countDownLatch("l$it", 1)
            coroutineScope {
                val waiter = launch(Dispatchers.Default) { latch.await() }
                val count = async(Dispatchers.Default) { client.countDownLatch("l$it", 1).countDown() }
                randomPause(random)
                waiter.cancelAndJoin()
                assertEquals(0, count.await())
            }
            latch.await(HANG_TIMEOUT)
        }
        assertEquals(1, closedLatch.count())
    }

    @ParameterizedTest
    @EnumSource
    fun `cancelling an observer does not affect a concurrent proclaim`(store: Store) = store.test { client ->
        val random = seededRandom()
        val election = client.election("e", ttl = 1.hours)
        val leadership = election.campaign("0")
        repeat(iterations / 2) {
            coroutineScope {
                val observer = launch(Dispatchers.Default) { election.observe().collect {} }
                val proclaim = launch { leadership.proclaim("$it") }
                randomPause(random)
                observer.cancelAndJoin()
                proclaim.join()
            }
            assertEquals("$it", election.leader()?.text)
        }
        leadership.resign()
        awaitNoLocks(client)
    }

    @ParameterizedTest
    @EnumSource
    fun `interrupting a blocking call leaks nothing`(store: Store) = store.test { client ->
        val blocking = client.blocking()
        val holder = client.lock("a", ttl = 1.hours).acquire()
        val observer = blocking.election("e").observe()
        assertNull(observer.next())
        // Each pair has a function that waits until the call is blocked, if that is observable, and the call itself.
        val calls: List<Pair<suspend () -> Unit, () -> Any?>> = listOf(
            Pair({ awaitWaiters(client, "a") }, { blocking.election("a").campaign() }),
            Pair({ awaitWaiters(client, "a") }, { blocking.acquireAll(listOf(blocking.lock("b"), blocking.lock("a"))) }),
            Pair({ eventually("the party to arrive") { client.isLocked("p") } }, { blocking.doubleBarrier("p", 2).enter() }),
            Pair({}, { blocking.countDownLatch("l", 1).await() }),
            Pair({}, { observer.next() }),
        )
        repeat(4) { round ->
            for ((awaitBlocked, call) in calls) {
                var error: Throwable? = null
                val thread = Thread { error = runCatching { call() }.exceptionOrNull() }
                thread.start()
                if (round % 2 == 0) {
                    awaitBlocked()
                }
                thread.interrupt()
                thread.join()
                assertIs<InterruptedException>(error)
                eventually("only lock a to be held") { client.list().map { it.name } == listOf("a") && client.inspect("a").waiterCount == 0L }
            }
        }
        assertTrue(holder.isHeld)
        // A change that happens between calls to next() is returned by the following call.
        val leadership = blocking.election("e").campaign("new leader")
        assertEquals("new leader", observer.next()?.text)
        leadership.close()
        assertNull(observer.next())
        holder.release()
        awaitNoLocks(client)
    }

    @ParameterizedTest
    @EnumSource
    fun `a cancelled release still emits its event`(store: Store) = store.test { client ->
        val lease = client.lock("a", ttl = 1.hours).acquire()
        coroutineScope {
            launch(start = CoroutineStart.UNDISPATCHED) {
                currentCoroutineContext().cancel()
                lease.release()
            }
        }
        assertIs<LeaseEvent.Released>(lease.events.first())
        awaitNoLocks(client)
    }
}
