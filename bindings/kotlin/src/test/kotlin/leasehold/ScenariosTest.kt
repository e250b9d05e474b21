package leasehold

import java.io.File
import java.lang.ProcessBuilder.Redirect.INHERIT
import java.util.concurrent.ConcurrentHashMap
import kotlin.test.assertEquals
import kotlin.test.assertTrue
import kotlin.test.fail
import kotlin.time.Duration
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Deferred
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.SupervisorJob
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.channels.ReceiveChannel
import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.firstOrNull
import kotlinx.coroutines.flow.produceIn
import kotlinx.coroutines.job
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import kotlinx.coroutines.withTimeout
import kotlinx.coroutines.withTimeoutOrNull
import kotlinx.serialization.json.Json
import kotlinx.serialization.json.JsonArray
import kotlinx.serialization.json.JsonElement
import kotlinx.serialization.json.JsonNull
import kotlinx.serialization.json.JsonObject
import kotlinx.serialization.json.boolean
import kotlinx.serialization.json.int
import kotlinx.serialization.json.jsonArray
import kotlinx.serialization.json.jsonObject
import kotlinx.serialization.json.jsonPrimitive
import kotlinx.serialization.json.long
import org.junit.jupiter.api.DynamicContainer
import org.junit.jupiter.api.DynamicContainer.dynamicContainer
import org.junit.jupiter.api.DynamicTest.dynamicTest
import org.junit.jupiter.api.TestFactory

/**
 * Runs the scenarios in testkit/scenarios, which all bindings share, on Redis. The package has no logic of its own for a store, so the
 * other stores run only one group, except in a soak run.
 */
internal class ScenariosTest {
    @TestFactory
    fun scenarios(): List<DynamicContainer> {
        val files = checkNotNull(File("$REPOSITORY/testkit/scenarios").listFiles { file -> file.name !in setOf("schema.json", "README.md") }).sorted()
        check(files.isNotEmpty())
        return Store.entries.map { store ->
            val selected = if (store == Store.REDIS) files else scaled(files.filter { it.name == "exclusion.json" }, files)
            dynamicContainer(store.name.lowercase(), selected.flatMap { tests(it, store) })
        }
    }

    private fun tests(file: File, store: Store) =
        Json.parseToJsonElement(file.readText()).jsonObject.getValue("scenarios").jsonArray.map { it.jsonObject }.filter {
            val needs = it["needs"]?.jsonArray.orEmpty().map { need -> need.jsonPrimitive.content }
            ("proxy" !in needs || store == Store.REDIS) && ("processes" !in needs || store != Store.MEMORY)
        }.map { scenario ->
            val steps = scenario.getValue("steps").jsonArray.map { it.jsonObject }
            val name = scenario.getValue("name").jsonPrimitive.content
            dynamicTest(name) {
                runBlocking {
                    val runner = Runner(store)
                    try {
                        steps.forEachIndexed { index, step ->
                            try {
                                runner.perform(Step(step))
                            } catch (error: Throwable) {
                                throw AssertionError("${file.name}: step ${index + 1}: $step", error)
                            }
                        }
                    } finally {
                        runner.close()
                    }
                }
            }
        }
}

private class Step(private val json: JsonObject) {
    fun string(key: String): String? = get(key)?.jsonPrimitive?.content
    fun ms(key: String): Duration? = get(key)?.jsonPrimitive?.long?.milliseconds
    fun int(key: String): Int? = get(key)?.jsonPrimitive?.int
    fun boolean(key: String): Boolean? = get(key)?.jsonPrimitive?.boolean
    fun long(key: String): Long? = get(key)?.jsonPrimitive?.long
    fun strings(key: String): List<String> = get(key)?.jsonArray.orEmpty().map { it.jsonPrimitive.content }
    fun has(key: String): Boolean = get(key) != null
    private fun get(key: String): JsonElement? = json[key].takeUnless { it == JsonNull }
    val lock get() = string("lock").orEmpty()
    val who get() = string("who").orEmpty()
    val wait get() = ms("wait")
    val period get() = ms("period")
    val expect get() = get("expect").let { if (it is JsonArray) "${strings("expect")}" else string("expect") }
}

/** The failure of a function that a step supplies. */
private class StepFailure(message: String) : Exception(message)

private class Runner(store: Store) {
    private val url = store.url()

