package leasehold

import java.util.concurrent.CountDownLatch
import java.util.concurrent.TimeUnit
import kotlin.concurrent.thread
import kotlin.system.exitProcess
import kotlin.time.Duration.Companion.hours
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking

/** The child process of tests that need a separate JVM. Its arguments are a store URL and a mode. */
internal fun main(arguments: Array<String>): Unit = runBlocking(Dispatchers.Default) {
    val (url, mode) = arguments
    val client = Leasehold.connect(url)
    when (mode) {
        "drain-at-exit" -> client.withLock("a", ttl = 1.hours) { lease ->
            // Like Spring's shutdown hook, this one waits for a request that is still in progress.
            onExit {
                Thread.sleep(500)
                println("held: ${lease.isHeld}")
            }
            exitProcess(3)
        }
        "close-at-exit" -> {
            val lease = client.lock("a", ttl = 1.hours).acquire()
            // The hook waits for a request that is still in progress.
            lease.onReleaseRequested { runBlocking { lease.release() } }
            onExit { runBlocking { client.close(1.hours) } }
            exitProcess(4)
        }
        "signal-with-waiters" -> client.withLock("a", ttl = 1.hours) {
            repeat(4) { thread { runBlocking { client.lock("a").acquire() } } }
            awaitWaiters(client, "a", 4)
            ProcessBuilder("sh", "-c", "kill -TERM ${ProcessHandle.current().pid()}").start()
            awaitCancellation()
        }
        "blocking-callback" -> {
            val lease = client.lock("a", ttl = 1.hours).acquire()
            val done = CountDownLatch(1)
            lease.onReleaseRequested {
                runBlocking {
                    repeat(8) { client.isLocked("b") }
                    lease.release()
                }
                done.countDown()
            }
            launch { client.requestRelease("a", "a test", HANG_TIMEOUT) }
            // Blocks the thread, so that the timeout works even if leasehold's dispatcher is stuck.
            exitProcess(if (done.await(10, TimeUnit.SECONDS)) 5 else 6)
        }
        "unreachable-lease" -> {
            client.lock("a").acquire()
            repeat(20) {
                System.gc()
                Thread.sleep(50)
            }
        }
        else -> error("unknown mode $mode")
    }
}

private fun onExit(hook: () -> Unit) = Runtime.getRuntime().addShutdownHook(Thread(hook))
