/** `URL STEPS LAST WHO` behaves like relay.py. This file is compiled with the Kotlin package's tests. */
package contenders.relay

import kotlinx.coroutines.cancel
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.yield
import leasehold.Leasehold
import leasehold.sagaStep

internal fun main(arguments: Array<String>) = runBlocking {
    val (url, count, last, who) = arguments
    launch {
        val steps = List(count.toInt()) { index ->
            sagaStep<String, String?>("$index") { task ->
                if (index > last.toInt()) {
                    cancel()
                    yield()
                }
                val results = List(index) { task.result<String>("$it") ?: "-" }
                println((listOf(task.step, task.input) + results).joinToString(" "))
                who.takeIf { index % 2 == 1 }
            }
        }
        Leasehold.connect(url).saga("relay", steps).run("1", "baton")
    }.join()
}
