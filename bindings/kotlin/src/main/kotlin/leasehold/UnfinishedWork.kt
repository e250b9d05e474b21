/** Rejects the result of a lock's body if it stands for work that would run after the release. */
package leasehold

import java.util.concurrent.Future
import java.util.stream.BaseStream
import kotlinx.coroutines.Job
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.SharedFlow

/** Looked up by name, because the first belongs to an optional library, and Android has the second only from API 30. */
private val PUBLISHER_TYPES: List<Class<*>> = listOfNotNull(
    runCatching { Class.forName("org.reactivestreams.Publisher") }.getOrNull(),
    runCatching { Class.forName("java.util.concurrent.Flow\$Publisher") }.getOrNull(),
)

/** Returns [result], unless it is lazy or still running. Waiting for it instead could deadlock, as it may need the lock. */
internal fun <T> requireFinished(lock: String, result: T): T {
    val (kind, fix) = when {
        result == null || result === Unit -> return result
        result is Job && !result.isCompleted -> "a coroutine that has not completed" to "join or await it"
        result is Future<*> && !result.isDone -> "a future that is not done" to "wait for it"
        result is Thread && result.isAlive -> "a running thread" to "join it"
        result is Flow<*> && result !is SharedFlow<*> -> "a Flow" to "collect it"
        result is Sequence<*> -> "a Sequence" to "call toList()"
        result is BaseStream<*, *> -> "a Stream" to "collect it"
        PUBLISHER_TYPES.any { it.isInstance(result) } -> "a Publisher" to "wait for its result"
        else -> return result
    }
    throw invalidInput(
        "the body of lock ${quote(lock)} returned $kind, whose work would run after the release: " +
            "$fix inside the body, or return something else if that work needs no lock",
    )
}
