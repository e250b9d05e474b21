package leasehold

import java.util.concurrent.ConcurrentLinkedQueue
import java.util.concurrent.CopyOnWriteArrayList
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertIs
import kotlin.test.assertNotNull
import kotlin.test.assertNull
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.onEach
import kotlinx.coroutines.flow.take
import kotlinx.coroutines.flow.toList
import kotlinx.coroutines.yield
import org.junit.jupiter.params.ParameterizedTest
import org.junit.jupiter.params.provider.EnumSource

/**
 * The Kotlin API of elections, latches, barriers, `tryAcquireEach` and deadlock statistics. The core's tests and
 * testkit/scenarios cover the details.
 */
internal class RecipesTest {
    private fun Client.barrier(parties: Int = 2) = doubleBarrier("b", parties, ttl = 1.hours)

    @ParameterizedTest
    @EnumSource
    fun `an observer sees each leader and its value`(store: Store) = store.test { client ->
        val election = client.election("e", ttl = 1.hours, note = "a test")
        val observed = CopyOnWriteArrayList<Pair<Long, String>?>()
        coroutineScope {
            val observer = async { election.observe().onEach { observed.add(it?.run { fencingToken to text }) }.take(5).toList() }
            suspend fun awaitChanges(count: Int) = eventually("$count changes") { observed.size == count }
            awaitChanges(1)
            val firstToken = election.withLeadership("one") { leadership ->
                awaitChanges(2)
                assertTrue(leadership.isLeader && leadership.isHeld)
                assertEquals(leadership.fencingToken, client.inspect("e").holders.firstOrNull()?.fencingToken)
                assertEquals("one", election.leader()?.text)
                assertNull(election.tryCampaign("two"))
                leadership.proclaim("two".encodeToByteArray())
                awaitChanges(3)
                assertEquals("<Leadership of \"e\", fencing token ${leadership.fencingToken}, held>", "$leadership")
                leadership.fencingToken
            }
            awaitChanges(4)
            assertNull(election.leader())
            val last = assertNotNull(election.tryCampaign("the end"))
            assertEquals(listOf(null, firstToken to "one", firstToken to "two", null, last.fencingToken to "the end"), observer.await().map { it?.run { fencingToken to text } })
            val leader = assertNotNull(election.leader())
            assertEquals(listOf("kotlin", "a test", ProcessHandle.current().pid().toInt()), leader.client.run { listOf(language, note, pid) })
            assertEquals(ReleaseStatus.RELEASED, last.resign())
            assertEquals(ReleaseStatus.ALREADY_RELEASED, last.resign())
            assertEquals(LeaseEvent.Released(ReleaseStatus.RELEASED), last.events.first())
        }
        awaitFree(client, "e")
    }

    @ParameterizedTest
    @EnumSource
    fun `losing leadership cancels the body`(store: Store) = store.test { client ->
        val error = assertFailsWith<LockLostException> {
            client.election("e", ttl = 3.seconds).withLeadership("a") { leadership ->
                assertTrue(client.forceRelease("e", "a test"))
                try {
                    awaitCancellation()
                } finally {
                    assertFalse(leadership.isLeader)
                }
            }
        }
        assertEquals(listOf(LostReason.REVOKED, "e"), listOf(error.reason, error.lock))
        assertNull(client.election("e").leader())
        val bodyError = IllegalStateException("from the body")
        val thrown = assertFailsWith<IllegalStateException> { client.election("e").withLeadership { throw bodyError } }
        assertTrue(thrown === bodyError || thrown.cause === bodyError)
        awaitFree(client, "e")
    }

    @ParameterizedTest
    @EnumSource
    fun `parties enter and leave a barrier together`(store: Store) = store.test { client ->
        val events = ConcurrentLinkedQueue<String>()
        repeat(3) {
            coroutineScope {
                val parties = List(3) {
                    async {
                        client.barrier(parties = 3).withBarrier(HANG_TIMEOUT) { guard ->
                            events.add("in")
                            yield()
                            assertEquals(LockMode.PERMITS, guard.mode)
                            events.add("out")
                            guard.fencingToken
                        }
                    }
                }
                assertEquals(3, parties.awaitAll().toSet().size)
            }
            // Every party ran its body once in this round.
            assertEquals(listOf("in", "in", "in", "out", "out", "out"), events.sorted())
            events.clear()
        }
        awaitFree(client, "b")
    }

    @ParameterizedTest
    @EnumSource
    fun `a slow party delays leaving a barrier, but a failed party does not`(store: Store) = store.test { client ->
        coroutineScope {
            val (one, two) = List(2) { async { client.barrier().enter(HANG_TIMEOUT) } }.awaitAll()
            assertFailsWith<LockTimeoutException> { one.leave(50.milliseconds) }
            assertEquals(listOf(false, true), listOf(one.isHeld, two.isHeld))
            assertEquals(LeaseEvent.Released(ReleaseStatus.RELEASED), one.events.first())
            val retry = async { one.leave() }
            two.leave(HANG_TIMEOUT)
            retry.await()
            assertEquals(ReleaseStatus.ALREADY_RELEASED, one.release())
        }
        coroutineScope {
            val bodyError = IllegalStateException("from the body")
            val failing = async { runCatching { client.barrier().withBarrier { throw bodyError } }.exceptionOrNull() }
            client.barrier().enter(HANG_TIMEOUT).leave(HANG_TIMEOUT)
            val thrown = failing.await()
            assertTrue(thrown === bodyError || thrown?.cause === bodyError, "$thrown")
        }
        awaitFree(client, "b")
    }

