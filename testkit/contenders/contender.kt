/**
 * `URL NAME COUNT DIR ID` acquires a lock COUNT times. The JVM cannot read the boot clock, so under each
 * lease it runs the program $STEP, which logs a critical section for the oracle.
 *
 * It prints `ready`, waits for a line on stdin, and prints `done` at the end.
 * This file is compiled with the Kotlin package's tests.
 */
package contenders

import java.lang.ProcessBuilder.Redirect.INHERIT
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.runBlocking
import leasehold.Leasehold

internal fun main(arguments: Array<String>) = runBlocking {
    val (url, name, count, dir, id) = arguments
    val client = Leasehold.connect(url)
    println("ready")
    readln()
    repeat(count.toInt()) {
        client.withLock(name, ttl = 30.seconds) { lease -> section(dir, id, lease.fencingToken) }
    }
    println("done")
}

private fun section(dir: String, id: String, token: Long) {
    val step = ProcessBuilder(System.getenv("STEP"), dir, id).redirectError(INHERIT)
    step.environment()["LEASEHOLD_FENCING_TOKEN"] = token.toString()
    check(step.start().waitFor() == 0) { "the section failed" }
}