    /** The fault proxy between the first client and the store. Only Redis has one. */
    private val proxy = if (store == Store.REDIS) Redis.get() else null
    private val clients = listOf(proxy?.let { url.replace(it.directUrl, it.proxyUrl) } ?: url, url).map { Leasehold.connect(it) }
    private val processes = mutableMapOf<String, Process>()
    private val leases = ConcurrentHashMap<String, Lease>()
    private val multiLeases = ConcurrentHashMap<String, MultiLease>()
    private val observers = mutableMapOf<String, ReceiveChannel<Leader?>>()
    private val watchers = mutableMapOf<String, ReceiveChannel<List<ServiceInstance>>>()
    private val attempts = mutableMapOf<String, Deferred<String>>()
    private val releaseRequests = mutableMapOf<String, Deferred<String>>()
    private val tickets = mutableMapOf<String, String>()
    private val scope = CoroutineScope(SupervisorJob() + Dispatchers.Default)
    private val adminClient = clients[1]

    suspend fun perform(step: Step) {
        when (val action = step.string("do")) {
            "acquire", "try" -> assertEquals(step.expect, acquire(step))
            // With Unconfined, the coroutine reaches its first suspension before the next step runs.
            "start" -> attempts[step.who] = scope.async(Dispatchers.Unconfined) { acquire(step) }
            "outcome" -> assertEquals(step.expect, outcome(attempts.getValue(step.who)))
            "cancel" -> attempts.getValue(step.who).cancel()
            "release" -> assertEquals(step.expect, (multiLeases[step.who]?.release() ?: lease(step).release()).name.lowercase())
            "extend" -> assertEquals(step.expect, okOrErrorCode { lease(step).extend(step.ms("ttl") ?: Duration.ZERO) })
            "downgrade" -> assertEquals(step.expect, okOrErrorCode { lease(step).downgrade() })
            "upgrade" -> assertEquals(step.expect, okOrErrorCode { lease(step).upgrade() })
            "proclaim" ->
                assertEquals(step.expect, okOrErrorCode { (lease(step) as Leadership).proclaim(step.string("value").orEmpty()) })
            "leave" -> assertEquals(step.expect, okOrErrorCode { (lease(step) as BarrierGuard).leave(step.wait) })
            "each" -> assertEquals(step.expect, tryAcquireEach(step))
            "observe" -> observers[step.who] = client(step).election(step.lock).observe().produceIn(scope)
            // An observer may see only the last of several quick changes. It may also see changes that the
            // scenario does not list, such as a moment without a leader.
            "change" -> withTimeout(HANG_TIMEOUT) {
                while (!isExpectedLeader(step, observers.getValue(step.who).receive())) { }
            }
            "leader" -> assertTrue(isExpectedLeader(step, client(step).election(step.lock).leader()))
            "count_down" -> assertEquals(step.expect, countOrErrorCode { latch(step).countDown(step.long("count") ?: 1) })
            "count" -> assertEquals(step.expect, countOrErrorCode { latch(step).count() })
            "mode" -> assertEquals(step.expect, lease(step).mode.name.lowercase())
            "degraded" -> assertEquals(step.boolean("expect"), lease(step).isDegraded)
            "fencing_token" -> assertEquals(step.expect, okOrErrorCode { lease(step).fencingToken })
            "epoch" -> {
                val token = step.string("holder")?.let { leases.getValue(it).fencingToken }
                val epoch = lease(step).epoch
                assertEquals(true, if (token == null) epoch == null else epoch != null && epoch >= token, "epoch $epoch, token $token")
            }
            "resize" -> {
                val semaphore = client(step).semaphore(step.lock, step.int("capacity") ?: 0)
                assertEquals(step.expect, okOrErrorCode { semaphore.resize(step.int("permits") ?: 0) })
            }
            "request_release" -> releaseRequests[step.who] = scope.async(Dispatchers.Unconfined) { requestRelease(step) }
            "release_requested" -> assertEquals(step.string("note"), lease(step).releaseRequests.first().reason)
            "request_result" -> assertEquals(step.expect, releaseRequests.getValue(step.who).await())
            "force_release" -> {
                val token = if (step.who.isEmpty()) null else lease(step).fencingToken
                assertEquals(step.boolean("expect"), adminClient.forceRelease(step.lock, "a test", token))
            }
            "check" -> assertEquals(step.expect, okOrErrorCode { lease(step).check(step.ms("min") ?: Duration.ZERO) })
            "held" -> assertEquals(step.boolean("expect"), multiLeases[step.who]?.isHeld ?: lease(step).isHeld)
            "lost" -> {
                val lease = multiLeases[step.who]?.combined ?: lease(step)
                val event = withTimeoutOrNull(HANG_TIMEOUT) { lease.events.firstOrNull() }
                assertEquals(step.expect, (event as? LeaseEvent.Lost)?.reason?.code)
                assertEquals(step.expect, lease.lostReason?.code)
            }
            "queued" -> awaitWaiters(adminClient, step.lock, (step.int("count") ?: 1).toLong())
            "free" -> awaitFree(adminClient, step.lock)
            "inspect" -> {
                val info = adminClient.inspect(step.lock)
                assertEquals(step.string("holder")?.let { leases.getValue(it).fencingToken }, info.holders.firstOrNull()?.fencingToken)
                assertEquals(step.int("waiting")?.toLong(), info.waiterCount)
                step.string("note")?.let { assertEquals(it, info.holders.firstOrNull()?.client?.note) }
            }
            "fencing_tokens" -> {
                val tokens = step.strings("order").map { leases.getValue(it).fencingToken }
                assertEquals(tokens.sorted().distinct(), tokens)
            }
            "detach" -> assertEquals(step.expect, okOrErrorCode { tickets[step.who] = lease(step).detach() })
            "resume" -> assertEquals(step.expect, resume(step))
            "holders" -> {
                val info = adminClient.inspect(step.lock)
                val expected = step.strings("order").map { leases.getValue(it).fencingToken }
                assertEquals(expected.sorted(), info.holders.mapNotNull { it.fencingToken }.sorted())
                assertEquals(expected.size.toLong(), info.holderCount)
            }
            "shutdown" -> client(step).close(0.2.seconds)
            "partition" -> checkNotNull(proxy).send("black-hole")
            "heal" -> checkNotNull(proxy).send("heal")
            "process" -> processes[step.who] = startHolder(step)
            "kill" -> processes.getValue(step.who).destroyForcibly().waitFor()
            "connect" -> assertEquals(step.expect, okOrErrorCode { Leasehold.connect(step.string("url")) })
            "watch" -> watchers[step.who] = client(step).service(step.lock).watch().produceIn(scope)
            "watched" -> withTimeout(HANG_TIMEOUT) {
                while (describe(watchers.getValue(step.who).receive()) != step.strings("order")) { }
            }
            else -> assertEquals(step.expect, recipe(action, step))
        }
    }

