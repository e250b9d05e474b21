import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.flow.first
import leasehold.Leasehold
import leasehold.text

suspend fun main() {
    val client = Leasehold.connect()
    // Acquire all locks or none. Each exclusive lease has its own fencing token.
    val prices = client.rwlock("prices")
    client.withLocks(listOf(client.lock("account:1"), prices.read()), wait = 5.seconds) { leases ->
        println(leases.first().fencingToken)
    }
    // Try each lock independently. A result is a lease, null if the lock is busy, or an error.
    for (result in client.tryAcquireEach(listOf("row:1", "row:2").map { client.lock(it) })) {
        result.getOrThrow()?.release()
    }
    // Elect a leader. `observe` is a flow of the current leader and each change.
    val election = client.election("primary", ttl = 10.seconds)
    election.withLeadership("10.0.0.7:5432") { leadership ->
        println("${election.observe().first()?.text} leads")
        leadership.proclaim("10.0.0.8:5432")
    }
    // A latch opens once and is then kept for an hour, so give each run its own name.
    val ready = client.countDownLatch("ready:run-17", count = 2)
    ready.countDown(2)
    ready.await(5.seconds)
    // The parties of a double barrier enter together and leave together.
    client.doubleBarrier("step", parties = 1).withBarrier(wait = 5.seconds) {
        println("all parties have arrived")
    }
}
