/**
 * The demo's Kotlin contender: `LOCK URL DIRECTORY ID`, with `oracle-step` on PATH. It is compiled with
 * the Kotlin package's tests.
 *
 * It reads one command per line from stdin, and reports one event per line on stdout. `oracle-step`
 * reads a counter and writes the next value a little later, so it is correct only under the lock. It
 * also logs the critical section, using a clock that the JVM cannot read.
 */
package demo

import java.lang.ProcessBuilder.Redirect.INHERIT
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.runBlocking
import leasehold.Leasehold
import leasehold.code

internal fun main(arguments: Array<String>) = runBlocking {
    val (lock, url, directory, id) = arguments
    val client = Leasehold.connect(url)
    while (readlnOrNull() == "take") {
        println("waits")
        val lease = client.lock(lock, ttl = 2.seconds).acquire()
        println("held ${lease.fencingToken}")
        if (readlnOrNull() != "write") {
            lease.release()
            break
        }
        // The process may have been paused while it waited for the command, so check the lease first.
        if (lease.isHeld) {
            val step = ProcessBuilder("oracle-step", directory, id, "--hold-ms", "20").redirectError(INHERIT)
            step.environment()["LEASEHOLD_FENCING_TOKEN"] = lease.fencingToken.toString()
            check(step.start().waitFor() == 0) { "oracle-step failed" }
            println("wrote ${lease.fencingToken}")
        } else {
            println("refused ${lease.fencingToken} ${lease.lostReason?.code}")
        }
        lease.release()
    }
}
