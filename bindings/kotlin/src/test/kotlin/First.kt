import kotlin.time.Duration.Companion.seconds
import leasehold.Leasehold

suspend fun main() {
    val client = Leasehold.connect() // or "redis://localhost?prefix=myapp:locks:", "etcd://localhost:2379"
    client.withLock("invoice:42", ttl = 30.seconds, wait = 5.seconds) { lease ->
        println("holding ${lease.name} with fencing token ${lease.fencingToken}")
    }
}
