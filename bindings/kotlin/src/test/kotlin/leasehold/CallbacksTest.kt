package leasehold

import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertNull
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.CoroutineName
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.launch
import kotlinx.coroutines.withContext
import kotlinx.coroutines.withTimeout
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.Timeout

/** The user's functions in jobs, caches and sagas: cancellation, timeouts and codecs. */
@Timeout(120)
internal class CallbacksTest {
    /** Runs [call] until it calls the function that it is given, and then cancels it. */
    private suspend fun cancelInside(call: suspend (suspend () -> Nothing) -> Unit) = coroutineScope {
        val started = CompletableDeferred<Unit>()
        val job = launch {
            call {
                started.complete(Unit)
                awaitCancellation()
            }
        }
        started.await()
        job.cancelAndJoin()
    }

    @Test
    fun `cancelling its caller cancels a run and frees its lock`() = Store.MEMORY.test { client ->
        cancelInside { hang -> client.scheduled("j", every = 1.seconds, ttl = 1.hours).run { hang() } }
        awaitNoLocks(client)
        assertEquals(JobStatus.CANCELLED, client.lastRun("j")?.status)
    }

    @Test
    fun `a run that fails while its job is cancelled does not fail the caller`() = Store.MEMORY.test { client ->
        cancelInside { hang -> client.scheduled("j", every = 1.seconds).run { runCatching { hang() }.onFailure { error("disk full") } } }
        assertEquals(JobStatus.FAILED, client.lastRun("j")?.status)
    }

    @Test
    fun `a run is cancelled at its maximum run time`() = Store.MEMORY.test { client ->
        coroutineScope {
            val job = launch { client.scheduled("j", every = 1.seconds, maxRunTime = 200.milliseconds).run { awaitCancellation() } }
            eventually("a timeout") { client.lastRun("j")?.status == JobStatus.TIMED_OUT }
            job.cancel()
        }
    }

    @Test
    fun `nothing that a run throws ends the schedule`() = Store.MEMORY.test { client ->
        val job = client.scheduled("j", every = 20.milliseconds)
        val errors = mutableListOf(NotImplementedError("password=hunter2"), CancellationException())
        job.run {
            if (errors.size == 1) job.stop()
            throw errors.removeAt(errors.lastIndex)
        }
        assertEquals("kotlin.NotImplementedError", client.lastRun("j")?.error)
    }

    @Test
    fun `a refresh has its caller's context`() = Store.MEMORY.test { client ->
        val cache = client.cache<String>("c", 50.milliseconds, staleWhileRevalidate = 1.hours)
        cache.set("k", "old")
        withContext(CoroutineName("acme")) {
            eventually("a refresh") { cache.getOrCompute("k") { currentCoroutineContext()[CoroutineName]?.name } != "old" }
        }
        assertEquals("acme", cache.get("k"))
    }

    @Test
    fun `a result that a step cannot decode uses no attempt`() = Store.MEMORY.test { client ->
        val first = sagaStep<Unit, String>("a") { "text" }
        val saga = client.saga("s", listOf(first, sagaStep<Unit, Int?>("b") { it.result<Int>("a") }))
        assertFailsWith<InvalidInputException> { saga.run("x", Unit) }
        assertEquals(SagaState.RUNNING to 0, saga.status("x")?.let { it.state to it.attempts })
    }

    @Test
    fun `a cancelled loader is replaced`() = Store.MEMORY.test { client ->
        val cache = client.cache<Int>("c", 1.hours, leaseTtl = 1.hours)
        cancelInside { hang -> cache.getOrCompute("k") { hang() } }
        assertEquals(1, cache.getOrCompute("k") { 1 })
    }

    @Test
    fun `a loader is cancelled at its timeout`() = Store.MEMORY.test { client ->
        val cache = client.cache<Int>("c", 1.hours, loadTimeout = 200.milliseconds)
        assertFailsWith<LockLostException> { cache.getOrCompute("k") { awaitCancellation() } }
    }

    @Test
    fun `a stale value is served while it is refreshed`() = Store.MEMORY.test { client ->
        val cache = client.cache<Int>("c", 100.milliseconds, staleWhileRevalidate = 1.hours)
        val (started, result) = CompletableDeferred<Unit>() to CompletableDeferred<Int>()
        cache.set("k", 1)
        eventually("a refresh") {
            val value = cache.getOrCompute("k") {
                started.complete(Unit)
                result.await()
            }
            assertEquals(1, value)
            started.isCompleted
        }
        result.complete(2)
        eventually("the new value") { cache.get("k") == 2 }
    }

    @Test
    fun `values are JSON unless a codec is given`() = Store.MEMORY.test { client ->
        val text = object : Codec<String> {
            override fun encode(value: String) = value.encodeToByteArray()

            override fun decode(bytes: ByteArray) = bytes.decodeToString()
        }
        client.cache<Map<String, List<Int>>>("c", 1.hours).set("k", mapOf("é" to listOf(1)))
        assertEquals("""{"é":[1]}""", client.cache("c", 1.hours, text).get("k"))
    }

    @Test
    fun `the string codec agrees with kotlinx-serialization, and rejects other values`() {
        val value = "\"é\\ \u0000\n\u2028 </ 🔒".repeat(5000)
        assertEquals(value, Codec.json<String>().decode(Codec.jsonString().encode(value)))
        assertEquals(value, Codec.jsonString().decode(Codec.json<String>().encode(value)))
        assertFailsWith<InvalidInputException> { Codec.jsonString().decode("42".encodeToByteArray()) }
    }

    @Test
    fun `a step is cancelled at its timeout, and its own timeout is a failure`() = Store.MEMORY.test { client ->
        val steps = listOf(
            sagaStep<Int, Unit>("a", timeout = 200.milliseconds, retry = SagaRetry(1)) { awaitCancellation() },
            sagaStep<Int, Unit>("b", retry = SagaRetry(1)) { withTimeout(1) { awaitCancellation() } },
        )
        val statuses = steps.map { client.saga(it.name, listOf(it)).run("x", 1) }
        assertEquals(listOf("a", "b"), statuses.map { it.failedStep })
        assertContains(statuses[1].cause.orEmpty(), "TimeoutCancellationException")
    }

    @Test
    fun `a cancelled saga is recovered with its input and results`() = Store.MEMORY.test { client ->
        val first = sagaStep<Int, Int>("a", locks = { listOf("l$it") }) { it.input + 1 }
        cancelInside { hang -> client.saga("s", listOf(first, sagaStep<Int, Int>("b") { hang() }), ttl = 1.hours).run("x", 2) }
        awaitNoLocks(client)
        val saga = client.saga("s", listOf(first, sagaStep("b") { listOf(it.input, it.result<Int>("a"), it.attempt) }))
        val status = saga.recover().single()
        assertEquals(listOf(2, 3, 2), status.result<List<Int>>("b"))
        assertEquals(listOf(status), saga.list())
        assertNull(saga.status("y"))
    }

    @Test
    fun `a manager spreads names over shards`() = Store.MEMORY.test {
        val manager = Manager.fromToml(
            """
            stores = { a.url = "${Store.MEMORY.url()}", b.url = "${Store.MEMORY.url()}" }
            shards.all = ["a", "b"]
            defaults.store = "all"
            """.trimIndent(),
        )
        val leases = (1..20).map { index -> manager.lock("l$index").acquire() }
        assertEquals(setOf("a", "b"), manager.list().map { lock -> lock.store }.toSet())
        leases.forEach { lease -> lease.release() }
        manager.close()
    }
}
