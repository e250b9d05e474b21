package leasehold

import java.util.concurrent.ConcurrentLinkedQueue
import java.util.concurrent.Executors
import java.util.concurrent.atomic.AtomicReference
import java.util.logging.Filter
import java.util.logging.Logger
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertIs
import kotlin.test.assertSame
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.DelicateCoroutinesApi
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.GlobalScope
import kotlinx.coroutines.asCoroutineDispatcher
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import kotlinx.coroutines.withTimeout
import kotlinx.coroutines.withTimeoutOrNull
import org.junit.jupiter.api.AfterEach
import org.junit.jupiter.api.BeforeEach
import org.junit.jupiter.api.Test

/**
 * How a holder learns that its lease is lost. The tests use a real Redis behind a fault proxy.
 *
 * A native thread renews the leases, so a blocked dispatcher does not cause a loss. If a lease is lost while the
 * dispatcher is blocked, the next check of `isHeld` reports it.
 */
internal class LossTest {
    /** For leases that a test lets expire. */
    private val shortTtl = 1.seconds

    /** For leases that must stay held. It tolerates a stall of two thirds of the ttl on a busy machine. */
    private val safeTtl = 3.seconds

    private lateinit var redis: Redis

    @BeforeEach
    fun startRedis() {
        redis = Redis.get()
    }

    @AfterEach
    fun resetRedis() = listOf("heal", "plug", "wake", "admin FLUSHALL").forEach { redis.sendBlocking(it) }

    private fun test(body: suspend (client: Client, other: Client) -> Unit) {
        val client = Leasehold.connect(redis.proxyUrl)
        // This client bypasses the proxy, so faults do not affect it.
        val other = Leasehold.connect(redis.directUrl)
        runBlocking(Dispatchers.Default) {
            body(client, other)
            redis.send("heal")
            client.close()
            other.close()
        }
    }

    @Test
    fun `a partition cancels the body`() = test { client, other ->
        val childCancellation = AtomicReference<Throwable>()
        var token = 0L
        val error = assertFailsWith<LockLostException> {
            client.withLock("a", ttl = shortTtl) { lease ->
                redis.send("black-hole")
                token = lease.fencingToken
                assertTrue(lease.remaining <= shortTtl)
                // Child coroutines of the body are cancelled too.
                launch {
                    try {
                        awaitCancellation()
                    } catch (error: CancellationException) {
                        assertTrue(!lease.isHeld, "cancelled while the lease was still held")
                        childCancellation.set(error)
                        throw error
                    }
                }
                delay(HANG_TIMEOUT)
            }
        }
        assertEquals(listOf("LOCK_LOST", LostReason.STORE_UNREACHABLE, "a"), listOf(error.code, error.reason, error.lock))
        assertIs<LockLostException>(generateSequence(childCancellation.get()) { it.cause }.first { it is LockLostException })
        redis.send("heal")
        other.withLock("a", wait = HANG_TIMEOUT) { assertTrue(it.fencingToken > token) }
    }

    @Test
    fun `an unconfined body does not clean up on the dispatcher thread`() = test { client, _ ->
        val cleanupThread = CompletableDeferred<String>()
        assertFailsWith<LockLostException> {
            withContext(Dispatchers.Unconfined) {
                client.withLock("a", ttl = 200.milliseconds, renew = false) {
                    try {
                        awaitCancellation()
                    } finally {
                        cleanupThread.complete(Thread.currentThread().name)
                    }
                }
            }
        }
        // Blocking cleanup code on that thread would delay all other completions.
        val thread = cleanupThread.await()
        assertTrue("leasehold-dispatcher" !in thread, thread)
    }

    @Test
    fun `a partitioned holder stops before the next one starts`() = test { client, other ->
        val lease = client.lock("a", ttl = shortTtl).acquire()
        coroutineScope {
            val waiter = async {
                other.lock("a", wait = HANG_TIMEOUT).acquire().also {
                    // Mutual exclusion: the two leases must never be valid at the same time.
                    assertTrue(!lease.isHeld)
                }
            }
            awaitWaiters(other, "a")
            redis.send("black-hole")
            val event = withTimeout(HANG_TIMEOUT) { lease.events.first() }
            assertEquals(LeaseEvent.Lost(LostReason.STORE_UNREACHABLE), event)
            assertTrue(!lease.isHeld)
            val nextLease = waiter.await()
            assertTrue(nextLease.fencingToken > lease.fencingToken)
            redis.send("heal")
            assertEquals(ReleaseStatus.LOST, lease.release())
            assertEquals(ReleaseStatus.RELEASED, nextLease.release())
        }
    }