    @ParameterizedTest
    @EnumSource
    fun `losing barrier membership cancels the body`(store: Store) = store.test { client ->
        val error = assertFailsWith<LockLostException> {
            client.doubleBarrier("b", 1, ttl = 3.seconds).withBarrier { guard ->
                assertTrue(client.forceRelease("b", "a test"))
                awaitCancellation()
            }
        }
        assertEquals(LostReason.REVOKED, error.reason)
        awaitFree(client, "b")
    }

    @ParameterizedTest
    @EnumSource
    fun `leaving a barrier reports a lost membership`(store: Store) = store.test { client ->
        val guard = client.barrier(parties = 1).enter()
        assertTrue(client.forceRelease("b", "a test"))
        // The holder learns of a force release at its next renewal.
        assertFailsWith<LockLostException> { guard.extend(1.hours) }
        assertFailsWith<LockLostException> { guard.leave() }
        assertEquals(LeaseEvent.Lost(LostReason.REVOKED), guard.events.first())
        awaitFree(client, "b")
    }

    @ParameterizedTest
    @EnumSource
    fun `tryAcquireEach returns an independent result for each lock`(store: Store) = store.test { client ->
        val other = client.lock("b").acquire()
        val reader = client.rwlock("r").read().acquire()
        val locks = listOf(client.lock("a", ttl = 1.hours), client.lock("b"), client.semaphore("r", 2).permits(), client.rwlock("c").read())
        val (a, b, modeConflict, c) = client.tryAcquireEach(locks)
        assertEquals("a", a.getOrThrow()?.name)
        assertNull(b.getOrThrow())
        assertEquals("r", assertIs<InvalidInputException>(modeConflict.exceptionOrNull()).lock)
        assertEquals(LockMode.SHARED, c.getOrThrow()?.mode)
        assertEquals(ReleaseStatus.RELEASED, a.getOrThrow()?.release())
        assertTrue(c.getOrThrow()?.isHeld == true && other.isHeld && reader.isHeld)
        assertFailsWith<InvalidInputException> { client.tryAcquireEach(listOf(client.lock("x"), client.lock("x"))) }
        assertEquals(emptyList(), client.tryAcquireEach(emptyList()))
        listOf(other, reader, c.getOrThrow()).forEach { it?.release() }
        assertEquals(emptyList(), client.list())
    }

    @ParameterizedTest
    @EnumSource
    fun `deadlocks are counted`(store: Store) = store.test { client ->
        val (firstOwner, secondOwner) = client.newOwner() to client.newOwner()
        val a = client.lock("a", owner = firstOwner).acquire()
        val b = client.lock("b", owner = secondOwner).acquire()
        assertEquals(0, client.deadlockStats().victims)
        coroutineScope {
            val results = listOf(
                async { runCatching { client.lock("b", owner = firstOwner).acquire() }.also { a.release() } },
                async { runCatching { client.lock("a", owner = secondOwner).acquire() }.also { b.release() } },
            ).awaitAll()
            val error = assertIs<DeadlockException>(results.mapNotNull { it.exceptionOrNull() }.single())
            val awaited = error.cycle.map { wait -> wait.substringAfter("waits for lock \"").take(1) }
            assertEquals(listOf("a", "b"), awaited.sorted())
            results.forEach { it.getOrNull()?.release() }
        }
        val stats = client.deadlockStats()
        assertEquals(listOf(1L, 2L, 0L), listOf(stats.victims, stats.maxCycleLen, stats.truncatedChecks))
        assertTrue(stats.cyclesFound >= 1 && stats.checks >= stats.cyclesFound)
    }

    @ParameterizedTest
    @EnumSource
    fun `invalid input is rejected`(store: Store) = store.test { client ->
        suspend fun assertRejected(messagePart: String, call: suspend () -> Any?) {
            val error = assertFailsWith<InvalidInputException> { call() }
            assertContains(error.message.orEmpty(), messagePart)
        }
        assertRejected("61441 bytes") { client.election("e").campaign("x".repeat(61441)) }
        assertRejected("lone surrogate") { client.election("e").campaign("\ud800") }
        assertRejected("ttl is 0") { client.election("e", ttl = 0.seconds).campaign() }
        assertRejected("empty") { client.election("").leader() }
        assertRejected("count: invalid value: integer `-1`") { client.countDownLatch("l", -1) }
        assertRejected("retention is -1") { client.countDownLatch("l", 1, retention = (-1).seconds) }
        assertRejected("count of 0") { client.countDownLatch("l", 0).countDown() }
        assertRejected("at least") { client.countDownLatch("l", 1, retention = 5.seconds).count() }
        assertRejected("by 0") { client.countDownLatch("l", 1).countDown(0) }
        assertRejected("wait is -1") { client.countDownLatch("l", 1).await((-1).seconds) }
        assertRejected("parties: invalid value: integer `-1`") { client.doubleBarrier("b", -1).enter() }
        assertRejected("parties") { client.doubleBarrier("b", 0).enter() }
        assertRejected("101 parties") { client.doubleBarrier("b", 101).enter() }
        assertRejected("empty") { client.doubleBarrier("", 1).enter() }
        client.barrier(parties = 1).withBarrier { guard ->
            assertRejected("wait is -1") { guard.leave((-1).seconds) }
            assertTrue(guard.isHeld)
        }
        assertEquals(emptyList(), client.list())
    }
}