    private suspend fun recipe(action: String?, step: Step): String = try {
        val (client, name) = client(step) to step.lock
        val metadata = mapOf("value" to step.string("value").orEmpty())
        when (action) {
            "rate", "peek", "reset" -> rate(step)
            "run_once" -> runOnce(step)
            "last_run" -> client.lastRun(name)?.status?.name?.lowercase() ?: "none"
            "schedule" -> okOrErrorCode { schedule(step) }
            "cached", "write_through" -> useCache(step) ?: "absent"
            "invalidate" -> okOrErrorCode { client.cache<String>(name, 1.hours).invalidate("k") }
            "saga", "recover" -> saga(step)
            "register" -> {
                leases[step.who] = client.service(name).register(step.who, metadata)
                "held"
            }
            "set_metadata" -> okOrErrorCode { (lease(step) as Registration).setMetadata(metadata) }
            "instances" -> "${describe(client.service(name).instances())}"
            else -> fail("unknown step $action")
        }
    } catch (error: LockException) {
        error.code
    } catch (_: StepFailure) {
        "failed"
    }

    private fun valueOrFailure(step: Step): String? {
        step.string("note")?.let { throw StepFailure(it) }
        return step.string("value")
    }

    private fun describe(instances: List<ServiceInstance>) = instances.map { "${it.id}=${it.metadataMap["value"]}" }

    private suspend fun rate(step: Step): String {
        val algorithm = step.string("algorithm")?.let { RateAlgorithm.valueOf(it.uppercase()) }
        val limiter = client(step).rateLimiter(step.lock, checkNotNull(step.long("capacity")), checkNotNull(step.period), algorithm)
        val weight = step.long("count") ?: 1
        val decision = when {
            step.string("do") == "reset" -> return okOrErrorCode { limiter.reset() }
            step.string("do") == "peek" -> limiter.peek(weight)
            step.has("wait") -> limiter.acquire(weight, step.wait)
            else -> limiter.tryAcquire(weight)
        }
        return if (decision.allowed) "${decision.remaining}" else "denied"
    }

