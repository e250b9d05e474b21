package leasehold

import java.util.concurrent.CountDownLatch
import java.util.concurrent.TimeUnit
import kotlin.system.exitProcess
import kotlin.time.Duration.Companion.hours
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking

/** A program that holds locks and ends: `URL WAY`. */
internal fun main(arguments: Array<String>): Unit = runBlocking(Dispatchers.Default) {
    val (url, way) = arguments
    val client = Leasehold.connect(url)
    when (way) {
        "draining" -> client.withLock("a", ttl = 1.hours) { lease ->
            // As Spring's hook does, this one waits for a request that is still running.
            onExit {
                Thread.sleep(500)
                println("held: ${lease.isHeld}")
            }
            exitProcess(3)
        }
        "closing" -> client.withLock("a", ttl = 1.hours) {
            onExit { client.blocking().close() }
            exitProcess(4)
        }
        "asked" -> {
            val lease = client.lock("a", ttl = 1.hours).acquire()
            val done = CountDownLatch(1)
            lease.onReleaseRequested {
                runBlocking {
                    repeat(8) { client.isLocked("b") }
                    lease.release()
                }
                done.countDown()
            }
            launch { client.requestRelease("a", "a test", PATIENCE) }
            // Not a coroutine's wait: it must end also where leasehold stands still.
            exitProcess(if (done.await(10, TimeUnit.SECONDS)) 5 else 6)
        }
        "unreachable" -> {
            client.lock("a").acquire()
            repeat(20) {
                System.gc()
                Thread.sleep(50)
            }
        }
        else -> error("$way is unknown")
    }
}

private fun onExit(hook: () -> Unit) = Runtime.getRuntime().addShutdownHook(Thread(hook))