    @Test
    fun `a loss does not mask the body's exception`() = test { client, _ ->
        val bodyError = IllegalStateException("from the body")
        val error = assertFailsWith<IllegalStateException> {
            client.withLock("a", ttl = shortTtl) {
                redis.send("black-hole")
                try {
                    awaitCancellation()
                } catch (_: CancellationException) {
                    throw bodyError
                }
            }
        }
        // Stack trace recovery may copy the exception and keep the original as its cause.
        assertTrue(error === bodyError || error.cause === bodyError)
    }

    @Test
    fun `the caller's cancellation is not reported as a loss`() = test { client, _ ->
        val reason = CancellationException("cancelled by the caller")
        coroutineScope {
            val job = async { client.withLock("a", ttl = shortTtl) { awaitCancellation() } }
            eventually("the lock to be held") { client.isLocked("a") }
            redis.send("black-hole")
            job.cancel(reason)
            val error = runCatching { job.await() }.exceptionOrNull()
            assertIs<CancellationException>(error)
            assertEquals("cancelled by the caller", error.message)
        }
    }

    @Test
    fun `a blocked dispatcher keeps its lock`() = test { client, other ->
        Executors.newSingleThreadExecutor().asCoroutineDispatcher().use { dispatcher ->
            withContext(dispatcher) {
                client.withLock("a", ttl = safeTtl) { lease ->
                    Thread.sleep((safeTtl * 2).inWholeMilliseconds)
                    assertTrue(lease.isHeld, "${lease.lostReason}")
                    assertEquals(lease.fencingToken, other.inspect("a").holders.firstOrNull()?.fencingToken)
                    // Tasks that were delayed while the thread was blocked must not report a loss either.
                    delay(50.milliseconds)
                    assertTrue(lease.isHeld)
                }
            }
        }
    }

    @Test
    fun `isHeld reports a loss even if the dispatcher is blocked`() = test { client, _ ->
        Executors.newSingleThreadExecutor().asCoroutineDispatcher().use { dispatcher ->
            withContext(dispatcher) {
                assertFailsWith<LockLostException> {
                    client.withLock("a", ttl = shortTtl) { lease ->
                        redis.sendBlocking("black-hole")
                        Thread.sleep((shortTtl * 3).inWholeMilliseconds)
                        assertTrue(!lease.isHeld, "the first check must report the loss")
                        assertSame(LostReason.STORE_UNREACHABLE, lease.lostReason)
                    }
                }
            }
        }
    }

    @Test
    fun `a partitioned attempt ends on timeout or cancellation`() = test { client, other ->
        val first = other.lock("a").acquire()
        client.ping()
        redis.send("black-hole")
        assertFailsWith<LockException> { client.lock("a", wait = 200.milliseconds).acquire() }
        assertFailsWith<CancellationException> { withTimeout(200.milliseconds) { client.lock("a").acquire() } }
        redis.send("heal")
        first.release()
        awaitWaiters(other, "a", 0)
        other.withLock("a", wait = HANG_TIMEOUT) { assertTrue(it.isHeld) }
    }

    @Test
    fun `a partitioned release continues in the background`() = test { client, other ->
        val lease = client.lock("a", ttl = 1.hours).acquire()
        redis.send("black-hole")
        assertEquals(ReleaseStatus.PENDING, lease.release())
        redis.send("heal")
        other.withLock("a", wait = HANG_TIMEOUT) { assertTrue(it.fencingToken > lease.fencingToken) }
    }

    @Test
    fun `a throwing onLost callback affects neither the release nor the body's exception`() = test { client, other ->
        val lease = client.lock("a", ttl = 1.hours).acquire()
        assertTrue(other.forceRelease("a", "a test"))
        // The holder learns of a force release at its next renewal.
        assertFailsWith<LockLostException> { lease.extend(1.hours) }
        assertEquals(LeaseEvent.Lost(LostReason.REVOKED), lease.events.first())
        val reasons = mutableListOf<LostReason>()
        // The lease is already lost, so the callback runs immediately.
        lease.onLost {
            reasons.add(it)
            error("from the callback")
        }
        assertEquals(listOf(LostReason.REVOKED), reasons)
        assertEquals(ReleaseStatus.LOST, lease.release())
        val bodyError = IllegalStateException("from the body")
        val error = assertFailsWith<IllegalStateException> {
            client.withLock("a", ttl = 1.hours) { second ->
                second.onLost { error("from the callback") }
                other.forceRelease("a", "a test")
                // This call either fails or is cancelled with the body.
                runCatching { second.extend(1.hours) }
                throw bodyError
            }
        }
        assertTrue(error === bodyError || error.cause === bodyError, "$error")
    }