    private fun codec(step: Step) = object : Codec<String> {
        private var allowed = if (step.string("do") == "saga" && step.string("function") == "undecodable") 1 else 0

        override fun encode(value: String) = Codec.jsonString().encode(failIf("unencodable", "new", value))

        override fun decode(bytes: ByteArray) = failIf("undecodable", "old", Codec.jsonString().decode(bytes))

        private fun failIf(function: String, bad: String, value: String) =
            if (step.string("function") == function && value == bad && --allowed < 0) throw StepFailure(bad) else value
    }

    private suspend fun runOnce(step: Step): String {
        val client = client(step)
        val ran = client.runOnce(step.lock, checkNotNull(step.period)) {
            if (step.string("function") == "takes_own_lock") client.withLock("other") { client.withLock(step.lock) {} }
            valueOrFailure(step)
        }
        return if (ran) "ran" else "skipped"
    }

    private suspend fun schedule(step: Step) = withTimeout(HANG_TIMEOUT) {
        val job = client(step).scheduled(step.lock, cron = step.string("cron"), every = step.period)
        var calls = 0
        job.run {
            if (++calls == step.int("count") && step.string("function") == "cancels") {
                job.cancel()
                awaitCancellation()
            } else if (calls == step.int("count")) {
                job.stop()
                delay(50)
            }
            valueOrFailure(step)
        }
    }

    private suspend fun useCache(step: Step): String? {
        val cache = client(step).cache(step.lock, 1.hours, codec(step))
        return when {
            step.string("do") == "write_through" -> cache.writeThrough("k") { valueOrFailure(step) }
            step.string("function") == "takes_own_lock" -> cache.getOrCompute("k") { cache.getOrCompute("k") { null } }
            else -> cache.getOrCompute("k") { valueOrFailure(step) }
        }
    }

    private suspend fun saga(step: Step): String {
        val calls = mutableListOf<String>()
        val function = step.string("function")
        val timeout = 2.seconds.takeIf { function == "late" }
        val steps = step.strings("locks").map { name ->
            sagaStep<String, String>(name, { calls += "undo $name" }, { listOf(name) }, timeout, codec = codec(step)) {
                if (function == "late") withContext(NonCancellable) { while (it.isHeld) delay(50) }
                calls += name
                if (name == step.string("note")) throw PermanentFailure("rejected")
                if (function == "takes_own_lock") client(step).withLock(name) {}
                "new"
            }
        }
        val saga = client(step).saga(step.lock, steps, codec(step))
        val statuses = if (step.string("do") == "recover") saga.recover() else listOf(saga.run(step.who, "old"))
        return "${calls + statuses.map { it.state.name.lowercase() }}"
    }

    suspend fun close() {
        proxy?.send("heal")
        scope.coroutineContext.job.cancelAndJoin()
        processes.values.forEach { it.destroyForcibly() }
        clients.forEach { it.close(0.2.seconds) }
    }

    /** Starts a process that acquires the lock or waits for it (testkit/src/bin/holder.rs). */
    private fun startHolder(step: Step): Process {
        val ttl = (step.ms("ttl") ?: 30.seconds).inWholeMilliseconds
        val child = ProcessBuilder("$CARGO_TARGET/debug/holder", url, step.lock, "$ttl").redirectError(INHERIT).start()
        if (step.expect == "held") {
            check(child.inputReader().lineSequence().any { it.startsWith("granted") }) { "the process exited without acquiring the lock" }
        }
        return child
    }

    private suspend fun acquire(step: Step): String = try {
        if (step.has("latch")) {
            latch(step).await(step.wait)
            "ok"
        } else if (step.has("locks")) {
            val locks = step.strings("locks").map { lock(step, it) }
            val leases = if (step.string("do") == "try") client(step).tryAcquireAll(locks) else client(step).acquireAll(locks, step.wait)
            leases?.let { multiLeases[step.who] = it }
            if (leases == null) "busy" else "held"
        } else {
            val lease = acquireOne(step)
            lease?.let { leases[step.who] = it }
            if (lease == null) "busy" else "held"
        }
    } catch (error: LockException) {
        error.code
    }

