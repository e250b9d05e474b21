import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.minutes
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.launch
import leasehold.*

suspend fun main(): Unit = coroutineScope {
    val client = Leasehold.connect()
    // A rate limit for all processes. `acquire` waits for the permits instead.
    println(client.rateLimiter("api:alice", limit = 100, window = 1.minutes).tryAcquire().allowed)

    // Each tick runs in one process. `run` suspends until the job is stopped or the client is closed.
    launch { client.scheduled("report", cron = "0 2 1 1 *", timezone = "Europe/Berlin").run { tick -> check(tick.lease.isHeld) } }
    // Inside another scheduler:
    client.runOnce("cleanup", period = 1.hours) { /* delete old rows */ }
    println(client.lastRun("cleanup")?.status)

    // One process loads a missing key while the others wait. Null means that the source has no value.
    val prices = client.cache<Int>("prices", ttl = 5.minutes)
    println(prices.getOrCompute("sku:7") { 42 })

    // If a step fails, the saga is compensated. `orders.recover()` finishes the sagas of crashed processes.
    val orders = client.saga<String>("order", listOf(
        sagaStep("reserve", locks = { listOf("stock:$it") }, compensate = { println("undo ${it.actionKey}") }) { it.idempotencyKey },
        sagaStep("charge") { if (it.result<String>("reserve") == null) throw PermanentFailure("no reservation") },
    ))
    println(orders.run("order-42", "sku:7").state)

    // An instance is listed while its lease is held. `watch` is a flow of the list.
    val api = client.service("api")
    api.withRegistration(metadata = mapOf("address" to "10.0.0.7")) { println(api.instances().map { it.metadataMap }) }

    // The acquires of concurrent callers share one request.
    client.batcher().withLock(client.lock("order:1")) { lease -> println(lease.name) }

    // A recommended store, with reasons and a manager configuration.
    client.close()
}