    @Test
    fun `loss listeners are removed when a lease is released or unreachable`() = test { client, _ ->
        val before = Dispatcher.lossListenerCount
        repeat(100) { client.withLock("a") {} }
        val lease = client.lock("a").acquire()
        lease.release()
        lease.onLost {}
        assertEquals(LeaseEvent.Released(ReleaseStatus.RELEASED), lease.events.first())
        assertTrue(Dispatcher.lossListenerCount <= before, "${Dispatcher.lossListenerCount} listeners, up from $before")
        withTimeoutOrNull(200.milliseconds) { client.lock("a").acquire().events.first() }
        eventually("the listener of the unreachable lease to be removed") {
            System.gc()
            Dispatcher.lossListenerCount <= before
        }
    }

    @Test
    fun `an unreachable lease stays held, with one warning`() = test { client, other ->
        val warnings = ConcurrentLinkedQueue<String>()
        val logger = Logger.getLogger("leasehold")
        logger.filter = Filter { record -> "unreachable-" !in record.message || !warnings.add(record.message) }
        try {
            client.lock("unreachable-a", ttl = 1.seconds).acquire()
            client.acquireAll(listOf("unreachable-b", "unreachable-c").map { client.lock(it) })
            client.tryAcquireEach(listOf(client.lock("unreachable-d")))
            eventually("the warnings") {
                System.gc()
                warnings.size >= 3
            }
            // The wait is longer than the store would keep the lease without renewal.
            assertFailsWith<LockTimeoutException> { other.lock("unreachable-a", wait = 2.seconds).acquire() }
            assertEquals(4, other.list("unreachable-").size)
            assertEquals(3, warnings.size)
        } finally {
            logger.filter = null
        }
    }

    @Test
    fun `an onLost callback survives garbage collection`() = test { client, other ->
        val lostReason = CompletableDeferred<LostReason>()
        client.lock("a", ttl = safeTtl).acquire().onLost { lostReason.complete(it) }
        repeat(5) {
            System.gc()
            delay(20.milliseconds)
        }
        assertTrue(other.isLocked("a"))
        other.forceRelease("a", reason = "a test")
        assertEquals(LostReason.REVOKED, withTimeout(HANG_TIMEOUT) { lostReason.await() })
    }

    @Test
    @OptIn(DelicateCoroutinesApi::class)
    fun `an unreferenced coroutine keeps its lock and is notified of a loss`() = test { client, other ->
        val notified = ConcurrentLinkedQueue<String>()
        val entered = CompletableDeferred<Unit>()
        GlobalScope.launch {
            runCatching {
                client.lock("a", ttl = safeTtl).withLock {
                    entered.complete(Unit)
                    awaitCancellation()
                }
            }
            notified.add("a")
        }
        GlobalScope.launch {
            client.lock("b", ttl = safeTtl).acquire().events.first()
            notified.add("b")
        }
        entered.await()
        eventually("lock b to be held") { other.isLocked("b") }
        repeat(5) {
            System.gc()
            delay(20.milliseconds)
        }
        for (name in listOf("a", "b")) {
            assertTrue(other.isLocked(name))
            other.forceRelease(name, reason = "a test")
            eventually("the holder of $name to be notified") { name in notified }
        }
    }

    @Test
    fun `a connection error names the server but not the password`() = test { _, _ ->
        redis.send("unplug")
        val client = Leasehold.connect(redis.proxyUrl.replace("://", "://locks:c4n4ry@"))
        val error = assertFailsWith<StoreUnavailableException> { client.lock("a").acquire() }
        assertTrue("127.0.0.1" in error.message.orEmpty())
        assertTrue("c4n4ry" !in "${error.stackTraceToString()} ${client.url} $client")
        redis.send("plug")
    }
}