    private suspend fun resume(step: Step): String = try {
        val holder = checkNotNull(step.string("holder"))
        leases[step.who] = client(step).resume(tickets.getValue(holder) + step.string("value").orEmpty())
        assertEquals(leases.getValue(holder).fencingToken, lease(step).fencingToken)
        "held"
    } catch (error: LockException) {
        error.code
    }

    private suspend fun acquireOne(step: Step): Lease? {
        val value = step.string("value")
        val parties = step.int("parties")
        return when {
            value != null -> {
                val election = client(step).election(step.lock, step.ms("ttl") ?: 30.seconds, step.wait)
                if (step.string("do") == "try") election.tryCampaign(value) else election.campaign(value)
            }
            parties != null -> client(step).doubleBarrier(step.lock, parties, step.ms("ttl") ?: 30.seconds).enter(step.wait)
            step.boolean("batched") == true -> {
                val (batcher, lock) = client(step).batcher() to lock(step, step.lock)
                if (step.string("do") == "try") batcher.tryAcquire(lock) else batcher.acquire(lock)
            }
            step.string("do") == "try" -> lock(step, step.lock).tryAcquire()
            else -> lock(step, step.lock).acquire()
        }
    }

    /** Returns the outcome of `tryAcquireEach` for each lock. */
    private suspend fun tryAcquireEach(step: Step): String = try {
        val names = step.strings("locks")
        val results = client(step).tryAcquireEach(names.map { lock(step, it) })
        val outcomes = results.zip(names) { result, name ->
            val lease = result.getOrElse { return@zip (it as LockException).code }
            lease?.let { leases["${step.who}.$name"] = it }
            if (lease == null) "busy" else "held"
        }
        "$outcomes"
    } catch (error: LockException) {
        error.code
    }

    private suspend fun requestRelease(step: Step): String = try {
        val gracePeriod = step.ms("wait") ?: Duration.ZERO
        client(step).requestRelease(step.lock, step.string("note").orEmpty(), gracePeriod).status.name.lowercase()
    } catch (error: LockException) {
        error.code
    }

    private fun isExpectedLeader(step: Step, leader: Leader?): Boolean {
        val holder = step.string("holder")?.let { leases.getValue(it).fencingToken }
        return leader?.fencingToken == holder && leader?.text == step.string("value")
    }

    private fun latch(step: Step) = client(step).countDownLatch(step.lock, checkNotNull(step.long("latch")))

    private suspend fun countOrErrorCode(action: suspend () -> Long): String = try {
        "${action()}"
    } catch (error: LockException) {
        error.code
    }

    private fun lock(step: Step, name: String): Lock {
        val client = client(step)
        val (ttl, wait) = step.ms("ttl") to step.wait
        val (minHold, maxQueue) = step.ms("min_hold") to step.int("max_queue")
        val (renew, maxHold) = (step.boolean("renew") ?: true) to step.ms("max_hold")
        val owner = step.int("owner")?.let { Owner(it.toBigInteger()) }
        val (priority, note) = (step.int("priority") ?: 0) to step.string("note").orEmpty()
        val (permits, capacity) = step.int("permits") to (step.int("capacity") ?: 0)
        val deadlockPriority = step.int("deadlock_priority")
        val policy = step.string("on_unavailable")?.let { OnUnavailable.valueOf(it.uppercase()) }
        return when {
            permits != null ->
                client.semaphore(name, capacity, ttl, wait, renew, maxHold, owner, priority, note, deadlockPriority, minHold, maxQueue)
                    .permits(permits)
            step.boolean("read") == true ->
                client.rwlock(name, ttl, wait, renew, maxHold, owner, priority, note, deadlockPriority, minHold, maxQueue).read()
            else -> client.lock(name, ttl, wait, renew, maxHold, owner, priority, note, null, deadlockPriority, minHold, maxQueue, policy)
        }
    }

    private suspend fun outcome(attempt: Deferred<String>): String = try {
        attempt.await()
    } catch (_: CancellationException) {
        "cancelled"
    }

    private fun client(step: Step) = clients[(step.int("client") ?: 1) - 1]

    private fun lease(step: Step) = leases.getValue(step.who)

    private suspend fun okOrErrorCode(action: suspend () -> Unit): String = try {
        action()
        "ok"
    } catch (error: LockException) {
        error.code
    }
}
